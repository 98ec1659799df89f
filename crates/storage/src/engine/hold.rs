//! Keeps all versions from a timestamp on, with any retention: the *hold* of change feeds.
//!
//! The owner sets the hold from its replicated state. An engine without a history first
//! [spills](crate::history), so the history begins no later than the entry that sets the hold:
//!
//! ```text
//! hold set ── spill ── durable: each record lists the history ── hold ends ── volatile ── dropped
//! └─ the horizon stays below the hold, and no flush begins ─┘
//! ```
//!
//! Invariant: a record of a state with a hold lists a history that reaches back to the beginning of
//! the hold, unless the present rows have needed its room. After an earlier record, the replay of
//! the log begins the hold again.
//!
//! Without a file for SSTables, the hold never becomes durable: the memtable keeps the versions.

use palisade_clock::Timestamp;

use super::Engine;
use crate::{disk::Disk, fault::StorageFault, history::History};

/// The hold of an engine.
#[derive(Debug, Default)]
pub(super) struct Hold {
    /// The versions that a read at this timestamp or later needs are kept.
    ts: Option<Timestamp>,
    /// True if records list the history for the hold. It follows `ts` between two flushes.
    is_durable: bool,
}

impl Hold {
    #[inline]
    pub(super) fn is_durable(&self) -> bool {
        self.is_durable
    }

    /// Returns true from the beginning of a hold until the history has its versions.
    #[inline]
    pub(super) fn is_starting(&self) -> bool {
        self.ts.is_some() && !self.is_durable
    }

    /// Returns the lower one of the hold and `ts`.
    #[inline]
    pub(super) fn limit(&self, ts: Timestamp) -> Timestamp {
        self.ts.map_or(ts, |held_ts| held_ts.min(ts))
    }

    /// Takes in that the engine has another history, which may lack the versions.
    pub(super) fn restart(&mut self) {
        self.is_durable = false;
    }
}

impl Engine {
    /// Keeps the versions that a read at `ts` or later needs, as far as the engine still has them,
    /// also beyond [`Engine::limit_history`]. `None` ends the hold.
    pub fn hold_versions(&mut self, ts: Option<Timestamp>) {
        self.hold.ts = ts;
    }

    /// Like [`Engine::hold_versions`], right after the data of a record or an import was opened.
    pub fn resume_hold(&mut self, ts: Option<Timestamp>) {
        let has_history = self.history.first_ts().is_some() && !self.history.is_volatile();
        self.hold = Hold { ts, is_durable: ts.is_some() && has_history };
    }

    /// Returns true if the engine has a hold.
    pub fn is_held(&self) -> bool {
        self.hold.ts.is_some()
    }

    /// Returns true while the beginning or the end of a hold needs ticks.
    pub fn is_hold_changing(&self) -> bool {
        self.is_held() != self.hold.is_durable
    }

    /// Returns the lowest timestamp after which the engine has all writes.
    pub fn first_ts(&self) -> Timestamp {
        self.history_ts().map_or(self.horizon_ts(), |ts| ts.min(self.horizon_ts()))
    }

    /// Takes the next step towards a history that matches the hold. A flush in progress would not
    /// match it any more, so the step waits for its end.
    pub(super) fn follow_hold(&mut self, disk: &Disk) {
        let is_busy = self.flushes.current.is_some() || self.seeding.is_some();
        if !self.is_hold_changing() || is_busy || disk.max_slots() == 0 {
            return;
        }
        if !self.is_held() {
            self.end_durable_hold();
        } else if self.history_ts().is_none() {
            self.begin_spill();
        } else if !self.history.is_spilling() {
            self.history.make_durable();
            self.hold.is_durable = true;
            // A replay under a shorter retention could not begin the hold as early.
            self.request_flush();
        }
    }

    /// Returns true if no flush may begin, because its record would lack the history of the hold.
    pub(super) fn awaits_hold(&self, disk: &Disk) -> bool {
        self.hold.is_starting()
            && disk.max_slots() > 0
            && !self.config.planted.is(StorageFault::FlushBeforeHold)
    }

    /// Replaces the history by one that reaches back to the horizon.
    pub(super) fn begin_spill(&mut self) {
        self.obsolete.extend(self.history.clear());
        *self.history = History::for_readers(&self.memtable, self.readable.current(), &self.config);
    }

    /// Leaves the history to the open snapshots and watches, unless there is a retention.
    fn end_durable_hold(&mut self) {
        self.hold.is_durable = false;
        if self.config.history_us == 0 {
            // A volatile history may end at any time, and the last record lists these slots.
            self.obsolete.extend(self.history.slots());
            self.history.make_volatile();
            self.request_flush();
        }
    }
}
