//! A write with its timestamp, as a memtable has applied it.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::key::KeyBounds;

/// A write that a memtable has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppliedWrite {
    /// All keys of a span were deleted, except for those that were written at the same timestamp.
    DeletedSpan(Timestamp, KeyBounds),
    /// A key was written, or deleted if there is no value.
    Key(Timestamp, Bytes, Option<Bytes>),
}

impl AppliedWrite {
    /// Returns the timestamp of the write.
    pub fn ts(&self) -> Timestamp {
        match self {
            Self::DeletedSpan(ts, _) | Self::Key(ts, ..) => *ts,
        }
    }
}
