//! Sharding by hash, which spreads the ascending keys of a table or an index.
//!
//! A byte with the *bucket* precedes the columns of each key. It is the CRC-32 of those columns'
//! bytes, modulo the number of buckets. That is part of the data format.
//!
//! ```text
//! without buckets   orders 1001, orders 1002, orders 1003        all new keys lie at one end
//! with buckets      orders 3 1001, orders 1 1002, orders 7 1003  each bucket has its own end
//! ```
//!
//! Invariants:
//! - Equal values have equal buckets, so a lookup and a check of uniqueness read one place.
//! - The keys of a bucket have the order of their values, so a merge of all buckets has it too.

use std::{fmt, ops::RangeInclusive};

use palisade_sql_values::error::Result;

use crate::syntax::ast::HASH_BUCKETS;

/// The number of buckets of a table or an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buckets {
    /// Above 0.
    last: u8,
}

impl Buckets {
    /// Limit on the number.
    pub const MAX: usize = 256;

    /// Returns `None` unless the count is from 2 to [`Buckets::MAX`].
    pub fn new(count: usize) -> Option<Self> {
        let last = u8::try_from(count.checked_sub(1)?).ok()?;
        (last > 0).then_some(Self { last })
    }

    /// Reads the value of the parameter [`HASH_BUCKETS`].
    ///
    /// # Errors
    ///
    /// `22023` if it is no integer from 2 to [`Buckets::MAX`].
    pub fn parse(text: &str) -> Result<Self> {
        match text.parse().ok().and_then(Self::new) {
            Some(buckets) => Ok(buckets),
            None => {
                fail!(InvalidParameter, "{HASH_BUCKETS} must be an integer from 2 to {}", Self::MAX)
            }
        }
    }

    /// Returns the number.
    pub fn count(self) -> usize {
        usize::from(self.last) + 1
    }

    /// Returns the byte of each bucket.
    pub fn all(self) -> RangeInclusive<u8> {
        0..=self.last
    }

    /// Inserts the bucket into a key that has all its columns from `start` on, and nothing else.
    pub fn insert_into(self, key: &mut Vec<u8>, start: usize) {
        let bucket = crc32fast::hash(&key[start..]) as usize % self.count();
        key.insert(start, bucket as u8);
    }
}

/// Shows the parameter, as in `hash_buckets=8`.
impl fmt::Display for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{HASH_BUCKETS}={}", self.count())
    }
}

#[cfg(test)]
mod tests {
    use palisade_sql_values::integer_encoding::write_integer;

    use super::*;

    fn bucket_of(number: i64, count: usize) -> usize {
        let mut key = vec![0xff];
        write_integer(number, &mut key);
        Buckets::new(count).unwrap().insert_into(&mut key, 1);
        key[1].into()
    }

    /// These never change, because stored keys have them.
    #[test]
    fn values_keep_their_buckets() {
        assert_eq!([1001, 1002, 1003].map(|number| bucket_of(number, 8)), [3, 1, 7]);
        assert_eq!([0, -7, i64::MAX].map(|number| bucket_of(number, 251)), [48, 200, 204]);
    }

    #[test]
    fn ascending_numbers_spread_evenly_with_any_step() {
        for count in [2, 3, 8, 16, 100, 256] {
            for step in [1, 2, 10, 256, 1000, 1 << 22] {
                let mut sizes = vec![0; count];
                for number in 0..200 * count as i64 {
                    sizes[bucket_of(5_000_000 + number * step, count)] += 1;
                }
                let are_even = sizes.iter().all(|size| (130..270).contains(size));
                assert!(are_even, "{count} buckets have {sizes:?} with the step {step}");
            }
        }
    }

    #[test]
    fn number_is_from_2_to_256() {
        let counts = ["0", "1", "2", "256", "257", "-1", "8.5", "true", ""];
        let parsed = counts.map(|text| Buckets::parse(text).ok().map(Buckets::count));
        assert_eq!(parsed, [None, None, Some(2), Some(256), None, None, None, None, None]);
    }
}
