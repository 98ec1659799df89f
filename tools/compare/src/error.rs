//! The error that ends a comparison early.

use palisade_bench::{OutputError, TrialError};
use palisade_client::ClientError;
use thiserror::Error;

#[derive(Debug, Error)]
pub(crate) enum CompareError {
    #[error(transparent)]
    Trial(#[from] TrialError),
    #[error(transparent)]
    Output(#[from] OutputError),
    #[error("the cluster does not answer: {0}")]
    Client(#[from] ClientError),
    #[error("range {range} has {found} replicas, but the scenario needs {wanted}")]
    Replicas { range: u32, found: usize, wanted: u8 },
}
