//! Replaces the state of a replica that can't read all of its rows.
//!
//! The problem: a disk may lose a write, or return other bytes than were written. Checksums detect
//! that, but the rows are lost here. The other replicas have them.
//!
//! So the replica requests a snapshot from one of these, and installs it in place of its own state.
//! Its log and its votes stay, so the range tolerates as many failures as before. Until then, it
//! answers the reads whose rows it has.
//!
//! ```text
//! damage is found ── gives up its leadership, ── requests a snapshot ── installs it ── catches up
//!                    or leaves its chain         entries wait
//! ```
//!
//! Entries wait because the snapshot must not be older than the state.
//!
//! If the range has no other replica, reads of the rows fail with [`Rejection::Damaged`], and so do
//! commits that read them: see `row_checks`. A history loses its versions up to the damaged table.
//!
//! A committed entry that can't be decoded stops the replica in the same way. It requests a state
//! that includes the entry, so it stays stopped if no replica can decode it.

use palisade_replication::After;
use palisade_storage::{Damaged, SlotUse};
use palisade_wire::{PeerAddress, Rejection};

use super::{Replica, loads::Waiter, pending_reads::PendingRead, repair::Repair};
use crate::{
    TestFault,
    config::{DamagedTable, UnreadableEntry},
    protocol::messages::SnapshotMessage,
    turn::{Damage, Turn},
};

/// Interval between the first two requests for a snapshot, in microseconds. Two network round trips
/// are added. It doubles with each request, because the file may have no room for the snapshot.
const REQUEST_US: u64 = 500_000;

/// How often the interval doubles at most.
const MAX_DOUBLINGS: usize = 7;

/// A replica that lacks no more entries than this after its repair may lead again.
const MAX_LAG_ENTRIES: usize = 1_000;

impl Replica {
    /// Returns true if some rows can't be read.
    pub(crate) fn is_damaged(&self) -> bool {
        self.repair.as_ref().is_some_and(|repair| !repair.catches_up)
    }

    /// Returns true if the state was replaced, and many entries have waited for that.
    pub(super) fn catches_up(&self) -> bool {
        self.repair.as_ref().is_some_and(|repair| repair.catches_up)
    }

    /// Returns true if entries are not applied, because a snapshot is to replace the state.
    pub(super) fn awaits_snapshot(&self) -> bool {
        let applies = self.config.planted.is(TestFault::InstallOlderState);
        self.is_damaged() && self.group.accepts_state() && !applies
    }

    /// Returns true if the next committed entry can't be applied for now.
    pub(super) fn is_blocked(&self) -> bool {
        let next_index = self.committed.front().map(|entry| entry.index);
        let blocked_index = self.repair.as_ref().and_then(|repair| repair.blocked_index);
        self.awaits_snapshot() || next_index.is_some() && next_index == blocked_index
    }

    /// Returns the index up to which this replica needs no snapshot.
    pub(super) fn known_index(&self) -> u64 {
        if self.is_damaged() && self.config.planted.is(TestFault::InstallOlderState) {
            0
        } else if self.is_damaged() {
            self.applied.index.saturating_sub(1)
        } else {
            self.group.commit_index()
        }
    }

    /// Handles that rows can't be read which something waits for.
    pub(super) fn load_failed(&mut self, damaged: Damaged, waiter: &Waiter, turn: &mut Turn<'_>) {
        self.begin_repair(damaged, turn);
        let (has_others, rejection) = (self.has_others(), self.rejection_for_damage());
        let repair = self.repair.as_mut().expect("it was begun");
        match waiter {
            Waiter::Read(PendingRead { origin, .. }) | Waiter::LockedScan(origin, ..) => {
                turn.reject(*origin, rejection);
            }
            Waiter::Entry if has_others => {
                repair.blocked_index = self.committed.front().map(|entry| entry.index);
            }
            Waiter::Entry => self.applied.doubts.lacks_rows = true,
            Waiter::Commit(ticket) => {
                if let Some(commit) = self.loads.commits.remove(*ticket) {
                    turn.reject(commit.origin, rejection);
                }
            }
            Waiter::Snapshot(to) => self.snapshots.end_sending_to(*to),
            Waiter::Comparison => self.comparison.abandon(),
            Waiter::LaterEntry | Waiter::Memory => {}
        }
    }

    /// Stops applying entries before one that can't be decoded.
    pub(super) fn stop_before(&mut self, entry: UnreadableEntry, turn: &mut Turn<'_>) {
        let earlier = self.repair.take().filter(|repair| !repair.catches_up).unwrap_or_default();
        let blocked_index = Some(entry.index);
        self.repair = Some(Repair { blocked_index, is_unreadable: true, ..earlier });
        self.applied.engine.begin_repair();
        self.group.set_impaired(true);
        if self.has_others() {
            turn.effects.damage.push(Damage::Unreadable(entry));
        } else {
            turn.effects.stop = Some(entry.into());
        }
    }

    /// Refuses a new entry while the replica is stopped: the log would keep all of them.
    pub(super) fn check_not_stopped(&self) -> Result<(), Rejection> {
        let is_stopped = self.repair.as_ref().is_some_and(|repair| repair.is_unreadable);
        if is_stopped { Err(Rejection::NotServing { hint: None }) } else { Ok(()) }
    }

    /// Returns the answer to a read whose rows are damaged.
    pub(super) fn rejection_for_damage(&self) -> Rejection {
        if self.has_others() { Rejection::NotServing { hint: None } } else { Rejection::Damaged }
    }

    /// Handles damage of a table that may be obsolete by now. Nothing needs the rows of a table
    /// that the last checkpoint does not name.
    pub(super) fn repair_if_named(&mut self, damaged: Damaged, turn: &mut Turn<'_>) {
        match self.engine().use_of(damaged.slot) {
            SlotUse::Obsolete => {}
            SlotUse::History if !self.has_others() => {
                if self.applied.engine.drop_damaged_history(damaged.slot) {
                    turn.metrics.damaged_tables += 1;
                    turn.effects.damage.push(Damage::Found(self.damaged_table(damaged)));
                }
            }
            SlotUse::Rows | SlotUse::History => self.begin_repair(damaged, turn),
        }
    }

    /// Handles that a flush needs rows which can't be read.
    pub(super) fn flush_failed(&mut self, damaged: Damaged, turn: &mut Turn<'_>) {
        self.begin_repair(damaged, turn);
        if self.applied.engine.stop_compacting() {
            self.snapshots.checkpoint = None;
        }
    }

    /// Begins to repair this replica, unless that is in progress.
    fn begin_repair(&mut self, damaged: Damaged, turn: &mut Turn<'_>) {
        self.engine().retire(damaged.slot, turn.disk);
        if !self.is_damaged() {
            self.mark_damaged(self.damaged_table(damaged), turn);
        }
    }

    /// Records that the file lacks a table, and that this replica must be repaired.
    ///
    /// # Errors
    ///
    /// The table if no other replica has the data.
    pub(crate) fn lacks_table(
        &mut self,
        slot: u32,
        turn: &mut Turn<'_>,
    ) -> Result<(), DamagedTable> {
        let what = "the file has no such slot";
        let damaged = self.damaged_table(Damaged { slot, what });
        if !self.has_others() {
            return Err(damaged);
        }
        self.mark_damaged(damaged, turn);
        Ok(())
    }

    fn mark_damaged(&mut self, damaged: DamagedTable, turn: &mut Turn<'_>) {
        turn.metrics.damaged_tables += 1;
        turn.effects.damage.push(Damage::Found(damaged));
        self.applied.engine.begin_repair();
        self.repair = Some(Repair { slot: Some(damaged.slot), ..Repair::default() });
        self.group.set_impaired(true);
    }

    /// Returns true if the range has other replicas, or will have. After a start, the log may know
    /// more of them than the range map.
    pub(super) fn has_others(&self) -> bool {
        let (members, _) = self.group.members();
        let mut all = members.iter().chain(&self.descriptor.placement.replicas);
        all.any(|replica| *replica != self.config.me)
    }

    fn damaged_table(&self, Damaged { slot, what }: Damaged) -> DamagedTable {
        DamagedTable { range: self.descriptor.range, slot, what }
    }

    /// Requests a snapshot of the other replicas in turn, until one arrives.
    pub(super) fn tick_repair(&mut self, turn: &mut Turn<'_>) {
        if self.is_damaged() && self.is_blocked() {
            // Reads of the latest state would wait for entries.
            for PendingRead { origin, .. } in self.reads.take_uncommitted(self.applied.index) {
                turn.reject(origin, Rejection::NotServing { hint: None });
            }
        }
        let has_others = self.repair.is_some() && self.has_others();
        let Some(repair) = &mut self.repair else { return };
        let is_over = if repair.catches_up {
            self.committed.len() <= MAX_LAG_ENTRIES
        } else {
            // Without another replica, only a delete of all its rows ends the damage.
            !has_others && !repair.slot.is_some_and(|slot| self.applied.engine.reads_slot(slot))
        };
        if is_over {
            self.repair = None;
            self.applied.engine.end_repair();
            self.group.set_impaired(false);
            if !has_others {
                self.applied.engine.flush_kept_changes();
            }
        }
        let Some(repair) = self.repair.as_mut().filter(|repair| !repair.catches_up) else { return };
        // The protocol is another one after a change of the replication mode.
        self.group.set_impaired(true);
        let is_arriving = self.snapshots.is_receiving() || self.snapshots.is_taking_checkpoint();
        let now_us = turn.now.monotonic_us;
        if is_arriving || now_us < repair.request_due_us || !self.group.accepts_state() {
            return;
        }
        let (mut others, _) = self.group.members();
        others.retain(|other| *other != self.config.me);
        if others.is_empty() {
            return;
        }
        let to = others[repair.requests % others.len()];
        let interval_us = REQUEST_US << repair.requests.min(MAX_DOUBLINGS);
        repair.requests += 1;
        repair.request_due_us = now_us + interval_us + 2 * self.config.round_trip_us;
        let applied_index = self.applied.index + u64::from(repair.is_unreadable);
        self.send_snapshot(to, SnapshotMessage::Wanted { applied_index }, After::Nothing);
    }

    /// Sends a snapshot to a replica that can't read all of its rows, if this one is as advanced.
    /// Otherwise, or if some rows can't be read here either, the replica asks another one later.
    pub(super) fn snapshot_wanted(
        &mut self,
        from: PeerAddress,
        applied_index: u64,
        turn: &Turn<'_>,
    ) {
        if self.descriptor.placement.contains(from) && self.applied.index >= applied_index {
            self.send_snapshots(vec![from], turn);
        }
    }

    /// Records that the state was replaced.
    pub(super) fn state_was_replaced(&mut self, turn: &mut Turn<'_>) {
        if self.is_damaged() {
            self.repair = Some(Repair { catches_up: true, ..Repair::default() });
            turn.effects.damage.push(Damage::Repaired(self.descriptor.range));
        }
    }
}
