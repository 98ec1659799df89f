//! Why a database cannot be opened.

use palisade_client::ClientError;
use thiserror::Error;

/// Why a database cannot be opened. Nothing was changed.
#[deprecated = "use `palisade::Error`"]
#[derive(Debug, Error)]
pub enum OpenError {
    /// The address has no known form. Not retryable.
    #[error(
        "{address:?} is not a database address: use mem:, file:DIRECTORY or \
         palisade://HOST:PORT,HOST:PORT"
    )]
    Address {
        /// The address.
        address: String,
    },
    /// None of the nodes' names can be resolved. Retryable.
    #[error("the address of a node, {name:?}, cannot be resolved: {source}")]
    Name {
        /// The name, with its port.
        name: String,
        /// The resolver's error.
        source: std::io::Error,
    },
    /// A database in this process cannot be opened.
    #[error(transparent)]
    Embedded(#[from] palisade_embedded::OpenError),
    /// The cluster cannot be reached, the client cannot start, or a call has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl OpenError {
    pub(super) fn of(error: crate::Error) -> Self {
        match error {
            // No feature is missing, because this module needs all kinds of databases.
            crate::Error::Address { address } | crate::Error::Feature { address, .. } => {
                Self::Address { address }
            }
            crate::Error::Name { name, source } => Self::Name { name, source },
            crate::Error::Embedded(error) => Self::Embedded(error),
            crate::Error::Client(error) => Self::Client(error),
            other => unreachable!("opening does not fail with this: {other}"),
        }
    }
}
