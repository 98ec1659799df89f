//! A set of keys, as spans.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_wire::{Commit, Span};

/// A set of keys: the end of each span by its first key. No two spans overlap.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeySpans(BTreeMap<Bytes, Option<Bytes>>);

/// Returns the keys that a commit writes or deletes.
pub(crate) fn written_by(commit: &Commit) -> impl Iterator<Item = Span> {
    let keys = commit.writes.iter().map(|write| Span::key(&write.key));
    keys.chain(commit.deleted_spans().iter().map(Span::detached))
}

impl KeySpans {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the spans in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Span> {
        self.0.iter().map(|(begin, end)| Span { begin: begin.clone(), end: end.clone() })
    }

    pub(crate) fn add(&mut self, span: Span) {
        self.remove(&span);
        self.0.insert(span.begin, span.end);
    }

    pub(crate) fn remove(&mut self, span: &Span) {
        while let Some(Span { begin, end }) = self.last_overlapping(span) {
            self.0.remove(&begin);
            if begin < span.begin {
                self.0.insert(begin, Some(span.begin.clone()));
            }
            let rest = span.end.clone().map(|begin| Span { begin, end });
            self.0.extend(rest.filter(|rest| !rest.is_empty()).map(|rest| (rest.begin, rest.end)));
        }
    }

    pub(crate) fn overlaps(&self, span: &Span) -> bool {
        self.last_overlapping(span).is_some()
    }

    fn last_overlapping(&self, span: &Span) -> Option<Span> {
        let (begin, end) = match &span.end {
            Some(end) => self.0.range::<Bytes, _>(..end).next_back()?,
            None => self.0.last_key_value()?,
        };
        let overlaps = !span.is_empty() && end.as_ref().is_none_or(|end| *end > span.begin);
        overlaps.then(|| Span { begin: begin.clone(), end: end.clone() })
    }
}
