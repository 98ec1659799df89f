//! A connection to one shard, reopened when it breaks.
//!
//! Invariants:
//! - [`ConnectionEvent::Opened`] alternates with [`ConnectionEvent::Closed`] or
//!   [`Connection::close`], and answers come only between them.
//! - A connection accepts requests only while it is open. When it breaks, the requests that it has
//!   accepted but not written are dropped.
//!
//! Left out: the routing of requests, and what to do when a connection breaks.

use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    io, mem,
    net::SocketAddr,
    time::Duration,
};

use bytes::BytesMut;
use palisade_control::Topology;
use palisade_wire::{
    AccessKey, ClientHello, ClusterVersion, Encode, Frame, FrameDecoder, FrameKind, Initiator,
    NONCE_BYTES, Offer, Operation, Outcome, PeerAddress, Refusal, Request, Response, Welcome,
    WireError, decode_exact, write_frame,
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use crate::connect_error::ConnectError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const READ_BYTES: usize = 64 * 1024;

/// How long a connection may be idle before the kernel probes the shard, the interval of the
/// probes, and how many of them stay unanswered before the connection ends.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_PROBES: u32 = 3;

/// How long sent bytes may stay unacknowledged before the connection ends. The router gives it up
/// earlier if an answer is due.
const USER_TIMEOUT: Duration = Duration::from_secs(20);

/// The cluster that a client expects, and the key with which it proves itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access {
    /// `None` accepts any cluster.
    pub(crate) cluster_id: Option<u64>,
    pub(crate) key: Option<AccessKey>,
}

/// An event of a connection.
#[derive(Debug)]
pub(crate) enum ConnectionEvent {
    Opened {
        /// How long the answer to the handshake took, in microseconds.
        round_trip_us: u64,
    },
    /// All answers of one read. Not empty.
    Answers(Vec<Response>),
    /// A part of an answer came, or a part of the requests was written.
    Progressed,
    Closed,
    /// A try to connect has failed, with this cause if one is known.
    NotOpened(Option<&'static str>),
}

/// The sending side of a connection. Requests collect in a buffer until it is flushed.
#[derive(Debug, Default)]
pub(crate) struct Connection {
    buffer: RefCell<BytesMut>,
    filled: Notify,
    is_open: Cell<bool>,
    closed: Notify,
}

impl Connection {
    /// Adds a request to the buffer. Returns false if the connection is not open.
    pub(crate) fn push(&self, request: &Request) -> bool {
        if self.is_open.get() {
            let mut buffer = self.buffer.borrow_mut();
            write_frame(&mut buffer, FrameKind::Request, |out| request.encode(out));
        }
        self.is_open.get()
    }

    /// Starts writing the buffered requests.
    pub(crate) fn flush(&self) {
        if !self.buffer.borrow().is_empty() {
            self.filled.notify_one();
        }
    }

    /// Closes the connection without a [`ConnectionEvent::Closed`], and opens another soon.
    pub(crate) fn close(&self) {
        self.is_open.set(false);
        self.closed.notify_one();
    }

    /// Keeps a connection to the shard `at` open, and reports its events. Each try dials the
    /// present `address`. Returns once there is none: the node was removed.
    pub(crate) async fn keep_open(
        &self,
        at: PeerAddress,
        address: impl Fn() -> Option<SocketAddr>,
        access: Access,
        report: impl Fn(ConnectionEvent),
    ) {
        let mut reported = None;
        while let Some(address) = address() {
            let opened = timeout(CONNECT_TIMEOUT, open(address, access)).await;
            let opened = match opened.unwrap_or(Err(ConnectError::NoAnswer)) {
                Ok(opened) if opened.welcome.at != at => Err(Refusal::OtherAddress.into()),
                opened => opened,
            };
            if let Err(error) = &opened {
                report(ConnectionEvent::NotOpened(error.reason()));
            }
            let opened = opened.map_err(|error| error.at(address));
            if let Err(Some(error)) = &opened
                && reported.as_ref() != Some(error)
            {
                tracing::warn!("cannot connect to {at} at {address}: {error}");
                reported = Some(error.clone());
            }
            if let Ok(Opened { stream, mut decoder, round_trip_us, .. }) = opened {
                reported = None;
                let (mut reader, writer) = stream.into_split();
                self.buffer.borrow_mut().clear();
                self.is_open.set(true);
                report(ConnectionEvent::Opened { round_trip_us });
                tokio::select! {
                    // No answer is reported after the connection was closed.
                    biased;
                    () = self.wait_until_closed() => {}
                    Err(error) = read_answers(&mut reader, &mut decoder, &report) => {
                        if let ConnectError::Invalid(error) = error {
                            tracing::warn!("the connection to {at} is closed: {error}");
                        }
                    }
                    () = self.write_out(writer, &report) => {}
                }
                if self.is_open.replace(false) {
                    report(ConnectionEvent::Closed);
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn wait_until_closed(&self) {
        while self.is_open.get() {
            self.closed.notified().await;
        }
    }

    async fn write_out(
        &self,
        mut stream: impl AsyncWrite + Unpin,
        report: impl Fn(ConnectionEvent),
    ) {
        let mut sending = BytesMut::new();
        loop {
            self.filled.notified().await;
            mem::swap(&mut sending, &mut self.buffer.borrow_mut());
            while !sending.is_empty() {
                if stream.write_buf(&mut sending).await.is_err() {
                    return;
                }
                if !sending.is_empty() {
                    report(ConnectionEvent::Progressed);
                }
            }
        }
    }
}

/// Requests the topology of its cluster from one address.
///
/// # Errors
///
/// [`ConnectError`], also if the node is shutting down.
pub(crate) async fn fetch_topology(
    address: SocketAddr,
    access: Access,
) -> Result<Topology, ConnectError> {
    match open(address, access).await?.ask(Operation::RangeMap).await? {
        Outcome::RangeMap(bytes) => Ok(Topology::from_bytes(&bytes)?),
        _ => Err(ConnectError::NoAnswer),
    }
}

/// A connection after the handshake.
pub(crate) struct Opened {
    stream: TcpStream,
    decoder: FrameDecoder,
    welcome: Welcome,
    round_trip_us: u64,
}

impl Opened {
    /// Returns the newest version that the node's program knows.
    pub(crate) fn node_version(&self) -> ClusterVersion {
        Offer::of(&self.welcome.nonce).version
    }

    /// Sends one request, and returns its outcome.
    ///
    /// # Errors
    ///
    /// As for [`fetch_topology`].
    pub(crate) async fn ask(mut self, operation: Operation) -> Result<Outcome, ConnectError> {
        let request = Request::new(0, operation);
        let mut out = BytesMut::new();
        write_frame(&mut out, FrameKind::Request, |out| request.encode(out));
        self.stream.write_all(&out).await?;
        let frame = read_frame(&mut self.stream, &mut self.decoder).await?;
        Ok(decode_exact::<Response>(frame.payload)?.outcome)
    }
}

/// Opens a connection, which may still be refused in its first answer.
pub(crate) async fn open(address: SocketAddr, access: Access) -> Result<Opened, ConnectError> {
    let mut stream = TcpStream::connect(address).await?;
    prepare(&stream)?;
    let Access { cluster_id, key } = access;
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).map_err(ConnectError::NoEntropy)?;
    let nonce = Offer::NEWEST.in_nonce(nonce);
    let hello = ClientHello { cluster_id, key: key.as_ref().map(AccessKey::id), nonce };
    let initiator = Initiator::new(key, &hello);
    let mut out = BytesMut::new();
    write_frame(&mut out, FrameKind::ClientHello, |out| {
        out.extend_from_slice(&initiator.hello());
    });
    let sent = Instant::now();
    stream.write_all(&out).await?;
    let mut decoder = FrameDecoder::for_handshake();
    let frame = read_frame(&mut stream, &mut decoder).await?;
    let round_trip_us = u64::try_from(sent.elapsed().as_micros()).unwrap_or(u64::MAX);
    let welcome = decode_exact::<Welcome>(frame.payload)?;
    if frame.kind != FrameKind::Welcome {
        return Err(WireError::Invalid("the first frame is no welcome").into());
    }
    if cluster_id.is_some_and(|expected| expected != welcome.cluster_id) {
        return Err(Refusal::OtherCluster { cluster_id: welcome.cluster_id }.into());
    }
    if let Some(proof) = initiator.check(&welcome)? {
        out.clear();
        write_frame(&mut out, FrameKind::Proof, |out| proof.encode(out));
        stream.write_all(&out).await?;
    }
    decoder.end_handshake();
    Ok(Opened { stream, decoder, welcome, round_trip_us })
}

/// Sets the options of a connection: small frames leave at once, and a connection whose other side
/// has vanished ends.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))
}

/// Reports the answers of a stream, until it ends or is invalid.
async fn read_answers(
    stream: &mut (impl AsyncRead + Unpin),
    decoder: &mut FrameDecoder,
    report: impl Fn(ConnectionEvent),
) -> Result<Infallible, ConnectError> {
    loop {
        let mut answers = Vec::new();
        while let Some(frame) = decoder.next_frame()? {
            answers.push(decode_exact(frame.payload)?);
        }
        if !answers.is_empty() {
            report(ConnectionEvent::Answers(answers));
        } else if !decoder.buffer().is_empty() {
            report(ConnectionEvent::Progressed);
        }
        read(stream, decoder).await?;
    }
}

/// Returns the next frame of a stream, unless it is a refusal.
async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    decoder: &mut FrameDecoder,
) -> Result<Frame, ConnectError> {
    loop {
        match decoder.next_frame()? {
            Some(Frame { kind: FrameKind::Refusal, payload }) => {
                return Err(ConnectError::Refused(decode_exact(payload)?));
            }
            Some(frame) => return Ok(frame),
            None => read(stream, decoder).await?,
        }
    }
}

/// Reads the bytes that a stream has, or waits for the first. Fails at its end.
async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    decoder: &mut FrameDecoder,
) -> Result<(), ConnectError> {
    decoder.buffer().reserve(READ_BYTES);
    if stream.read_buf(decoder.buffer()).await? > 0 { Ok(()) } else { Err(ConnectError::NoAnswer) }
}
