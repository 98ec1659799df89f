//! The error of operations on a cluster.

use std::{io, time::Duration};

use palisade_client::UsersError;
use thiserror::Error;

/// Why an operation on a cluster failed.
#[derive(Debug, Error)]
pub enum ClusterError {
    /// A system call on a file or a process failed.
    #[error("cannot {action}: {source}")]
    Io {
        /// The action that failed.
        action: String,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// A node ended by itself.
    #[error("node {node} ended by itself; its last words:\n{last_words}")]
    Ended {
        /// The number of the node.
        node: u16,
        /// The end of its standard error.
        last_words: String,
    },
    /// The cluster or a node did not reach the expected state in time.
    #[error("the cluster does not serve after {waited:.0?}: {reason}")]
    NotServing {
        /// How long the caller waited.
        waited: Duration,
        /// The condition that was not met.
        reason: String,
    },
    /// A user was not added.
    #[error("cannot add a user: {0}")]
    User(UsersError),
    /// No block of free ports was found.
    #[error("no block of free ports was found on the loopback address")]
    NoPorts,
}

pub(crate) fn failed(action: &'static str) -> impl FnOnce(io::Error) -> ClusterError {
    move |source| ClusterError::Io { action: action.to_owned(), source }
}
