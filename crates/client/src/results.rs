//! What the calls of a client return.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::Outcome;

use crate::{ClientError, error::unexpected};

/// A value and the timestamp of its version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned {
    /// The value, at most [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES) bytes.
    pub value: Bytes,
    /// The commit timestamp of the write. [`Expected::Version`](crate::Expected::Version) accepts
    /// it.
    pub version_ts: Timestamp,
}

impl Versioned {
    /// Converts the outcome of a read of one key.
    pub(crate) fn of(outcome: Outcome) -> Result<Option<Self>, ClientError> {
        match outcome {
            Outcome::Value { version_ts, value, .. } => {
                Ok(value.map(|value| Self { value, version_ts }))
            }
            other => Err(unexpected(&other)),
        }
    }
}

/// A commit that is durable and replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The timestamp of the new versions. It is above every timestamp that had been returned to any
    /// client when the commit was requested.
    pub commit_ts: Timestamp,
    /// How long the acknowledgement waited for the timestamp to pass, after replication was done.
    /// Whole microseconds. Zero if an earlier try had committed already.
    pub waited: Duration,
}

impl Committed {
    /// Converts the outcome of a commit.
    pub(crate) fn of(outcome: &Outcome) -> Result<Self, ClientError> {
        match *outcome {
            Outcome::Committed { commit_ts, waited_us }
            | Outcome::Computed { commit_ts, waited_us, .. } => {
                Ok(Self { commit_ts, waited: Duration::from_micros(u64::from(waited_us)) })
            }
            Outcome::ConditionFailed { condition, .. } => {
                Err(ClientError::ConditionFailed { condition: usize::from(condition) })
            }
            _ => Err(unexpected(outcome)),
        }
    }
}

/// A commit with the integers that it has computed: see
/// [`Client::commit_returning`](crate::Client::commit_returning).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitResults {
    /// The commit.
    pub committed: Committed,
    pub(crate) results: BTreeMap<Bytes, i64>,
}

impl CommitResults {
    /// Returns the integer that the commit has left in a key, or `None` unless its last write of
    /// the key is computed.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<i64> {
        self.results.get(key.as_ref()).copied()
    }
}

/// Counters of a client and its clones, since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientStats {
    /// Number of requests that were sent again, and of transactions that were run again.
    pub retries: u64,
}
