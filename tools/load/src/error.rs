//! The errors of a load, and of its operations.

use palisade_client::ClientError;
use palisade_history::Completion;
use thiserror::Error;

/// An error of any database.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Returns how a call ended, for its history.
pub(crate) fn completion(result: &Result<(), Cause>) -> Completion {
    match result.as_ref().map_err(|cause| cause.downcast_ref::<ClientError>()) {
        Ok(()) => Completion::Ok,
        Err(Some(error)) if !error.is_outcome_unknown() => Completion::Fail,
        Err(_) => Completion::Info,
    }
}

/// Why a load failed.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The keys could not be written before the load.
    #[error("the keys could not be written before the load: {0}")]
    Preload(ClientError),
    /// A batch of rows could not be written before the load.
    #[error("the rows could not be written before the load: {0}")]
    Fill(Cause),
    /// A client could not connect.
    #[error("a client of the load could not connect: {0}")]
    Connect(Cause),
    /// A thread or its runtime could not be created.
    #[error("a thread of the load did not start: {0}")]
    Thread(std::io::Error),
    /// A watch could not begin.
    #[error("a watch could not begin: {0}")]
    Watch(ClientError),
    /// The workload with this name does not run on other databases.
    #[error("the workload {0} runs only on Palisade")]
    NeedsPalisade(&'static str),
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
