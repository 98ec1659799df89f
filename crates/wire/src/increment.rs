//! Additions to the integer columns of a row of SQL, which a commit makes without reading the row
//! first. See `docs/design/increments.md`.
//!
//! Invariant: the encoding and the result are frozen, because each replica computes the row from
//! the log. Another rule needs another tag.
//!
//! ```text
//! row         id (in the key)   name 'ada'    visits 191     23 06   23 61 64 61   df
//! increment   Integer           WithLength    Add 1
//! result                                      visits 192     23 06   23 61 64 61   e1 c0
//! ```

use std::iter;

use bytes::{BufMut, Bytes};

use crate::{
    WireError,
    sql_row::{Parts, put_integer, take_integer, take_string},
};

/// Limit on the rows that the increments of a commit read in one range, in bytes. Beyond it, the
/// commit fails like one whose condition does not hold.
pub const MAX_INCREMENTED_BYTES: usize = 64 * 1024;

/// Limit on the columns that an increment describes.
pub const MAX_INCREMENT_COLUMNS: usize = 2048;

const INTEGER: u8 = 0;
const WITH_LENGTH: u8 = 1;
const ADD: u8 = 2;

/// What an increment does with one column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnChange {
    /// Keeps a column that is stored as an integer.
    Integer,
    /// Keeps a column that is stored with a length.
    WithLength,
    /// Adds to an integer.
    Add {
        /// The addend, which may be negative.
        amount: i64,
        /// The least sum that is allowed.
        min: i64,
        /// The greatest sum that is allowed.
        max: i64,
    },
}

/// The changes of the first columns of a row, in their encoding. The last one is an addition.
///
/// # Examples
///
/// ```
/// use palisade_wire::{ColumnChange, Increment};
///
/// let increment = Increment::new([ColumnChange::Add { amount: -2, min: 0, max: 9 }]).unwrap();
/// assert_eq!(increment.applied_to(b"\x21\x01\x23").unwrap()[..], *b"\x21\x01\x21");
/// assert_eq!(increment.applied_to(b"\x21\x01\x21"), None);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment(Box<[u8]>);

impl Increment {
    /// Returns `None` if the last change is no addition, or if there are more than
    /// [`MAX_INCREMENT_COLUMNS`].
    pub fn new(changes: impl IntoIterator<Item = ColumnChange>) -> Option<Self> {
        let mut encoded = Vec::new();
        for change in changes {
            match change {
                ColumnChange::Integer => encoded.put_u8(INTEGER),
                ColumnChange::WithLength => encoded.put_u8(WITH_LENGTH),
                ColumnChange::Add { amount, min, max } => {
                    encoded.put_u8(ADD);
                    encoded.put_slice([amount, min, max].map(i64::to_le_bytes).as_flattened());
                }
            }
        }
        is_valid(&encoded).then(|| Self(encoded.into()))
    }

    pub(crate) fn from_bytes(encoded: &[u8]) -> Result<Self, WireError> {
        if !is_valid(encoded) {
            return Err(WireError::Invalid("an increment is malformed"));
        }
        Ok(Self(encoded.into()))
    }

    /// Returns its encoding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the new value of a row. Returns `None` if a sum is out of its bounds, if its column
    /// is NULL or newer than the row, or if the bytes are no such row.
    pub fn applied_to(&self, row: &[u8]) -> Option<Bytes> {
        let mut parts = Parts::of(row)?;
        let mut new_row = Vec::with_capacity(row.len() + size_of::<i64>());
        // The bytes from here up to the next column are kept, and not copied yet.
        let mut kept = row;
        let mut encoded = self.as_bytes();
        for (position, change) in iter::from_fn(|| take_change(&mut encoded)).enumerate() {
            let is_stored = position < parts.count && parts.has(position);
            match change {
                ColumnChange::Add { .. } if !is_stored => return None,
                _ if !is_stored => {}
                ColumnChange::Integer => _ = take_integer(&mut parts.columns)?,
                ColumnChange::WithLength => _ = take_string(&mut parts.columns)?,
                ColumnChange::Add { amount, min, max } => {
                    new_row.extend_from_slice(&kept[..kept.len() - parts.columns.len()]);
                    let sum = take_integer(&mut parts.columns)?.checked_add(amount)?;
                    put_integer((min..=max).contains(&sum).then_some(sum)?, &mut new_row);
                    kept = parts.columns;
                }
            }
        }
        new_row.extend_from_slice(kept);
        Some(new_row.into())
    }
}

fn take_change(encoded: &mut &[u8]) -> Option<ColumnChange> {
    match *encoded.split_off_first()? {
        INTEGER => Some(ColumnChange::Integer),
        WITH_LENGTH => Some(ColumnChange::WithLength),
        ADD => {
            let mut number = || Some(i64::from_le_bytes(encoded.split_off(..8)?.try_into().ok()?));
            Some(ColumnChange::Add { amount: number()?, min: number()?, max: number()? })
        }
        _ => None,
    }
}

fn is_valid(mut encoded: &[u8]) -> bool {
    for _ in 0..MAX_INCREMENT_COLUMNS {
        let Some(change) = take_change(&mut encoded) else { return false };
        if encoded.is_empty() {
            return matches!(change, ColumnChange::Add { .. });
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::{ColumnChange::*, *};

    fn add(amount: i64) -> ColumnChange {
        Add { amount, min: i64::MIN, max: i64::MAX }
    }

    fn applied(changes: &[ColumnChange], row: &[u8]) -> Option<Vec<u8>> {
        Increment::new(changes.iter().copied()).unwrap().applied_to(row).map(Vec::from)
    }

    #[test]
    fn encoding_is_frozen() {
        let increment = Increment::new([Integer, WithLength, Add { amount: -2, min: 0, max: 258 }]);
        let numbers = b"\xfe\xff\xff\xff\xff\xff\xff\xff\0\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0";
        assert_eq!(increment.unwrap().as_bytes(), [b"\0\x01\x02", &numbers[..]].concat());
    }

    #[test]
    fn sums_are_frozen() {
        let cases: [(&[u8], i64, &[u8]); 7] = [
            (b"\xdf", 1, b"\xe1\xc0"),
            (b"\xe1\xff", 45, b"\xe2\x01\x2c"),
            (b"\xe1\xc0", -192, b"\x20"),
            (b"\x20", -1, b"\x1f"),
            (b"\x1f", -1, b"\x1e\xfe"),
            (b"\x20", i64::MAX, b"\xe8\x7f\xff\xff\xff\xff\xff\xff\xff"),
            (b"\x20", i64::MIN, b"\x17\x80\0\0\0\0\0\0\0"),
        ];
        let row = |number: &[u8]| [b"\x24\x0e\x23ada", number, b"\x21z"].concat();
        for (before, amount, after) in cases {
            let found = applied(&[Integer, WithLength, add(amount)], &row(before));
            assert_eq!(found, Some(row(after)), "{before:x?} + {amount}");
        }
    }

    #[test]
    fn several_columns_change_together_or_not_at_all() {
        let row = b"\x23\x07\xdf\x27\x25";
        let changed = applied(&[add(1), Integer, add(-5)], row);
        assert_eq!(changed.unwrap(), b"\x23\x07\xe1\xc0\x27\x20");
        assert_eq!(applied(&[add(1), Integer, Add { amount: -6, min: 0, max: 9 }], row), None);
        assert_eq!(applied(&[add(1), Integer, Add { amount: 5, min: 0, max: 9 }], row), None);
    }

    #[test]
    fn null_later_column_overflow_and_damage_have_no_result() {
        assert_eq!(applied(&[add(1)], b"\x22\x02\x21"), None);
        // A bit beyond the count means nothing.
        assert_eq!(applied(&[Integer, add(1)], b"\x21\x03\x21\x21"), None);
        assert_eq!(applied(&[add(i64::MAX)], b"\x21\x01\x21"), None);
        let row = b"\x22\x03\x23ada\xe2\x01\x2c";
        for length in 0..row.len() {
            assert_eq!(applied(&[WithLength, add(1)], &row[..length]), None);
        }
    }

    #[test]
    fn malformed_increment_is_refused() {
        let whole = Increment::new([WithLength, add(1)]).unwrap();
        for length in 0..whole.as_bytes().len() {
            assert!(Increment::from_bytes(&whole.as_bytes()[..length]).is_err());
        }
        assert!(Increment::from_bytes(&[&[3], whole.as_bytes()].concat()).is_err());
        let wide = |kept| Increment::new(iter::repeat_n(Integer, kept).chain([add(1)]));
        assert!(wide(MAX_INCREMENT_COLUMNS - 1).is_some() && wide(MAX_INCREMENT_COLUMNS).is_none());
    }
}
