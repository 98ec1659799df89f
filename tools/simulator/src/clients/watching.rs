//! Callers that watch ranges, with the watch loop of production. An operation is one round of it.

use std::ops::Range;

use palisade_client::ClientError;
use palisade_clock::Timestamp;
use palisade_router::{Call, DataChange, RouterError, ScanSpan, WatchEvent, WatchLoop};
use palisade_wire::{MAX_PAGE_ROWS, Outcome};

use super::{Clients, Task, draw::past_ts, timestamps, unique};
use crate::{
    Violation,
    interactive::{cell_at, cell_key},
    invariants::{Watches, named},
};

/// The watch of a caller. It stays open between the caller's operations.
#[derive(Debug)]
pub(super) struct Watcher {
    state: WatchLoop,
    /// The places of its ranges.
    places: Range<usize>,
    /// True if the caller does nothing else, and never pauses.
    is_steady: bool,
}

impl Clients {
    /// Continues the watch of a caller, or begins another one over some adjacent ranges.
    pub(super) fn draw_watch(&mut self, at: usize) -> Task {
        if self.callers[at].watcher.is_none() || self.random.u8(0..8) == 0 {
            let first = self.random.usize(0..self.settings.starts.len());
            let end = (first + self.random.usize(1..=3)).min(self.settings.starts.len());
            let known_ts = self.observed.timestamps.known_ts();
            let after_ts = past_ts(&mut self.random, Some(known_ts), self.settings.history_us);
            let mut max_rows = self.random.u32(1..40);
            // Tiny pages end within a transaction.
            if self.mix_random.u32(0..100) < self.settings.mix.staged_percent {
                max_rows = self.mix_random.u32(1..=3);
            }
            let watcher = self.watcher(first..end, max_rows, after_ts.unwrap_or(known_ts));
            self.callers[at].watcher = Some(watcher);
        }
        Task::Watch
    }

    /// Makes the first caller watch all ranges, without a pause.
    pub(crate) fn watch_steadily(&mut self) {
        let watcher = self.watcher(
            0..self.settings.starts.len(),
            MAX_PAGE_ROWS,
            self.observed.timestamps.known_ts(),
        );
        self.callers[0].watcher = Some(Watcher { is_steady: true, ..watcher });
    }

    /// Returns true if a caller does nothing but watch.
    pub(super) fn watches_steadily(&self, at: usize) -> bool {
        self.callers[at].watcher.as_ref().is_some_and(|watcher| watcher.is_steady)
    }

    /// Returns up to where the first caller has watched, or `None` if it has no watch.
    pub(crate) fn watched_ts(&self) -> Option<Timestamp> {
        Some(self.callers[0].watcher.as_ref()?.state.seen_ts())
    }

    fn watcher(&self, places: Range<usize>, max_rows: u32, after_ts: Timestamp) -> Watcher {
        let end = self.settings.starts.get(places.end).map(|start| start.clone().into());
        let span = ScanSpan::new(self.settings.starts[places.start].clone().into(), end);
        let state = WatchLoop::after(ScanSpan { max_rows, ..span }, after_ts);
        Watcher { state, places, is_steady: false }
    }

    pub(super) fn watch_call(&mut self, at: usize, now_us: u64) -> Call {
        let caller = &mut self.callers[at];
        let watcher = caller.watcher.as_mut().expect("it is the operation");
        let call = watcher.state.next_call(self.clients[caller.client].now_us(now_us));
        call.expect("ranges hold keys")
    }

    /// Passes the result of a call to the caller's watch, and records the changes of a round.
    pub(super) fn watch_completed(
        &mut self,
        at: usize,
        now_us: u64,
        result: Result<Outcome, RouterError>,
    ) -> Result<(), Violation> {
        let caller = &mut self.callers[at];
        let Watcher { state, places, is_steady } =
            caller.watcher.as_mut().expect("it is the operation");
        let (after_ts, places, is_steady) = (state.seen_ts(), places.clone(), *is_steady);
        let answered = state.answered(result, self.clients[caller.client].now_us(now_us));
        let period = (after_ts, state.seen_ts());
        match answered {
            Ok(None) => {
                caller.due_us = now_us;
                return Ok(());
            }
            Ok(Some(events)) => named(Watches::NAME, self.record_round(places, period, &events))?,
            // The watch has paused for long, or began at an old timestamp.
            Err(RouterError::WatchTooOld { .. }) => caller.watcher = None,
            Err(error) if ClientError::of_router(error.clone()).is_retryable() => {
                self.drop_operation(at, now_us);
                return Ok(());
            }
            Err(error) => return named(Watches::NAME, Err(format!("a watch failed: {error:?}"))),
        }
        self.end(at, now_us);
        if is_steady {
            self.callers[at].due_us = now_us;
        }
        Ok(())
    }

    fn record_round(
        &mut self,
        mut places: Range<usize>,
        period: (Timestamp, Timestamp),
        events: &[WatchEvent],
    ) -> Result<(), String> {
        if !events.is_sorted_by_key(|event| event.commit_ts) {
            return Err(format!("changes are out of order: {events:?}"));
        }
        let mut changes = Vec::new();
        // From the end: a transaction deletes spans before it writes keys.
        for &WatchEvent { ref change, commit_ts: ts } in events.iter().rev() {
            match change {
                DataChange::Put { key, value } => {
                    changes.extend(self.number_of(key).map(|key| (key, ts, Some(unique(value)))));
                }
                DataChange::Delete { key } => {
                    changes.extend(self.number_of(key).map(|key| (key, ts, None)));
                }
                // Only cells are deleted as spans.
                DataChange::DeleteSpan(span) => {
                    let cells = |place| (0..self.settings.cells).map(move |cell| (place, cell));
                    for (place, cell) in places.clone().flat_map(cells) {
                        let number = timestamps::cell_number(cell_at(place, cell));
                        let is_written = changes.iter().any(|it| (it.0, it.1) == (number, ts));
                        if span.holds(&cell_key(&self.settings.starts[place], cell)) && !is_written
                        {
                            changes.push((number, ts, None));
                        }
                    }
                }
            }
        }
        places.try_for_each(|place| {
            let of_range = changes.iter().filter(|(key, ..)| self.place_of(*key) == place);
            let of_range = of_range.copied().collect();
            self.watches.returned(place, period, of_range)
        })
    }

    /// Returns the place of the range that holds the key with a number.
    fn place_of(&self, number: u32) -> usize {
        let of_key = self.settings.keys.get(number as usize).map(|(_, place)| *place);
        of_key.unwrap_or_else(|| timestamps::place_of(number))
    }

    /// Returns the number of a key in histories, or `None` if it is in none.
    fn number_of(&self, key: &[u8]) -> Option<u32> {
        if let Some(at) = self.settings.keys.iter().position(|(known, _)| known == key) {
            return Some(timestamps::number(at));
        }
        let place = self.settings.starts.iter().rposition(|start| key.starts_with(start))?;
        let second = [false, true].into_iter().find(|b| self.pair_key(place, *b) == key);
        let cell = (0..self.settings.cells)
            .find(|cell| cell_key(&self.settings.starts[place], *cell) == key);
        let cell = cell.map(|cell| timestamps::cell_number(cell_at(place, cell)));
        second.map(|second| timestamps::pair_number(place, second)).or(cell)
    }

    /// Compares all watches with all operations.
    pub(super) fn check_watches(&self) -> Result<(), String> {
        self.watches.check(&self.observed.timestamped, |number| self.place_of(number))
    }
}
