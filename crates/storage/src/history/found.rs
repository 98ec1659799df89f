//! What a read of the history has found so far, and its answer.
//!
//! Segments may be taken in any order. A scan keeps only the first keys that it has seen: its
//! window shrinks, and later segments are read only there.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_PAGE_BYTES, Page, Row, ScanRequest, Span};

use super::writes::{Period, Writes};
use crate::{
    memtable::{AppliedWrite, KeyBounds, RecentWrite},
    read::{Answer, FoundValue, max_rows_of, page_of_writes, resume_of, span_of},
};

/// Keys that a scan keeps beyond the rows of its page. Some have no value.
const SPARE_KEYS: usize = 32;

/// A read at a timestamp.
#[derive(Debug)]
pub enum Query {
    /// The read of a key.
    Key(Bytes, Timestamp),
    /// A scan, or a watch if the request has `after_ts`.
    Span(ScanRequest, Timestamp),
}

/// The state of a read.
#[derive(Debug)]
pub(super) struct Found {
    at_ts: Timestamp,
    /// `None` for the read of a key.
    scan: Option<ScanRequest>,
    /// The keys that are still wanted. Never empty.
    pub(super) window: Span,
    /// True once the window is smaller than the span.
    is_cut: bool,
    /// Later writes are not wanted. A watch lowers it once its page is full.
    up_to_ts: Timestamp,
    /// The newest version of each key. A watch has none.
    rows: BTreeMap<Bytes, (Timestamp, Option<Bytes>)>,
    /// All writes for a watch, and the deletes of spans for other reads.
    writes: Vec<AppliedWrite>,
    /// Bytes of the keys and values.
    bytes: usize,
    /// Writes that were looked at since this was last taken.
    pub(super) looked_at: usize,
}

impl Found {
    /// Begins a read. The span of a scan must not be empty.
    pub(super) fn new(query: Query) -> Self {
        let (window, scan, at_ts) = match query {
            Query::Key(key, at_ts) => (Span::key(&key), None, at_ts),
            Query::Span(scan, at_ts) => (span_of(&scan), Some(scan), at_ts),
        };
        Self {
            at_ts,
            scan,
            window,
            is_cut: false,
            up_to_ts: at_ts,
            rows: BTreeMap::new(),
            writes: Vec::new(),
            bytes: 0,
            looked_at: 0,
        }
    }

    fn after_ts(&self) -> Option<Timestamp> {
        self.scan.as_ref()?.after_ts
    }

    pub(super) fn is_watch(&self) -> bool {
        self.after_ts().is_some()
    }

    /// Returns the key, unless a span is read.
    pub(super) fn key(&self) -> Option<&Bytes> {
        self.scan.is_none().then_some(&self.window.begin)
    }

    pub(super) fn is_backward(&self) -> bool {
        self.scan.as_ref().is_some_and(|scan| scan.backward) && !self.is_watch()
    }

    pub(super) fn max_rows(&self) -> usize {
        self.scan.as_ref().map_or(1, max_rows_of)
    }

    /// Returns the timestamp that the history must reach back to.
    pub(super) fn oldest_ts(&self) -> Timestamp {
        self.after_ts().unwrap_or(self.at_ts)
    }

    /// Returns true if writes of this period may change the answer.
    pub(super) fn needs(&self, Period { first_ts, last_ts }: Period) -> bool {
        let of_key = self.key().and_then(|_| self.rows.values().next()).map(|(ts, _)| *ts);
        first_ts <= self.up_to_ts && self.after_ts().or(of_key).is_none_or(|ts| ts < last_ts)
    }

    /// Returns true if the rows of the base may change the answer.
    pub(super) fn needs_base(&self) -> bool {
        !self.is_watch() && (self.key().is_none() || self.rows.is_empty())
    }

    /// Ends the page of a watch at a timestamp, at the latest.
    pub(super) fn end_watch_at(&mut self, ts: Timestamp) {
        if self.is_watch() {
            self.up_to_ts = self.up_to_ts.min(ts);
        }
    }

    /// Takes in that a segment was read. A watch reads no later ones if its page is full.
    pub(super) fn end_segment(&mut self, period: Period) {
        if self.writes.len() >= self.max_rows() || self.bytes >= MAX_PAGE_BYTES {
            self.end_watch_at(period.last_ts);
        }
    }

    fn is_wanted(&self, ts: Timestamp) -> bool {
        ts <= self.up_to_ts && self.after_ts().is_none_or(|after_ts| after_ts < ts)
    }

    /// Takes the writes of a segment in memory.
    pub(super) fn take_all(&mut self, writes: &Writes) {
        writes.spans().iter().for_each(|(ts, bounds)| self.take_span(*ts, bounds));
        let mut within = writes.within(&self.window);
        while let Some((ts, key, value)) =
            if self.is_backward() { within.next_back() } else { within.next() }
            && self.window.holds(key)
        {
            self.take_key(ts, key, value);
        }
    }

    /// Takes the delete of a span. Copies it, as [`Found::take_key`] does.
    pub(super) fn take_span(&mut self, ts: Timestamp, (begin, end): &KeyBounds) {
        self.looked_at += 1;
        let span = Span { begin: begin.clone(), end: end.clone() };
        let within = span.within(&self.window.begin, self.window.end.as_deref());
        if let Some(span) = within.filter(|_| self.is_wanted(ts)) {
            let Span { begin, end } = span.detached();
            self.writes.push(AppliedWrite::DeletedSpan(ts, (begin, end)));
        }
    }

    /// Takes a version of a key. Copies it, because it may keep all that was read in memory.
    pub(super) fn take_key(&mut self, ts: Timestamp, key: &[u8], value: Option<&Bytes>) {
        self.looked_at += 1;
        let is_newest = || self.rows.get(key).is_none_or(|(newest_ts, _)| *newest_ts < ts);
        if !(self.is_wanted(ts) && self.window.holds(key) && is_newest()) {
            return;
        }
        let size =
            |key: &[u8], value: &Option<Bytes>| key.len() + value.as_ref().map_or(0, Bytes::len);
        let value = value.map(|value| Bytes::copy_from_slice(value));
        self.bytes += size(key, &value);
        if self.is_watch() {
            return self.writes.push(AppliedWrite::Key(ts, Bytes::copy_from_slice(key), value));
        }
        let replaced = self.rows.insert(Bytes::copy_from_slice(key), (ts, value));
        self.bytes -= replaced.map_or(0, |(_, value)| size(key, &value));
        while self.rows.len() > self.max_rows() + SPARE_KEYS
            || self.bytes > MAX_PAGE_BYTES && self.rows.len() > 1
        {
            let last =
                if self.is_backward() { self.rows.pop_first() } else { self.rows.pop_last() };
            let (key, (_, value)) = last.expect("there are several");
            self.bytes -= size(&key, &value);
            self.cut_at(self.bound_before(key));
        }
    }

    /// Returns the bound of a window that ends just before a key.
    fn bound_before(&self, key: Bytes) -> Bytes {
        if self.is_backward() { [&key[..], b"\0"].concat().into() } else { key }
    }

    /// Ends the window at a bound within it, or begins it there if it is read backward.
    pub(super) fn cut_at(&mut self, bound: Bytes) {
        self.is_cut = true;
        if self.is_backward() {
            self.window.begin = bound;
        } else {
            self.window.end = Some(bound);
        }
    }

    /// Returns the answer, once all segments and the base were read.
    pub(super) fn into_answer(mut self, range: &Span, work: &mut Work) -> Answer {
        let after_ts = self.after_ts();
        if let (Some(scan), Some(after_ts)) = (&self.scan, after_ts) {
            // A transaction deletes its spans first.
            self.writes.sort_by_key(|write| (write.ts(), matches!(write, AppliedWrite::Key(..))));
            let writes = self.writes.iter().map(RecentWrite::from);
            return Answer::Page(page_of_writes(
                writes,
                scan,
                (after_ts, self.up_to_ts),
                range,
                work,
            ));
        }
        self.delete_spans(work);
        let Some(scan) = self.scan.clone() else {
            let (version_ts, value) = self.rows.into_values().next().unwrap_or_default();
            return Answer::Value(FoundValue { version_ts, value });
        };
        let all =
            std::mem::take(&mut self.rows).into_iter().filter(|(key, _)| self.window.holds(key));
        let row = |(key, (version_ts, value)): (_, (_, Option<_>))| {
            Some(Row { key, version_ts, value: value? })
        };
        let mut rows: Vec<_> = all.filter_map(row).collect();
        if scan.backward {
            rows.reverse();
        }
        if let Some(next) = rows.get(self.max_rows()) {
            self.cut_at(self.bound_before(next.key.clone()));
            rows.truncate(self.max_rows());
        }
        let Span { begin, end } = self.window;
        let next = if scan.backward { Some(begin) } else { end };
        let resume = resume_of(&scan, range, next.filter(|_| self.is_cut));
        let (deletes, deleted_spans) = (Vec::new(), Vec::new());
        let page = Page { as_of_ts: self.at_ts, rows, deletes, deleted_spans, resume };
        Answer::Page(Box::new(page))
    }

    /// Deletes the rows that were written before a delete of their span.
    fn delete_spans(&mut self, work: &mut Work) {
        for write in &self.writes {
            let AppliedWrite::DeletedSpan(deleted_ts, (begin, end)) = write else { continue };
            let span = Span { begin: begin.clone(), end: end.clone() };
            for (_, row) in self.rows.range_mut::<[u8], _>(span.bounds()) {
                work.keys(1, 0);
                if row.0 < *deleted_ts {
                    *row = (*deleted_ts, None);
                }
            }
        }
    }
}
