//! The errors of this crate.

use palisade::ClientError;

/// Why TPC-C can't be loaded, run or checked. Only `Client` may be retryable.
#[derive(Debug, thiserror::Error)]
pub enum TpccError {
    /// The number of warehouses is out of range.
    #[error("TPC-C takes 1 to {max} warehouses, not {given}")]
    Warehouses {
        /// The refused number.
        given: u32,
        /// The limit.
        max: u32,
    },
    /// Table names escape a zero byte, so the rows would lie outside of this prefix.
    #[error("the prefix {0:?} has a zero byte: choose another")]
    Prefix(String),
    /// No load has completed under this prefix.
    #[error("there is no complete TPC-C population under {0:?}: load it first")]
    NotLoaded(String),
    /// The load has ended early, on request.
    #[error("the load of TPC-C was stopped before it was complete")]
    Stopped,
    /// This table lacks a row that no transaction deletes.
    #[error("a row of {0} is missing: load TPC-C again")]
    MissingRow(String),
    /// A call of the database has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}
