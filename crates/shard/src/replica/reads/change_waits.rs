//! The reads of watches that wait at the leader or head until their span is written.
//!
//! ```text
//! arrives ── written since? ── yes ──────────────▶ a read up to the safe time
//!                 │ no                 ▲
//!               waits ──── a write ────┘
//!                 ├─────── its hold ends ────────▶ a read at the present
//!                 └─────── the leadership ends ──▶ a read of what is settled here
//! ```
//!
//! Each of them ends as an ordinary read at a timestamp, so waiting changes only when a watch
//! reads, and never what it may see. The read at the end of a hold advances an idle watch, which
//! releases old versions. Holds grow with the number of waits, so 10,000 cost a range about 600
//! such reads a second.

use std::collections::{BTreeMap, BTreeSet};

use palisade_clock::Timestamp;
use palisade_storage::{Engine, Request, span_of};
use palisade_wire::{MAX_HOLD_US, ScanRequest};

use crate::turn::{RequestOrigin, Turn};

/// The hold of a read is this long for each one that waits, and at least [`MIN_HOLD_US`].
const HOLD_US_PER_WAIT: u64 = 2_000;
const MIN_HOLD_US: u64 = 500_000;

/// Holds end early by up to this fraction, so that many end together. They share their messages,
/// and one rise of the ceiling.
const HOLD_STEPS: u64 = 4;

/// Limit on the memory of a replica's waits, in bytes.
const MAX_BYTES: usize = 32 * 1024 * 1024;

/// About the memory of a wait without the bounds of its span, in bytes.
const WAIT_BYTES: usize = 256;

/// A read of the changes of a span that lies in one range.
#[derive(Debug)]
pub(crate) struct ChangeWait {
    pub(crate) origin: RequestOrigin,
    pub(crate) scan: ScanRequest,
    /// That of the scan.
    pub(crate) after_ts: Timestamp,
    /// When its hold ends.
    pub(crate) due_ts: Timestamp,
}

impl ChangeWait {
    /// Returns the origin of a read that stops waiting. Its latency counts from here on.
    pub(crate) fn resume(&mut self, turn: &Turn<'_>) -> RequestOrigin {
        self.origin.since_us = turn.now.monotonic_us;
        self.origin
    }

    fn bytes(&self) -> usize {
        WAIT_BYTES + self.scan.begin.len() + self.scan.end.as_ref().map_or(0, |end| end.len())
    }
}

/// The reads that wait for a write. The engine knows each by its number.
#[derive(Debug, Default)]
pub(crate) struct ChangeWaits {
    waits: BTreeMap<u64, ChangeWait>,
    /// The same by the end of their holds.
    due: BTreeSet<(Timestamp, u64)>,
    last_number: u64,
    bytes: usize,
}

impl ChangeWaits {
    pub(crate) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= MAX_BYTES
    }

    /// Returns the end of a hold that begins at `from_ts`, and may last for `max_hold_us`.
    pub(crate) fn due_ts(&self, from_ts: Timestamp, max_hold_us: u64) -> Timestamp {
        let hold_us = (self.waits.len() as u64 * HOLD_US_PER_WAIT).clamp(MIN_HOLD_US, MAX_HOLD_US);
        if max_hold_us < MIN_HOLD_US {
            // The reader has a use for this time.
            return from_ts.saturating_add_us(max_hold_us);
        }
        let hold_us = hold_us.min(max_hold_us);
        let due_us = from_ts.saturating_add_us(hold_us).physical_us();
        Timestamp::from_physical_us(due_us - due_us % (1 << (hold_us / HOLD_STEPS).ilog2()))
    }

    /// Adds a read whose span the engine follows.
    pub(crate) fn add(&mut self, wait: ChangeWait, engine: &mut Engine) {
        self.last_number += 1;
        engine.request(Request::AddWaiter(&span_of(&wait.scan), self.last_number));
        self.due.insert((wait.due_ts, self.last_number));
        self.bytes += wait.bytes();
        self.waits.insert(self.last_number, wait);
    }

    /// Removes a read whose span was written.
    pub(crate) fn next_woken(&mut self, engine: &mut Engine) -> Option<ChangeWait> {
        // The hold of a woken read may have ended first.
        std::iter::from_fn(|| engine.next_woken()).find_map(|number| self.remove(number))
    }

    /// Returns true if a hold has ended by `now_ts`.
    pub(crate) fn is_any_due(&self, now_ts: Timestamp) -> bool {
        self.due.first().is_some_and(|(due_ts, _)| *due_ts <= now_ts)
    }

    /// Removes a read whose hold has ended by `now_ts`.
    pub(crate) fn next_due(
        &mut self,
        now_ts: Timestamp,
        engine: &mut Engine,
    ) -> Option<ChangeWait> {
        let &(_, number) = self.due.first().filter(|(due_ts, _)| *due_ts <= now_ts)?;
        let wait = self.remove(number)?;
        engine.request(Request::RemoveWaiter(&span_of(&wait.scan), number));
        Some(wait)
    }

    fn remove(&mut self, number: u64) -> Option<ChangeWait> {
        let wait = self.waits.remove(&number)?;
        self.due.remove(&(wait.due_ts, number));
        self.bytes -= wait.bytes();
        Some(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_end_in_batches_and_at_most_a_quarter_early() {
        let end_us = |from_us| {
            let due_ts =
                ChangeWaits::default().due_ts(Timestamp::from_physical_us(from_us), u64::MAX);
            let hold_us = due_ts.physical_us() - from_us;
            assert!((MIN_HOLD_US / 4 * 3..=MIN_HOLD_US).contains(&hold_us), "{hold_us}");
            due_ts
        };
        let ends: BTreeSet<_> = (0..MIN_HOLD_US).step_by(500).map(end_us).collect();
        assert!(ends.len() <= 9, "{ends:?}");
    }
}
