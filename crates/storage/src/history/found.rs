//! What a read of the history has found so far, and its answer.
//!
//! Segments may be taken in any order. A scan keeps only the first keys that it has seen: its
//! window shrinks, and later segments are read only there. A watch keeps the earliest writes: its
//! period shrinks down to one timestamp, and then its window does.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    mem,
    sync::Arc,
};

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_PAGE_BYTES, Page, Row, ScanRequest, Span};

use super::{
    span_index::{SpanIndex, end_order},
    writes::{Period, SortedWrites},
};
use crate::{
    memtable::{AppliedWrite, RecentWrite, WriteRef},
    read::{Answer, FoundValue, max_rows_of, page_of_writes, resume_of, span_of},
};

/// Keys that a scan keeps beyond the rows of its page. Some have no value.
const SPARE_KEYS: usize = 32;

/// After a window without a row, the next one has this many times the keys, up to a limit.
const WINDOW_FACTOR: usize = 8;
const MAX_WINDOW_KEYS: usize = 8192;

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
    /// All keys that are read.
    span: Span,
    /// The keys that are still wanted. Never empty.
    pub(super) window: Span,
    /// True once the window is smaller than the span.
    is_cut: bool,
    /// Later writes are not wanted. A watch lowers it once its page is full.
    up_to_ts: Timestamp,
    /// The newest version of each key. A watch has none.
    rows: BTreeMap<Bytes, (Timestamp, Option<Bytes>)>,
    /// Limit on their number.
    pub(super) max_keys: usize,
    /// The range tombstones of the segments. A watch has none.
    spans: Vec<Arc<SpanIndex>>,
    /// The writes of keys for a watch, the last one on top. All of them are wanted.
    writes: BinaryHeap<(Timestamp, Bytes, Option<Bytes>)>,
    /// The range tombstones for a watch.
    deleted_spans: Vec<AppliedWrite>,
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
            max_keys: scan.as_ref().map_or(1, max_rows_of) + SPARE_KEYS,
            spans: Vec::new(),
            at_ts,
            scan,
            span: window.clone(),
            window,
            is_cut: false,
            up_to_ts: at_ts,
            rows: BTreeMap::new(),
            writes: BinaryHeap::new(),
            deleted_spans: Vec::new(),
            bytes: 0,
            looked_at: 0,
        }
    }

    /// Limits a new read to the keys within `bounds`. Returns false if it has none of them.
    pub(super) fn clip(&mut self, bounds: &Span) -> bool {
        let Some(span) = self.span.within(&bounds.begin, bounds.end.as_deref()) else {
            return false;
        };
        (self.window, self.span) = (span.clone(), span);
        true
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

    fn max_rows(&self) -> usize {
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
            while let Some((ts, key, value)) = self.writes.peek()
                && !self.wants(WriteRef::key(*ts, key, None))
            {
                self.bytes -= size(key, value);
                self.writes.pop();
            }
        }
    }

    /// Returns true if the writes up to `last_ts` may be divided among pages by their keys. A watch
    /// divides only those of its first timestamp.
    pub(super) fn can_cut(&self, last_ts: Timestamp) -> bool {
        self.after_ts().is_none_or(|after_ts| after_ts < last_ts && last_ts.previous() == after_ts)
    }

    /// Takes in that a segment was read. A watch reads no later ones if its page is full.
    pub(super) fn end_segment(&mut self, period: Period) {
        if self.writes.len() + self.deleted_spans.len() >= self.max_rows() {
            self.end_watch_at(period.last_ts);
        }
    }

    fn is_wanted(&self, ts: Timestamp) -> bool {
        ts <= self.up_to_ts && self.after_ts().is_none_or(|after_ts| after_ts < ts)
    }

    /// Returns true if a write may change the answer.
    pub(super) fn wants(&self, write: WriteRef<'_>) -> bool {
        self.is_wanted(write.ts) && (write.is_span || self.window.holds(write.key))
    }

    /// Takes the writes of a segment in memory.
    pub(super) fn take_all(&mut self, writes: &SortedWrites) {
        self.take_spans(&writes.spans);
        let mut within = writes.within(&self.window);
        while let Some(write) = if self.is_backward() { within.next_back() } else { within.next() }
            && self.window.holds(write.key)
        {
            self.take_key(write);
        }
    }

    /// Takes the range tombstones of a segment.
    pub(super) fn take_spans(&mut self, spans: &Arc<SpanIndex>) {
        if !self.is_watch() {
            return self.spans.extend((spans.len() > 0).then(|| spans.clone()));
        }
        self.looked_at += spans.len();
        for (ts, span) in spans.iter() {
            if self.is_wanted(*ts)
                && let Some(Span { begin, end }) =
                    span.within(&self.window.begin, self.window.end.as_deref())
            {
                self.deleted_spans.push(AppliedWrite::DeletedSpan(*ts, (begin, end)));
            }
        }
    }

    /// Takes a row of the base, after all segments. A tombstone without a timestamp hides it.
    pub(super) fn take_row(&mut self, ts: Timestamp, key: &[u8], value: &Bytes) {
        if self.rows.get(key).is_none_or(|(known_ts, _)| *known_ts > Timestamp::ZERO) {
            self.take_key(WriteRef::key(ts, key, Some(value)));
        }
    }

    /// Takes a version of a key. Copies it, because it may keep all that was read in memory.
    pub(super) fn take_key(&mut self, write: WriteRef<'_>) {
        self.looked_at += 1;
        let WriteRef { ts, key, value, .. } = write;
        if !self.wants(write) || self.rows.get(key).is_some_and(|(known_ts, _)| *known_ts >= ts) {
            return;
        }
        let value = value.map(Bytes::copy_from_slice);
        self.bytes += size(key, &value);
        if self.is_watch() {
            self.writes.push((ts, Bytes::copy_from_slice(key), value));
            return self.limit_writes();
        }
        let replaced = self.rows.insert(Bytes::copy_from_slice(key), (ts, value));
        self.bytes -= replaced.map_or(0, |(_, value)| size(key, &value));
        while self.rows.len() > self.max_keys || self.bytes > MAX_PAGE_BYTES && self.rows.len() > 1
        {
            let last = self.last_key().expect("there are several").clone();
            self.cut_at(self.bound_before(last));
        }
    }

    /// Drops the last writes of a watch until the others fit a page.
    fn limit_writes(&mut self) {
        while let Some((ts, key, value)) = self.writes.peek()
            && (self.writes.len() > self.max_rows()
                || self.bytes - size(key, value) >= MAX_PAGE_BYTES)
        {
            if self.can_cut(*ts) {
                self.cut_at(key.clone());
            } else {
                self.end_watch_at(ts.previous());
            }
        }
    }

    /// Returns the last key in the direction of the scan.
    fn last_key(&self) -> Option<&Bytes> {
        if self.is_backward() { self.rows.keys().next() } else { self.rows.keys().next_back() }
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
        if let Some(after_ts) = self.after_ts() {
            self.end_watch_at(after_ts.next());
        }
        while self.last_key().is_some_and(|key| !self.window.holds(key)) {
            let last =
                if self.is_backward() { self.rows.pop_first() } else { self.rows.pop_last() };
            self.bytes -= last.map_or(0, |(key, (_, value))| size(&key, &value));
        }
    }

    /// Returns a span without its first keys, as far as range tombstones above `rows_ts` hide them.
    /// `None` if no key is left.
    pub(super) fn skip_deleted(&mut self, mut span: Span, rows_ts: Timestamp) -> Option<Span> {
        while !span.is_empty() {
            self.looked_at += 1;
            let Some(edge) =
                (if self.is_backward() { span.end.clone() } else { Some(span.begin.clone()) })
            else {
                return Some(span);
            };
            let touching = self.spans.iter().flat_map(|spans| spans.touching(&edge, &edge));
            let hiding =
                touching.filter(|(ts, _)| rows_ts < *ts && *ts <= self.at_ts).map(|(_, it)| it);
            if self.is_backward() {
                let Some(begin) = hiding.map(|it| &it.begin).filter(|it| **it < edge).min() else {
                    return Some(span);
                };
                span.end = Some(begin.clone());
            } else {
                let Some(furthest) =
                    hiding.filter(|it| it.holds(&edge)).max_by_key(|it| end_order(it))
                else {
                    return Some(span);
                };
                span.begin = furthest.end.clone()?;
            }
        }
        None
    }

    /// Ends the window, once all segments and the base were read. Returns true if it has no row,
    /// and they must be read again for a larger one that follows it.
    pub(super) fn next_window(&mut self) -> bool {
        self.apply_spans();
        let is_empty = self.is_cut && self.rows.values().all(|(_, value)| value.is_none());
        let goes_on = is_empty && !self.is_watch() && self.max_keys < MAX_WINDOW_KEYS;
        let Some(scan) = self.scan.as_ref().filter(|_| goes_on) else { return false };
        let (Span { begin, end }, all) = (self.window.clone(), self.span.clone());
        self.window = match scan.backward {
            true => Span { end: Some(begin), ..all },
            false => Span { begin: end.expect("it was cut"), ..all },
        };
        self.max_keys = (WINDOW_FACTOR * self.max_keys).min(MAX_WINDOW_KEYS);
        (self.rows, self.bytes, self.is_cut) = (BTreeMap::new(), 0, false);
        true
    }

    /// Returns the answer, after the last window.
    pub(super) fn into_answer(mut self, range: &Span, work: &mut Work) -> Answer {
        let Some(scan) = self.scan.clone() else {
            let (version_ts, value) = self.rows.into_values().next().unwrap_or_default();
            return Answer::Value(FoundValue { version_ts, value });
        };
        if let Some(after_ts) = scan.after_ts {
            return Answer::Page(self.into_changes(scan, after_ts, range, work));
        }
        let all = mem::take(&mut self.rows).into_iter();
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

    /// Returns the page of a watch.
    fn into_changes(
        self,
        mut scan: ScanRequest,
        after_ts: Timestamp,
        range: &Span,
        work: &mut Work,
    ) -> Box<Page> {
        let keys = self.writes.into_sorted_vec().into_iter();
        // A transaction deletes its spans first, and the sort is stable.
        let mut writes = self.deleted_spans;
        writes.extend(keys.map(|(ts, key, value)| AppliedWrite::Key(ts, key, value)));
        writes.sort_by_key(AppliedWrite::ts);
        let cut = self.window.end.filter(|_| self.is_cut);
        scan.end = cut.clone().or(scan.end);
        let writes = writes.iter().map(RecentWrite::from);
        let mut page = page_of_writes(writes, &scan, (after_ts, self.up_to_ts), range, work);
        page.resume = page.resume.or(cut);
        page
    }

    /// Deletes the rows that a later range tombstone hides.
    fn apply_spans(&mut self) {
        let indexes = mem::take(&mut self.spans);
        let keys = self.rows.keys();
        let Some((first, last)) = keys.clone().next().cloned().zip(keys.last().cloned()) else {
            return;
        };
        let touching = indexes.iter().flat_map(|spans| spans.touching(&first, &last));
        let mut spans: Vec<_> = touching.filter(|(ts, _)| *ts <= self.at_ts).collect();
        spans.sort_by_key(|(_, span)| Reverse(&span.begin));
        self.looked_at += spans.len();
        // Those that have begun, the latest on top.
        let mut begun = BinaryHeap::new();
        for (key, row) in &mut self.rows {
            while let Some((ts, span)) = spans.pop_if(|(_, span)| span.begin <= *key) {
                begun.push((*ts, span.end.as_ref()));
            }
            while begun.peek().is_some_and(|(_, end)| end.is_some_and(|end| end <= key)) {
                begun.pop();
            }
            if let Some((ts, _)) = begun.peek().filter(|(ts, _)| *ts > row.0) {
                *row = (*ts, None);
            }
        }
    }
}

fn size(key: &[u8], value: &Option<Bytes>) -> usize {
    key.len() + value.as_ref().map_or(0, Bytes::len)
}
