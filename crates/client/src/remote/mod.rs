//! The client of a cluster: all code that uses the network.
//!
//! ```text
//! Client ──▶ handle ──▶ driver ──▶ connection ──▶ dialer ──▶ handshake ──▶ stream ──▶ a shard
//!            a queue    runs the   one for each   direct, or               TCP or a pipe,
//!            of calls   router     shard          by a tunnel              with or without TLS
//! ```
//!
//! `connect` starts the driver's thread, and `discovery` finds the cluster by its seeds.
//!
//! Left out: where a call goes, and when it is retried. [`routing`](crate::routing) decides that.

pub(crate) mod access;
mod backoff;
pub(crate) mod connect_error;
mod connection;
pub(crate) mod dialer;
pub(crate) mod discovery;
pub(crate) mod driver;
pub(crate) mod handle;
mod handshake;
mod lockout;
pub(crate) mod opened_snapshots;
mod pipe_stream;
pub mod resolver;
mod stream;
