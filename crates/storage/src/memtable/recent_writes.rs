//! The writes above the GC watermark, in the order of their timestamps. Watches read them.
//!
//! Without this list, a watch would look at all keys of its span to find the few that have changed.

use std::{cmp::Ordering, collections::BTreeMap, iter, mem};

use palisade_base::Sequence;
use palisade_clock::Timestamp;

use super::{
    key::{Key, KeyBounds},
    slots::{SlotId, Slots},
};

/// Writes of one timestamp that a reader must sort, at most.
const MAX_UNSORTED: usize = 1024;

/// All writes above the GC watermark. A write may be listed more than once.
#[derive(Debug, Default)]
pub(crate) struct RecentWrites {
    /// Those that came nearly in order, up to [`MAX_UNSORTED`] of a timestamp.
    in_order: Sequence<(Timestamp, SlotId)>,
    /// The last timestamp of `in_order`, and the number of its writes there.
    last: (Timestamp, usize),
    /// The others: of large transactions, and of those that were prepared before many writes.
    sorted: BTreeMap<(Timestamp, Key), SlotId>,
    /// The spans that were deleted at once, with a number for each.
    spans: BTreeMap<(Timestamp, u64), KeyBounds>,
    next_span: u64,
    /// The lowest timestamp in `sorted` and `spans`.
    first_other_ts: Option<Timestamp>,
}

impl RecentWrites {
    #[inline]
    pub(crate) fn push(&mut self, ts: Timestamp, key: &[u8], id: SlotId) {
        let (last_ts, count) = self.last;
        self.last = match ts.cmp(&last_ts) {
            Ordering::Greater => (ts, 1),
            Ordering::Equal if count < MAX_UNSORTED => (ts, count + 1),
            Ordering::Equal | Ordering::Less => return self.insert(ts, key, id),
        };
        self.in_order.push((ts, id));
    }

    /// Adds a write that can't be appended. Most are of prepared transactions, and are only a few
    /// places late.
    #[inline(never)]
    fn insert(&mut self, ts: Timestamp, key: &[u8], id: SlotId) {
        let tail = self.in_order.tail_mut();
        // All writes of the timestamp must be in the tail, which bounds their number.
        if tail.first().is_none_or(|(first_ts, _)| *first_ts >= ts) {
            self.sorted.insert((ts, Key::from(key)), id);
            return self.add_other(ts);
        }
        let later = tail.iter().rev().take_while(|(other_ts, _)| *other_ts > ts).count();
        let at = tail.len() - later;
        let last = tail[at..].iter_mut().fold((ts, id), |write, place| mem::replace(place, write));
        self.in_order.push(last);
    }

    pub(crate) fn push_span(&mut self, ts: Timestamp, bounds: KeyBounds) {
        self.next_span += 1;
        self.spans.insert((ts, self.next_span), bounds);
        self.add_other(ts);
    }

    /// Returns true if some writes are at or below the GC watermark.
    pub(crate) fn are_due(&self, watermark_ts: Timestamp) -> bool {
        let in_order = self.in_order.front().map(|(ts, _)| *ts);
        in_order.into_iter().chain(self.first_other_ts).any(|ts| ts <= watermark_ts)
    }

    /// Drops up to two writes at or below the GC watermark. Returns true if there were any.
    #[inline(always)]
    pub(crate) fn collect(&mut self, watermark_ts: Timestamp) -> bool {
        let in_order = self.in_order.pop_front_if(|(ts, _)| *ts <= watermark_ts).is_some();
        if self.first_other_ts.is_none_or(|first_ts| first_ts > watermark_ts) {
            return in_order;
        }
        self.collect_other(watermark_ts, in_order)
    }

    /// Drops a due write of `sorted`. Drops a span instead, unless another write `was_dropped`.
    #[inline(never)]
    fn collect_other(&mut self, watermark_ts: Timestamp, was_dropped: bool) -> bool {
        let sorted = self.sorted.first_entry().filter(|first| first.key().0 <= watermark_ts);
        let sorted = sorted.map(|first| first.remove()).is_some();
        let span = self.spans.first_entry().filter(|first| first.key().0 <= watermark_ts);
        let is_any = was_dropped || sorted || span.map(|first| first.remove()).is_some();
        let sorted = self.sorted.first_key_value().map(|((ts, _), _)| *ts);
        let span = self.spans.first_key_value().map(|((ts, _), _)| *ts);
        self.first_other_ts = sorted.into_iter().chain(span).min();
        is_any
    }

    fn add_other(&mut self, ts: Timestamp) {
        self.first_other_ts = Some(self.first_other_ts.map_or(ts, |first_ts| first_ts.min(ts)));
    }

    pub(crate) fn len(&self) -> usize {
        self.in_order.len() + self.sorted.len() + self.spans.len()
    }

    /// Returns the spans that were deleted at `first_ts` or later.
    pub(crate) fn spans_from(
        &self,
        first_ts: Timestamp,
    ) -> impl Iterator<Item = (Timestamp, &KeyBounds)> {
        self.spans.range((first_ts, 0)..).map(|((ts, _), bounds)| (*ts, bounds))
    }

    /// Returns each write from `first` on once, ordered by timestamp and then by key.
    pub(crate) fn keys_from<'a>(
        &'a self,
        first: (Timestamp, Key),
        slots: &'a Slots,
    ) -> impl Iterator<Item = (Timestamp, SlotId)> {
        let sorted = self.sorted.range(&first..);
        let mut sorted = sorted.map(|((ts, key), id)| (*ts, &key[..], *id)).peekable();
        let mut in_order = self.in_order.iter_from(self.number_of(first.0)).peekable();
        // The writes of one timestamp of `in_order`, the next one last.
        let mut group = Vec::new();
        iter::from_fn(move || {
            while group.is_empty()
                && let Some(&&(ts, _)) = in_order.peek()
            {
                let writes = iter::from_fn(|| in_order.next_if(|(next_ts, _)| *next_ts == ts));
                let writes = writes.map(|(_, id)| (ts, &slots[*id].key[..], *id));
                group.extend(writes.filter(|(_, key, _)| (ts, *key) >= (first.0, &first.1[..])));
                group.sort_unstable_by(|one, other| other.cmp(one));
                group.dedup();
            }
            let next = *group.last().into_iter().chain(sorted.peek()).min()?;
            group.pop_if(|last| *last == next);
            sorted.next_if_eq(&next);
            Some((next.0, next.2))
        })
    }

    /// Returns the number of the first write of `in_order` that is not below `first_ts`.
    fn number_of(&self, first_ts: Timestamp) -> u64 {
        let (mut from, mut to) = (self.in_order.first(), self.in_order.next());
        while from < to {
            let middle = from.midpoint(to);
            let (ts, _) = self.in_order.get(middle).expect("it is between the first and the last");
            if *ts < first_ts { from = middle + 1 } else { to = middle }
        }
        from
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::Memtable;

    #[test]
    fn late_writes_are_listed_in_order_until_they_are_collected() {
        let (mut memtable, mut random) = (Memtable::new(), fastrand::Rng::with_seed(1));
        let (ts, mut expected) = (Timestamp::from_physical_us, BTreeSet::new());
        for now_us in 1_000..4_000 {
            let late_us = [0, 1, 9, 600][random.usize(..4)];
            let write =
                (ts(now_us - random.u64(..=late_us)), random.u64(..).to_be_bytes().to_vec());
            memtable.begin(ts(now_us));
            memtable.write_at(write.0, &write.1, Some("".into()));
            expected.insert(write);
            if now_us % 50 == 0 {
                let watermark_ts = ts(now_us - 700);
                assert!(!memtable.collect(watermark_ts, usize::MAX));
                expected.retain(|(write_ts, _)| *write_ts > watermark_ts);
                let Memtable { recent, slots, .. } = &memtable;
                let listed = recent.keys_from((Timestamp::ZERO, Key::new()), slots);
                assert!(listed.map(|(ts, id)| (ts, slots[id].key.to_vec())).eq(expected.clone()));
            }
        }
        assert!((1..expected.len() / 3).contains(&memtable.recent.sorted.len()));
    }
}
