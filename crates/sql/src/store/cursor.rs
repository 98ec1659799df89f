//! The position of a scan within its span.

use bytes::Bytes;
use palisade_client::{MAX_KEY_BYTES, Prefix, routing::ScanSpan};
use palisade_wire::KeySpan;

/// A key and its value.
pub(crate) type Pair = (Bytes, Bytes);

pub(crate) fn as_slices((key, value): &Pair) -> (&[u8], &[u8]) {
    (key, value)
}

/// The part of a span that is still to be read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Cursor {
    pub(super) bounds: [Bytes; 2],
    pub(super) is_backward: bool,
}

impl Cursor {
    /// Reads from the first key with one prefix to the last key with another, or from behind the
    /// one or until before the other, where the flag is false.
    pub(crate) fn between([(first, has_first), (last, has_last)]: [(Vec<u8>, bool); 2]) -> Self {
        // No key is longer, so a cut bound must be included.
        let bound = |prefix: &[u8], is_after: bool| {
            let (begin, end) = Prefix(&prefix[..prefix.len().min(MAX_KEY_BYTES)]).into_bounds();
            if is_after { end.expect("the prefix of SQL has an end") } else { begin }
        };
        Self {
            bounds: [
                bound(&first, !has_first && first.len() <= MAX_KEY_BYTES),
                bound(&last, has_last || last.len() > MAX_KEY_BYTES),
            ],
            is_backward: false,
        }
    }

    pub(crate) fn over(prefix: Vec<u8>) -> Self {
        Self::between([(prefix.clone(), true), (prefix, true)])
    }

    pub(super) fn backward(self) -> Self {
        Self { is_backward: true, ..self }
    }

    /// Returns cursors that read each key of these once, in order.
    pub(crate) fn union(mut cursors: Vec<Self>, is_backward: bool) -> Vec<Self> {
        cursors.retain(|it| !it.has_ended());
        cursors.sort_unstable_by(|a, b| a.bounds[0].cmp(&b.bounds[0]));
        cursors.dedup_by(|Self { bounds: [begin, end], .. }, earlier| {
            let touches = *begin <= earlier.bounds[1];
            if touches && *end > earlier.bounds[1] {
                earlier.bounds[1] = end.clone();
            }
            touches
        });
        if is_backward {
            cursors.reverse();
            cursors.iter_mut().for_each(|it| it.is_backward = true);
        }
        cursors
    }

    /// Returns the scan of what is left, with pages of so many rows.
    pub(super) fn to_span(&self, max_rows: u32) -> ScanSpan {
        let [begin, end] = self.bounds.clone();
        ScanSpan { backward: self.is_backward, max_rows, ..ScanSpan::new(begin, Some(end)) }
    }

    /// Returns the bound at which it goes on: the lowest key that may follow, or the end of those
    /// keys if it reads backward.
    pub(crate) fn position(&self) -> &Bytes {
        &self.bounds[usize::from(self.is_backward)]
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.bounds[0] >= self.bounds[1]
    }

    /// Moves behind a key, or to the end. Returns the span that it has passed.
    pub(crate) fn advance(&mut self, last: Option<&Bytes>) -> [Bytes; 2] {
        let behind = |key: &Bytes| match self.is_backward {
            true => key.clone(),
            false => [key, &b"\0"[..]].concat().into(),
        };
        self.advance_to(last.map(behind))
    }

    /// Moves to a bound, or to the end. Returns the span that it has passed.
    #[inline]
    pub(super) fn advance_to(&mut self, bound: Option<Bytes>) -> [Bytes; 2] {
        let (mut passed, own) = (self.bounds.clone(), usize::from(self.is_backward));
        self.bounds[own] = bound.unwrap_or_else(|| passed[1 - own].clone());
        passed[1 - own] = self.bounds[own].clone();
        passed
    }
}
