//! Begins TLS on a connection, and watches the certificate of a peer while it is open.

use std::time::{Duration, SystemTime};

use bytes::BytesMut;
use futures_lite::{FutureExt, future::yield_now};
use palisade_map::Host;
use palisade_tls::{Identity, NO_TLS_ANSWER, Opening, Session, TlsError, Verified};

use super::refusals::{ConnectionError, Side};
use crate::reactor::{Connection, Reader, sleep};

/// How long a connection stays open after its alert, unless the other side closes it.
const LINGER: Duration = Duration::from_millis(500);

/// Time between two checks of a peer's certificate.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The time over which the connections with peers end after a reload, in milliseconds.
const RENEWAL_SPREAD_MS: u64 = 500;

/// Reads until the first bytes in `received` show their protocol.
pub(crate) async fn sniff(
    reader: &mut Reader,
    received: &mut BytesMut,
) -> Result<Opening, ConnectionError> {
    loop {
        if let Some(opening) = Opening::of(received) {
            return Ok(opening);
        }
        if reader.read(received).await? == 0 {
            return Err(ConnectionError::Closed);
        }
    }
}

/// Answers the TLS handshake that begins in `received`. Returns the certificate of the other side,
/// which only a client may omit.
pub(super) async fn accept(
    connection: &mut Connection,
    received: &mut BytesMut,
    identity: Option<&Identity>,
    side: Side,
) -> Result<Option<Verified>, ConnectionError> {
    let Some(identity) = identity else {
        connection.writer.write_all(NO_TLS_ANSWER.into()).await.0?;
        linger(&mut connection.reader).await;
        return Err(ConnectionError::TlsNotConfigured);
    };
    let is_client = matches!(side, Side::Client);
    let config = if is_client { identity.client_port() } else { identity.peer_port() };
    if let Err(error) = connection.start_tls(Session::accept(config)?, received).await {
        linger(&mut connection.reader).await;
        return Err(error.into());
    }
    if !is_client {
        return node_certificate(connection, identity).map(Some);
    }
    let chain = connection.session().and_then(|session| session.chain());
    let verified = chain.map(|chain| identity.verify_user(chain)).transpose();
    Ok(verified.map_err(TlsError::TheirCertificate)?)
}

/// Begins TLS with the peer port of `host`. Returns the peer's certificate.
pub(super) async fn connect(
    connection: &mut Connection,
    received: &mut BytesMut,
    identity: &Identity,
    host: &Host,
) -> Result<Verified, ConnectionError> {
    let session = Session::connect(identity.to_peer_port(), &host.to_string())?;
    connection.start_tls(session, received).await?;
    node_certificate(connection, identity)
}

/// Runs the `work` of a connection with a peer until its session must be replaced: this node has
/// reloaded its files, or the peer's certificate has expired or lost its authority. That is no
/// error, because the peer may have a new certificate. The next handshake reports a true fault.
pub(crate) async fn until_outdated(
    certificate: Option<Verified>,
    work: impl Future<Output = Result<(), ConnectionError>>,
) -> Result<(), ConnectionError> {
    let Some(mut certificate) = certificate else { return work.await };
    let outdated = async {
        while certificate.recheck(SystemTime::now()).is_ok() {
            if certificate.predates_reload() {
                let pause_ms = getrandom::u64().unwrap_or(0) % RENEWAL_SPREAD_MS;
                sleep(Duration::from_millis(pause_ms)).await;
                break;
            }
            sleep(RECHECK_INTERVAL).await;
        }
        Ok(())
    };
    work.or(outdated).await
}

fn node_certificate(
    connection: &Connection,
    identity: &Identity,
) -> Result<Verified, ConnectionError> {
    let chain = connection.session().and_then(|session| session.chain()).unwrap_or_default();
    Ok(identity.verify_node(chain).map_err(TlsError::TheirCertificate)?)
}

/// Discards input until the other side closes. Closing a socket with unread bytes sends a reset,
/// which may reach the other side's program before the alert does.
async fn linger(reader: &mut Reader) {
    let discarding = async {
        while let Ok(1..) = reader.read(&mut BytesMut::new()).await {
            yield_now().await;
        }
    };
    discarding.or(sleep(LINGER)).await;
}
