//! The spans whose keys were deleted at once, until the rows that they hide are gone.
//!
//! The problem: a span may hold millions of rows, and some of them are only in SSTables. So the
//! delete of a span is one range tombstone with a timestamp, and takes effect at once. Reads ignore
//! the versions below it. Meanwhile, the rows in memory are deleted one by one: a sweep goes over
//! the spans of all range tombstones that there are.
//!
//! A range tombstone is dropped once its span was swept, the SSTables that reads use know the span,
//! and no read can see a version that the range tombstone still hides.

use std::{collections::VecDeque, ops::Bound};

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    changes::Generation,
    key::{KeyBounds, merged_spans},
    last_deletes::LastDeletes,
    recent_deletes::RecentDeletes,
};

/// Adjacent range tombstones that one step of a scan follows, at most.
const MAX_STEP_PIECES: usize = 64;

/// The range tombstones of a memtable.
#[derive(Debug, Default)]
pub(crate) struct RangeTombstones {
    /// The last delete of each key.
    last: LastDeletes,
    /// The last one at or below the GC watermark.
    before_watermark: LastDeletes,
    /// The range tombstones above the GC watermark, about in the order of their timestamps.
    above_watermark: RecentDeletes,
    /// The range tombstones whose spans the next sweep goes over.
    waiting: VecDeque<RangeTombstone>,
    /// The range tombstones of the sweep in progress, and the spans that are left, the first one
    /// last.
    sweeping: VecDeque<RangeTombstone>,
    to_sweep: Vec<KeyBounds>,
    /// Those that the SSTables may not know.
    swept: VecDeque<RangeTombstone>,
    /// Those that are needed until no read is below a timestamp.
    ending: VecDeque<(Timestamp, RangeTombstone)>,
}

#[derive(Debug)]
struct RangeTombstone {
    ts: Timestamp,
    bounds: KeyBounds,
    /// The generation of changes to which the delete belongs.
    changed_in: Generation,
}

impl RangeTombstones {
    /// Returns all range tombstones that were not dropped yet, in no order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Timestamp, &KeyBounds)> {
        self.all().map(|span| (span.ts, &span.bounds))
    }

    /// Returns those of them that belong to later generations than `last`.
    pub(crate) fn after(&self, last: Generation) -> impl Iterator<Item = (Timestamp, &KeyBounds)> {
        self.all().filter(move |span| span.changed_in > last).map(|span| (span.ts, &span.bounds))
    }

    fn all(&self) -> impl Iterator<Item = &RangeTombstone> {
        let ending = self.ending.iter().map(|(_, span)| span);
        self.waiting.iter().chain(&self.sweeping).chain(&self.swept).chain(ending)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// Returns true if the newest version of a key in memory may be a value that is hidden.
    pub(crate) fn are_unswept(&self) -> bool {
        !self.waiting.is_empty() || !self.sweeping.is_empty()
    }

    /// Adds a span that is not empty. Spans with the same timestamp must not overlap.
    pub(crate) fn add(&mut self, ts: Timestamp, bounds: KeyBounds, changed_in: Generation) {
        self.last.add(ts, &bounds);
        self.above_watermark.push(ts, bounds.clone());
        self.waiting.push_back(RangeTombstone { ts, bounds, changed_in });
    }

    /// Returns when a key was deleted last, up to `at_ts`, which must not be below the GC
    /// watermark.
    pub(crate) fn last_delete(&self, key: &[u8], at_ts: Timestamp) -> Option<Timestamp> {
        let last = self.last.of(key)?;
        if last <= at_ts {
            return Some(last);
        }
        self.above_watermark.last_delete(key, at_ts).max(self.before_watermark.of(key))
    }

    /// Returns true if a range tombstone holds one of the keys from `first` to `last`.
    pub(crate) fn overlap(&self, first: &[u8], last: &[u8]) -> bool {
        let piece = self.last.pieces((Bound::Unbounded, Bound::Included(last))).next_back();
        // A piece without a delete follows one with a delete.
        piece.is_some_and(|(begin, deleted_ts)| deleted_ts.is_some() || first < begin)
    }

    /// Returns where the keys from `key` on end whose last delete is above `after_ts` and not above
    /// `at_ts`, or a bound among them. Returns `None` if that of `key` is not.
    pub(crate) fn end_after(
        &self,
        key: &[u8],
        after_ts: Timestamp,
        at_ts: Timestamp,
    ) -> Option<Option<&[u8]>> {
        let is_between =
            |last: Option<Timestamp>| last.is_some_and(|last| last > after_ts && last <= at_ts);
        if !is_between(self.last.of(key)) {
            return None;
        }
        let mut next = self.last.pieces((Bound::Excluded(key), Bound::Unbounded)).zip(1..);
        let end = next.find(|((_, last), count)| !is_between(*last) || *count == MAX_STEP_PIECES);
        Some(end.map(|((end, _), _)| end))
    }

    /// Returns where the keys below `end` begin, under the same condition.
    pub(crate) fn begin_before(
        &self,
        end: Option<&[u8]>,
        after_ts: Timestamp,
        at_ts: Timestamp,
    ) -> Option<&[u8]> {
        let below = (Bound::Unbounded, end.map_or(Bound::Unbounded, Bound::Excluded));
        let pieces = self.last.pieces(below).rev().take(MAX_STEP_PIECES);
        let between = pieces
            .take_while(|(_, last)| last.is_some_and(|last| last > after_ts && last <= at_ts));
        between.last().map(|(begin, _)| begin)
    }

    /// Returns the next part of the key space to sweep.
    pub(crate) fn to_sweep(&self) -> Option<&KeyBounds> {
        self.to_sweep.last()
    }

    /// Takes in that the next part was swept up to a key, or to its end.
    pub(crate) fn set_swept(&mut self, next: Option<Bytes>) {
        match (next, self.to_sweep.last_mut()) {
            (Some(next), Some((begin, _))) => *begin = next,
            _ => drop(self.to_sweep.pop()),
        }
    }

    /// Takes the next step towards the end of a span when nothing is to be swept. `written` is the
    /// last generation whose deletes the SSTables have, or `None` if there are no SSTables. Returns
    /// false if there is nothing to do before the GC watermark or `written` is higher.
    pub(crate) fn advance(
        &mut self,
        written: Option<Generation>,
        last_ts: Timestamp,
        watermark_ts: Timestamp,
    ) -> bool {
        if self.are_unswept() {
            self.swept.append(&mut self.sweeping);
            self.sweeping.append(&mut self.waiting);
            let spans = self.sweeping.iter().map(|span| span.bounds.clone());
            self.to_sweep = merged_spans(spans.collect());
            self.to_sweep.reverse();
            return true;
        }
        if let Some((ts, bounds)) = self.above_watermark.pop_due(watermark_ts) {
            self.before_watermark.add(ts, &bounds);
            return true;
        }
        let is_known =
            |span: &mut RangeTombstone| written.is_none_or(|last| span.changed_in <= last);
        if let Some(span) = self.swept.pop_front_if(is_known) {
            self.ending.push_back((last_ts, span));
            return true;
        }
        let ended = self.ending.pop_front_if(|(last_ts, _)| *last_ts <= watermark_ts);
        let Some((_, RangeTombstone { ts, bounds, .. })) = ended else { return false };
        self.last.remove(ts, &bounds);
        self.before_watermark.remove(ts, &bounds);
        true
    }

    /// Returns true if there is a span to sweep, or [`RangeTombstones::advance`] has something to
    /// do.
    pub(crate) fn can_advance(&self, written: Option<Generation>, watermark_ts: Timestamp) -> bool {
        let is_known = |span: &RangeTombstone| written.is_none_or(|last| span.changed_in <= last);
        self.are_unswept()
            || self.above_watermark.is_due(watermark_ts)
            || self.swept.front().is_some_and(is_known)
            || self.ending.front().is_some_and(|(last_ts, _)| *last_ts <= watermark_ts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    /// Compares with a list of spans. Neighbours may have the same timestamp.
    #[test]
    fn last_deletes_match_the_spans_that_are_there() {
        const KEYS: u8 = 10;
        let mut random = fastrand::Rng::with_seed(3);
        for _ in 0..400 {
            let (mut spans, mut model) = (RangeTombstones::default(), VecDeque::new());
            let mut watermark = 0;
            for us in 1..40 {
                let mut begin = random.u8(0..KEYS);
                while random.u8(0..3) > 0 && begin <= KEYS {
                    let end = random.u8(begin + 1..KEYS + 2);
                    let end_key = (end <= KEYS).then(|| Bytes::from(vec![end]));
                    spans.add(ts(us), (vec![begin].into(), end_key), 0);
                    model.push_back((begin, end, us));
                    begin = end + random.u8(0..2);
                }
                watermark = random.u64(watermark..=us);
                for _ in 0..random.u8(0..20) {
                    while spans.to_sweep().is_some() {
                        spans.set_swept(None);
                    }
                    let ended = spans.ending.front().map(|(last_ts, _)| *last_ts);
                    let count = spans.ending.len();
                    spans.advance(None, ts(us), ts(watermark));
                    if spans.ending.len() < count {
                        assert!(ended.unwrap() <= ts(watermark));
                        model.pop_front();
                    }
                }
                assert_eq!(spans.is_empty(), model.is_empty());
                let deletes = |key: u8| {
                    let holds =
                        move |(begin, end, _): &&(u8, u8, u64)| (*begin..*end).contains(&key);
                    model.iter().filter(holds).map(|(.., us)| *us)
                };
                for key in 0..=KEYS {
                    let at = random.u64(watermark..45);
                    let last = deletes(key).filter(|us| *us <= at).max();
                    assert_eq!(spans.last_delete(&[key], ts(at)), last.map(ts));
                    let up_to = random.u8(key..=KEYS);
                    let overlaps = (key..=up_to).any(|key| deletes(key).next().is_some());
                    assert_eq!(spans.overlap(&[key], &[up_to]), overlaps);
                    let after = random.u64(0..45);
                    let is_between =
                        |key: u8| deletes(key).max().is_some_and(|last| last > after && last <= at);
                    let end = (key..=KEYS).find(|key| !is_between(*key)).unwrap_or(KEYS + 1);
                    let reaches = spans.end_after(&[key], ts(after), ts(at));
                    let reaches = reaches.map(|end| end.map_or(KEYS + 1, |end| end[0]));
                    assert_eq!(reaches, Some(end).filter(|end| *end > key));
                    if end > key {
                        let begin = spans.begin_before(Some(&[key, 0]), ts(after), ts(at)).unwrap();
                        assert!((begin[0]..=key).all(is_between));
                        assert!(begin[0] == 0 || !is_between(begin[0] - 1));
                    }
                }
            }
        }
    }
}
