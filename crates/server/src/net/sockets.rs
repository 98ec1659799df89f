//! Options of the sockets of connections. A pipe has no socket, and needs none of them.

use std::{
    io,
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use socket2::TcpKeepalive;

use crate::reactor::Connection;

/// How long a connection may be idle before the kernel probes the other side, the interval of the
/// probes, and how many of them stay unanswered before the connection ends: 25 s after a machine
/// has vanished.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_PROBES: u32 = 3;

/// How long sent bytes may stay unacknowledged, or the other side may have no room for any, before
/// the connection ends. The kernel's default is 15 minutes.
const USER_TIMEOUT: Duration = Duration::from_secs(20);

/// Bytes that the kernel takes beyond those in flight. Heartbeats overtake what this process has
/// queued, but not what the kernel has.
const UNSENT_BYTES: u32 = 128 * 1024;

/// Returns the address of the other side, or `None` if it has disconnected.
pub(crate) fn remote_address(connection: &Connection) -> Option<SocketAddr> {
    connection.socket()?.peer_addr().ok()?.as_socket()
}

/// Sets the options of a connection to a peer.
pub(crate) fn prepare_for_peer(connection: &Connection) -> io::Result<()> {
    prepare(connection)?;
    let Some(socket) = connection.socket() else { return Ok(()) };
    // The sockets of glommio need an older version of the library, which lacks this option.
    let duplicate = TcpStream::from(socket.try_clone()?);
    socket2_current::SockRef::from(&duplicate).set_tcp_notsent_lowat(UNSENT_BYTES)
}

/// Makes the close of a socket discard the bytes that the other side has not acknowledged. The
/// kernel would otherwise deliver them once a cut link heals, and an old request would take locks
/// for a transaction that has ended.
pub(crate) fn reset_on_close(connection: &Connection) {
    if let Some(socket) = connection.socket() {
        // After a failure, the socket is closed in the usual way.
        _ = socket.set_linger(Some(Duration::ZERO));
    }
}

/// Sets the options of a connection: small frames leave at once, and a connection whose other side
/// has vanished ends.
pub(crate) fn prepare(connection: &Connection) -> io::Result<()> {
    let Some(socket) = connection.socket() else { return Ok(()) };
    socket.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))
}
