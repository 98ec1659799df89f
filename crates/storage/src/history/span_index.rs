//! The range tombstones of a segment, searchable by key.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use crate::memtable::WriteRef;

/// Range tombstones, which may overlap.
#[derive(Debug, Default)]
pub(super) struct SpanIndex {
    /// In the order of the log.
    spans: Vec<(Timestamp, Span)>,
    /// Their indexes in the order of their first keys, each with the index of the span that
    /// reaches furthest up to there.
    by_begin: Vec<(usize, usize)>,
}

impl SpanIndex {
    pub(super) fn new<'a>(writes: impl Iterator<Item = WriteRef<'a>>) -> Self {
        let copy = Bytes::copy_from_slice;
        let spans: Vec<_> = writes
            .map(|it| (it.ts, Span { begin: copy(it.key), end: it.value.map(copy) }))
            .collect();
        let mut by_begin: Vec<_> = (0..spans.len()).map(|index| (index, index)).collect();
        by_begin.sort_by_key(|(index, _)| &spans[*index].1.begin);
        for at in 1..by_begin.len() {
            let furthest = by_begin[at - 1].1;
            if end_order(&spans[furthest].1) > end_order(&spans[by_begin[at].0].1) {
                by_begin[at].1 = furthest;
            }
        }
        Self { spans, by_begin }
    }

    pub(super) fn len(&self) -> usize {
        self.spans.len()
    }

    /// Returns all of them, in the order of the log.
    pub(super) fn iter(&self) -> impl Iterator<Item = &(Timestamp, Span)> {
        self.spans.iter()
    }

    /// Returns those that overlap or touch the keys from `first` to `last`.
    pub(super) fn touching(
        &self,
        first: &[u8],
        last: &[u8],
    ) -> impl Iterator<Item = &(Timestamp, Span)> {
        let ends_below =
            move |index: usize| self.spans[index].1.end.as_ref().is_some_and(|end| **end < *first);
        let from = &self.by_begin[self.by_begin.partition_point(|(_, it)| ends_below(*it))..];
        let count = from.partition_point(|(index, _)| *self.spans[*index].1.begin <= *last);
        from[..count].iter().filter(move |(it, _)| !ends_below(*it)).map(|(it, _)| &self.spans[*it])
    }
}

/// Orders spans by their ends.
pub(super) fn end_order(span: &Span) -> (bool, Option<&Bytes>) {
    (span.end.is_none(), span.end.as_ref())
}
