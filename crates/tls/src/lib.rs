//! TLS 1.3 for nodes and clients, and their certificates.
//!
//! A client needs [`ClientTls`]. The feature `node` adds the `Identity` of a node, a `Session`
//! without I/O, the `CertificateFacts` for operators, and an `Authority` that issues certificates.
//!
//! Invariants:
//! - No setting turns verification off, or permits an older version of TLS.
//! - Each session has a full handshake, so its certificates were verified when it began.
//! - A bad replacement of a file leaves the working certificate in use.
//! - No error and no `Debug` output contains a private key.
//!
//! Left out: sockets, revocation lists, OCSP, and keys with a passphrase.
#![allow(clippy::disallowed_methods, reason = "reads files, and compares validity with the clock")]

mod algorithms;
mod client;
mod credentials;
mod error;
#[cfg(feature = "node")]
mod node;
mod pem;
mod protocol;

pub use client::ClientTls;
pub use error::{CertificateFault, TlsError};
#[cfg(feature = "node")]
pub use node::{
    authority::{Authority, IssueError, Issued, Validity},
    facts::CertificateFacts,
    identity::{EXPIRY_WARNING, Identity, IdentityStatus, Reloader, Verified},
    session::{NO_TLS_ANSWER, Opening, Session},
    trust::Chain,
};
pub use pem::{LoadError, Pem};
pub use protocol::{channel_binding, server_name};
