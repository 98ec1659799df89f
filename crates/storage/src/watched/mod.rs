//! The spans that watches follow, and when each was written.
//!
//! A write looks its key up in an interval tree, unless a filter rules that out, so it costs only
//! the spans that hold the key. It leaves its timestamp there, and wakes their waiters. A read of
//! changes then begins at the first write of its span, however many other keys were written.
//!
//! Invariants:
//! - A span lists the timestamps of all its writes above its `since_ts`, and no others.
//! - A span is forgotten only after its waiters were woken. One without is in the queue `unused`.
//!
//! Left out: the changes themselves, which are read from the memtable or the history.

mod prefix_filter;
mod span_tree;

use std::{
    collections::{BTreeSet, VecDeque},
    mem,
};

use palisade_clock::Timestamp;
use palisade_wire::Span;

use prefix_filter::PrefixFilter;
use span_tree::SpanTree;

/// Timestamps that a span lists. A reader that is further behind examines all writes.
const MAX_LISTED_WRITES: usize = 16;

/// How long a span without waiters is followed, at least, in microseconds.
const LINGER_US: u64 = 3_000_000;

/// Spans that stay followed among those that hold a written key. Each further one costs a write
/// only once for each request of its watch.
const MAX_OVERLAP: usize = 256;

/// Limit on the memory of an engine's spans, in bytes.
const MAX_BYTES: usize = 32 * 1024 * 1024;

/// About the memory of a span without its bounds, in bytes.
const SPAN_BYTES: usize = 256;

/// What is known of a span's first write after a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextWrite {
    /// No such write is applied.
    None,
    /// It has this timestamp.
    At(Timestamp),
    /// Only the writes above this later timestamp are known.
    UnknownUpTo(Timestamp),
}

/// The spans that watches follow in one engine.
#[derive(Debug, Default)]
pub(crate) struct WatchedSpans {
    spans: SpanTree<Watched>,
    /// Has the same spans.
    filter: PrefixFilter,
    /// Spans that had no waiter, each with the monotonic time at which it is looked at.
    unused: VecDeque<(u64, Span)>,
    /// The waiters whose spans were written.
    woken: VecDeque<u64>,
    bytes: usize,
    /// The monotonic time of the last call that had one.
    now_us: u64,
}

#[derive(Debug)]
struct Watched {
    since_ts: Timestamp,
    /// In ascending order, each once.
    writes: VecDeque<Timestamp>,
    waiters: BTreeSet<u64>,
    /// True if the span is in the queue of unused ones.
    is_queued: bool,
    /// True if it was used since it entered that queue.
    was_used: bool,
}

impl Watched {
    fn next_write(&self, after_ts: Timestamp) -> NextWrite {
        if after_ts < self.since_ts {
            return NextWrite::UnknownUpTo(self.since_ts);
        }
        self.writes
            .iter()
            .find(|ts| **ts > after_ts)
            .map_or(NextWrite::None, |ts| NextWrite::At(*ts))
    }

    /// Lists a write. That of a prepared transaction may lie below earlier ones.
    fn add_write(&mut self, ts: Timestamp) {
        if ts > self.since_ts
            && let Err(at) = self.writes.binary_search(&ts)
        {
            self.writes.insert(at, ts);
            if self.writes.len() > MAX_LISTED_WRITES {
                self.since_ts = self.writes.pop_front().expect("there are many");
            }
        }
    }

    /// Adds the span to the queue of unused ones, unless it is there or has waiters.
    fn release(&mut self, span: &Span, unused: &mut VecDeque<(u64, Span)>, now_us: u64) {
        if self.waiters.is_empty() && !mem::replace(&mut self.is_queued, true) {
            self.was_used = false;
            unused.push_back((now_us + LINGER_US, span.clone()));
        }
    }
}

impl WatchedSpans {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Follows a span for some time, and returns its first write after `after_ts`. A new span has
    /// no applied write above `since_ts`. Returns `None` if there is no room for it.
    pub(crate) fn follow(
        &mut self,
        span: &Span,
        after_ts: Timestamp,
        since_ts: impl FnOnce() -> Timestamp,
        now_us: u64,
    ) -> Option<NextWrite> {
        self.now_us = now_us;
        if let Some(watched) = self.spans.get_mut(span) {
            watched.was_used = true;
            return Some(watched.next_write(after_ts));
        }
        if self.bytes >= MAX_BYTES {
            return None;
        }
        let (writes, waiters) = Default::default();
        let mut watched =
            Watched { since_ts: since_ts(), writes, waiters, is_queued: false, was_used: false };
        watched.release(span, &mut self.unused, now_us);
        let next = watched.next_write(after_ts);
        self.bytes += SPAN_BYTES + span.bytes();
        self.spans.insert(span.clone(), watched);
        self.filter.insert(span);
        Some(next)
    }

    /// Returns the first write of a span after `after_ts`, or `None` if the span is not followed.
    pub(crate) fn next_write(&self, span: &Span, after_ts: Timestamp) -> Option<NextWrite> {
        Some(self.spans.get(span)?.next_write(after_ts))
    }

    /// Keeps following a span, if it is followed.
    pub(crate) fn renew(&mut self, span: &Span) {
        if let Some(watched) = self.spans.get_mut(span) {
            watched.was_used = true;
        }
    }

    /// Adds a waiter to a span that is followed.
    pub(crate) fn add_waiter(&mut self, span: &Span, waiter: u64) {
        self.spans.get_mut(span).expect("the span is followed").waiters.insert(waiter);
    }

    /// Removes a waiter, unless it was woken.
    pub(crate) fn remove_waiter(&mut self, span: &Span, waiter: u64) {
        if let Some(watched) = self.spans.get_mut(span) {
            watched.waiters.remove(&waiter);
            watched.release(span, &mut self.unused, self.now_us);
        }
    }

    pub(crate) fn has_woken(&self) -> bool {
        !self.woken.is_empty()
    }

    pub(crate) fn next_woken(&mut self) -> Option<u64> {
        self.woken.pop_front()
    }

    /// Takes in the write of a key.
    #[inline]
    pub(crate) fn key_was_written(&mut self, ts: Timestamp, key: &[u8]) {
        if self.is_empty() || !self.filter.may_hold(key) {
            return;
        }
        let (mut holding, mut surplus) = (0, Vec::new());
        let (spans, wake) = self.waking(|span, watched| {
            watched.add_write(ts);
            holding += 1;
            surplus.extend((holding > MAX_OVERLAP).then(|| span.clone()));
        });
        spans.for_each_holding(key, wake);
        surplus.iter().for_each(|span| self.forget(span));
    }

    /// Takes in a range tombstone.
    pub(crate) fn span_was_deleted(&mut self, ts: Timestamp, span: &Span) {
        let (spans, wake) = self.waking(|_, watched| watched.add_write(ts));
        spans.for_each_overlapping(span, wake);
    }

    /// Takes in that any key may have been written, at timestamps up to `last_ts`.
    pub(crate) fn data_was_replaced(&mut self, last_ts: Timestamp) {
        let (spans, wake) = self.waking(|_, watched| {
            watched.since_ts = last_ts;
            watched.writes.clear();
        });
        spans.for_each_overlapping(&Span { begin: "".into(), end: None }, wake);
    }

    /// Returns the tree, and a visitor that changes a span and wakes its waiters.
    fn waking(
        &mut self,
        mut change: impl FnMut(&Span, &mut Watched),
    ) -> (&mut SpanTree<Watched>, impl FnMut(&Span, &mut Watched)) {
        let Self { spans, unused, woken, now_us, .. } = self;
        (spans, move |span: &Span, watched: &mut Watched| {
            change(span, watched);
            if !watched.waiters.is_empty() {
                woken.extend(mem::take(&mut watched.waiters));
                watched.release(span, unused, *now_us);
            }
        })
    }

    fn forget(&mut self, span: &Span) {
        debug_assert!(
            self.spans.get(span).is_some_and(|it| it.waiters.is_empty()),
            "a span is forgotten before its waiters are woken"
        );
        self.spans.remove(span);
        self.filter.remove(span);
        self.bytes -= SPAN_BYTES + span.bytes();
    }

    /// Looks at the span that has been unused for longest, and forgets it unless it was used again.
    /// Returns false if none is due.
    pub(crate) fn forget_unused(&mut self, now_us: u64) -> bool {
        self.now_us = now_us;
        let Some((_, span)) = self.unused.pop_front_if(|(due_us, _)| *due_us <= now_us) else {
            return false;
        };
        let Some(watched) = self.spans.get_mut(&span) else { return true };
        watched.is_queued = false;
        if watched.was_used || !watched.waiters.is_empty() {
            watched.release(&span, &mut self.unused, now_us);
        } else {
            self.forget(&span);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn following(spans: &[&Span]) -> WatchedSpans {
        let mut watched = WatchedSpans::default();
        for (waiter, span) in (0..).zip(spans) {
            assert_eq!(watched.follow(span, ts(10), || ts(10), 0), Some(NextWrite::None));
            watched.add_waiter(span, waiter);
        }
        watched
    }

    fn woken(watched: &mut WatchedSpans) -> Vec<u64> {
        iter::from_fn(|| watched.next_woken()).collect()
    }

    #[test]
    fn write_wakes_only_the_waiters_of_its_key_and_each_once() {
        let [a, b, c] = [b"a", b"b", b"c"].map(|key| Span::key(key));
        let mut watched = following(&[&a, &b, &b, &c]);
        watched.key_was_written(ts(20), b"b");
        watched.key_was_written(ts(21), b"b");
        assert_eq!(woken(&mut watched), [1, 2]);
        watched.span_was_deleted(ts(22), &Span { begin: "b".into(), end: None });
        assert_eq!(woken(&mut watched), [3]);
        assert_eq!(watched.next_write(&a, ts(10)), Some(NextWrite::None));
        watched.data_was_replaced(ts(30));
        assert_eq!(woken(&mut watched), [0]);
        assert_eq!(watched.next_write(&a, ts(10)), Some(NextWrite::UnknownUpTo(ts(30))));
    }

    #[test]
    fn late_write_comes_first_and_old_ones_become_unknown() {
        let span = Span::key(b"a");
        let mut watched = following(&[&span]);
        [30, 20].into_iter().for_each(|us| watched.key_was_written(ts(us), b"a"));
        assert_eq!(watched.next_write(&span, ts(10)), Some(NextWrite::At(ts(20))));
        assert_eq!(watched.next_write(&span, ts(20)), Some(NextWrite::At(ts(30))));
        (31..30 + MAX_LISTED_WRITES as u64).for_each(|us| watched.key_was_written(ts(us), b"a"));
        assert_eq!(watched.next_write(&span, ts(10)), Some(NextWrite::UnknownUpTo(ts(20))));
        assert_eq!(watched.next_write(&span, ts(20)), Some(NextWrite::At(ts(30))));
    }

    #[test]
    fn write_wakes_all_overlapping_spans_and_keeps_few() {
        let from = |first: u16| Span { begin: first.to_be_bytes().to_vec().into(), end: None };
        let spans: Vec<_> = (0..1_000).map(from).collect();
        let mut watched = following(&Vec::from_iter(&spans));
        watched.key_was_written(ts(20), b"z");
        assert_eq!(woken(&mut watched).len(), spans.len());
        let followed = spans.iter().filter_map(|span| watched.next_write(span, ts(10)));
        assert_eq!(followed.collect::<Vec<_>>(), [NextWrite::At(ts(20)); MAX_OVERLAP]);
        while watched.forget_unused(LINGER_US) || watched.forget_unused(2 * LINGER_US) {}
        assert!(watched.is_empty() && watched.bytes == 0);
    }

    #[test]
    fn span_stays_while_its_watch_catches_up() {
        let (span, mut watched) = (Span::key(b"a"), WatchedSpans::default());
        watched.follow(&span, ts(1), || ts(10), 0);
        for round in 1..5 {
            watched.renew(&span);
            while watched.forget_unused(round * LINGER_US) {}
        }
        assert_eq!(watched.next_write(&span, ts(10)), Some(NextWrite::None));
    }

    #[test]
    fn span_is_forgotten_only_without_waiters() {
        let span = Span::key(b"a");
        let mut watched = following(&[&span]);
        while watched.forget_unused(5 * LINGER_US) {}
        assert!(!watched.is_empty());
        watched.remove_waiter(&span, 0);
        assert!(!watched.forget_unused(6 * LINGER_US - 1));
        assert!(watched.forget_unused(6 * LINGER_US));
        assert!(watched.is_empty() && watched.bytes == 0);
    }
}
