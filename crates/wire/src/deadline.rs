//! The deadline in a row, and the writes that set it. From cluster version 21 on.
//!
//! A row is absent at every timestamp from its deadline on. Its stored value then has a header:
//!
//! | bytes | field |
//! | --- | --- |
//! | 16 | a marker of random bytes |
//! | 8 | the version that readers see. A change of the deadline alone keeps it |
//! | 8 | the deadline, or [`Timestamp::MAX`] |
//!
//! Other values are stored as they are. One that begins with the marker gets a header too.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{Decode, Encode, MAX_VALUE_BYTES, Reader, WireError};

const MARKER: [u8; 16] = *b"\xbe\x86\x3d\xae\x87\x1e\xa3\xbe\x18\x9e\x60\x53\x77\xd1\x1a\x9f";

/// The length of a [`RowHeader`], in bytes.
pub const ROW_HEADER_BYTES: usize = MARKER.len() + 2 * size_of::<u64>();

/// Maximum length of a value with its header, in bytes.
pub const MAX_STORED_VALUE_BYTES: usize = ROW_HEADER_BYTES + MAX_VALUE_BYTES;

/// When a row expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    /// A time after the commit that sets it.
    After {
        /// The time to live, in microseconds.
        ttl_us: u64,
    },
    /// A timestamp.
    At(Timestamp),
}

impl Deadline {
    /// The row does not expire.
    pub const NEVER: Self = Self::At(Timestamp::MAX);

    /// The row is deleted.
    pub const PASSED: Self = Self::At(Timestamp::ZERO);

    /// Returns the timestamp of a deadline that is set at `commit_ts`.
    pub fn ts(self, commit_ts: Timestamp) -> Timestamp {
        match self {
            Self::After { ttl_us } => commit_ts.saturating_add_us(ttl_us),
            Self::At(deadline_ts) => deadline_ts,
        }
    }

    /// Returns its kind and its number.
    pub fn to_numbers(self) -> [u64; 2] {
        match self {
            Self::After { ttl_us } => [0, ttl_us],
            Self::At(deadline_ts) => [1, deadline_ts.to_bits()],
        }
    }
}

impl Encode for Deadline {
    fn encode(&self, out: &mut BytesMut) {
        let [kind, number] = self.to_numbers();
        out.put_u8(u8::from(kind > 0));
        out.put_u64_le(number);
    }
}

impl Decode for Deadline {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (is_absolute, number) = (reader.bool()?, reader.u64()?);
        Ok(match is_absolute {
            true => Self::At(Timestamp::from_bits(number)),
            false => Self::After { ttl_us: number },
        })
    }
}

/// A write that changes only the deadline of a row. It deletes a row whose old or new deadline has
/// passed, and has no effect on a key without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadlineChange {
    /// The change counts as made at this timestamp, or at its commit if that is earlier. It leaves
    /// a later version as it is.
    pub as_of_ts: Timestamp,
    /// The new deadline.
    pub deadline: Deadline,
}

impl DeadlineChange {
    /// Returns a change that counts from its commit.
    pub fn to(deadline: Deadline) -> Self {
        Self { as_of_ts: Timestamp::MAX, deadline }
    }

    /// Returns true if it follows an earlier commit, and may write its row again.
    pub fn is_migration(self) -> bool {
        self.as_of_ts < Timestamp::MAX && self.deadline != Deadline::PASSED
    }

    /// Returns the deadline that a row has after the commit, or `None` if the row stays as it is.
    /// One at or below `commit_ts` deletes the row.
    pub fn new_deadline_ts(self, header: RowHeader, commit_ts: Timestamp) -> Option<Timestamp> {
        let as_of_ts = self.as_of_ts.min(commit_ts);
        let has_expired = header.deadline_ts <= as_of_ts;
        let new_ts = if has_expired { header.deadline_ts } else { self.deadline.ts(commit_ts) };
        let is_changed = new_ts != header.deadline_ts || new_ts <= commit_ts;
        (header.version_ts <= as_of_ts && is_changed).then_some(new_ts)
    }
}

/// What a row stores beside the value that its readers see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowHeader {
    /// The timestamp at which the value was written.
    pub version_ts: Timestamp,
    /// The row is absent from this timestamp on.
    pub deadline_ts: Timestamp,
}

impl RowHeader {
    /// Returns the header of a row that does not expire.
    pub fn lasting(version_ts: Timestamp) -> Self {
        Self { version_ts, deadline_ts: Timestamp::MAX }
    }

    /// Limits the version to the timestamp of the row's write. Before cluster version 21, a user's
    /// value that begins like a header was not escaped, so it may state any version.
    #[must_use]
    pub fn written_at(self, ts: Timestamp) -> Self {
        Self { version_ts: self.version_ts.min(ts), ..self }
    }

    /// Returns the header of a stored value and the value after it, or `None` if it has none.
    #[inline]
    pub fn split(stored: &[u8]) -> Option<(Self, &[u8])> {
        let (version, rest) = stored.strip_prefix(&MARKER)?.split_first_chunk()?;
        let (deadline, value) = rest.split_first_chunk()?;
        let [version_ts, deadline_ts] =
            [version, deadline].map(|bits| Timestamp::from_bits(u64::from_le_bytes(*bits)));
        Some((Self { version_ts, deadline_ts }, value))
    }

    /// Removes the header from a stored value, and returns it.
    #[inline]
    pub fn take(stored: &mut Bytes) -> Option<Self> {
        let (header, _) = Self::split(stored)?;
        *stored = stored.slice(ROW_HEADER_BYTES..);
        Some(header)
    }

    /// Returns the stored form of a value with this header.
    pub fn join(self, value: &[u8]) -> Bytes {
        let [version, deadline] =
            [self.version_ts, self.deadline_ts].map(|ts| ts.to_bits().to_le_bytes());
        [&MARKER[..], &version, &deadline, value].concat().into()
    }

    /// Returns true if a value begins like a header, and so needs one even without a deadline.
    #[inline]
    pub fn begins(value: &[u8]) -> bool {
        value.starts_with(&MARKER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    #[test]
    fn stored_bytes_never_change() {
        let [version_ts, deadline_ts] = [1, 2].map(Timestamp::from_bits);
        let header = RowHeader { version_ts, deadline_ts };
        let stored = b"\xbe\x86=\xae\x87\x1e\xa3\xbe\x18\x9e`Sw\xd1\x1a\x9f\
            \x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0v";
        assert_eq!(header.join(b"v"), stored[..]);
        assert_eq!(RowHeader::split(stored), Some((header, &b"v"[..])));
    }

    #[test]
    fn value_that_looks_like_a_header_reads_back() {
        let forged = RowHeader { version_ts: ts(1), deadline_ts: ts(2) }.join(b"v");
        for value in (0..=forged.len()).map(|end| forged.slice(..end)) {
            let mut stored = match RowHeader::begins(&value) {
                true => RowHeader::lasting(ts(7)).join(&value),
                false => value.clone(),
            };
            let header = RowHeader::take(&mut stored).unwrap_or(RowHeader::lasting(ts(7)));
            assert_eq!((header, stored), (RowHeader::lasting(ts(7)), value));
        }
    }

    #[test]
    fn change_revives_only_a_row_that_was_present_when_it_was_made() {
        let row = RowHeader { version_ts: ts(10), deadline_ts: ts(20) };
        let changed = |as_of_us, deadline, commit_us| {
            DeadlineChange { as_of_ts: ts(as_of_us), deadline }.new_deadline_ts(row, ts(commit_us))
        };
        assert_eq!(changed(99, Deadline::After { ttl_us: 30 }, 19), Some(ts(49)));
        assert_eq!(changed(99, Deadline::NEVER, 20), Some(ts(20)));
        assert_eq!(changed(19, Deadline::NEVER, 25), Some(Timestamp::MAX));
        assert_eq!(changed(10, Deadline::PASSED, 15), Some(Timestamp::ZERO));
        assert_eq!(changed(9, Deadline::PASSED, 25), None);
        assert_eq!(changed(15, Deadline::At(ts(20)), 16), None);
    }
}
