//! The spans whose keys were deleted at once, as SSTables know them.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_wire::{Encode, Reader, WireError};

use crate::memtable::{KeyBounds, merged_spans, span_bytes};

/// Spans that one item of a record names, at most.
const MAX_ITEM_SPANS: usize = 128;

/// Spans in which a run hides the rows of all runs before it.
///
/// They are in order, and no two of them overlap or touch.
#[derive(Clone, Debug, Default)]
pub(crate) struct RangeTombstones(Arc<Vec<KeyBounds>>);

impl RangeTombstones {
    pub(crate) fn new(spans: Vec<KeyBounds>) -> Self {
        Self(merged_spans(spans).into())
    }

    /// Adds other spans. If they follow these, as in a record, these are not visited.
    pub(crate) fn extend(&mut self, others: &Self) {
        let Some((first, _)) = others.0.first() else { return };
        let spans = Arc::make_mut(&mut self.0);
        let below = spans.partition_point(|(_, end)| end.as_ref().is_some_and(|end| end < first));
        let rest = spans.drain(below..).chain(others.0.iter().cloned()).collect();
        spans.extend(merged_spans(rest));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns about how many bytes of log it takes to name them.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.0.iter().map(span_bytes).sum::<usize>() as u64
    }

    /// Returns the first span that ends above a key.
    fn next(&self, key: &[u8]) -> Option<&KeyBounds> {
        let ends_below = |(_, end): &KeyBounds| end.as_ref().is_some_and(|end| **end <= *key);
        self.0.get(self.0.partition_point(ends_below))
    }

    /// Returns true if all keys from `first` to `last` are deleted.
    pub(crate) fn hold(&self, first: &[u8], last: &[u8]) -> bool {
        self.around(first).is_some_and(|(_, end)| end.as_ref().is_none_or(|end| *last < **end))
    }

    /// Returns the first key above another from which on this changes.
    pub(crate) fn border_above(&self, key: &[u8]) -> Option<&Bytes> {
        let (begin, end) = self.next(key)?;
        if **begin > *key { Some(begin) } else { end.as_ref() }
    }

    /// Returns the last key below `limit` from which on this changes.
    pub(crate) fn border_below(&self, limit: Option<&Bytes>) -> Option<&Bytes> {
        let is_below = |key: &&Bytes| limit.is_none_or(|limit| *key < limit);
        let (begin, end) =
            self.0[..self.0.partition_point(|(begin, _)| is_below(&begin))].last()?;
        Some(end.as_ref().filter(is_below).unwrap_or(begin))
    }

    /// Returns the span that holds a key.
    pub(crate) fn around(&self, key: &[u8]) -> Option<&KeyBounds> {
        self.next(key).filter(|(begin, _)| **begin <= *key)
    }

    /// Returns where the span begins that holds the keys just below `limit`.
    pub(crate) fn begin_before(&self, limit: Option<&[u8]>) -> Option<&Bytes> {
        let is_below = |key: &Bytes| limit.is_none_or(|limit| **key < *limit);
        let (begin, end) = self.0[..self.0.partition_point(|(begin, _)| is_below(begin))].last()?;
        (!end.as_ref().is_some_and(is_below)).then_some(begin)
    }

    /// Returns the encodings of these spans, some in each.
    pub(crate) fn encode(&self) -> impl Iterator<Item = BytesMut> {
        self.0.chunks(MAX_ITEM_SPANS).map(|spans| {
            let mut out = BytesMut::new();
            for (begin, end) in spans {
                begin.encode(&mut out);
                out.put_u8(u8::from(end.is_some()));
                end.iter().for_each(|end| end.encode(&mut out));
            }
            out
        })
    }

    /// Decodes what is left in `reader`. Copies the keys: the item may be a part of a long record.
    ///
    /// # Errors
    ///
    /// [`WireError`] if this build did not write it.
    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let mut spans = Vec::new();
        while reader.remaining() > 0 {
            let mut key = || Ok::<_, WireError>(Bytes::copy_from_slice(&reader.bytes()?));
            let begin = key()?;
            let end =
                if reader.bool()? { Some(Bytes::copy_from_slice(&reader.bytes()?)) } else { None };
            spans.push((begin, end));
        }
        Ok(Self::new(spans))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u8 = 12;

    fn key(at: u8) -> Bytes {
        vec![at].into()
    }

    /// Compares with a set of keys.
    #[test]
    fn spans_match_model() {
        let mut random = fastrand::Rng::with_seed(4);
        for _ in 0..500 {
            let mut model = [false; KEYS as usize + 1];
            let mut spans = Vec::new();
            for _ in 0..random.usize(0..5) {
                let begin = random.u8(0..KEYS);
                let end = random.u8(begin + 1..=KEYS + 1);
                model[usize::from(begin)..usize::from(end)].fill(true);
                spans.push((key(begin), (end <= KEYS).then(|| key(end))));
            }
            let half = spans.split_off(spans.len() / 2);
            let mut spans = RangeTombstones::new(spans);
            spans.extend(&RangeTombstones::new(half));
            let mut encoded = BytesMut::new();
            spans.encode().for_each(|item| encoded.extend_from_slice(&item));
            assert!(spans.record_bytes() >= encoded.len() as u64);
            let spans = RangeTombstones::decode(&mut Reader::new(encoded.freeze())).unwrap();
            for at in 0..=KEYS {
                for last in at..=KEYS {
                    let expected = model[usize::from(at)..=usize::from(last)].iter().all(|is| *is);
                    assert_eq!(spans.hold(&key(at), &key(last)), expected, "{at} to {last}");
                }
                let changes = |at: &u8| {
                    let before = at.checked_sub(1).is_some_and(|at| model[usize::from(at)]);
                    model[usize::from(*at)] != before
                };
                let above = (at + 1..=KEYS).find(changes).map(key);
                assert_eq!(spans.border_above(&key(at)), above.as_ref());
                let below = (0..at).rev().find(changes);
                assert_eq!(spans.border_below(Some(&key(at))), below.map(key).as_ref());
                let below = below.filter(|at| model[usize::from(*at)]);
                assert_eq!(spans.begin_before(Some(&[at])), below.map(key).as_ref());
            }
            let last = (0..=KEYS).rev().find(|at| {
                let before = at.checked_sub(1).is_some_and(|at| model[usize::from(at)]);
                model[usize::from(*at)] != before
            });
            let last = last.filter(|at| model[usize::from(*at)]);
            assert_eq!(spans.begin_before(None), last.map(key).as_ref());
        }
    }
}
