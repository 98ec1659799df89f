//! Releases histories that no checkpoint would: those of quiet ranges, and those whose room the
//! present rows of any range need.

use palisade_clock::Now;

use super::Shard;
use crate::{history::Cut, log_room::Growth};

/// Time between two looks at all histories, in microseconds.
const LOOK_US: u64 = 1_000_000;

impl Shard {
    /// Requests the checkpoints that drop old versions.
    pub(super) fn release_histories(&mut self, now: Now) {
        if self.config.history_us == 0 || now.monotonic_us < self.histories_due_us {
            return;
        }
        self.histories_due_us = now.monotonic_us + LOOK_US;
        let protected_ts = self.protections.oldest_ts(now);
        for (range, replica) in &mut self.replicas {
            if replica.request_expiry(protected_ts, now) {
                self.active.insert(*range);
            }
        }
        let state_bytes = self.state_bytes();
        let largest = self.replicas.iter_mut().max_by_key(|(_, replica)| replica.history_tables());
        let Some((range, replica)) = largest else { return };
        let lacks_slots = self.tables.used() > self.tables.max_slots() / 8 * 7;
        let lacks_log =
            self.growth == Growth::Refused && 4 * replica.history_record_bytes() > state_bytes;
        // The last cut frees its room only once its checkpoint is durable.
        let is_settled = replica.is_checkpoint_durable(self.durable_appends);
        if (lacks_slots || lacks_log) && is_settled && replica.has_earlier_tables() {
            replica.request_cut(Cut::Oldest);
            self.active.insert(*range);
        }
    }
}
