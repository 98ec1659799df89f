//! Keeps all versions from a timestamp on, with any retention: the *hold* of change feeds.
//!
//! The owner sets the hold from its replicated state. An engine without a history first
//! [spills](crate::history), so the history begins no later than the entry that sets the hold:
//!
//! ```text
//! hold set ── spill ── durable: each record lists the history ── hold ends ── volatile ── dropped
//! └─ the watermark stays below the hold; no flush begins ───┘
//! ```
//!
//! Invariant: a record of a state with a hold lists a history that reaches back to the beginning of
//! the hold, unless the present rows have needed its room. After an earlier record, the replay of
//! the log begins the hold again.
//!
//! Without a file for SSTables, the hold never becomes durable: the memtable keeps the versions.

use palisade_clock::Timestamp;

use super::{Hold, Retention};
use crate::{disk::Disk, engine::store::Store, fault::StorageFault, history::History};

impl Retention {
    pub(in crate::engine) fn hold_versions(&mut self, ts: Option<Timestamp>) {
        self.hold.ts = ts;
    }

    pub(in crate::engine) fn resume_hold(&mut self, ts: Option<Timestamp>) {
        let has_history = self.history.first_ts().is_some() && !self.history.is_volatile();
        self.hold = Hold { ts, is_durable: ts.is_some() && has_history };
    }

    #[inline]
    pub(in crate::engine) fn is_held(&self) -> bool {
        self.hold.ts.is_some()
    }

    #[inline]
    pub(in crate::engine) fn is_hold_changing(&self) -> bool {
        self.is_held() != self.hold.is_durable
    }

    /// Takes the next step towards a history that matches the hold. Neither a flush nor a cloning
    /// may be in progress: they would not match it any more.
    pub(in crate::engine) fn follow_hold(&mut self, store: &mut Store, disk: &Disk) {
        if !self.is_hold_changing() || disk.max_slots() == 0 {
            return;
        }
        if !self.is_held() {
            self.end_durable_hold(store);
        } else if self.history_ts(store).is_none() {
            self.begin_spill(store);
        } else if !self.history.is_spilling() {
            self.history.make_durable();
            self.hold.is_durable = true;
            // A replay under a shorter retention could not begin the hold as early.
            store.request_flush();
        }
    }

    /// Returns true if no flush may begin, because its record would lack the history of the hold.
    pub(in crate::engine) fn awaits_hold(&self, store: &Store, disk: &Disk) -> bool {
        self.hold.is_starting()
            && disk.max_slots() > 0
            && !store.config.planted.is(StorageFault::FlushBeforeHold)
    }

    /// Replaces the history by one that reaches back to the GC watermark.
    pub(super) fn begin_spill(&mut self, store: &mut Store) {
        store.obsolete.extend(self.history.clear());
        *self.history =
            History::for_readers(&store.memtable, store.readable.current(), &store.config);
    }

    /// Leaves the history to the open snapshots and watches, unless there is a retention.
    fn end_durable_hold(&mut self, store: &mut Store) {
        self.hold.is_durable = false;
        if store.config.history_us == 0 {
            // A volatile history may end at any time, and the last record lists these slots.
            store.obsolete.extend(self.history.slots());
            self.history.make_volatile();
            store.request_flush();
        }
    }
}
