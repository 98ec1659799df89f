//! The parts of all connections: sockets, handshakes, frames and their buffers.
//!
//! `network` has the addresses, and `dial` opens connections to peers. On both sides,
//! `tls_handshake` precedes the first frame. With `discovery`, a node without data finds its
//! cluster.
//!
//! Left out: how an executor waits for a socket, which is in [`reactor`](crate::reactor).

mod blocking;
pub(crate) mod dial;
pub(crate) mod discovery;
pub(crate) mod framing;
pub(crate) mod handshake;
pub(crate) mod network;
pub(crate) mod outbound;
pub(crate) mod refusals;
pub(crate) mod sockets;
pub(crate) mod tls_handshake;
