//! Reads that need no turn, as the callers of an embedded database make them.
//!
//! They draw no random numbers and change nothing, so a run is the same without them. Their answers
//! are part of the histories.

use bytes::Bytes;
use palisade_clock::{Now, Timestamp};
use palisade_history::{
    Action, Completion, Operation as Recorded, TimestampedOperation,
    timestamps::{Order, Saw},
};
use palisade_shard::{FetchedRows, ReadNow, Shard};
use palisade_wire::{Outcome, ScanRequest};

use super::{
    Clients,
    timestamps::{number, saw},
    unique,
};
use crate::{
    Violation,
    invariants::{ExternalConsistency, named},
    simulated_tables::SimulatedTables,
};

/// Time between two of these reads, in microseconds.
const INTERVAL_US: u64 = 10_000;

/// An answer, and how it is recorded.
struct Answer {
    outcome: Outcome,
    order: Order,
    reads: Vec<(u32, Saw)>,
}

impl Clients {
    /// Reads a register, or a pair in a snapshot, at a shard that has ended a turn.
    pub(crate) fn read_now(
        &mut self,
        shard: &Shard,
        tables: &SimulatedTables,
        now: Now,
        now_us: u64,
    ) -> Result<(), Violation> {
        if self.stopped || now_us < self.immediate_read_due_us {
            return Ok(());
        }
        let read = if self.observed.immediate_reads.is_multiple_of(2) {
            self.read_register_now(shard, tables, now, now_us)
        } else {
            self.read_pair_now(shard, tables, now)
        };
        let Some(Answer { outcome, order, reads }) = read else { return Ok(()) };
        self.observed.immediate_reads += 1;
        self.immediate_read_due_us = now_us + INTERVAL_US;
        let (start_ns, end_ns) = (now_us * 1_000, now_us * 1_000 + 1);
        let (process, writes) = (u32::MAX, Vec::new());
        self.observed.timestamped.push(TimestampedOperation {
            process,
            start_ns,
            end_ns,
            order,
            reads,
            writes,
        });
        let checked = self.observed.timestamps.check(&outcome, Timestamp::ZERO);
        named(ExternalConsistency::NAME, checked)
    }

    /// Reads the latest value of the first register that the shard can read at once.
    fn read_register_now(
        &mut self,
        shard: &Shard,
        tables: &SimulatedTables,
        now: Now,
        now_us: u64,
    ) -> Option<Answer> {
        let read = |at: usize| {
            let at = (self.observed.immediate_reads / 2 + at) % self.settings.keys.len();
            let (key, _) = &self.settings.keys[at];
            let outcome = match shard.get_now(shard.range_map().find(key).range, key, None, now)? {
                ReadNow::Done(outcome) => outcome,
                ReadNow::Cold(read) => {
                    read.carry_out(|slot, part| Some(tables.content(slot, part)))?.0
                }
            };
            Some((at, outcome))
        };
        let (at, outcome) = (0..self.settings.keys.len()).find_map(read)?;
        let Outcome::Value { version_ts, value, .. } = &outcome else { return None };
        let value = value.as_ref().map(unique);
        self.observed.history.push(Recorded {
            process: u32::MAX,
            start_ns: now_us * 1_000,
            end_ns: now_us * 1_000 + 1,
            key: number(at),
            action: Action::Read(value),
            outcome: Completion::Ok,
        });
        let reads = vec![(number(at), saw(*version_ts, value))];
        Some(Answer { outcome, order: Order::Latest, reads })
    }

    /// Reads a pair at the last timestamp that has passed, in the first place in which the shard
    /// can do so at once.
    fn read_pair_now(&self, shard: &Shard, tables: &SimulatedTables, now: Now) -> Option<Answer> {
        let at_ts = now.wall.last_passed();
        let read = |at: usize| {
            let place = (self.observed.immediate_reads / 2 + at) % self.settings.starts.len();
            let keys = self.pair_keys(place);
            let end = Some(Bytes::from([&keys[1][..], b"\0"].concat()));
            let (range, begin) = (shard.range_map().find(&keys[0]).range, keys[0].clone());
            let scan =
                ScanRequest { range, begin, end, backward: false, max_rows: 9, after_ts: None };
            let mut rows = FetchedRows::default();
            loop {
                match shard.page_now(&scan, at_ts, &rows, now)? {
                    ReadNow::Done(outcome) => return Some((place, outcome)),
                    ReadNow::Cold(read) => {
                        read.carry_out(|slot, part| Some(tables.content(slot, part)), &mut rows)?;
                    }
                }
            }
        };
        let (place, outcome) = (0..self.settings.starts.len()).find_map(read)?;
        let Outcome::Page { page, .. } = &outcome else { return None };
        let reads = self.saw_pair(place, page, false);
        Some(Answer { outcome, order: Order::AsOf(at_ts.to_bits()), reads })
    }
}
