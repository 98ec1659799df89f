//! The writes above the horizon, in the order of their timestamps. Watches read them.
//!
//! Without this list, a watch would look at all keys of its span to find the few that have changed.

use std::{cmp::Ordering, collections::BTreeMap, iter};

use palisade_base::Sequence;
use palisade_clock::Timestamp;

use super::{
    key::{Key, KeyBounds},
    slots::{SlotId, Slots},
};

/// Writes of one timestamp that a reader must sort, at most.
const MAX_UNSORTED: usize = 1024;

/// All writes above the horizon. A write may be listed more than once.
#[derive(Debug, Default)]
pub(crate) struct RecentWrites {
    /// Those that were not below any other when they came, up to [`MAX_UNSORTED`] of a timestamp.
    in_order: Sequence<(Timestamp, SlotId)>,
    /// The last timestamp of `in_order`, and the number of its writes there.
    last: (Timestamp, usize),
    /// The others: of large transactions, and of those that were prepared before other writes.
    sorted: BTreeMap<(Timestamp, Key), SlotId>,
    /// The spans that were deleted at once, with a number for each.
    spans: BTreeMap<(Timestamp, u64), KeyBounds>,
    next_span: u64,
}

impl RecentWrites {
    #[inline]
    pub(crate) fn push(&mut self, ts: Timestamp, key: &[u8], id: SlotId) {
        let (last_ts, count) = self.last;
        self.last = match ts.cmp(&last_ts) {
            Ordering::Greater => (ts, 1),
            Ordering::Equal if count < MAX_UNSORTED => (ts, count + 1),
            Ordering::Equal | Ordering::Less => return self.insert_sorted(ts, key, id),
        };
        self.in_order.push((ts, id));
    }

    #[inline(never)]
    fn insert_sorted(&mut self, ts: Timestamp, key: &[u8], id: SlotId) {
        self.sorted.insert((ts, Key::from_slice(key)), id);
    }

    pub(crate) fn push_span(&mut self, ts: Timestamp, bounds: KeyBounds) {
        self.next_span += 1;
        self.spans.insert((ts, self.next_span), bounds);
    }

    /// Returns true if some writes are at or below the horizon.
    pub(crate) fn are_due(&self, horizon_ts: Timestamp) -> bool {
        let in_order = self.in_order.front().map(|(ts, _)| ts);
        let sorted = self.sorted.first_key_value().map(|((ts, _), _)| ts);
        let span = self.spans.first_key_value().map(|((ts, _), _)| ts);
        [in_order, sorted, span].into_iter().flatten().any(|ts| *ts <= horizon_ts)
    }

    /// Drops up to two writes at or below the horizon. Returns true if there were any.
    pub(crate) fn collect(&mut self, horizon_ts: Timestamp) -> bool {
        let is_due = self.in_order.front().is_some_and(|(ts, _)| *ts <= horizon_ts);
        let in_order = is_due && self.in_order.pop_front().is_some();
        if self.sorted.is_empty() && self.spans.is_empty() {
            return in_order;
        }
        let sorted = self.sorted.first_entry().filter(|first| first.key().0 <= horizon_ts);
        let sorted = sorted.map(|first| first.remove()).is_some();
        let span = self.spans.first_entry().filter(|first| first.key().0 <= horizon_ts);
        in_order || sorted || span.map(|first| first.remove()).is_some()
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
