//! Serves SQL in version 3.0 of PostgreSQL's protocol, on threads of its own.
//!
//! Invariants:
//! - Bad input, and even a panic, ends one statement or one connection, and never the process.
//! - A token is requested only over TLS.
//! - A commit that has begun is answered, unless a shutdown has waited too long for it.
//! - The connections, each message, and the rows that a portal keeps are bounded.
//!
//! Left out: the meaning of statements, which is `palisade-sql`. These types are internal, and
//! change with each release. See `docs/design/sql.md`.
#![allow(clippy::disallowed_methods, reason = "drives real sockets")]

mod account;
mod connection;
mod connections;
mod cursors;
mod ending;
mod extended;
mod interruption;
mod listener;
mod login;
mod metrics;
mod pending_logins;
mod replies;
mod requests;
mod results;
mod socket;
mod stream;
mod supervisor;
mod upcoming;
mod worker;

pub use listener::{Listener, serve, serve_on_this_thread};
pub use metrics::Metrics;
pub use requests::Request;
pub use worker::{Node, Options, Source, TlsSource};
