//! Releases histories that no checkpoint would: those of quiet ranges, and those whose room the
//! present rows of any range need.

use palisade_clock::Timestamp;

use crate::{replicas::Replicas, throttle::Throttle, turn::Turn};

/// Time between two looks at all histories, in microseconds.
const LOOK_US: u64 = 1_000_000;

/// The schedule by which histories are released.
#[derive(Debug)]
pub(super) struct Histories {
    /// The retention. 0 if ranges keep no history.
    history_us: u64,
    /// When the histories are looked at next, on the monotonic clock.
    due_us: u64,
}

impl Histories {
    pub(super) fn new(history_us: u64) -> Self {
        Self { history_us, due_us: 0 }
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
        if self.history_us == 0 || now.monotonic_us < self.due_us {
            return;
        }
        self.due_us = now.monotonic_us + LOOK_US;
        replicas.activate_if(|replica| replica.request_expiry(protected_ts, now));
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
