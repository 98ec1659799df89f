//! Compares all tables with their checksums, one after the other, within a configured time.

use palisade_clock::Now;
use palisade_wire::RangeId;

use super::Shard;
use crate::scrubbing::NextScrub;

impl Shard {
    /// Begins to read the next table if it is due.
    pub(super) fn advance_scrub(&mut self, now: Now) {
        let tables = u64::from(self.disk.used());
        let interval_us = self.config.scrub_us.checked_div(tables).unwrap_or(u64::MAX);
        if now.monotonic_us.saturating_sub(self.next_scrub.since_us) < interval_us {
            return;
        }
        // Looks at each range once, and at the first one again.
        for _ in 0..=self.replicas.len() + 1 {
            let NextScrub { range, left, .. } = self.next_scrub;
            let Some((found, replica)) = self.replicas.range_mut(range..).next() else {
                (self.next_scrub.range, self.next_scrub.left) = (RangeId(0), None);
                continue;
            };
            if replica.engine().is_scrubbing() {
                return;
            }
            let tables = replica.engine().scrubbed_tables();
            // The first one is drawn, like the range.
            let is_first = self.disk.counters().scrubbed_tables == 0 && tables > 0;
            let left = match left.filter(|_| *found == range) {
                None if is_first => self.random.usize(1..=tables),
                left => left.unwrap_or(tables).min(tables),
            };
            if left > 0 {
                replica.engine_mut().begin_scrub(left - 1, &mut self.disk);
                let (range, left) = (*found, Some(left - 1));
                self.next_scrub = NextScrub { range, left, since_us: now.monotonic_us };
                return;
            }
            (self.next_scrub.range, self.next_scrub.left) = (RangeId(found.0 + 1), None);
        }
        // No replica has a table.
        self.next_scrub.since_us = now.monotonic_us;
    }
}
