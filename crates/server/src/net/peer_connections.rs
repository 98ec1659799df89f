//! Connections between shards of different nodes. Each shard dials a connection to send on.

use std::{rc::Rc, time::Duration};

use bytes::BytesMut;
use futures_lite::FutureExt;
use palisade_control::Endpoint;
use palisade_shard::{Input, PeerMessage};
use palisade_wire::{
    AccessKey, ClusterVersion, Encode, FrameDecoder, FrameKind, Initiator, NodeId, Offer,
    PeerAddress, PeerHello, Proof, Refusal, decode_exact, write_frame,
};
use tokio::sync::oneshot;

use super::{
    handshake::{Gate, Handshake, nonce},
    outbound::Outbound,
    refusals::{ConnectionError, Side},
    sockets::{duplicate, prepare_for_peer, remote_address},
};
use crate::{
    executor::Executor,
    reactor::{Connection, sleep, spawn},
    time::Link,
};

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long the clock keeps its connections to a node that was removed, at most.
const REMOVAL_PAUSE: Duration = Duration::from_secs(1);

/// Keeps a connection to a peer open, and sends the peer's buffered frames on it. Opens another
/// once [`Outbound::close`] was called, whether or not the kernel still waits for the first.
/// Returns after [`Outbound::end`].
pub(crate) async fn dial_peer(
    executor: Rc<Executor>,
    gate: Rc<Gate>,
    to: PeerAddress,
    address: Endpoint,
    outbound: Rc<Outbound>,
) {
    if to.shard.0 == 0 {
        spawn(dial_clock(executor.clone(), gate.clone(), (to, address.clone()), outbound.clone()));
    }
    // A peer that is down is reported once. A refusal needs an operator, and is repeated.
    let mut is_reported = false;
    while !outbound.has_ended() {
        match open(&executor, &gate, (to, &address), Offer::NEWEST, executor.versions.oldest_peer())
            .await
        {
            Ok(_) if outbound.has_ended() => return,
            Ok((mut connection, _, version, proof)) => {
                is_reported = false;
                outbound.reopen(version, |out| {
                    if let Some(proof) = proof {
                        write_frame(out, FrameKind::Proof, |out| proof.encode(out));
                    }
                });
                // A write to a peer that does not read may wait for minutes.
                outbound.drain_into(&mut connection.writer).or(outbound.wait_closed()).await;
            }
            Err(ConnectionError::Refused(Refusal::Removed))
                if !executor.is_removed(gate.at.node)
                    && proves_removal(&executor, &gate, (to, &address)).await =>
            {
                tracing::error!(
                    "{}: {to} says that this node was removed from the cluster, shutting down. \
                     Erase its data directory: it must not serve again",
                    gate.at
                );
                // Without a drain, which would go on serving. The log is safe as after a crash.
                signal_hook::low_level::exit(1);
            }
            Err(error) if !is_reported || matches!(error, ConnectionError::Refused(_)) => {
                is_reported = true;
                executor.report_connection(Side::Outgoing, format!("{to} at {address}"), &error);
            }
            Err(_) => {}
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Keeps the connection of the node's clock to a peer open, once all peers know its protocol.
/// Returns after [`Outbound::end`] of the shard's own connection.
async fn dial_clock(
    executor: Rc<Executor>,
    gate: Rc<Gate>,
    (to, address): (PeerAddress, Endpoint),
    outbound: Rc<Outbound>,
) {
    let dial = async |oldest| {
        let offer = Offer { asks_time: true, ..Offer::NEWEST };
        let (mut connection, mut decoder, _, proof) =
            open(&executor, &gate, (to, &address), offer, oldest).await?;
        if let Some(proof) = proof {
            let mut handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
            handshake.send(FrameKind::Proof, &proof).await?;
        }
        hand_to_clock(&executor, to.node, true, connection).await
    };
    while !outbound.has_ended() {
        let oldest = executor.versions.oldest_peer();
        // The shard's own connection reports a peer that is down, or that refuses this node.
        if oldest > ClusterVersion::OLDEST
            && !outbound.is_closed()
            && let Err(error @ ConnectionError::Invalid(_)) = dial(oldest).await
        {
            executor.report_connection(Side::Outgoing, format!("{to} at {address}"), &error);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Passes a connection to the thread of the clock, and waits until it ends. A message that this
/// executor has received meanwhile is lost, which the protocol expects.
async fn hand_to_clock(
    executor: &Executor,
    peer: NodeId,
    is_dialed: bool,
    connection: Connection,
) -> Result<(), ConnectionError> {
    let (stream, (ended, end)) = (duplicate(&connection)?, oneshot::channel());
    drop(connection);
    executor.clock.node.add_link(Link { peer, is_dialed, stream, ended });
    let removed = async {
        while !executor.is_removed(peer) {
            sleep(REMOVAL_PAUSE).await;
        }
        Ok(())
    };
    async { end.await.map_or(Ok(()), Err) }.or(removed).await
}

/// Returns true if a peer repeats, after it has proved its key, that this node was removed. Any
/// process that has taken the peer's address can refuse a connection before that.
async fn proves_removal(executor: &Executor, gate: &Gate, peer: (PeerAddress, &Endpoint)) -> bool {
    let offer = Offer { asks_shape: true, ..Offer::NEWEST };
    let opened = open(executor, gate, peer, offer, ClusterVersion::OLDEST).await;
    let Ok((mut connection, mut decoder, _, proof)) = opened else { return false };
    let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
    handshake.refusal_after(proof).await == Some(Refusal::Removed)
}

/// Returns a connection, what was received on it, its version, and the proof to send on it.
async fn open(
    executor: &Executor,
    gate: &Gate,
    (to, address): (PeerAddress, &Endpoint),
    offer: Offer,
    oldest: ClusterVersion,
) -> Result<(Connection, FrameDecoder, ClusterVersion, Option<Proof>), ConnectionError> {
    let mut connection = executor.network.connect(address).await?;
    prepare_for_peer(&connection)?;
    let key = gate.own_key;
    let hello = PeerHello {
        cluster_id: gate.cluster_id,
        from: gate.at,
        to,
        key: key.as_ref().map(AccessKey::id),
        nonce: nonce(offer)?,
    };
    let mut decoder = FrameDecoder::for_handshake();
    let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
    let (version, proof) = handshake.open(gate, to, &Initiator::new(key, &hello), oldest).await?;
    Ok((connection, decoder, version, proof))
}

/// Receives a peer's messages, until it disconnects or sends an invalid frame. Refuses it if the
/// port has no `room`.
pub(crate) async fn serve_peer(
    executor: Rc<Executor>,
    gate: Rc<Gate>,
    connection: Connection,
    room: Result<(), Refusal>,
) {
    let address = remote_address(&connection);
    if let Err(error) = receive(&executor, &gate, connection, room).await {
        executor.report_connection(Side::Peer, address, &error);
    }
}

async fn receive(
    executor: &Executor,
    gate: &Gate,
    mut connection: Connection,
    room: Result<(), Refusal>,
) -> Result<(), ConnectionError> {
    prepare_for_peer(&connection)?;
    let mut decoder = FrameDecoder::for_handshake();
    let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
    let check = |hello: &PeerHello| {
        if hello.cluster_id != gate.cluster_id {
            return Err(Refusal::OtherCluster { cluster_id: gate.cluster_id });
        }
        let offer = Offer::of(&hello.nonce);
        if executor.is_removed(hello.from.node) && !offer.asks_shape {
            return Err(Refusal::Removed);
        }
        // A node that joins asks for the shape before it is added.
        let is_known = offer.asks_shape || executor.peers.borrow().contains_key(&hello.from);
        if hello.to != gate.at || !is_known {
            return Err(Refusal::OtherAddress);
        }
        offer.accept(executor.versions.oldest_peer())?;
        room.map(|()| hello.key)
    };
    let (hello, _) = handshake.accept((gate, &gate.peers), FrameKind::PeerHello, check).await?;
    let (from, Offer { version, asks_shape, asks_time }) = (hello.from, Offer::of(&hello.nonce));
    if asks_shape {
        let mut out = BytesMut::new();
        if executor.is_removed(from.node) {
            write_frame(&mut out, FrameKind::Refusal, |out| Refusal::Removed.encode(out));
        } else {
            write_frame(&mut out, FrameKind::Shape, |out| out.extend_from_slice(&gate.shape));
        }
        return Ok(connection.writer.write_all(out).await.0?);
    }
    if asks_time {
        return hand_to_clock(executor, from.node, false, connection).await;
    }
    decoder.end_handshake();
    let partial = &executor.partial_of_peers;
    loop {
        let frame = partial.read_frame(&mut connection.reader, &mut decoder).await?;
        if frame.kind != FrameKind::Peer {
            return Err(ConnectionError::UNEXPECTED);
        }
        // The directory was raised since the handshake. The next one reports that.
        if version < executor.versions.oldest_peer() {
            return Ok(());
        }
        let message = decode_exact::<PeerMessage>(frame.payload)?;
        executor.inbox.push(Input::Peer { from, message });
        executor.inbox.wait_for_messages().await;
    }
}
