//! The bytes of a connection: a socket, a TLS session on it, or a session within another.

use std::{io, net::SocketAddr, time::Duration};

use palisade_map::Host;
use palisade_tls::{ClientTls, channel_binding, server_name};
use palisade_wire::ChannelBinding;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::connect_error::ConnectError;

/// The room for one read of a socket.
pub(crate) const READ_BYTES: usize = 64 * 1024;

/// How long a connection may be idle before the kernel probes the shard, the interval of the
/// probes, and how many of them stay unanswered before the connection ends.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_PROBES: u32 = 3;

/// How long sent bytes may stay unacknowledged before the connection ends. The router gives it up
/// earlier if an answer is due.
const USER_TIMEOUT: Duration = Duration::from_secs(20);

/// Both directions of a connection. Written bytes may stay in a buffer until a flush.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {
    /// Makes its drop discard the bytes that the other side has not acknowledged. The kernel would
    /// otherwise deliver them once a cut link heals, and an old request would take locks for a
    /// transaction that has ended.
    fn reset_on_close(&self);
}

impl Stream for TcpStream {
    fn reset_on_close(&self) {
        // After a failure, the socket is closed in the usual way.
        _ = SockRef::from(self).set_linger(Some(Duration::ZERO));
    }
}

impl Stream for TlsStream<BufReader<Box<dyn Stream>>> {
    fn reset_on_close(&self) {
        let (buffered, _) = self.get_ref();
        buffered.get_ref().reset_on_close();
    }
}

/// Opens a socket on which small frames leave at once, and which ends if the other side vanishes.
pub(crate) async fn connect(address: SocketAddr) -> io::Result<Box<dyn Stream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))?;
    Ok(Box::new(stream))
}

/// Begins a TLS session with a node that is verified for `host`. If the node refuses the client's
/// certificate, only the first read fails.
pub(crate) async fn encrypt(
    stream: Box<dyn Stream>,
    certificates: &ClientTls,
    host: &Host,
) -> Result<(Box<dyn Stream>, ChannelBinding), ConnectError> {
    let name = server_name(&host.to_string())?;
    // By itself, rustls makes a system call for each 4 KiB.
    let stream = BufReader::with_capacity(READ_BYTES, stream);
    let stream = TlsConnector::from(certificates.config()).connect(name, stream).await?;
    let binding = channel_binding(stream.get_ref().1)?;
    Ok((Box::new(stream), binding))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use palisade_tls::{Authority, Issued, Pem, Validity};
    use tokio_rustls::{
        TlsAcceptor,
        rustls::{ServerConfig, pki_types::pem::PemObject},
    };

    use super::*;
    use crate::TlsFailure;

    impl Stream for tokio::io::DuplexStream {
        fn reset_on_close(&self) {}
    }

    /// Returns a server with any certificate. A node does not start with a bad one.
    fn server(issued: &Issued, client: &ClientTls) -> TlsAcceptor {
        let chain = vec![PemObject::from_pem_slice(issued.certificate_pem.as_bytes()).unwrap()];
        let key = PemObject::from_pem_slice(issued.key_pem.as_bytes()).unwrap();
        let builder =
            ServerConfig::builder_with_provider(client.config().crypto_provider().clone());
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        Arc::new(builder.with_single_cert(chain, key).unwrap()).into()
    }

    #[tokio::test]
    async fn node_needs_a_current_certificate_of_a_server() {
        let (day, host) = (Validity::days(1), "db-1".parse().unwrap());
        let authority = Authority::create("test", day).unwrap();
        let client = ClientTls::load(&Pem::bytes(authority.certificate_pem()), None).unwrap();
        let valid_at =
            |time| authority.issue_node(&["db-1"], Validity { not_before: time, not_after: time });
        for (issued, expected) in [
            (valid_at(day.not_before), TlsFailure::NodeExpired),
            (valid_at(day.not_after), TlsFailure::NodeNotYetValid),
            (authority.issue_user("db-1", day), TlsFailure::NodeUnusable),
        ] {
            let (ours, theirs) = tokio::io::duplex(READ_BYTES);
            tokio::spawn(server(&issued.unwrap(), &client).accept(theirs));
            let error = encrypt(Box::new(ours), &client, &host).await.err();
            assert!(matches!(error, Some(ConnectError::Tls(it)) if it == expected), "{error:?}");
        }
    }
}
