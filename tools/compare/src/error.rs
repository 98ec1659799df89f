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
    #[error("a request to the cluster has failed: {0}")]
    Client(#[from] ClientError),
    #[error("range {range} has {found} replicas, but the scenario needs {wanted}")]
    Replicas { range: u32, found: usize, wanted: u8 },
    #[error("the prefix has a single replica, with which the modes do not differ")]
    OneReplica,
    #[error("interrupted")]
    Stopped,
    #[error("consistency violation: {0}")]
    Violation(String),
    #[error("rows or ranges remain: run `palisade bench cleanup --prefix {prefix:?}`: {cause}")]
    Cleanup { prefix: String, cause: TrialError },
}
