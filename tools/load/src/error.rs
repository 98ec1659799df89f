//! The error of a request outside the measured load.

use palisade_client::ClientError;
use thiserror::Error;

/// Why a load failed.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The keys could not be written before the load.
    #[error("the keys could not be written before the load: {0}")]
    Preload(ClientError),
    /// A large transaction could not be committed or read back.
    #[error("a large transaction could not be committed or read back: {0}")]
    LargeTransaction(ClientError),
    /// A key could not be read after the load.
    #[error("key {key} could not be read back after the load: {source}")]
    ReadBack {
        /// The number of the key.
        key: u32,
        /// The error of the get.
        source: ClientError,
    },
}
