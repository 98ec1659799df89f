//! The writes and conditions of a commit.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire as wire;

/// A write of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The key, 1 to [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes.
    pub key: Bytes,
    /// What the key holds afterwards.
    pub value: NewValue,
}

impl Write {
    /// Returns true if the value depends on the one before.
    pub fn is_computed(&self) -> bool {
        matches!(self.value, NewValue::Computed(_))
    }

    pub(super) fn internal(self) -> wire::Write {
        wire::Write { key: self.key, value: self.value.internal() }
    }
}

/// What a write leaves in its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewValue {
    /// These bytes, at most [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES).
    Bytes(Bytes),
    /// Nothing: the key is deleted.
    Deleted,
    /// An integer that is computed from the one before. If that is not possible, the commit fails
    /// like one whose condition does not hold.
    Computed(Arithmetic),
}

impl NewValue {
    /// Returns the value to store, or `None` for a delete.
    ///
    /// # Panics
    ///
    /// If the value is not computed yet.
    pub fn stored(self) -> Option<Bytes> {
        match self {
            Self::Bytes(value) => Some(value),
            Self::Deleted => None,
            Self::Computed(change) => panic!("{change:?} is not computed yet"),
        }
    }

    fn internal(self) -> wire::NewValue {
        match self {
            Self::Bytes(value) => wire::NewValue::Bytes(value),
            Self::Deleted => wire::NewValue::Deleted,
            Self::Computed(change) => wire::NewValue::Computed(change.internal()),
        }
    }
}

/// A change of an integer. Its key holds the 8 bytes of [`i64::to_be_bytes`]; one without a value
/// counts as 0 for `Add`, and takes the operand of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    /// Adds this number, which may be negative.
    Add(i64),
    /// Keeps the smaller one of the integer and this number.
    Min(i64),
    /// Keeps the larger one.
    Max(i64),
}

impl Arithmetic {
    /// Returns the value that the key gets, from the one before. `None` if that is not possible:
    /// see [`Arithmetic::result`].
    ///
    /// # Examples
    ///
    /// ```
    /// use palisade_client::Arithmetic;
    ///
    /// assert_eq!(Arithmetic::Add(2).new_value(None).unwrap()[..], 2_i64.to_be_bytes());
    /// ```
    pub fn new_value(self, before: Option<&[u8]>) -> Option<Bytes> {
        self.result(before).map(|result| Bytes::copy_from_slice(&result.to_be_bytes()))
    }

    /// Returns the integer that results, from the value of the key. `None` if the value is no
    /// integer, or the sum is out of range.
    ///
    /// # Examples
    ///
    /// ```
    /// use palisade_client::Arithmetic;
    ///
    /// assert_eq!(Arithmetic::Add(2).result(Some(&5_i64.to_be_bytes())), Some(7));
    /// assert_eq!(Arithmetic::Max(2).result(None), Some(2));
    /// assert_eq!(Arithmetic::Add(2).result(Some(b"five")), None);
    /// ```
    pub fn result(self, value: Option<&[u8]>) -> Option<i64> {
        self.internal().result(value)
    }

    fn internal(self) -> wire::Arithmetic {
        match self {
            Self::Add(number) => wire::Arithmetic::Add(number),
            Self::Min(number) => wire::Arithmetic::Min(number),
            Self::Max(number) => wire::Arithmetic::Max(number),
        }
    }
}

/// A condition on one key, evaluated when the commit takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The key, 1 to [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes.
    pub key: Bytes,
    /// The expected state of the key.
    pub expected: Expected,
}

impl Condition {
    pub(super) fn internal(self) -> wire::Condition {
        wire::Condition { key: self.key, expected: self.expected.internal() }
    }
}

/// The expected state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The key has no value.
    Absent,
    /// The key has this value.
    Value(Bytes),
    /// The key has a value, and that value was written at this timestamp.
    Version(Timestamp),
}

impl Expected {
    pub(crate) fn internal(self) -> wire::Expected {
        match self {
            Self::Absent => wire::Expected::Absent,
            Self::Value(value) => wire::Expected::Value(value),
            Self::Version(ts) => wire::Expected::Version(ts),
        }
    }
}
