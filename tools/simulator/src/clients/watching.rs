//! Callers that watch a range: they read all changes between two timestamps.

use palisade_client::routing::{Call, ReadMode, ScanSpan};
use palisade_clock::Timestamp;
use palisade_wire::{Outcome, ReadKind};

use super::{Clients, Task, draw::past_ts, timestamps, unique};
use crate::interactive::{cell_at, cell_key};

/// The longest time from what was seen until the end of the next period, in microseconds.
const MAX_PERIOD_US: u64 = 50_000;

impl Clients {
    /// Chooses a range to watch. Goes on where the last watch of it has ended, if it can.
    pub(super) fn draw_watch(&mut self) -> Task {
        let place = self.random.usize(0..self.ranges.len());
        let after_ts = self.watched.get(&place).copied().unwrap_or(self.timestamps.known_ts());
        let past_ts = past_ts(&mut self.random, Some(after_ts), self.history_us);
        Task::Watch { place, after_ts: past_ts.unwrap_or(after_ts) }
    }

    pub(super) fn watch_call(&mut self, place: usize, after_ts: Timestamp) -> Call {
        let end = self.starts.get(place + 1).map(|start| start.clone().into());
        let span = ScanSpan {
            max_rows: self.random.u32(1..40),
            after_ts: Some(after_ts),
            ..ScanSpan::new(self.starts[place].clone().into(), end)
        };
        let kind = match self.random.bool() {
            true => ReadKind::Snapshot,
            false => ReadKind::AsOf(after_ts.saturating_add_us(self.random.u64(1..MAX_PERIOD_US))),
        };
        Call::Scan { span, mode: ReadMode::AtTimestamp { kind, anywhere: self.random.bool() } }
    }

    /// Records the changes that a watch has returned.
    pub(super) fn watch_answered(
        &mut self,
        place: usize,
        after_ts: Timestamp,
        outcome: &Outcome,
    ) -> Result<(), String> {
        let Outcome::Page { page, .. } = outcome else {
            return Err(format!("{outcome:?} answers a watch"));
        };
        let rows = page.rows.iter().map(|row| (&row.key, row.version_ts, Some(unique(&row.value))));
        let deletes = page.deletes.iter().map(|(key, ts)| (key, *ts, None));
        let changes = rows.chain(deletes);
        let mut changes: Vec<_> = changes
            .filter_map(|(key, ts, value)| Some((self.number_of(key)?, ts, value)))
            .collect();
        // Only cells are deleted as spans.
        for (span, ts) in &page.deleted_spans {
            let is_in = |cell: &usize| span.holds(&cell_key(&self.starts[place], *cell));
            for cell in (0..self.cells).filter(is_in) {
                let number = timestamps::cell_number(cell_at(place, cell));
                if !changes.iter().any(|(key, at, _)| (*key, *at) == (number, *ts)) {
                    changes.push((number, *ts, None));
                }
            }
        }
        self.watched.insert(place, page.as_of_ts);
        self.watches.returned(place, (after_ts, page.as_of_ts), changes)
    }

    /// Returns the number of a key in histories, or `None` if it is in none.
    fn number_of(&self, key: &[u8]) -> Option<u32> {
        if let Some(at) = self.keys.iter().position(|(known, _)| known == key) {
            return Some(timestamps::number(at));
        }
        let place = self.starts.iter().rposition(|start| key.starts_with(start))?;
        let second = [false, true].into_iter().find(|b| self.pair_key(place, *b) == key);
        let cell = (0..self.cells).find(|cell| cell_key(&self.starts[place], *cell) == key);
        let cell = cell.map(|cell| timestamps::cell_number(cell_at(place, cell)));
        second.map(|second| timestamps::pair_number(place, second)).or(cell)
    }

    /// Compares all watches with all operations.
    pub(super) fn check_watches(&self) -> Result<(), String> {
        let place_of = |number| {
            let of_key = self.keys.get(number as usize).map(|(_, place)| *place);
            of_key.unwrap_or_else(|| timestamps::place_of(number))
        };
        self.watches.check(&self.timestamped, place_of)
    }
}
