//! Releases histories that no checkpoint would: those of quiet ranges, and those whose room the
//! present rows of any range need. Divides the limit of all histories among the ranges.

use palisade_clock::{Now, Timestamp};
use palisade_storage::{Disk, Request, retained_slots};
use palisade_wire::RangeId;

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
    /// [`Replicas::runs`] at the last look, if no history had anything that time could expire.
    resting_runs: Option<u64>,
    /// The range of the last cut, and the time from which on the next one waits for nothing.
    cut_range: Option<RangeId>,
    cut_due_us: u64,
}

impl Histories {
    pub(super) fn new(config: &ShardConfig) -> Self {
        let is_limited = config.history_us > 0 && config.history_limit_bytes < u64::MAX;
        let max_tables =
            is_limited.then(|| config.history_limit_bytes / config.tables.table_bytes as u64);
        Self { max_tables, due_us: 0, resting_runs: None, cut_range: None, cut_due_us: 0 }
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
            self.due_us = now.monotonic_us + LOOK_US;
        }
        if !replicas.have_history() {
            return;
        }
        let found_tables = is_due && self.expire(replicas, protections.history_ts(now), disk, now);
        // Fast writes fill the last eighth of a file before the next look.
        let lacks_slots = disk.lacks_room_for_history();
        let lacks_room = lacks_slots || found_tables && throttle.history_fills_log(replicas, disk);
        if lacks_room && self.may_cut(replicas, disk, now) {
            self.cut_largest(replicas, protections.backup_ts(), durable_appends, now);
        }
    }

    /// Returns true once the last cut has freed its room, or has made no progress for a while.
    fn may_cut(&mut self, replicas: &Replicas, disk: &Disk, now: Now) -> bool {
        let last = self.cut_range.and_then(|range| replicas.get(range));
        if last
            .is_some_and(|it| it.engine().jobs().is_shortening_history && it.is_taking_checkpoint())
        {
            self.cut_due_us = now.monotonic_us + LOOK_US;
        }
        self.cut_due_us <= now.monotonic_us
            || last
                .is_some_and(|it| !it.engine().jobs().is_shortening_history && !disk.awaits_log())
    }

    fn cut_largest(
        &mut self,
        replicas: &mut Replicas,
        backup_ts: Option<Timestamp>,
        durable_appends: u64,
        now: Now,
    ) {
        // The last base of a history goes last, because its readers end with it.
        let histories = replicas.iter().filter(|(_, it)| it.engine().tables().has_earlier_tables);
        let largest =
            histories.max_by_key(|(_, it)| (it.engine().tables().has_several_bases, weight(it)));
        // Its checkpoint may free enough.
        if largest.is_some_and(|(_, it)| !it.is_checkpoint_durable(durable_appends)) {
            return;
        }
        self.cut_range = largest.map(|(range, _)| range);
        self.cut_due_us = now.monotonic_us + LOOK_US;
        if let Some(replica) = self.cut_range.and_then(|range| replicas.activate(range)) {
            replica.engine_mut().request(Request::ShortenHistory { backup_ts });
        }
    }

    /// Divides the limit, and requests the checkpoints that are due. Returns false if no history
    /// has SSTables of its own. No replica is visited again then, until one has run.
    fn expire(
        &mut self,
        replicas: &mut Replicas,
        protected_ts: Timestamp,
        disk: &Disk,
        now: Now,
    ) -> bool {
        if self.resting_runs == Some(replicas.runs()) {
            return false;
        }
        let visit = |replica: &mut Replica, share: Option<u64>| {
            if let Some(share) = share {
                replica.engine_mut().request(Request::LimitHistory { max_tables: share as usize });
            }
            replica.request_expiry(protected_ts, now)
        };
        let count = replicas.len() as u64;
        let equal_share = self.max_tables.and_then(|max| max.checked_div(count));
        let (mut own_tables, mut has_tables) = (0, false);
        replicas.activate_if(|replica| {
            let engine = replica.engine();
            own_tables += engine.tables().own_history_tables as u64;
            has_tables |= own_tables > 0 || engine.tables().has_earlier_tables;
            !has_tables && visit(replica, equal_share)
        });
        if has_tables {
            let max_tables =
                self.max_tables.map(|max| with_shared_tables(max, own_tables, replicas, disk));
            let total_weight = own_tables + count * LEAST_WEIGHT;
            replicas.activate_if(|replica| {
                let share = max_tables.map(|it| it.saturating_mul(weight(replica)) / total_weight);
                visit(replica, share)
            });
        }
        self.resting_runs = (!has_tables).then(|| replicas.runs());
        has_tables
    }
}

/// Converts a limit on slots into one on the sum of the histories' own SSTables. That sum counts an
/// SSTable once for each range that has inherited it.
fn with_shared_tables(max_slots: u64, own_tables: u64, replicas: &Replicas, disk: &Disk) -> u64 {
    // While no history exceeds its share, the slots of all rows are not worth counting.
    if own_tables + replicas.len() as u64 * LEAST_WEIGHT <= max_slots {
        return max_slots;
    }
    let slots = retained_slots(replicas.values().map(Replica::engine), disk).max(1);
    max_slots.max(max_slots.saturating_mul(own_tables) / slots)
}

fn weight(replica: &Replica) -> u64 {
    replica.engine().tables().own_history_tables as u64 + LEAST_WEIGHT
}
