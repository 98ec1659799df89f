//! A node with one shard: production's runtime, log and SSTables, driven step by step.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    thread,
    time::Duration,
};

use bytes::{Buf, BytesMut};
use palisade_clock::{Interval, Now};
use palisade_server::Config;
use palisade_shard::{
    ConnectionId, Inbox, Input, Replayed, Runtime, ShardEffects, ShardTables, TICK_US,
};
use palisade_wal::{DataDir, Log, Owner, SyncPlan};
use palisade_wire::{
    Encode, FrameDecoder, FrameKind, Messages, NONCE_BYTES, NodeId, Offer, OpenFrame, PeerAddress,
    ShardId, Welcome, write_frame,
};

use crate::{clock, failure::Failure, tables::BlockingTables};

/// The error bound of the nodes' clocks.
const CLOCK_BOUND_US: u64 = 100;

/// The most that a node takes from a socket at once.
const READ_BYTES: usize = 64 * 1024;

/// The shard of a node, and its ends of the connections.
pub(crate) struct Node {
    runtime: Runtime<Log, BlockingTables>,
    _lock: DataDir,
    inbox: Inbox,
    /// The sync that ends with the next step. It writes nothing.
    sync: Option<SyncPlan>,
    turn_due_us: u64,
    tick_due_us: u64,
    welcome: Welcome,
    listener: TcpListener,
    clients: Vec<ClientConnection>,
    scratch: Vec<u8>,
    /// By the number of the peer.
    to_peers: Vec<(BytesMut, OpenFrame)>,
    from_peers: Vec<FrameDecoder>,
}

struct ClientConnection {
    socket: TcpStream,
    requests: FrameDecoder,
    replies: BytesMut,
    frame: OpenFrame,
}

/// The files of a node. Opening them needs the real clock.
pub(crate) struct Files {
    lock: DataDir,
    log: Log,
    tables: BlockingTables,
}

impl Files {
    pub(crate) fn create(config: &Config) -> Result<Self, Failure> {
        let owner = Owner { cluster_id: config.cluster_id, node: config.node.0, shards: 1 };
        let lock = DataDir::open(&config.data_dir, owner, &[])?;
        lock.set_format(config.shape(None).first_version.info().data_format)?;
        let log = Log::open_in(&lock, config.log_options(ShardId(0)), &|_| {}, |_| {})?;
        let tables = BlockingTables::open(&lock)?;
        Ok(Self { lock, log, tables })
    }
}

impl Node {
    pub(crate) fn new(
        config: &Config,
        files: Files,
        listener: TcpListener,
    ) -> Result<Self, Failure> {
        let (at, shape) = (first_shard(config.node), config.shape(None));
        let shard_config = config.shard_config(at.shard, &shape, false, config.node.0.into());
        let (Files { lock, log, tables }, ranges) = (files, shape.range_map());
        let replayed = Replayed::default();
        let mut runtime = Runtime::from_replayed::<io::Error>(
            shard_config,
            ranges,
            replayed,
            (log, tables),
            now(),
        )?;
        runtime.shard_mut().set_node_versions(shape.first_version, shape.first_version);
        listener.set_nonblocking(true)?;
        let nonce = Offer::NEWEST.in_nonce([0; NONCE_BYTES]);
        Ok(Self {
            runtime,
            _lock: lock,
            inbox: Inbox::default(),
            sync: None,
            turn_due_us: 0,
            tick_due_us: 0,
            welcome: Welcome { cluster_id: config.cluster_id, at, nonce, proof: None },
            listener,
            clients: Vec::new(),
            scratch: vec![0; READ_BYTES],
            to_peers: config.nodes.iter().map(|_| Default::default()).collect(),
            from_peers: config.nodes.iter().map(|_| FrameDecoder::default()).collect(),
        })
    }

    pub(crate) fn accept_clients(&mut self) -> io::Result<()> {
        while let Some((socket, _)) = unless_blocked(self.listener.accept())? {
            socket.set_nonblocking(true)?;
            socket.set_nodelay(true)?;
            let (requests, replies, frame) = Default::default();
            self.clients.push(ClientConnection { socket, requests, replies, frame });
        }
        Ok(())
    }

    /// Takes in all that the client has sent. Returns the number of requests.
    pub(crate) fn receive_requests(&mut self) -> Result<u64, Failure> {
        let mut count = 0;
        for (id, client) in (0..).zip(&mut self.clients) {
            while let Some(bytes @ 1..) = unless_blocked(client.socket.read(&mut self.scratch))? {
                client.requests.buffer().extend_from_slice(&self.scratch[..bytes]);
            }
            while let Some(frame) = client.requests.next_frame()? {
                if frame.kind == FrameKind::ClientHello {
                    let welcome = |out: &mut _| self.welcome.encode(out);
                    write_frame(&mut client.replies, FrameKind::Welcome, welcome);
                    continue;
                }
                let mut messages = Messages::of(frame);
                while !messages.have_ended() {
                    let (connection, request) = (ConnectionId(id), messages.take()?);
                    self.inbox.push(Input::Request { connection, request });
                    count += 1;
                }
            }
        }
        Ok(count)
    }

    pub(crate) fn has_replies(&self) -> bool {
        self.clients.iter().any(|client| !client.replies.is_empty())
    }

    /// Sends the replies for which the sockets have room.
    pub(crate) fn send_replies(&mut self) -> io::Result<()> {
        for client in self.clients.iter_mut().filter(|client| !client.replies.is_empty()) {
            client.frame.close(&mut client.replies);
            match unless_blocked(client.socket.write(&client.replies))? {
                Some(bytes) if bytes == client.replies.len() => client.replies.clear(),
                bytes => client.replies.advance(bytes.unwrap_or(0)),
            }
        }
        Ok(())
    }

    /// Takes in the messages that a peer has sent to this node.
    pub(crate) fn receive_from(&mut self, peer: &mut Self) -> Result<(), Failure> {
        let from = peer.welcome.at;
        let (sent, frame) = &mut peer.to_peers[usize::from(self.welcome.at.node.0)];
        let decoder = &mut self.from_peers[usize::from(from.node.0)];
        if !sent.is_empty() {
            frame.close(sent);
            decoder.buffer().extend_from_slice(sent);
            sent.clear();
            while let Some(frame) = decoder.next_frame()? {
                let mut messages = Messages::of(frame);
                while !messages.have_ended() {
                    self.inbox.push(Input::Peer { from, message: messages.take()? });
                }
            }
        }
        Ok(())
    }

    /// Ends the last sync, runs a turn if one is due, and begins the next sync.
    pub(crate) fn step(&mut self) -> Result<(), Failure> {
        let now_us = clock::now_us();
        if let Some(plan) = self.sync.take() {
            self.inbox.push(self.runtime.synced(&plan));
        }
        if now_us >= self.tick_due_us {
            self.tick_due_us = now_us + TICK_US;
            self.inbox.push(Input::Tick);
        }
        if self.inbox.is_empty() && now_us < self.turn_due_us {
            return Ok(());
        }
        let effects = self.runtime.turn(&mut self.inbox, now());
        self.turn_due_us = effects.wake_after_us.map_or(u64::MAX, |us| now_us + us);
        self.carry_out(effects)?;
        self.runtime.maintain(now_us).transpose()?;
        self.sync = self.runtime.sync_plan();
        // The speed of the disk must not decide what the next turn sees.
        while self.runtime.tables().is_busy() || self.runtime.log().is_busy() {
            self.runtime.log_mut().prepare()?;
            self.runtime.tables_mut().progress()?;
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    fn carry_out(&mut self, effects: ShardEffects) -> Result<(), Failure> {
        let ShardEffects { appends, sends, replies, installs, relays, .. } = effects;
        self.runtime.write(appends)?;
        for (to, message) in &sends {
            let (out, frame) = &mut self.to_peers[usize::from(to.node.0)];
            frame.push(out, FrameKind::Peer, |out| message.encode(out));
        }
        for (ConnectionId(id), response) in &replies {
            let ClientConnection { replies, frame, .. } = &mut self.clients[*id as usize];
            frame.push(replies, FrameKind::Response, |out| response.encode(out));
        }
        self.runtime.shard_mut().reuse_lists(sends, replies);
        relays.into_iter().for_each(|it| self.inbox.push(Input::Relayed(Box::new(it))));
        installs.into_iter().for_each(|update| self.inbox.push(Input::Install(update)));
        Ok(())
    }
}

fn first_shard(node: NodeId) -> PeerAddress {
    PeerAddress { node, shard: ShardId(0) }
}

fn now() -> Now {
    let now_us = clock::now_us();
    Now { monotonic_us: now_us, wall: Interval::around(now_us, CLOCK_BOUND_US) }
}

fn unless_blocked<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        result => result.map(Some),
    }
}
