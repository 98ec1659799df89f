//! Chooses what the callers do.

use palisade_clock::Timestamp;
use palisade_router::{Call, Chunking};

use super::{
    Clients,
    task::{PairAction, Task},
};

/// How many of the reads and writes of single keys are of a counter, in percent.
const COUNTER_PERCENT: u32 = 10;

/// How far reads go back at most: about as long as a run lasts, in microseconds.
const MAX_AGE_US: u64 = 30_000_000;

impl Clients {
    /// Chooses whether a router stages a commit. All chunks are tiny.
    pub(super) fn draw_chunking(&mut self, call: &Call) -> Chunking {
        let tiny = Chunking { chunk_writes: self.mix_random.usize(1..=2), ..Chunking::default() };
        // The router refuses other large commits, so those are rare.
        let is_plain = matches!(call, Call::Commit { commit, .. } if commit.is_plain());
        let percent = self.settings.mix.staged_percent / if is_plain { 1 } else { 8 };
        let has_deadline = matches!(call, Call::Commit { commit, .. } if commit.has_deadline());
        let stages = self.mix_random.u32(0..100) < percent && !has_deadline;
        if stages { Chunking { unstaged_parts: 1, ..tiny } } else { tiny }
    }

    /// Chooses what a caller does next.
    pub(super) fn draw_task(&mut self, at: usize) -> Task {
        if self.watches_steadily(at) {
            return Task::Watch;
        }
        if let Some(request) = self.draw_lease_request() {
            return request;
        }
        if self.random.u32(0..100) < self.settings.transaction_percent {
            return Task::Transaction;
        }
        if self.random.u32(0..100) < self.settings.snapshot_percent {
            if self.random.u8(0..4) == 0 {
                return self.draw_watch(at);
            }
            if self.random.u8(0..3) > 0 {
                return Task::Snapshot { place: 0 };
            }
            let cell = self.random.bool().then(|| self.random.usize(0..self.settings.cells));
            return Task::Cells { place: self.random.usize(0..self.settings.starts.len()), cell };
        }
        let read = self.random.u32(0..100) < self.settings.read_percent;
        if self.random.u32(0..100) < COUNTER_PERCENT {
            let place = self.random.usize(0..self.settings.starts.len());
            let number = (!read).then(|| self.random.i64(1..1_000_000));
            return Task::Counter { place, known_ts: self.counters[place].known_ts(), number };
        }
        self.next_value += u64::from(!read);
        let value = (!read).then_some(self.next_value);
        if self.random.u32(0..100) >= self.settings.pair_percent {
            let of_key = read && self.random.u8(0..4) == 0;
            return Task::Register {
                key: self.random.usize(0..self.settings.keys.len()),
                value,
                of_key,
            };
        }
        let place = self.random.usize(0..self.pairs.len());
        let pair = &self.pairs[place];
        let action = match value {
            None if self.random.bool() => PairAction::Scan { backward: self.random.bool() },
            None => PairAction::Read { second: self.random.bool() },
            Some(value) => {
                let expected = pair.known_version().filter(|_| self.random.bool());
                let value = (self.random.u8(0..5) > 0).then_some(value);
                PairAction::Write { value, expected }
            }
        };
        Task::Pair { place, known_ts: pair.known_ts(), action }
    }
}

/// Returns a timestamp before `recent` that a history of `history_us` may have, or `recent` itself.
pub(super) fn past_ts(
    random: &mut fastrand::Rng,
    recent: Option<Timestamp>,
    history_us: u64,
) -> Option<Timestamp> {
    if history_us == 0 || random.bool() {
        return recent;
    }
    Some(recent?.saturating_sub_us(random.u64(..history_us.min(MAX_AGE_US))))
}
