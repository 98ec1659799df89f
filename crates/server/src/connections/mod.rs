//! The tasks that serve the connections of a shard, with clients and with other nodes.
//!
//! ```text
//! listener ──▶ handshake ──▶ client_connections ──▶ the shard's inbox, or a tunnel
//!                       └──▶ peer_connections ────▶ the shard's inbox
//! a socket ◀── outbound ◀────────────────────────── the replies and messages of a turn
//! ```

pub(crate) mod client_connections;
pub(crate) mod client_login;
pub(crate) mod client_requests;
pub(crate) mod listener;
pub(crate) mod peer_connections;
pub(crate) mod tunnel;
