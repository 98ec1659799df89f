//! Paces the fetches that bring rows back into memory after a restart, a split or a merge.
//!
//! No request waits for these fetches. Their reads delay the syncs of commits, and their rows make
//! turns long. So they run at full speed only while the shard applies no entries. Otherwise
//! the ranges take turns, so that a small one does not wait for all rows of a large one.
//!
//! These pauses are no share of a quota: with an eighth of a core, the fetches would take a third
//! of it. So a shard that is short of time fetches only while its requests miss rows.

use palisade_wire::RangeId;

use crate::work::TICK_US;

/// How long a shard counts as busy after it has applied an entry. Slow commits leave gaps, and
/// fetches in those gaps would slow them further.
const BUSY_US: u64 = 3 * TICK_US;

/// The pause for each fetched row in a busy shard. It is about ten times the work for the row.
const PAUSE_PER_ROW_US: u64 = 15;

/// The pace of these fetches, for all replicas of a shard. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct WarmUp {
    applied_entries: u64,
    busy_until_us: u64,
    paused_until_us: u64,
    /// The range of the last load, and the first other range that was refused since.
    last: Option<RangeId>,
    next: Option<RangeId>,
    /// True if a request or an entry has missed a row in the present interval of the load.
    has_missed: bool,
    is_postponed: bool,
}

impl WarmUp {
    /// Records that a request or an entry needs a row that is not in memory.
    pub(crate) fn record_miss(&mut self) {
        (self.has_missed, self.is_postponed) = (true, false);
    }

    /// Decides whether fetches are postponed in the next interval of the load, by the last one.
    pub(crate) fn end_interval(&mut self, was_short_of_time: bool) {
        self.is_postponed = was_short_of_time && !self.has_missed;
        self.has_missed = false;
    }

    /// Returns true if a range may begin a load, in a shard that has applied so many entries.
    pub(crate) fn begin_fetch(
        &mut self,
        range: RangeId,
        applied_entries: u64,
        now_us: u64,
    ) -> bool {
        if self.is_postponed {
            return false;
        }
        if applied_entries != self.applied_entries {
            (self.applied_entries, self.busy_until_us) = (applied_entries, now_us + BUSY_US);
        }
        // The next range may have stopped asking, so it keeps its turn for one tick only.
        let yield_us = if self.next.is_none_or(|next| next == range) { 0 } else { TICK_US };
        let may_begin = now_us >= self.busy_until_us.min(self.paused_until_us + yield_us);
        if may_begin {
            // The next tick may begin another one, even if this tick is late.
            self.paused_until_us = now_us + TICK_US / 2;
            (self.last, self.next) = (Some(range), None);
        } else if self.last != Some(range) {
            self.next.get_or_insert(range);
        }
        may_begin
    }

    pub(crate) fn end_fetch(&mut self, rows: usize, now_us: u64) {
        self.paused_until_us = self.paused_until_us.max(now_us + rows as u64 * PAUSE_PER_ROW_US);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_a_busy_shard_take_turns_and_pass_over_one_that_has_left() {
        let (mut warm_up, mut fetches) = (WarmUp::default(), Vec::new());
        for tick in 1..=9 {
            let asking = if tick <= 5 { 1..=3 } else { 1..=2 };
            fetches.extend(
                asking.filter(|it| warm_up.begin_fetch(RangeId(*it), tick, tick * TICK_US)),
            );
        }
        assert_eq!(fetches, [1, 2, 3, 1, 2, 1, 2, 1]);
    }

    #[test]
    fn shard_that_is_short_of_time_fetches_only_while_rows_are_missed() {
        let mut warm_up = WarmUp::default();
        let may_fetch = |warm_up: &mut WarmUp| warm_up.begin_fetch(RangeId(1), 0, 0);
        warm_up.end_interval(true);
        assert!(!may_fetch(&mut warm_up));
        warm_up.record_miss();
        assert!(may_fetch(&mut warm_up));
        for (was_short_of_time, fetches) in [(true, true), (true, false), (false, true)] {
            warm_up.end_interval(was_short_of_time);
            assert_eq!(may_fetch(&mut warm_up), fetches);
        }
    }
}
