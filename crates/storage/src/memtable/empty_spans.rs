//! Remembers the spans in which scans have found only tombstones, so that later scans skip them.
//!
//! Invariants:
//! - No key of a span has a value at its `since_ts` or later, in memory or in SSTables. So fetches,
//!   flushes and evictions change nothing here. Only the write of a value splits a span.
//! - The spans are in order, and do not overlap. Any of them may be forgotten.
//!
//! Neighbours are joined under the later timestamp, which earlier reads can't use. So recent spans
//! stay apart, and grow with their age. The jobs that a queue has passed at time 1,000:
//!
//! ```text
//! [ since 880                         )[ since 985  )[ since 998 ) x x x head
//! ```
//!
//! A scan at 1,000 skips three spans and reads three tombstones. A scan at 990 skips two spans.

use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use parking_lot::RwLock;

use super::key::Key;

/// Number of spans that are remembered, at most.
const MAX_SPANS: usize = 1024;

/// Spans are joined if they were found within a period of up to this many times their age.
const PERIOD_PER_AGE: u64 = 8;

/// Number of adjacent spans above which none stays pinned: each scan has to pass them all.
const MAX_ADJACENT: usize = 64;

/// The spans without a row. Scans add to them while they share the memtable.
#[derive(Debug, Default)]
pub(crate) struct EmptySpans {
    spans: RwLock<Spans>,
    /// False if there are none, so that most scans take no lock.
    has_any: AtomicBool,
}

#[derive(Debug, Default)]
struct Spans {
    list: Vec<EmptySpan>,
    /// Number of spans that were ever added.
    additions: u64,
}

#[derive(Clone, Debug)]
struct EmptySpan {
    begin: Key,
    /// Exclusive, or `None` for the end of the key space.
    end: Option<Key>,
    since_ts: Timestamp,
    /// The lowest `since_ts` of the spans that were joined into this one.
    first_ts: Timestamp,
    /// True if an old snapshot needs `since_ts`, which then rises only up to the GC watermark.
    is_pinned: bool,
    /// Number of the last addition that has extended this span or its neighbours.
    addition: u64,
    /// Whether writes have moved the beginning and the end since then.
    is_cut: [bool; 2],
}

/// What a scan has found: no key of a span has a value at `since_ts` or later.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FoundEmpty<'a> {
    pub(crate) begin: &'a [u8],
    pub(crate) end: Option<&'a [u8]>,
    pub(crate) since_ts: Timestamp,
    /// True if it took many keys or a fetch to find that out.
    pub(crate) is_costly: bool,
}

impl EmptySpans {
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Relaxed)
    }

    /// Returns where the keys from `key` on end that are known to have no value at `at_ts`. Returns
    /// `None` if `key` may have one.
    pub(crate) fn end_after(&self, key: &[u8], at_ts: Timestamp) -> Option<Option<Bytes>> {
        let spans = (!self.is_empty()).then(|| self.spans.read())?;
        let later = spans.list[spans.first_from(key)..].iter();
        let mut usable = later.take_while(|span| span.since_ts <= at_ts);
        let mut last = usable.next().filter(|first| *first.begin <= *key)?;
        while let Some(next) = usable.next().filter(|next| last.touches(next)) {
            last = next;
        }
        Some(last.end.as_deref().map(Bytes::copy_from_slice))
    }

    /// Returns where the keys below `end` begin, under the same condition.
    pub(crate) fn begin_before(&self, end: Option<&[u8]>, at_ts: Timestamp) -> Option<Bytes> {
        let spans = (!self.is_empty()).then(|| self.spans.read())?;
        let earlier = spans.list[..spans.count_below(end)].iter().rev();
        let mut usable = earlier.take_while(|span| span.since_ts <= at_ts);
        let mut first = usable.next().filter(|last| last.reaches(end))?;
        while let Some(before) = usable.next().filter(|before| before.touches(first)) {
            first = before;
        }
        Some(Bytes::copy_from_slice(&first.begin))
    }

    /// Adds a span. No read is below `watermark_ts`, and no write is above `last_ts`.
    pub(crate) fn add(&self, found: FoundEmpty<'_>, watermark_ts: Timestamp, last_ts: Timestamp) {
        if found.end.is_some_and(|end| end <= found.begin) {
            return;
        }
        let mut spans = self.spans.write();
        let at = spans.insert(FoundEmpty { since_ts: found.since_ts.min(last_ts), ..found });
        spans.join_around(at, watermark_ts, last_ts);
        spans.limit();
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Takes in that a key gets a value.
    pub(crate) fn remove(&mut self, key: &[u8]) {
        let spans = self.spans.get_mut();
        let at = spans.first_from(key);
        if spans.list.get(at).is_some_and(|span| *span.begin <= *key) {
            let mut next = Key::from(key);
            next.push(0);
            spans.cut_out(at..at + 1, key, Some(&next));
            spans.limit();
        }
    }
}

impl Spans {
    /// Returns the index of the first span that ends above a key.
    fn first_from(&self, key: &[u8]) -> usize {
        self.list.partition_point(|span| !span.ends_above(key))
    }

    /// Returns the number of spans that begin below `end`.
    fn count_below(&self, end: Option<&[u8]>) -> usize {
        self.list.partition_point(|span| end.is_none_or(|end| *span.begin < *end))
    }

    /// Removes some keys from the spans that overlap them. Returns the index of the gap.
    fn cut_out(&mut self, overlapping: Range<usize>, begin: &[u8], end: Option<&[u8]>) -> usize {
        let spans = &self.list[overlapping.clone()];
        let below = spans.first().and_then(|first| first.part_below(begin));
        let above = spans.last().zip(end).and_then(|(last, end)| last.part_from(end));
        let gap = overlapping.start + usize::from(below.is_some());
        self.list.splice(overlapping, below.into_iter().chain(above));
        gap
    }

    /// Puts a span in the place of what is known of its keys. Returns its index.
    fn insert(&mut self, FoundEmpty { begin, end, since_ts, is_costly }: FoundEmpty<'_>) -> usize {
        let overlapping = self.first_from(begin)..self.count_below(end);
        let was_too_late = self.list[overlapping.clone()].iter().any(|it| it.since_ts > since_ts);
        let at = self.cut_out(overlapping, begin, end);
        let mut neighbours = self.list[at.saturating_sub(1)..].iter().take(2);
        let extends_pinned = neighbours.any(|it| it.is_pinned && it.since_ts == since_ts);
        self.additions += 1;
        let span = EmptySpan {
            begin: Key::from(begin),
            end: end.map(Key::from),
            since_ts,
            first_ts: since_ts,
            is_pinned: was_too_late && is_costly || extends_pinned,
            addition: self.additions,
            is_cut: [false; 2],
        };
        self.list.insert(at, span);
        debug_assert!(
            self.list[at.saturating_sub(1)..]
                .windows(2)
                .take(2)
                .all(|it| !it[0].ends_above(&it[1].begin)),
            "empty spans overlap"
        );
        at
    }

    /// Returns the indexes of the spans that form one stretch with the span at an index.
    fn stretch_around(&self, at: usize) -> Range<usize> {
        let touch = |pair: &&[EmptySpan]| pair[0].touches(&pair[1]);
        let before = self.list[..=at].windows(2).rev().take_while(touch).count();
        at - before..at + 1 + self.list[at..].windows(2).take_while(touch).count()
    }

    /// Joins what is old enough in the stretch of the span that was just added.
    fn join_around(&mut self, added: usize, watermark_ts: Timestamp, last_ts: Timestamp) {
        let stretch = self.stretch_around(added);
        let pinned_ts = self.list[added].is_pinned.then_some(self.list[added].since_ts);
        for span in &mut self.list[stretch.clone()] {
            (span.addition, span.is_cut) = (self.additions, [false; 2]);
            let is_needed = span.is_pinned || Some(span.since_ts) <= pinned_ts;
            span.is_pinned = is_needed && stretch.len() <= MAX_ADJACENT;
        }
        let mut at = stretch.start;
        while let [span, next, ..] = &mut self.list[at..]
            && span.touches(next)
        {
            if span.try_join(next, watermark_ts, last_ts) {
                self.list.remove(at + 1);
            } else {
                at += 1;
            }
        }
    }

    /// Forgets half of the spans if there are too many: first the gaps between written keys, which
    /// are mostly short, then those that no scan has extended lately.
    fn limit(&mut self) {
        if self.list.len() > MAX_SPANS {
            let rank = |span: &EmptySpan| (span.is_cut != [true; 2], span.addition);
            let mut ranks: Vec<_> = self.list.iter().map(rank).collect();
            let (_, median, _) = ranks.select_nth_unstable(MAX_SPANS / 2);
            self.list.retain(|span| rank(span) > *median);
        }
    }
}

impl EmptySpan {
    fn ends_above(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| key < end)
    }

    fn reaches(&self, limit: Option<&[u8]>) -> bool {
        self.end.as_deref().is_none_or(|end| limit.is_some_and(|limit| limit <= end))
    }

    fn touches(&self, next: &Self) -> bool {
        self.end.as_ref() == Some(&next.begin)
    }

    fn part_below(&self, key: &[u8]) -> Option<Self> {
        let (end, is_cut) = (Some(Key::from(key)), [self.is_cut[0], true]);
        (*self.begin < *key).then(|| Self { begin: self.begin.clone(), end, is_cut, ..*self })
    }

    fn part_from(&self, key: &[u8]) -> Option<Self> {
        let (begin, is_cut) = (Key::from(key), [true, self.is_cut[1]]);
        self.ends_above(key).then(|| Self { begin, end: self.end.clone(), is_cut, ..*self })
    }

    /// Extends the span over the next one, unless earlier reads would lose much by that.
    fn try_join(&mut self, next: &Self, watermark_ts: Timestamp, last_ts: Timestamp) -> bool {
        let first_ts = self.first_ts.min(next.first_ts);
        let since_ts = self.since_ts.max(next.since_ts);
        let is_pinned = self.is_pinned || next.is_pinned;
        let period = since_ts.to_bits() - first_ts.to_bits();
        let is_old = period / PERIOD_PER_AGE < last_ts.to_bits() - since_ts.to_bits();
        let is_free = since_ts <= watermark_ts || self.since_ts == next.since_ts;
        let joins = is_free || is_old && !is_pinned;
        if joins {
            self.end.clone_from(&next.end);
            (self.first_ts, self.since_ts, self.is_pinned) = (first_ts, since_ts, is_pinned);
        }
        joins
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn add(spans: &EmptySpans, keys: Range<u64>, us: u64) {
        let (begin, end) = (&keys.start.to_be_bytes(), &keys.end.to_be_bytes());
        let found = FoundEmpty { begin, end: Some(end), since_ts: ts(us), is_costly: false };
        spans.add(found, Timestamp::ZERO, ts(us));
    }

    #[test]
    fn only_keys_that_were_found_empty_are_skipped() {
        const KEYS: u8 = 16;
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            // Since when each key has no value.
            let (mut spans, mut model) = (EmptySpans::default(), [u64::MAX; KEYS as usize]);
            for us in 1..60 {
                let (begin, since_us) = (random.u8(..KEYS), random.u64(us / 2..=us));
                if random.bool() {
                    spans.remove(&[begin]);
                    model[usize::from(begin)] = u64::MAX;
                } else {
                    let last = [random.u8(begin + 1..=KEYS)];
                    model[begin.into()..last[0].into()].fill(since_us);
                    let (end, is_costly) = ((last[0] < KEYS).then_some(&last[..]), random.bool());
                    let found =
                        FoundEmpty { begin: &[begin], end, since_ts: ts(since_us), is_costly };
                    spans.add(found, ts(us / 2), ts(us));
                }
                for key in 0..KEYS {
                    let at = random.u64(us / 2..=us);
                    let is_empty = |key: u8| model[usize::from(key)] <= at;
                    let end = spans.end_after(&[key], ts(at));
                    let begin = spans.begin_before(Some(&[key, 0]), ts(at));
                    assert_eq!(begin.is_some(), end.is_some());
                    assert!(at < us || end.is_some() == is_empty(key));
                    let Some((begin, end)) = begin.zip(end) else { continue };
                    let skipped = palisade_wire::Span { begin, end };
                    assert!(skipped.holds(&[key]));
                    assert!((0..KEYS).filter(|key| skipped.holds(&[*key])).all(is_empty));
                }
            }
        }
    }

    #[test]
    fn queue_takes_few_spans_which_serve_earlier_reads() {
        let spans = EmptySpans::default();
        for us in 1..=100_000 {
            add(&spans, us - 1..us, us);
            assert!(spans.spans.read().list.len() <= 14, "at {us}");
        }
        for lag_us in [0, 1, 10, 100, 1_000] {
            let end = spans.end_after(&[0; 8], ts(100_000 - lag_us)).unwrap().unwrap();
            let left = 100_000 - u64::from_be_bytes(end[..].try_into().unwrap());
            assert!(left <= (PERIOD_PER_AGE + 1) * lag_us, "{left} for {lag_us}");
        }
    }

    #[test]
    fn number_of_spans_is_bounded_and_growing_ones_stay() {
        let mut spans = EmptySpans::default();
        for us in 1..5_000 {
            add(&spans, us - 1..us, us);
            add(&spans, 10_000 * us..10_000 * us + 9, us);
            spans.remove(&(10_000 * us + 5).to_be_bytes());
            assert!(spans.spans.read().list.len() <= MAX_SPANS);
            assert_eq!(spans.end_after(&[0; 8], ts(us)).unwrap().unwrap()[..], us.to_be_bytes());
        }
    }
}
