//! The records of expiry: system keys that state when other keys are deleted.
//!
//! | key, after [`SYSTEM_PREFIX`] | value, after a version byte |
//! | --- | --- |
//! | `a/` lease id, key | nothing: the key was attached to the lease |
//! | `e/` key | 0 and a time to live in microseconds (`u64`, big-endian), or 1 and a lease id |
//! | | from cluster version 21 on: 2, a time to live and a deadline; or 3 for a removed expiry |
//! | `l/` lease id | 0 while the lease is live, 1 once it has ended |
//! | `l/` lease id, `r` | 0: the lease was renewed. From cluster version 21 on |
//!
//! A time to live counts from the version of its record. An expiry is *current* while its key has a
//! value that is not newer than the record. Otherwise it is *stale*, and has no effect.
//!
//! A time to live of whole milliseconds and one microsecond states that the row has the
//! [deadline](crate::Deadline) too. That form is one that released programs can read.

use std::{fmt, str::FromStr, time::Duration};

use bytes::Bytes;
use palisade_clock::Timestamp;
use thiserror::Error;

use crate::{Commit, Deadline, MAX_KEY_BYTES, NewValue, SYSTEM_PREFIX, Write};

/// The least time to live of a lease: one second.
pub const MIN_LEASE_TTL: Duration = Duration::from_secs(1);

/// The longest time to live of a lease: 30 days.
pub const MAX_LEASE_TTL: Duration = Duration::from_secs(30 * 24 * 3_600);

/// Maximum length of a key with an expiry, in bytes. The keys of its records contain it.
pub const MAX_EXPIRING_KEY_BYTES: usize = MAX_KEY_BYTES - 32;

const _: () = assert!(
    MAX_EXPIRING_KEY_BYTES + RecordKey::ATTACHMENTS.len() + size_of::<LeaseId>() <= MAX_KEY_BYTES
);

const FORMAT: u8 = 1;
const AFTER: u8 = 0;
const LEASE: u8 = 1;
const KEPT: u8 = 2;
const REMOVED: u8 = 3;

/// Ends the random bytes in the id of a [prompt](LeaseId::is_prompt) lease.
const PROMPT_MARKER: [u8; 4] = [0x9d, 0x3b, 0xe4, 0x71];

/// Names a lease. It has 96 random bits and the lease's time to live, and prints as 32 hexadecimal
/// digits.
///
/// Treat it as a secret: any user who knows it, and may write some key, can renew or revoke the
/// lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId([u8; 16]);

impl LeaseId {
    /// Returns the id of a new lease. The time to live is rounded up to a millisecond. Returns
    /// `None` unless it lies between [`MIN_LEASE_TTL`] and [`MAX_LEASE_TTL`].
    #[doc(hidden)]
    pub fn new(random: [u8; 12], ttl: Duration) -> Option<Self> {
        let ttl = Some(ttl).filter(|ttl| (MIN_LEASE_TTL..=MAX_LEASE_TTL).contains(ttl))?;
        let ttl_ms = u32::try_from(ttl.as_nanos().div_ceil(1_000_000)).ok()?;
        Self::from_bytes(&[&random[..], &ttl_ms.to_be_bytes()].concat())
    }

    /// Returns the id of a [prompt](LeaseId::is_prompt) lease, which keeps 64 of the random bits.
    #[doc(hidden)]
    pub fn into_prompt(mut self) -> Self {
        self.0[8..12].copy_from_slice(&PROMPT_MARKER);
        self
    }

    /// Returns true if the holder renews the lease after each third of its time to live, and
    /// repeats a failed renewal at once. It then needs less than the time to live after an outage.
    #[doc(hidden)]
    pub fn is_prompt(self) -> bool {
        self.0[8..12] == PROMPT_MARKER
    }

    /// Returns the id with these bytes, or `None` if they are no id.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let id = Self(bytes.try_into().ok()?);
        (MIN_LEASE_TTL..=MAX_LEASE_TTL).contains(&id.ttl()).then_some(id)
    }

    /// Returns the bytes of the id.
    pub fn to_bytes(self) -> [u8; 16] {
        self.0
    }

    /// Returns how long the lease lasts after each renewal.
    pub fn ttl(self) -> Duration {
        let [.., a, b, c, d] = self.0;
        Duration::from_millis(u32::from_be_bytes([a, b, c, d]).into())
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LeaseId({self})")
    }
}

/// A text is not the printed form of a [`LeaseId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("this is no lease id: expected the 32 hexadecimal digits of a lease that was granted")]
#[non_exhaustive]
pub struct InvalidLeaseId;

impl FromStr for LeaseId {
    type Err = InvalidLeaseId;

    fn from_str(text: &str) -> Result<Self, InvalidLeaseId> {
        let is_hex = text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        let bits = u128::from_str_radix(text, 16).ok().filter(|_| is_hex);
        bits.and_then(|bits| Self::from_bytes(&bits.to_be_bytes())).ok_or(InvalidLeaseId)
    }
}

/// When the database deletes a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// Once this time has passed since the commit that sets it, by the database's clock.
    After(Duration),
    /// When this lease ends.
    Lease(LeaseId),
}

impl From<Duration> for Expiry {
    fn from(ttl: Duration) -> Self {
        Self::After(ttl)
    }
}

impl From<LeaseId> for Expiry {
    fn from(lease: LeaseId) -> Self {
        Self::Lease(lease)
    }
}

/// The value of a record under [`RecordKey::Expiry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiryRecord {
    /// A time to live.
    After {
        /// The time from the version of the record to the deadline, in microseconds.
        ttl_us: u64,
    },
    /// The lease of the key.
    Lease(LeaseId),
    /// A deadline that a write has kept. The row has it too.
    Kept {
        /// The time to live that a restore starts again, in microseconds.
        ttl_us: u64,
        /// The deadline.
        deadline_ts: Timestamp,
    },
    /// The expiry was removed, but the row may still have its deadline.
    Removed,
}

impl From<Expiry> for ExpiryRecord {
    fn from(expiry: Expiry) -> Self {
        match expiry {
            Expiry::After(ttl) => Self::After {
                ttl_us: ttl.as_nanos().div_ceil(1_000).try_into().unwrap_or(u64::MAX),
            },
            Expiry::Lease(lease) => Self::Lease(lease),
        }
    }
}

impl ExpiryRecord {
    /// Returns the stored bytes.
    pub fn to_bytes(self) -> Bytes {
        match self {
            Self::After { ttl_us } => [&[FORMAT, AFTER][..], &ttl_us.to_be_bytes()].concat().into(),
            Self::Lease(lease) => [&[FORMAT, LEASE][..], &lease.0].concat().into(),
            Self::Kept { ttl_us, deadline_ts } => {
                let numbers = [ttl_us, deadline_ts.to_bits()].map(u64::to_be_bytes);
                [&[FORMAT, KEPT], numbers.as_flattened()].concat().into()
            }
            Self::Removed => Bytes::from_static(&[FORMAT, REMOVED]),
        }
    }

    /// Returns the record with these bytes, or `None` if they are malformed.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [FORMAT, AFTER, ttl_us @ ..] => {
                Some(Self::After { ttl_us: u64::from_be_bytes(ttl_us.try_into().ok()?) })
            }
            [FORMAT, LEASE, lease @ ..] => LeaseId::from_bytes(lease).map(Self::Lease),
            [FORMAT, KEPT, numbers @ ..] => {
                let (ttl_us, deadline) = numbers.split_first_chunk()?;
                let deadline_ts =
                    Timestamp::from_bits(u64::from_be_bytes(deadline.try_into().ok()?));
                Some(Self::Kept { ttl_us: u64::from_be_bytes(*ttl_us), deadline_ts })
            }
            [FORMAT, REMOVED] => Some(Self::Removed),
            _ => None,
        }
    }

    /// Returns the deadline that the row of a current record is to have.
    pub fn deadline(self) -> Deadline {
        match self {
            Self::After { ttl_us } => {
                Deadline::After { ttl_us: ttl_us - u64::from(self.is_in_row()) }
            }
            Self::Kept { deadline_ts, .. } => Deadline::At(deadline_ts),
            Self::Lease(_) | Self::Removed => Deadline::NEVER,
        }
    }

    /// Returns the expiry that is left at `now_ts`, of a record with the version `set_ts`.
    pub fn left(self, set_ts: Timestamp, now_ts: Timestamp) -> Option<Expiry> {
        let (ttl_us, since_ts) = match (self, self.deadline()) {
            (Self::Removed, _) => return None,
            (Self::Lease(lease), _) => return Some(Expiry::Lease(lease)),
            (_, Deadline::After { ttl_us }) => (ttl_us, set_ts),
            (_, Deadline::At(deadline_ts)) => (deadline_ts.physical_us(), Timestamp::ZERO),
        };
        let age_us = now_ts.physical_us().saturating_sub(since_ts.physical_us());
        Some(Expiry::After(Duration::from_micros(ttl_us.saturating_sub(age_us))))
    }

    /// Returns the record that continues one with the version `set_ts` in a later commit.
    pub fn kept(self, set_ts: Timestamp) -> Option<Self> {
        match (self, self.deadline()) {
            (Self::Removed, _) => None,
            (_, deadline @ Deadline::After { ttl_us }) => {
                Some(Self::Kept { ttl_us, deadline_ts: deadline.ts(set_ts) })
            }
            _ => Some(self),
        }
    }

    /// Returns true if the record states that its commit has set the deadline in the row.
    pub fn is_in_row(self) -> bool {
        match self {
            Self::After { ttl_us } => ttl_us % 1_000 == 1,
            Self::Kept { .. } => true,
            Self::Lease(_) | Self::Removed => false,
        }
    }

    /// Returns the record for a commit that sets the deadline in the row. A time to live is rounded
    /// up to a millisecond.
    #[must_use]
    pub fn in_row(self) -> Self {
        let Self::After { ttl_us } = self else { return self };
        let ttl_ms = (ttl_us - u64::from(self.is_in_row())).div_ceil(1_000);
        Self::After { ttl_us: ttl_ms.min(u64::MAX / 1_000) * 1_000 + 1 }
    }

    /// Returns the record for a commit that leaves the row to the reaper. `None` is a removal.
    pub fn outside_row(record: Option<Self>) -> Self {
        match record {
            Some(it @ Self::After { ttl_us }) if it.is_in_row() => {
                Self::After { ttl_us: ttl_us + 1 }
            }
            other => other.unwrap_or(Self::Removed),
        }
    }

    /// Returns the key whose expiry a write sets or removes, and the new record.
    pub fn of_write(Write { key, value }: &Write) -> Option<(&[u8], Option<Self>)> {
        let RecordKey::Expiry(key) = RecordKey::parse(key)? else { return None };
        match value {
            NewValue::Bytes(record) => Some((key, Some(Self::from_bytes(record)?))),
            NewValue::Deleted => Some((key, None)),
            _ => None,
        }
    }

    /// Makes the reaper follow the records of a commit whose writer knows no deadlines. Otherwise a
    /// row would keep a deadline that this writer has changed or removed.
    #[inline]
    pub(crate) fn leave_rows_to_reaper(commit: &mut Commit) {
        if !commit.knows_deadlines && Self::are_written_by(commit) {
            Self::mark_outside_rows(commit);
        }
    }

    /// Returns true if a commit writes or deletes a key among the records of expiries.
    #[inline]
    pub fn are_written_by(commit: &Commit) -> bool {
        commit.writes.iter().any(|write| write.key.starts_with(RecordKey::EXPIRIES))
    }

    #[cold]
    fn mark_outside_rows(commit: &mut Commit) {
        // A full database takes deletes.
        commit.makes_room |= !commit.writes_values();
        for write in &mut commit.writes {
            if let Some((_, record)) = Self::of_write(write) {
                write.value = NewValue::Bytes(Self::outside_row(record).to_bytes());
            }
        }
    }

    /// Returns true if a record applies to its key. `key_ts` is the version of the key's value, if
    /// it has one.
    pub fn is_current(record_ts: Timestamp, key_ts: Option<Timestamp>) -> bool {
        key_ts.is_some_and(|key_ts| key_ts <= record_ts)
    }
}

/// The value of a lease that is live. It is constant, so that a commit can expect it.
pub const LEASE_LIVE: &[u8] = &[FORMAT, 0];

/// The value of a lease that has ended, until all of its keys are deleted.
pub const LEASE_ENDED: &[u8] = &[FORMAT, 1];

/// The value of an attachment.
pub const ATTACHED: &[u8] = &[FORMAT];

/// The key of a record of expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKey<'a> {
    /// Lists a key among those of a lease. The key's expiry decides whether it still is.
    Attachment(LeaseId, &'a [u8]),
    /// The expiry of a key.
    Expiry(&'a [u8]),
    /// A lease.
    Lease(LeaseId),
    /// The last renewal of a lease. Unlike a write of the lease, it waits for no commit that
    /// attaches keys.
    Renewal(LeaseId),
}

impl<'a> RecordKey<'a> {
    /// The prefix of all attachments.
    pub const ATTACHMENTS: &'static [u8] = b"\xff\xffpalisade/a/";
    /// The prefix of all expiries.
    pub const EXPIRIES: &'static [u8] = b"\xff\xffpalisade/e/";
    /// The prefix of all leases.
    pub const LEASES: &'static [u8] = b"\xff\xffpalisade/l/";

    /// Returns true if a key may have an expiry: it has a valid length, and is no system key.
    pub fn may_expire(key: &[u8]) -> bool {
        (1..=MAX_EXPIRING_KEY_BYTES).contains(&key.len()) && !key.starts_with(SYSTEM_PREFIX)
    }

    /// Returns the record that a key names, or `None` for any other key and for a malformed one.
    pub fn parse(stored: &'a [u8]) -> Option<Self> {
        match stored.strip_prefix(SYSTEM_PREFIX)? {
            [b'a', b'/', rest @ ..] => {
                let (lease, key) = rest.split_at_checked(size_of::<LeaseId>())?;
                Self::may_expire(key).then_some(Self::Attachment(LeaseId::from_bytes(lease)?, key))
            }
            [b'e', b'/', key @ ..] => Self::may_expire(key).then_some(Self::Expiry(key)),
            [b'l', b'/', lease @ .., b'r'] if lease.len() == size_of::<LeaseId>() => {
                LeaseId::from_bytes(lease).map(Self::Renewal)
            }
            [b'l', b'/', lease @ ..] => LeaseId::from_bytes(lease).map(Self::Lease),
            _ => None,
        }
    }

    /// Shortens a bound among the leases or attachments to three bytes of its lease id. Every
    /// writer sees such bounds in its range map, and must learn no lease and no key from them.
    pub fn public_bound(bound: &[u8]) -> &[u8] {
        let has_id = [Self::ATTACHMENTS, Self::LEASES].iter().any(|it| bound.starts_with(it));
        bound.get(..Self::LEASES.len() + 3).filter(|_| has_id).unwrap_or(bound)
    }

    /// Returns the stored key.
    pub fn to_bytes(self) -> Bytes {
        match self {
            Self::Attachment(lease, key) => [Self::ATTACHMENTS, &lease.0, key].concat().into(),
            Self::Expiry(key) => [Self::EXPIRIES, key].concat().into(),
            Self::Lease(lease) => [Self::LEASES, &lease.0].concat().into(),
            Self::Renewal(lease) => [Self::LEASES, &lease.0, b"r"].concat().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease() -> LeaseId {
        LeaseId::new(*b"abcdefghijkl", Duration::from_secs(10)).unwrap()
    }

    #[test]
    fn stored_bytes_never_change() {
        let keys: [(_, &[u8]); 4] = [
            (RecordKey::Renewal(lease()), b"\xff\xffpalisade/l/abcdefghijkl\0\0\x27\x10r"),
            (RecordKey::Attachment(lease(), b"k"), b"\xff\xffpalisade/a/abcdefghijkl\0\0\x27\x10k"),
            (RecordKey::Expiry(b"k"), b"\xff\xffpalisade/e/k"),
            (RecordKey::Lease(lease()), b"\xff\xffpalisade/l/abcdefghijkl\0\0\x27\x10"),
        ];
        for (key, stored) in keys {
            assert_eq!((&key.to_bytes()[..], RecordKey::parse(stored)), (stored, Some(key)));
        }
        let values: [(_, &[u8]); 4] = [
            (ExpiryRecord::Removed, b"\x01\x03"),
            (
                ExpiryRecord::Kept { ttl_us: 4, deadline_ts: Timestamp::from_bits(5) },
                b"\x01\x02\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x05",
            ),
            (ExpiryRecord::After { ttl_us: 258 }, b"\x01\0\0\0\0\0\0\0\x01\x02"),
            (ExpiryRecord::Lease(lease()), b"\x01\x01abcdefghijkl\0\0\x27\x10"),
        ];
        for (record, stored) in values {
            assert_eq!(&record.to_bytes()[..], stored);
            assert_eq!(ExpiryRecord::from_bytes(stored), Some(record));
            assert!(
                (0..stored.len()).all(|end| ExpiryRecord::from_bytes(&stored[..end]).is_none())
            );
        }
        assert_eq!([LEASE_LIVE, LEASE_ENDED, ATTACHED], [&[1, 0][..], &[1, 1], &[1]]);
    }

    #[test]
    fn time_to_live_states_whether_the_row_has_it() {
        for (ttl_us, rounded_us) in [(0, 0), (2, 1_000), (5_000, 5_000), (5_001, 5_000)] {
            let record = ExpiryRecord::After { ttl_us };
            assert_eq!(record.in_row().deadline(), Deadline::After { ttl_us: rounded_us });
            assert!(record.in_row().is_in_row());
            assert!(!ExpiryRecord::outside_row(Some(record)).is_in_row());
        }
        assert!(ExpiryRecord::After { ttl_us: u64::MAX }.in_row().is_in_row());
    }

    #[test]
    fn record_of_a_system_key_is_malformed() {
        let inner = RecordKey::Lease(lease()).to_bytes();
        assert_eq!(RecordKey::parse(&RecordKey::Expiry(&inner).to_bytes()), None);
        assert_eq!(RecordKey::parse(&RecordKey::Attachment(lease(), &inner).to_bytes()), None);
        assert_eq!(RecordKey::parse(&inner[..inner.len() - 1]), None);
    }

    #[test]
    fn public_bound_has_no_lease_id_and_no_attached_key() {
        let bound = |key: RecordKey<'_>| RecordKey::public_bound(&key.to_bytes()).to_vec();
        assert_eq!(bound(RecordKey::Lease(lease())), b"\xff\xffpalisade/l/abc");
        assert_eq!(bound(RecordKey::Attachment(lease(), b"k")), b"\xff\xffpalisade/a/abc");
        assert_eq!(bound(RecordKey::Expiry(b"user/42")), b"\xff\xffpalisade/e/user/42");
    }

    #[test]
    fn lease_id_parses_only_its_printed_form() {
        let text = "6162636465666768696a6b6c00002710";
        assert_eq!((lease().to_string(), text.parse()), (text.to_owned(), Ok(lease())));
        for invalid in ["", &text[1..], &format!("+{}", &text[1..]), &"0".repeat(32)] {
            assert_eq!(invalid.parse::<LeaseId>(), Err(InvalidLeaseId), "{invalid}");
        }
        let ttl = |ttl| LeaseId::new([0; 12], ttl).map(LeaseId::ttl);
        assert_eq!(ttl(Duration::from_micros(1_000_001)), Some(Duration::from_millis(1_001)));
        assert_eq!([ttl(MIN_LEASE_TTL / 2), ttl(Duration::MAX)], [None, None]);
    }
}
