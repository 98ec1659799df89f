//! Releases histories that no checkpoint would: those of quiet ranges, and those whose room the
//! present rows of any range need.

use palisade_clock::Now;

use super::Shard;

/// Time between two looks at all histories, in microseconds.
const LOOK_US: u64 = 1_000_000;

impl Shard {
    /// Returns true if the state almost fills the configured log, and one history is much of it.
    pub(super) fn history_fills_log(&self) -> bool {
        let largest =
            self.replicas.values().max_by_key(|replica| replica.engine().history_tables());
        largest.filter(|replica| replica.engine().has_earlier_tables()).is_some_and(|replica| {
            let state = self.lasting_state();
            let is_much = 4 * replica.engine().history_record_bytes() > state.total_bytes;
            let usable_bytes = self.log_reserve.usable_bytes(self.log.first_limit_bytes);
            is_much && state.grown_bytes() >= usable_bytes / 8 * 7
        })
    }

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
        let lacks_log = self.history_fills_log();
        let largest =
            self.replicas.iter_mut().max_by_key(|(_, replica)| replica.engine().history_tables());
        let Some((range, replica)) = largest else { return };
        let lacks_slots = self.disk.used() > self.disk.max_slots() / 8 * 7;
        // The last cut frees its room only once its checkpoint is durable.
        let is_settled = replica.is_checkpoint_durable(self.durable_appends);
        if (lacks_slots || lacks_log) && is_settled && replica.engine().has_earlier_tables() {
            replica.engine_mut().shorten_history();
            self.active.insert(*range);
        }
    }
}
