//! The changes that a watch returns.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router as router;
use palisade_wire::Span;

/// A change that a [`Watch`](crate::Watch) returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// What has changed.
    pub change: DataChange,
    /// The timestamp of the commit. All changes of a transaction have the same one.
    pub commit_ts: Timestamp,
}

/// What has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataChange {
    /// A key has a new value.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
    },
    /// A key was deleted. It may have had no value before.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// All keys of a span were deleted at once. One delete is several changes if the span lies in
    /// several ranges.
    DeleteSpan(Span),
}

impl WatchEvent {
    pub(crate) fn of(event: router::WatchEvent) -> Self {
        let router::WatchEvent { change, commit_ts } = event;
        let change = match change {
            router::DataChange::Put { key, value } => DataChange::Put { key, value },
            router::DataChange::Delete { key } => DataChange::Delete { key },
            router::DataChange::DeleteSpan(span) => DataChange::DeleteSpan(span),
        };
        Self { change, commit_ts }
    }
}
