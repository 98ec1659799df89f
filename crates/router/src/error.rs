//! The errors with which calls end.

use std::time::Duration;

use palisade_clock::Timestamp;
use palisade_wire::{Outcome, PeerAddress, RangeId, Rejection};

/// Why a call has ended without an outcome. The client converts it to the error that users see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouterError {
    /// The deadline has passed.
    Deadline {
        /// The time limit of the call.
        after: Duration,
        /// Why the last try did not succeed.
        reason: &'static str,
        /// True if a try may have taken effect.
        outcome_unknown: bool,
    },
    /// The request was rejected, and a retry would not help.
    Rejected(Rejection),
    /// The nodes can't evaluate the commit, which has had no effect. The caller reads its keys in a
    /// transaction, and commits the result.
    ReadFirst,
    /// The transaction has lost its locks.
    Aborted,
    /// Too many calls, or too many bytes, have no answer yet.
    TooManyCalls,
    /// The only shard that can answer is not connected.
    NodeDown,
    /// The driver has reported [`RouterInput::LockedOut`](crate::RouterInput::LockedOut).
    LockedOut {
        /// True if a try may have taken effect.
        outcome_unknown: bool,
    },
    /// A leadership can't go to a shard.
    CannotLead {
        /// The range.
        range: RangeId,
        /// The shard that was to lead it.
        to: PeerAddress,
        /// The cause.
        reason: &'static str,
    },
    /// The next changes of a watch are not kept any more.
    WatchTooOld {
        /// The timestamp up to which it has returned all changes.
        after_ts: Timestamp,
    },
    /// An answer is invalid.
    Protocol(String),
}

impl RouterError {
    /// Returns the error for an outcome that is not of the kind that the call expects.
    pub fn unexpected(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Rejected(rejection) => Self::Rejected(*rejection),
            other => Self::Protocol(format!("an answer of another kind: {other:?}")),
        }
    }

    /// Returns true if a change may have taken effect despite the error.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Deadline { outcome_unknown, .. } | Self::LockedOut { outcome_unknown } => {
                *outcome_unknown
            }
            Self::Rejected(rejection) => rejection.is_outcome_unknown(),
            Self::Protocol(_) => true,
            Self::ReadFirst
            | Self::Aborted
            | Self::TooManyCalls
            | Self::NodeDown
            | Self::CannotLead { .. }
            | Self::WatchTooOld { .. } => false,
        }
    }
}
