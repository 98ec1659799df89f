//! Releases histories that no checkpoint would: those of quiet ranges, and those whose room the
//! present rows of any range need. Divides the limit of all histories among the ranges.

use palisade_clock::Timestamp;

use crate::{
    config::ShardConfig, replica::Replica, replicas::Replicas, throttle::Throttle, turn::Turn,
};

/// Time between two looks at all histories, in microseconds.
const LOOK_US: u64 = 1_000_000;

/// A range's share of the limit is in proportion to the SSTables of its history, and this many
/// more. So a busy range can use what the others leave.
const LEAST_WEIGHT: u64 = 4;

/// The schedule by which histories are released.
#[derive(Debug)]
pub(super) struct Histories {
    /// The limit of all histories. `None` if they have none, or exist only for open snapshots.
    max_tables: Option<u64>,
    /// When the histories are looked at next, on the monotonic clock.
    due_us: u64,
}

impl Histories {
    pub(super) fn new(config: &ShardConfig) -> Self {
        let is_limited = config.history_us > 0 && config.history_limit_bytes < u64::MAX;
        let max_tables =
            is_limited.then(|| config.history_limit_bytes / config.tables.table_bytes as u64);
        Self { max_tables, due_us: 0 }
    }

    /// Requests the checkpoints that drop old versions.
    pub(super) fn release(
        &mut self,
        replicas: &mut Replicas,
        throttle: &Throttle,
        protected_ts: Timestamp,
        durable_appends: u64,
        turn: &Turn<'_>,
    ) {
        let (now, disk) = (turn.now, &*turn.disk);
        if now.monotonic_us < self.due_us {
            return;
        }
        self.due_us = now.monotonic_us + LOOK_US;
        let weight =
            |replica: &Replica| replica.engine().own_history_tables() as u64 + LEAST_WEIGHT;
        let total_weight: u64 = replicas.iter().map(|(_, replica)| weight(replica)).sum();
        replicas.activate_if(|replica| {
            if let Some(max_tables) = self.max_tables {
                let share = max_tables.saturating_mul(weight(replica)) / total_weight;
                replica.engine_mut().limit_history(share as usize);
            }
            replica.request_expiry(protected_ts, now)
        });
        let lacks_log = throttle.history_fills_log(replicas, disk);
        let largest = replicas.iter().max_by_key(|(_, replica)| replica.engine().history_tables());
        let Some((range, replica)) = largest else { return };
        let lacks_slots = disk.used() > disk.max_slots() / 8 * 7;
        // The last cut frees its room only once its checkpoint is durable.
        let is_settled = replica.is_checkpoint_durable(durable_appends);
        if (lacks_slots || lacks_log) && is_settled && replica.engine().has_earlier_tables() {
            replicas.activate(range).expect("it was just found").engine_mut().shorten_history();
        }
    }
}
