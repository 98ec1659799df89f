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

/// A write of the history that borrows its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WriteRef<'a> {
    pub(crate) ts: Timestamp,
    /// True for a range tombstone from `key` to `value`.
    pub(crate) is_span: bool,
    pub(crate) key: &'a [u8],
    pub(crate) value: Option<&'a [u8]>,
}

impl<'a> WriteRef<'a> {
    pub(crate) fn key(ts: Timestamp, key: &'a [u8], value: Option<&'a Bytes>) -> Self {
        Self { ts, is_span: false, key, value: value.map(|value| &value[..]) }
    }

    pub(crate) fn span(ts: Timestamp, (begin, end): &'a KeyBounds) -> Self {
        Self { ts, is_span: true, key: begin, value: end.as_deref() }
    }
}
