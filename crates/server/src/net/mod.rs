//! The connections of a node, with clients and with other nodes.
//!
//! ```text
//! listener ──▶ handshake ──▶ client_connections ──▶ the shard's inbox, or a tunnel
//!                       └──▶ peer_connections ────▶ the shard's inbox
//! a socket ◀── outbound ◀────────────────────────── the replies and messages of a turn
//! ```
//!
//! `network` has the addresses, and `dial` opens connections to peers. On both sides,
//! `tls_handshake` precedes the first frame. With `discovery`, a node without data finds its
//! cluster.
//!
//! Left out: how an executor waits for a socket, which is in [`reactor`](crate::reactor).

mod blocking;
pub(crate) mod client_connections;
mod client_login;
mod client_requests;
mod dial;
pub(crate) mod discovery;
pub(crate) mod framing;
pub(crate) mod handshake;
pub(crate) mod listener;
pub(crate) mod network;
pub(crate) mod outbound;
pub(crate) mod peer_connections;
pub(crate) mod refusals;
pub(crate) mod sockets;
mod tls_handshake;
mod tunnel;
