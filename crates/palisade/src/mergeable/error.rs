//! The errors of replicas and quorums.

use std::fmt;

use palisade_client::{Bytes, ClientError, ErrorKind};
use thiserror::Error;

/// An error of a replica or a quorum.
///
/// Check [`Error::is_outcome_unknown`] before you repeat an update. A read or a sync may always be
/// repeated.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Error {
    /// A call of the database has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A prefix, key, path or quorum is invalid. Nothing was changed. Not retryable.
    #[error("{0}")]
    InvalidArgument(String),
    /// A document would exceed its limit. It was not changed. Not retryable.
    #[error(
        "the document {key:?} would have {bytes} bytes, and its limit is {limit_bytes}: remove a \
         part of it, or spread it over several keys"
    )]
    #[non_exhaustive]
    TooLarge {
        /// The key of the document.
        key: Bytes,
        /// The size of its encoding.
        bytes: usize,
        /// The limit on that size.
        limit_bytes: usize,
    },
    /// This replica's share of a counter would exceed an `i64`, or the clock of the document a
    /// `u64`. Nothing was changed. Not retryable.
    #[error("a counter or the clock of the document {key:?} would overflow; nothing was changed")]
    #[non_exhaustive]
    Overflow {
        /// The key of the document.
        key: Bytes,
    },
    /// A row of the replica can't be decoded. Not retryable.
    #[error(
        "the row {row:?} is no mergeable data of this release: a later release or an ordinary \
         write has changed it"
    )]
    #[non_exhaustive]
    InvalidRow {
        /// The key of the row in its database.
        row: Bytes,
    },
    /// Two replicas of a sync or a quorum have the same id. Not retryable.
    #[error(
        "two replicas have the same id: name each replica once, and call `renew_id` on a copy of \
         a database"
    )]
    SameReplica,
    /// Another large sync into the same replica has displaced this one. Retryable.
    #[error("another large sync into the same replica has displaced this one: sync again later")]
    Displaced,
    /// Too few replicas of a quorum have answered. Retryable if `outcome` is
    /// [`WriteOutcome::NotApplied`] and one of the failures is retryable.
    #[error("the call needs {needed} replicas, and {outcome}{}", list(failures))]
    #[non_exhaustive]
    NoQuorum {
        /// R for a read, and W for a write.
        needed: usize,
        /// The effect of a write. It is [`WriteOutcome::NotApplied`] for a read.
        outcome: WriteOutcome,
        /// The replicas that have failed, by their positions in the quorum.
        failures: Vec<(usize, Error)>,
    },
}

/// The effect of a write that has missed its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteOutcome {
    /// No replica has the update, and none will.
    NotApplied,
    /// The update may have been applied.
    Unknown,
    /// At least one replica has the update. Read repairs and syncs spread it, so do not repeat it.
    Partial,
}

impl Error {
    /// Returns the kind of the error. See [`ErrorKind`] for an example.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Client(error) => error.kind(),
            _ if self.is_outcome_unknown() => ErrorKind::UnknownOutcome,
            Self::NoQuorum { failures, .. } if !self.is_retryable() => {
                failures.first().map_or(ErrorKind::FailedPrecondition, |(_, error)| error.kind())
            }
            Self::NoQuorum { .. } | Self::Displaced => ErrorKind::Unavailable,
            Self::InvalidArgument(_) | Self::TooLarge { .. } | Self::SameReplica => {
                ErrorKind::InvalidInput
            }
            Self::Overflow { .. } => ErrorKind::FailedPrecondition,
            Self::InvalidRow { .. } => ErrorKind::InvalidData,
        }
    }

    /// Returns true if the same call may succeed later. For an update, check
    /// [`Error::is_outcome_unknown`] first.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Client(error) => error.is_retryable(),
            Self::Displaced => true,
            Self::NoQuorum { outcome, failures, .. } => {
                *outcome == WriteOutcome::NotApplied
                    && failures.iter().any(|(_, error)| error.is_retryable())
            }
            Self::InvalidArgument(_)
            | Self::TooLarge { .. }
            | Self::Overflow { .. }
            | Self::InvalidRow { .. }
            | Self::SameReplica => false,
        }
    }

    /// Returns true if an update may take effect despite the error. A repeated increment may then
    /// count twice.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Client(error) => error.is_outcome_unknown(),
            Self::NoQuorum { outcome, .. } => *outcome != WriteOutcome::NotApplied,
            _ => false,
        }
    }
}

impl fmt::Display for WriteOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotApplied => "no update was applied",
            Self::Unknown => "the update may have been applied",
            Self::Partial => "the update was applied to fewer, so do not repeat it",
        })
    }
}

fn list(failures: &[(usize, Error)]) -> String {
    failures.iter().map(|(position, error)| format!("; replica {position}: {error}")).collect()
}
