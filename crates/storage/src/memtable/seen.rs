//! The kinds of keys that a scan passes.

use bytes::Bytes;
use palisade_clock::Timestamp;

/// What a read finds at a key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Seen<'a> {
    /// A value, with the timestamp of its write.
    Row(Timestamp, &'a Bytes),
    /// No value, at the timestamp of the read or later.
    Tombstone,
    /// No value, but a later read may find one.
    Later,
}

impl<'a> Seen<'a> {
    pub(crate) fn row(self) -> Option<(Timestamp, &'a Bytes)> {
        match self {
            Self::Row(ts, value) => Some((ts, value)),
            Self::Tombstone | Self::Later => None,
        }
    }
}
