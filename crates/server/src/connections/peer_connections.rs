//! Connections between shards of different nodes. Each shard dials a connection to send on.

use std::{
    future::pending,
    rc::Rc,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use futures_lite::FutureExt;
use palisade_map::Endpoint;
use palisade_shard::Input;
use palisade_tls::Verified;
use palisade_wire::{
    ClusterVersion, Encode, FrameDecoder, FrameKind, LoginRefusal, Messages, NodeId, Offer,
    PeerAddress, PeerHello, Refusal, decode_exact, write_frame,
};
use tokio::sync::oneshot;

use crate::{
    access::{
        audit::{Actor, Event},
        places::{Place, Priority},
    },
    executor::Executor,
    net::{
        dial::Dialed,
        handshake::{Gate, Handshake},
        outbound::Outbound,
        refusals::{ConnectionError, Side},
        sockets::{prepare_for_peer, reset_on_close},
        tls_handshake::until_outdated,
    },
    reactor::{Connection, sleep, spawn},
    time::Link,
};

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Limit of the pause after refusals with TLS, where each attempt costs both sides a signature.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(1);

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
    gate.set_peer_host(to.node, address.host.clone());
    if to.shard.0 == 0 {
        spawn(dial_clock(executor.clone(), gate.clone(), (to, address.clone()), outbound.clone()));
    }
    // A peer that is down is reported once. A refusal needs an operator, and is repeated.
    let (mut is_reported, mut pause) = (false, RETRY_PAUSE);
    while !outbound.has_ended() {
        let oldest = executor.versions.oldest_peer();
        let opened =
            Dialed::open(&executor.network, &gate, (to, &address), Offer::NEWEST, oldest).await;
        let backs_off = executor.network.tls.is_some()
            && opened.as_ref().is_err_and(ConnectionError::is_refusal);
        pause = if backs_off { (2 * pause).min(MAX_RETRY_PAUSE) } else { RETRY_PAUSE };
        match opened {
            Ok(_) if outbound.has_ended() => return,
            Ok(dialed) => {
                is_reported = false;
                let (is_tls, began) = (dialed.connection.is_tls(), Instant::now());
                send_messages(dialed, &outbound).await;
                if is_tls && began.elapsed() > RETRY_PAUSE {
                    // An outdated session is replaced before the peer misses a heartbeat.
                    continue;
                }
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
            Err(error) if !is_reported || error.is_refusal() => {
                is_reported = true;
                executor.report_connection(Side::Outgoing, format!("{to} at {address}"), &error);
            }
            Err(_) => {}
        }
        sleep(pause).await;
    }
}

/// Sends the frames of `outbound` until the connection ends.
async fn send_messages(dialed: Dialed, outbound: &Outbound) {
    let Dialed { mut connection, certificate, version, proof, .. } = dialed;
    outbound.reopen(version, |out| {
        if let Some(proof) = proof {
            write_frame(out, FrameKind::Proof, |out| proof.encode(out));
        }
    });
    let is_tls = connection.is_tls();
    let Connection { reader, writer } = &mut connection;
    // A peer closes a session that has become outdated. A write would notice that only after
    // it has lost messages.
    let closed_by_peer = async {
        if is_tls {
            drop(reader.read(&mut BytesMut::new()).await);
        } else {
            pending::<()>().await;
        }
    };
    let sending = async {
        // A write to a peer that does not read may wait for minutes.
        outbound.drain_into(writer).or(outbound.wait_closed()).or(closed_by_peer).await;
        Ok(())
    };
    drop(until_outdated(certificate, sending).await);
    let is_given_up = outbound.is_closed() && !outbound.has_ended();
    if is_given_up {
        reset_on_close(&connection);
    }
    outbound.close();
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
        let mut dialed =
            Dialed::open(&executor.network, &gate, (to, &address), offer, oldest).await?;
        dialed.send_proof().await?;
        let Dialed { connection, decoder, certificate, version, .. } = dialed;
        let link = hand_to_clock(&executor, (to.node, version), true, connection, decoder);
        until_outdated(certificate, link).await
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

/// Passes a connection to the thread of the clock, and waits until it ends.
async fn hand_to_clock(
    executor: &Executor,
    (peer, version): (NodeId, ClusterVersion),
    is_dialed: bool,
    connection: Connection,
    mut decoder: FrameDecoder,
) -> Result<(), ConnectionError> {
    let (stream, session) = connection.detach(decoder.buffer()).await?;
    let (session, (ended, end)) = (session.map(Box::new), oneshot::channel());
    let link = Link { peer, is_dialed, version, stream, session, decoder, ended };
    executor.clock.node.add_link(link);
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
    let opened = Dialed::open(&executor.network, gate, peer, offer, ClusterVersion::OLDEST).await;
    let Ok(dialed) = opened else { return false };
    dialed.refusal_after_proof().await == Some(Refusal::Removed)
}

/// Receives a peer's messages, until it disconnects or sends an invalid frame. Refuses it if the
/// port has no room.
pub(crate) async fn serve_peer(
    executor: &Executor,
    gate: &Gate,
    mut connection: Connection,
    place: &Place,
) -> Result<(), ConnectionError> {
    prepare_for_peer(&connection)?;
    let mut decoder = FrameDecoder::for_handshake();
    let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
    let port = (gate, &gate.peers);
    let log_in = async |handshake: &mut Handshake<'_>, certificate: Option<Verified>| {
        let payload = handshake.receive_as_acceptor(FrameKind::PeerHello).await?.payload;
        let hello = decode_exact::<PeerHello>(payload.clone())?;
        place.actor.replace(Some(Actor::node(hello.from.node)));
        check_hello(executor, gate, &hello, certificate.as_ref())?;
        place.room(Priority::Normal)?;
        handshake.welcome_key(port, payload, hello.key).await?;
        place.occupy(Priority::Normal)?;
        executor.clients.borrow().record(Side::Peer, place, Event::Login);
        Ok((hello, certificate))
    };
    let (hello, certificate) = handshake.accept(port, log_in).await?;
    let (from, Offer { version, asks_shape, asks_time, .. }) =
        (hello.from, Offer::of(&hello.nonce));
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
        return until_outdated(
            certificate,
            hand_to_clock(executor, (from.node, version), false, connection, decoder),
        )
        .await;
    }
    until_outdated(certificate, receive_messages(executor, (from, version), connection, decoder))
        .await
}

/// Fails unless the hello comes from a peer of this shard, to which the certificate belongs.
fn check_hello(
    executor: &Executor,
    gate: &Gate,
    hello: &PeerHello,
    certificate: Option<&Verified>,
) -> Result<(), Refusal> {
    if hello.cluster_id != gate.cluster_id {
        return Err(Refusal::OtherCluster { cluster_id: gate.cluster_id });
    }
    let offer = Offer::of(&hello.nonce);
    if executor.is_removed(hello.from.node) && !offer.asks_shape {
        return Err(Refusal::Removed);
    }
    let is_peer = executor.peers.borrow().contains_key(&hello.from);
    let host = gate.peer_host(hello.from.node).filter(|_| is_peer);
    // A node that joins asks for the shape before it is added.
    if hello.to != gate.at || (host.is_none() && !offer.asks_shape) {
        return Err(Refusal::OtherAddress);
    }
    if certificate.zip(host).is_some_and(|(it, host)| !it.is_for_host(&host.to_string())) {
        return Err(LoginRefusal::NotANode.into());
    }
    offer.accept(executor.versions.oldest_peer()).map(drop)
}

/// Passes the messages of a peer to the shard.
async fn receive_messages(
    executor: &Executor,
    (from, version): (PeerAddress, ClusterVersion),
    mut connection: Connection,
    mut decoder: FrameDecoder,
) -> Result<(), ConnectionError> {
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
        let mut messages = Messages::of(frame);
        while !messages.have_ended() {
            executor.inbox.push(Input::Peer { from, message: messages.take()? });
        }
        executor.inbox.wait_for_messages().await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use futures_lite::future::zip;

    use super::*;
    use crate::reactor::tests::{connected_pair, end_of, on_each_executor};

    #[test]
    fn only_a_connection_that_is_given_up_is_reset() {
        on_each_executor(|| async {
            let [close, end]: [fn(&Outbound); 2] = [Outbound::close, Outbound::end];
            for (finish, expected) in [(close, Err(ErrorKind::ConnectionReset)), (end, Ok(()))] {
                let ((connection, peer), outbound) = (connected_pair().await, Outbound::default());
                let (decoder, version) = (FrameDecoder::default(), ClusterVersion::NEWEST);
                let dialed =
                    Dialed { connection, decoder, certificate: None, version, proof: None };
                zip(send_messages(dialed, &outbound), async { finish(&outbound) }).await;
                assert_eq!(end_of(peer).await, expected);
            }
        });
    }
}
