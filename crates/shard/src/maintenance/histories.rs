//! Releases histories that no checkpoint would: those of quiet ranges, and those whose room the
//! present rows of any range need. Divides the limit of all histories among the ranges.

use palisade_clock::{Now, Timestamp};

use crate::{
    config::ShardConfig, protections::Protections, replica::Replica, replicas::Replicas,
    throttle::Throttle, turn::Turn,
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
    /// False until the next look, once no history had anything to drop.
    may_shorten: bool,
}

impl Histories {
    pub(super) fn new(config: &ShardConfig) -> Self {
        let is_limited = config.history_us > 0 && config.history_limit_bytes < u64::MAX;
        let max_tables =
            is_limited.then(|| config.history_limit_bytes / config.tables.table_bytes as u64);
        Self { max_tables, due_us: 0, may_shorten: true }
    }

    /// Requests the checkpoints that drop old versions.
    pub(super) fn release(
        &mut self,
        replicas: &mut Replicas,
        throttle: &Throttle,
        protections: &Protections,
        durable_appends: u64,
        turn: &Turn<'_>,
    ) {
        let (now, disk) = (turn.now, &*turn.disk);
        let is_due = self.due_us <= now.monotonic_us;
        if is_due {
            (self.due_us, self.may_shorten) = (now.monotonic_us + LOOK_US, true);
            self.expire(replicas, protections.history_ts(now), now);
        }
        // Fast writes fill the last eighth of a file before the next look.
        let lacks_slots = self.may_shorten && disk.used() > disk.max_slots() / 8 * 7;
        if lacks_slots || is_due && throttle.history_fills_log(replicas, disk) {
            self.may_shorten = shorten_largest(replicas, protections.backup_ts(), durable_appends);
        }
    }

    fn expire(&self, replicas: &mut Replicas, protected_ts: Timestamp, now: Now) {
        let total_weight: u64 = replicas.iter().map(|(_, replica)| weight(replica)).sum();
        replicas.activate_if(|replica| {
            if let Some(max_tables) = self.max_tables {
                let share = max_tables.saturating_mul(weight(replica)) / total_weight;
                replica.engine_mut().limit_history(share as usize);
            }
            replica.request_expiry(protected_ts, now)
        });
    }
}

fn weight(replica: &Replica) -> u64 {
    replica.engine().own_history_tables() as u64 + LEAST_WEIGHT
}

/// Requests a cut of the largest history. Returns false if no history has anything to drop.
fn shorten_largest(
    replicas: &mut Replicas,
    backup_ts: Option<Timestamp>,
    durable_appends: u64,
) -> bool {
    // The last base of a history goes last, because its readers end with it.
    let histories = replicas.iter().filter(|(_, it)| it.engine().has_earlier_tables());
    let largest = histories.max_by_key(|(_, it)| (it.engine().has_several_bases(), weight(it)));
    let Some((range, replica)) = largest else { return false };
    // The last cut frees its room only once its checkpoint is durable.
    if replica.is_checkpoint_durable(durable_appends) {
        let replica = replicas.activate(range).expect("it was just found");
        replica.engine_mut().shorten_history(backup_ts);
    }
    true
}
