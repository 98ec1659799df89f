//! Compares all SSTables with their checksums, one after the other, within a configured time.

use palisade_clock::Now;
use palisade_storage::{Disk, Task};
use palisade_wire::RangeId;

use crate::replicas::Replicas;

/// Which SSTable is read next, and when.
#[derive(Debug)]
pub(super) struct Scrub {
    range: RangeId,
    /// Number of SSTables of the range that are left. `None` before it begins. They are read from
    /// the last one on, because later SSTables are added at the end.
    left: Option<usize>,
    /// When the last one was due, on the monotonic clock.
    since_us: u64,
    /// The time in which all SSTables are read once.
    scrub_us: u64,
}

impl Scrub {
    /// Begins with a random range. Otherwise, a node that restarts often would always read the same
    /// ones.
    pub(super) fn new(scrub_us: u64, ranges: usize, random: &mut fastrand::Rng, now: Now) -> Self {
        let range = RangeId(random.u32(0..=ranges as u32));
        Self { range, left: None, since_us: now.monotonic_us, scrub_us }
    }

    /// Begins to read the next SSTable if it is due.
    pub(super) fn advance(
        &mut self,
        replicas: &mut Replicas,
        disk: &mut Disk,
        random: &mut fastrand::Rng,
        now: Now,
    ) {
        let tables = u64::from(disk.used());
        let interval_us = self.scrub_us.checked_div(tables).unwrap_or(u64::MAX);
        if now.monotonic_us.saturating_sub(self.since_us) < interval_us {
            return;
        }
        // Looks at each range once, and at the first one again.
        for _ in 0..=replicas.len() + 1 {
            let Self { range, left, .. } = *self;
            let Some((found, replica)) = replicas.first_from(range) else {
                (self.range, self.left) = (RangeId(0), None);
                continue;
            };
            if replica.engine().jobs().is_scrubbing {
                return;
            }
            let tables = replica.engine().tables().scrubbed_tables;
            // The first one is drawn, like the range.
            let is_first = disk.counters().scrubbed_tables == 0 && tables > 0;
            let left = match left.filter(|_| found == range) {
                None if is_first => random.usize(1..=tables),
                left => left.unwrap_or(tables).min(tables),
            };
            if left > 0 {
                replica.engine_mut().start(Task::Scrub { table: left - 1 }, disk);
                let (range, left) = (found, Some(left - 1));
                *self = Self { range, left, since_us: now.monotonic_us, ..*self };
                return;
            }
            (self.range, self.left) = (RangeId(found.0 + 1), None);
        }
        // No replica has an SSTable.
        self.since_us = now.monotonic_us;
    }
}
