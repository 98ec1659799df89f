//! Ranges of typed keys.

use std::ops::{
    Bound, Range, RangeBounds, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive,
};

use palisade_client::{Bytes, KeySpan, Prefix};

use super::{encoding::PrefixFor, key_like::KeyLike};

/// A range of keys of type `K`: `..`, `5..`, `"a".."c"`, a pair of [`Bound`]s, or the first parts
/// of a tuple, as in `Prefix(("ann",))`. Only this crate implements it.
#[diagnostic::on_unimplemented(message = "`{Self}` is not a range of keys of type `{K}`")]
pub trait KeyRange<K> {
    #[doc(hidden)]
    fn encode_range(&self) -> EncodedRange;
}

/// A range whose bounds each stand for all keys that begin with their bytes. So an included end
/// covers the index entries that continue with a primary key.
#[derive(Clone, Debug)]
pub struct EncodedRange {
    begin: Bound<Vec<u8>>,
    end: Bound<Vec<u8>>,
}

impl EncodedRange {
    /// Returns the range of the keys that begin with `bytes`.
    pub(super) fn starting_with(bytes: Vec<u8>) -> Self {
        Self { begin: Bound::Included(bytes.clone()), end: Bound::Included(bytes) }
    }

    /// Returns the keys of the database for this range of a table or an index.
    pub(super) fn below(&self, prefix: &[u8]) -> Range<Bytes> {
        let before = |bytes: &[u8]| Bytes::from([prefix, bytes].concat());
        let after = |bytes: &[u8]| {
            Prefix(before(bytes)).into_bounds().1.expect("a table's prefix has a byte below 0xff")
        };
        let begin = match &self.begin {
            Bound::Included(bytes) => before(bytes),
            Bound::Excluded(bytes) => after(bytes),
            Bound::Unbounded => before(&[]),
        };
        let end = match &self.end {
            Bound::Included(bytes) => after(bytes),
            Bound::Excluded(bytes) => before(bytes),
            Bound::Unbounded => after(&[]),
        };
        begin..end
    }
}

pub(super) fn encoded<K>(key: &impl KeyLike<K>) -> Vec<u8> {
    let mut bytes = Vec::new();
    key.append_key(&mut bytes);
    bytes
}

impl<K> KeyRange<K> for RangeFull {
    fn encode_range(&self) -> EncodedRange {
        EncodedRange { begin: Bound::Unbounded, end: Bound::Unbounded }
    }
}

impl<K, Q: PrefixFor<K>> KeyRange<K> for Prefix<Q> {
    fn encode_range(&self) -> EncodedRange {
        let mut bytes = Vec::new();
        self.0.encode_prefix(&mut bytes);
        EncodedRange::starting_with(bytes)
    }
}

macro_rules! bounded {
    ($($range:ty),*) => { $(
        impl<K, Q: KeyLike<K>> KeyRange<K> for $range {
            fn encode_range(&self) -> EncodedRange {
                let encode = |bound: Bound<&Q>| bound.map(encoded);
                EncodedRange { begin: encode(self.start_bound()), end: encode(self.end_bound()) }
            }
        }
    )* };
}

bounded!(Range<Q>, RangeFrom<Q>, RangeInclusive<Q>, RangeTo<Q>, RangeToInclusive<Q>);
bounded!((Bound<Q>, Bound<Q>));
