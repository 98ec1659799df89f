//! Connections between shards of different nodes. Each shard dials a connection to send on.

use std::{net::SocketAddr, rc::Rc, time::Duration};

use bytes::BytesMut;
use futures_lite::FutureExt;
use palisade_shard::{Input, PeerMessage};
use palisade_wire::{
    AccessKey, ClusterVersion, Encode, FrameDecoder, FrameKind, Initiator, Offer, PeerAddress,
    PeerHello, Proof, Refusal, decode_exact, write_frame,
};

use crate::{
    executor::Executor,
    handshake::{Gate, Handshake, nonce},
    outbound::Outbound,
    reactor::{Connection, connect, sleep},
    sockets::prepare_for_peer,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Keeps a connection to a peer open, and sends the peer's buffered frames on it. Opens another
/// once [`Outbound::close`] was called, whether or not the kernel still waits for the first.
/// Returns after [`Outbound::end`].
pub(crate) async fn dial_peer(
    executor: Rc<Executor>,
    gate: Rc<Gate>,
    to: PeerAddress,
    address: SocketAddr,
    outbound: Rc<Outbound>,
) {
    while !outbound.has_ended() {
        match open(&gate, to, address, executor.versions.oldest_peer()).await {
            Ok(_) if outbound.has_ended() => return,
            Ok((mut connection, version, proof)) => {
                outbound.reopen(version, |out| {
                    if let Some(proof) = proof {
                        write_frame(out, FrameKind::Proof, |out| proof.encode(out));
                    }
                });
                // A write to a peer that does not read may wait for minutes.
                outbound.drain_into(&mut connection.writer).or(outbound.wait_closed()).await;
            }
            Err(Some(Refusal::Removed)) if !executor.is_removed(gate.at.node) => {
                tracing::error!(
                    "{}: {to} says that this node was removed from the cluster, shutting down. \
                     Erase its data directory: it must not serve again",
                    gate.at
                );
                // Without a drain, which would go on serving. The log is safe as after a crash.
                signal_hook::low_level::exit(1);
            }
            Err(refusal) => {
                let what = format!("{}: {to} refuses the connection", gate.at);
                gate.dialed.report(&what, refusal, executor.now_us());
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns a connection, its version, and the proof to send on it.
async fn open(
    gate: &Gate,
    to: PeerAddress,
    address: SocketAddr,
    oldest: ClusterVersion,
) -> Result<(Connection, ClusterVersion, Option<Proof>), Option<Refusal>> {
    let mut connection = connect(address, CONNECT_TIMEOUT).await.map_err(|_| None)?;
    prepare_for_peer(&connection).map_err(|_| None)?;
    let key = gate.own_key;
    let hello = PeerHello {
        cluster_id: gate.cluster_id,
        from: gate.at,
        to,
        key: key.as_ref().map(AccessKey::id),
        nonce: nonce(Offer::NEWEST).map_err(|_| None)?,
    };
    let mut decoder = FrameDecoder::for_handshake();
    let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
    let (version, proof) = handshake.open(gate, to, &Initiator::new(key, &hello), oldest).await?;
    Ok((connection, version, proof))
}

/// Receives a peer's messages, until it disconnects or sends an invalid frame.
pub(crate) async fn serve_peer(executor: Rc<Executor>, gate: Rc<Gate>, mut connection: Connection) {
    if prepare_for_peer(&connection).is_err() {
        return;
    }
    let mut decoder = FrameDecoder::for_handshake();
    let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
    let check = |hello: &PeerHello| {
        if hello.cluster_id != gate.cluster_id {
            return Err(Refusal::OtherCluster { cluster_id: gate.cluster_id });
        }
        if executor.is_removed(hello.from.node) {
            return Err(Refusal::Removed);
        }
        let offer = Offer::of(&hello.nonce);
        // A node that joins asks for the shape before it is added.
        let is_known = offer.asks_shape || executor.peers.borrow().contains_key(&hello.from);
        if hello.to != gate.at || !is_known {
            return Err(Refusal::OtherAddress);
        }
        offer.accept(executor.versions.oldest_peer())?;
        Ok(hello.key)
    };
    let accepted = handshake.accept((&gate, &gate.peers), FrameKind::PeerHello, check).await;
    let (from, version) = match accepted {
        Ok((hello, _)) if Offer::of(&hello.nonce).asks_shape => {
            let mut out = BytesMut::new();
            write_frame(&mut out, FrameKind::Shape, |out| out.extend_from_slice(&gate.shape));
            // The peer asks again if this fails.
            return drop(connection.writer.write_all(out).await);
        }
        Ok((hello, _)) => (hello.from, Offer::of(&hello.nonce).version),
        Err(refusal) => {
            let what = format!("{}: a peer was refused with the words", gate.at);
            return gate.peers.refused.report(&what, refusal, executor.now_us());
        }
    };
    decoder.end_handshake();
    let partial = &executor.partial_of_peers;
    while let Ok(frame) = partial.read_frame(&mut connection.reader, &mut decoder).await {
        // The directory may have been raised since the handshake.
        if frame.kind != FrameKind::Peer || version < executor.versions.oldest_peer() {
            return;
        }
        match decode_exact::<PeerMessage>(frame.payload) {
            Ok(message) => executor.inbox.push(Input::Peer { from, message }),
            Err(error) => {
                tracing::warn!("{}: the connection from {from} is closed: {error}", gate.at);
                return;
            }
        }
        executor.inbox.wait_for_messages().await;
    }
}
