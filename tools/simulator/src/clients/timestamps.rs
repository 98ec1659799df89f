//! Records the history of all operations over all ranges, with the timestamps of their answers.

use palisade_clock::Timestamp;
use palisade_history::{
    TimestampedOperation,
    timestamps::{Order, Saw},
};
use palisade_wire::{Outcome, Page, Row};

use super::{Clients, PairAction, Task, unique};
use crate::{
    Violation,
    interactive::{cell_at, cell_key, place_of_cell},
    invariants::{Counter, Seen, Watches, named},
    pages::covers,
};

/// Covers operations of all kinds, over all ranges.
const FIT_TIMESTAMPS: &str = "every operation fits one timestamp, in real time";

/// The first number of the keys in pairs, two for each range.
pub(super) const FIRST_PAIR: u32 = 10_000;

/// The first number of the cells.
const FIRST_CELL: u32 = 20_000;

pub(super) fn pair_number(place: usize, second: bool) -> u32 {
    FIRST_PAIR + 2 * number(place) + u32::from(second)
}

pub(super) fn cell_number(cell: usize) -> u32 {
    FIRST_CELL + number(cell)
}

/// Returns the place of the range that holds a key of a pair, or a cell.
pub(super) fn place_of(number: u32) -> usize {
    match number.checked_sub(FIRST_CELL) {
        Some(cell) => place_of_cell(cell as usize),
        None => (number - FIRST_PAIR) as usize / 2,
    }
}

pub(super) fn number(place: usize) -> u32 {
    u32::try_from(place).expect("keys and ranges are few")
}

/// Converts what a read of a key returned.
pub(super) fn saw(ts: Timestamp, value: Option<u64>) -> Saw {
    value.map_or(Saw::Absent, |value| Saw::Value { ts: ts.to_bits(), value })
}

/// Converts what a scan returned for a key.
fn saw_in(rows: &[Row], key: &[u8]) -> Saw {
    let row = rows.iter().find(|row| row.key == key);
    row.map_or(Saw::Absent, |row| saw(row.version_ts, Some(unique(&row.value))))
}

/// Converts what a transaction or snapshot read from cells.
pub(super) fn saw_cells(seen: &[Seen]) -> Vec<(u32, Saw)> {
    seen.iter().map(|seen| (cell_number(seen.cell), saw(seen.ts, seen.value))).collect()
}

impl Clients {
    /// Checks the histories of all operations, when the run is over.
    pub(crate) fn check_histories(&self) -> Result<(), Violation> {
        let linearizable =
            palisade_history::check(&self.observed.history).map_err(|v| v.to_string());
        named("clients' histories are linearizable", linearizable.map(drop))?;
        let fit = palisade_history::check_timestamps(&self.observed.timestamped)
            .map_err(|v| v.to_string());
        named(FIT_TIMESTAMPS, fit.map(drop))?;
        named(Counter::NAME, self.counters.iter().try_for_each(Counter::check_additions))?;
        named(Watches::NAME, self.check_watches())
    }

    /// Records an operation that ends now.
    pub(super) fn record(
        &mut self,
        at: usize,
        now_us: u64,
        order: Order,
        reads: Vec<(u32, Saw)>,
        writes: Vec<(u32, Option<u64>)>,
    ) {
        let caller = &self.callers[at];
        let current = caller.current.as_ref().expect("there was an operation");
        self.observed.timestamped.push(TimestampedOperation {
            process: caller.process,
            start_ns: current.try_us * 1_000,
            // Events in the same microsecond count as concurrent.
            end_ns: now_us * 1_000 + 1,
            order,
            reads,
            writes,
        });
    }

    /// Returns what the current operation of a client writes: empty for reads.
    fn writes_of(&self, at: usize) -> Vec<(u32, Option<u64>)> {
        let caller = &self.callers[at];
        let current = caller.current.as_ref().expect("there was an operation");
        match current.task {
            Task::Register { key, value: Some(value), .. } => vec![(number(key), Some(value))],
            Task::Pair { place, action: PairAction::Write { value, .. }, .. } => {
                [false, true].map(|second| (pair_number(place, second), value)).to_vec()
            }
            Task::Transaction => {
                let transaction = caller.transaction.as_ref().expect("it is the operation");
                let writes = transaction.writes.iter();
                writes.map(|(cell, value)| (cell_number(*cell), *value)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Records the writes of an operation that had no effect, or whose outcome is unknown.
    pub(super) fn record_without_effect(&mut self, at: usize, now_us: u64, order: Order) {
        let writes = self.writes_of(at);
        if !writes.is_empty() {
            self.record(at, now_us, order, Vec::new(), writes);
        }
    }

    /// Records an answered put or get of a register.
    pub(super) fn record_register(&mut self, at: usize, now_us: u64, outcome: &Outcome) {
        let current = self.callers[at].current.as_ref().expect("there was an operation");
        let Task::Register { key, of_key, .. } = current.task else { return };
        match outcome {
            Outcome::Committed { commit_ts, .. } => {
                let writes = self.writes_of(at);
                self.record(at, now_us, Order::Commit(commit_ts.to_bits()), Vec::new(), writes);
            }
            Outcome::Value { version_ts, value, .. } => {
                let reads = vec![(number(key), saw(*version_ts, value.as_ref().map(unique)))];
                let order = if of_key { Order::LatestOfKey } else { Order::Latest };
                self.record(at, now_us, order, reads, Vec::new());
            }
            _ => {}
        }
    }

    /// Records an answered operation on a pair.
    pub(super) fn record_pair(&mut self, at: usize, now_us: u64, outcome: &Outcome) {
        let current = self.callers[at].current.as_ref().expect("there was an operation");
        let Task::Pair { place, action, .. } = current.task else { return };
        let key = |second| pair_number(place, second);
        match (action, outcome) {
            (PairAction::Write { expected, .. }, Outcome::Committed { commit_ts, .. }) => {
                let value = expected.and_then(|ts| Some((ts, self.pairs[place].value_at(ts)?)));
                let read = |(ts, value)| [false, true].map(|b| (key(b), saw(ts, Some(value))));
                let reads = value.map(read).into_iter().flatten().collect();
                let writes = self.writes_of(at);
                self.record(at, now_us, Order::Commit(commit_ts.to_bits()), reads, writes);
            }
            (
                PairAction::Write { expected: Some(expected), .. },
                Outcome::ConditionFailed { condition, .. },
            ) => {
                let ts = expected.to_bits();
                let reads = vec![(key(*condition > 0), Saw::NotVersion { ts })];
                self.record(at, now_us, Order::Latest, reads, Vec::new());
                self.record_without_effect(at, now_us, Order::Failed);
            }
            (PairAction::Read { second }, Outcome::Value { version_ts, value, .. }) => {
                let reads = vec![(key(second), saw(*version_ts, value.as_ref().map(unique)))];
                self.record(at, now_us, Order::Latest, reads, Vec::new());
            }
            (PairAction::Scan { backward }, Outcome::Page { page, .. }) => {
                let reads = self.saw_pair(place, page, backward);
                self.record(at, now_us, Order::Latest, reads, Vec::new());
            }
            _ => {}
        }
    }

    /// Converts what a page has shown of a pair.
    pub(super) fn saw_pair(&self, place: usize, page: &Page, backward: bool) -> Vec<(u32, Saw)> {
        let keys = [false, true].into_iter().zip(self.pair_keys(place));
        let shown = keys.filter(|(_, key)| covers(page, key, backward));
        shown.map(|(second, key)| (pair_number(place, second), saw_in(&page.rows, &key))).collect()
    }

    /// Records an answered read of the latest state of cells.
    pub(super) fn record_cells(&mut self, at: usize, now_us: u64, outcome: &Outcome) {
        let current = self.callers[at].current.as_ref().expect("there was an operation");
        let Task::Cells { place, .. } = current.task else { return };
        let number = |cell| cell_number(cell_at(place, cell));
        let reads = match (current.task, outcome) {
            (Task::Cells { cell: Some(cell), .. }, Outcome::Value { version_ts, value, .. }) => {
                vec![(number(cell), saw(*version_ts, value.as_ref().map(unique)))]
            }
            (_, Outcome::Page { page, .. }) => {
                let start = &self.settings.starts[place];
                let read = |cell| (number(cell), saw_in(&page.rows, &cell_key(start, cell)));
                let is_shown = |cell: &usize| covers(page, &cell_key(start, *cell), false);
                (0..self.settings.cells).filter(is_shown).map(read).collect()
            }
            _ => return,
        };
        self.record(at, now_us, Order::Latest, reads, Vec::new());
    }

    /// Records a committed transaction.
    pub(super) fn record_transaction(&mut self, at: usize, now_us: u64, commit_ts: Timestamp) {
        let transaction = self.callers[at].transaction.as_ref().expect("it is the operation");
        let reads = saw_cells(&transaction.seen);
        let writes = self.writes_of(at);
        self.record(at, now_us, Order::Commit(commit_ts.to_bits()), reads, writes);
    }

    /// Records the reads of a transaction that ended without a commit. Those of one range held at
    /// the time of the last of them, because the transaction then held all of its locks there.
    pub(super) fn record_locked_reads(&mut self, at: usize, now_us: u64) {
        let transaction = self.callers[at].transaction.as_ref().expect("it is the operation");
        for seen in transaction.seen_by_range() {
            self.record(at, now_us, Order::Latest, saw_cells(&seen), Vec::new());
        }
    }

    /// Records one read of a snapshot.
    pub(super) fn record_snapshot(&mut self, at: usize, now_us: u64, order: Order, seen: &[Seen]) {
        self.record(at, now_us, order, saw_cells(seen), Vec::new());
    }
}
