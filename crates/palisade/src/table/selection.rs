//! The rows that a scan reads.

use std::{
    fmt,
    ops::{Bound, Range, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive},
};

use palisade_client::Prefix;

use super::{
    index_entries::Indexer,
    key_range::{EncodedRange, KeyRange},
};

/// Some rows of a table with keys `K` and values `V`, in an order.
///
/// Each [`KeyRange<K>`] converts to it, and has the order of the table's keys.
/// [`Index::equal_to`](crate::Index::equal_to) and [`Index::range`](crate::Index::range) select
/// rows in the order of an index.
pub struct Selection<K, V> {
    pub(super) index: Option<Indexer<K, V>>,
    pub(super) range: EncodedRange,
}

impl<K, V> From<RangeFull> for Selection<K, V> {
    fn from(range: RangeFull) -> Self {
        Self { index: None, range: KeyRange::<K>::encode_range(&range) }
    }
}

// One impl for every `KeyRange` would overlap with `From<T> for T`.
macro_rules! from_ranges {
    ($($range:ty),*) => { $(
        impl<K, V, Q> From<$range> for Selection<K, V>
        where
            $range: KeyRange<K>,
        {
            fn from(range: $range) -> Self {
                Self { index: None, range: range.encode_range() }
            }
        }
    )* };
}

from_ranges!(Range<Q>, RangeFrom<Q>, RangeInclusive<Q>, RangeTo<Q>, RangeToInclusive<Q>);
from_ranges!((Bound<Q>, Bound<Q>), Prefix<Q>);

impl<K, V> Clone for Selection<K, V> {
    fn clone(&self) -> Self {
        Self { index: self.index.clone(), range: self.range.clone() }
    }
}

impl<K, V> fmt::Debug for Selection<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.index.as_ref().map(|index| index.name);
        f.debug_struct("Selection").field("index", &index).field("range", &self.range).finish()
    }
}
