//! Relays a client's connection to a shard that the client can't reach.
//!
//! ```text
//! client                      gateway                       target
//!   handshake ◄─────────────►
//!   tunnel to n2/0, hello ──►   hello ──────────────────────►
//!   ◄──────────────────────── welcome, if it is n2/0's ◄─────
//!   ◄───────────────────────── all further bytes ───────────►
//! ```
//!
//! On a connection with TLS, the bytes after the tunnel frame are a second TLS session, from the
//! client to the target. The gateway can't read that welcome. It verifies the target's certificate
//! on a connection of its own instead.
//!
//! Invariants:
//! - The client logs in at both shards, so the gateway lends it no right.
//! - Only a hello reaches an address before a node of this cluster has answered there.
//! - What arrives encrypted leaves encrypted.
//! - The gateway holds one read in each direction, so a slow side slows the other.

use std::{convert::Infallible, mem, time::Duration};

use bytes::BytesMut;
use futures_lite::{FutureExt, future::yield_now};
use palisade_tls::{Identity, Opening, Session};
use palisade_wire::{
    ClientHello, FrameDecoder, FrameKind, LoginRefusal, PeerAddress, Refusal, Welcome, decode_exact,
};

use crate::{
    executor::Executor,
    net::{
        handshake::{Gate, Handshake, timeout},
        refusals::{ConnectionError, Side},
        sockets::{prepare, reset_on_close},
        tls_handshake::sniff,
    },
    reactor::{Connection, Reader, Writer},
};

/// Time limit until the target has answered the hello.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// Relays a connection to the shard `to`, until either side ends.
pub(crate) async fn relay(
    executor: &Executor,
    gate: &Gate,
    mut client: Handshake<'_>,
    to: PeerAddress,
) -> Result<Infallible, ConnectionError> {
    client.decoder.begin_handshake();
    let mut decoder = FrameDecoder::for_handshake();
    let opening = async {
        match executor.network.tls.as_ref().filter(|_| client.connection.is_tls()) {
            Some(tls) => Box::pin(open_for_tls(executor, &tls.identity, &mut client, to)).await,
            None => open(executor, gate, &mut client, to, &mut decoder).await,
        }
    };
    let target = match opening.or(timeout(OPEN_TIMEOUT)).await {
        Ok(target) => target,
        // The target has logged and counted it.
        Err(ConnectionError::Refused(refusal)) => {
            client.send(FrameKind::Refusal, &refusal).await?;
            return Err(ConnectionError::Closed);
        }
        // The connection to the peer reports a node that is silent.
        Err(ConnectionError::TimedOut) => return Err(ConnectionError::Closed),
        Err(error) => return Err(error),
    };
    let (requests, answers) = (mem::take(client.decoder.buffer()), mem::take(decoder.buffer()));
    copy_both_ways(client.connection, requests, target, answers).await
}

/// Relays the `requests` and `answers` that were read ahead, and then all further bytes.
async fn copy_both_ways(
    client: &mut Connection,
    requests: BytesMut,
    mut target: Connection,
    answers: BytesMut,
) -> Result<Infallible, ConnectionError> {
    let requests = copy(requests, &mut client.reader, &mut target.writer);
    let Err(error) = requests.or(copy(answers, &mut target.reader, &mut client.writer)).await;
    // A client resets a connection that it gives up.
    if !matches!(error, ConnectionError::Closed) {
        reset_on_close(&target);
    }
    Err(error)
}

/// Passes the client's hello to the target, and the welcome back.
async fn open(
    executor: &Executor,
    gate: &Gate,
    client: &mut Handshake<'_>,
    to: PeerAddress,
    decoder: &mut FrameDecoder,
) -> Result<Connection, ConnectionError> {
    let hello = client.receive_as_acceptor(FrameKind::ClientHello).await?;
    let hello = decode_exact::<ClientHello>(hello.payload)?;
    let address = executor.client_address(to).ok_or(ConnectionError::Closed)?;
    let mut connection = executor.network.connect(&address).await?;
    prepare(&connection)?;
    let mut target = Handshake { connection: &mut connection, decoder };
    target.send(FrameKind::ClientHello, &hello).await?;
    let welcome = decode_exact::<Welcome>(target.receive_as_initiator().await?.payload)?;
    if (welcome.cluster_id, welcome.at) != (gate.cluster_id, to) {
        return Err(Refusal::OtherAddress.into());
    }
    client.send(FrameKind::Welcome, &welcome).await?;
    Ok(connection)
}

/// Returns a connection for the client's own session, once the target has shown its certificate.
async fn open_for_tls(
    executor: &Executor,
    identity: &Identity,
    client: &mut Handshake<'_>,
    to: PeerAddress,
) -> Result<Connection, ConnectionError> {
    if sniff(&mut client.connection.reader, client.decoder.buffer()).await? != Opening::Tls {
        return Err(Refusal::from(LoginRefusal::TlsNeeded).into());
    }
    let address = executor.client_address(to).ok_or(ConnectionError::Closed)?;
    if to.node != executor.at.node {
        let mut probe = executor.network.connect(&address).await?;
        let session = Session::connect(identity.to_client_port(), &address.host.to_string())?;
        if let Err(error) = probe.start_tls(session, &mut BytesMut::new()).await {
            executor.report_connection(Side::Outgoing, format!("{to} at {address}"), &error.into());
            return Err(ConnectionError::Closed);
        }
    }
    let connection = executor.network.connect(&address).await?;
    prepare(&connection)?;
    Ok(connection)
}

/// Writes `bytes`, and then all that a stream has.
async fn copy(
    mut bytes: BytesMut,
    from: &mut Reader,
    to: &mut Writer,
) -> Result<Infallible, ConnectionError> {
    loop {
        if bytes.is_empty() && from.read(&mut bytes).await? == 0 {
            return Err(ConnectionError::Closed);
        }
        let written;
        (written, bytes) = to.write_all(bytes).await;
        written?;
        bytes.clear();
        // Neither call waits while both sides are fast. Turns must go on.
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;
    use crate::reactor::tests::{connected_pair, end_of, on_each_executor};

    #[test]
    fn target_learns_whether_the_client_has_reset_its_connection() {
        on_each_executor(|| async {
            for expected in [Err(ErrorKind::ConnectionReset), Ok(())] {
                let (client, mut from_client) = connected_pair().await;
                let (to_target, target) = connected_pair().await;
                if expected.is_err() {
                    reset_on_close(&client);
                }
                drop(client);
                let [requests, answers] = Default::default();
                drop(copy_both_ways(&mut from_client, requests, to_target, answers).await);
                assert_eq!(end_of(target).await, expected);
            }
        });
    }
}
