//! The writes above the horizon, in the order of their timestamps. Watches read them.
//!
//! Without this list, a watch would look at all keys of its span to find the few that have changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::{self, Peekable},
    ops::Bound,
};

use palisade_base::Sequence;
use palisade_clock::Timestamp;

use super::{key::KeyBounds, slots::SlotId};

/// The timestamp of a write, and its key.
type Written = (Timestamp, SlotId);

/// All writes above the horizon.
#[derive(Debug, Default)]
pub(crate) struct RecentWrites {
    /// Those that were above all others when they came.
    in_order: Sequence<Written>,
    /// The outcomes of transactions that were prepared before other writes.
    late: BTreeSet<Written>,
    /// The spans that were deleted at once, with a number for each.
    spans: BTreeMap<(Timestamp, u64), KeyBounds>,
    next_span: u64,
}

impl RecentWrites {
    pub(crate) fn push(&mut self, ts: Timestamp, id: SlotId) {
        if self.in_order.back().is_some_and(|(last, _)| *last > ts) {
            self.late.insert((ts, id));
        } else {
            self.in_order.push((ts, id));
        }
    }

    pub(crate) fn push_span(&mut self, ts: Timestamp, bounds: KeyBounds) {
        self.next_span += 1;
        self.spans.insert((ts, self.next_span), bounds);
    }

    /// Returns true if some writes are at or below the horizon.
    pub(crate) fn are_due(&self, horizon_ts: Timestamp) -> bool {
        let first = [self.in_order.front(), self.late.first()].into_iter().flatten();
        let span = self.spans.first_key_value().map(|((ts, _), _)| ts);
        first.map(|(ts, _)| ts).chain(span).any(|ts| *ts <= horizon_ts)
    }

    /// Drops up to three writes at or below the horizon. Returns true if there were any.
    pub(crate) fn collect(&mut self, horizon_ts: Timestamp) -> bool {
        let is_due = |first: Option<&Written>| first.is_some_and(|(ts, _)| *ts <= horizon_ts);
        let in_order = is_due(self.in_order.front()) && self.in_order.pop_front().is_some();
        let late = is_due(self.late.first()) && self.late.pop_first().is_some();
        let span = self.spans.first_entry().filter(|first| first.key().0 <= horizon_ts);
        in_order || late || span.map(|first| first.remove()).is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.in_order.len() + self.late.len() + self.spans.len()
    }

    /// Returns the spans that were deleted after `after_ts`.
    pub(crate) fn spans_after(
        &self,
        after_ts: Timestamp,
    ) -> impl Iterator<Item = (Timestamp, &KeyBounds)> {
        let later = self.spans.range((Bound::Excluded((after_ts, u64::MAX)), Bound::Unbounded));
        later.map(|((ts, _), bounds)| (*ts, bounds))
    }

    /// Returns the writes after `after_ts`.
    pub(crate) fn after(&self, after_ts: Timestamp) -> impl Iterator<Item = Written> {
        let (mut from, mut to) = (self.in_order.first(), self.in_order.next());
        while from < to {
            let middle = from.midpoint(to);
            let (ts, _) = self.in_order.get(middle).expect("it is between the first and the last");
            if *ts <= after_ts { from = middle + 1 } else { to = middle }
        }
        let late = (Bound::Excluded((after_ts, SlotId::MAX)), Bound::Unbounded);
        let mut in_order = self.in_order.iter_from(from).peekable();
        let mut late = self.late.range(late).peekable();
        iter::from_fn(move || next_of(&mut in_order, &mut late))
    }
}

/// Returns the earlier one of the next writes.
fn next_of<'a>(
    in_order: &mut Peekable<impl Iterator<Item = &'a Written>>,
    late: &mut Peekable<impl Iterator<Item = &'a Written>>,
) -> Option<Written> {
    let is_late = match (in_order.peek(), late.peek()) {
        (Some((ts, _)), Some((late_ts, _))) => late_ts < ts,
        (in_order, _) => in_order.is_none(),
    };
    if is_late { late.next().copied() } else { in_order.next().copied() }
}
