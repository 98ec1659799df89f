//! The bytes of a connection: a socket, a TLS session on it, or a session within another.

use std::{io, net::SocketAddr, time::Duration};

use palisade_control::Host;
use palisade_tls::{ClientTls, channel_binding, server_name};
use palisade_wire::ChannelBinding;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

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
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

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
