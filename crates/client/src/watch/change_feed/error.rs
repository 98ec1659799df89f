//! The errors of change feeds.

use std::time::Duration;

use palisade_clock::Timestamp;
use palisade_wire::{ChangeFeedRecord, ChangeFeedRefusal, MAX_CHANGE_FEEDS};
use thiserror::Error;

use crate::ClientError;

/// Why a call of a [`ChangeFeed`](crate::ChangeFeed) has failed. Only [`ChangeFeedError::Client`]
/// may be retryable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ChangeFeedError {
    /// An argument breaks this rule. Nothing was changed.
    #[error("{0}")]
    Invalid(&'static str),
    /// There is no such feed, or the user may not read its span, or it was deleted meanwhile.
    #[error("there is no change feed {name:?}")]
    NotFound {
        /// The name of the feed.
        name: String,
    },
    /// Another feed has the name. Nothing was changed.
    #[error("the change feed {name:?} exists already")]
    Exists {
        /// The name of the feed.
        name: String,
    },
    /// The database has [`MAX_CHANGE_FEEDS`].
    #[error("the database has the maximum of {MAX_CHANGE_FEEDS} change feeds: delete one")]
    TooMany,
    /// The creation or the deletion of the feed was interrupted, or is in progress.
    #[error(
        "the creation or deletion of the change feed {name:?} has not ended: repeat that command"
    )]
    Incomplete {
        /// The name of the feed.
        name: String,
    },
    /// A new feed can't begin so early. It was not created.
    #[error(
        "the changes after {after_ts} are no longer kept, only those after {first_ts}: create a \
         change feed before the snapshot or backup that it continues"
    )]
    StartTooOld {
        /// The requested position.
        after_ts: Timestamp,
        /// The first position that was possible.
        first_ts: Timestamp,
    },
    /// The position is older than the limit of the feed.
    #[error(
        "the change feed {name:?} has expired: its position {position_ts} is older than its limit \
         of {} s. Delete it, create it again, and continue from a snapshot",
        max_age.as_secs()
    )]
    Expired {
        /// The name of the feed.
        name: String,
        /// The last position that was acknowledged.
        position_ts: Timestamp,
        /// The limit.
        max_age: Duration,
    },
    /// A range has lost changes within the limit of the feed.
    #[error(
        "the change feed {name:?} has lost the changes after {after_ts}: the current rows needed \
         their disk space, or the data of a range was lost. Delete it, create it again, and \
         continue from a snapshot"
    )]
    HistoryLost {
        /// The name of the feed.
        name: String,
        /// All transactions up to this timestamp were delivered.
        after_ts: Timestamp,
    },
    /// Another reader has acknowledged transactions that this one has not read. Open it again.
    #[error("another reader has moved the change feed {name:?} to {position_ts}")]
    Overtaken {
        /// The name of the feed.
        name: String,
        /// Its position.
        position_ts: Timestamp,
    },
    /// The cluster version is below 20. Nothing was changed.
    #[error(
        "change feeds need cluster version 20: upgrade all nodes, and run `palisade upgrade \
         finalize`"
    )]
    NotFinalized,
    /// The database does not answer, or refuses the request.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl ChangeFeedError {
    /// Returns true if the same call may succeed later.
    ///
    /// # Examples
    ///
    /// ```
    /// use palisade_client::{ChangeFeedError, ClientError};
    ///
    /// assert!(ChangeFeedError::from(ClientError::NodeDown).is_retryable());
    /// assert!(!ChangeFeedError::TooMany.is_retryable());
    /// ```
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Client(error) if error.is_retryable())
    }

    pub(super) fn refused(refusal: ChangeFeedRefusal, feed: &ChangeFeedRecord) -> Self {
        let name = feed.name.clone();
        match refusal {
            ChangeFeedRefusal::NotFound => Self::NotFound { name },
            ChangeFeedRefusal::Exists => Self::Exists { name },
            ChangeFeedRefusal::TooMany => Self::TooMany,
            ChangeFeedRefusal::Expired => Self::expired(feed),
            ChangeFeedRefusal::InFuture => {
                Self::Invalid("the position of a change feed must not lie in the future")
            }
            ChangeFeedRefusal::NotFinalized => Self::NotFinalized,
        }
    }

    pub(super) fn expired(feed: &ChangeFeedRecord) -> Self {
        let max_age = Duration::from_micros(feed.max_age_us);
        Self::Expired { name: feed.name.clone(), position_ts: feed.position_ts, max_age }
    }
}
