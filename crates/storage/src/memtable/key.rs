//! The keys of a memtable.

use std::ops::Bound;

use bytes::Bytes;
use smallvec::SmallVec;

/// A key. Up to 24 bytes are stored in place: comparing it then touches no other memory, and it
/// takes no allocation.
pub(crate) type Key = SmallVec<u8, 24>;

/// Keys that [`Memtable::prefetch`](crate::Memtable::prefetch) takes at once, at most.
pub const MAX_PREFETCHED_KEYS: usize = 16;

/// The first key of a span, and its end: exclusive, or `None` for the end of the key space.
pub type KeyBounds = (Bytes, Option<Bytes>);

/// Returns about how many bytes it takes to name a span in a record.
pub fn span_bytes((begin, end): &KeyBounds) -> usize {
    begin.len() + end.as_ref().map_or(0, Bytes::len) + 9
}

/// Returns a span as bounds of a search.
pub(crate) fn as_range<'a>(
    begin: &'a [u8],
    end: Option<&'a [u8]>,
) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (Bound::Included(begin), end.map_or(Bound::Unbounded, Bound::Excluded))
}

/// Returns spans that hold the same keys, in order. No two of them overlap or touch.
pub fn merged_spans(mut spans: Vec<KeyBounds>) -> Vec<KeyBounds> {
    spans.sort_unstable();
    let mut merged: Vec<KeyBounds> = Vec::new();
    for (begin, end) in spans {
        match merged.last_mut() {
            Some((_, reaches)) if reaches.as_ref().is_none_or(|reaches| *reaches >= begin) => {
                *reaches = reaches.take().zip(end).map(|(one, other)| one.max(other));
            }
            _ => merged.push((begin, end)),
        }
    }
    merged
}
