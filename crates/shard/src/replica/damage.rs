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

use palisade_base::Planted;
use palisade_replication::After;
use palisade_storage::{Damaged, RepairStep, SlotKind};
use palisade_wire::Rejection;

use super::member::Member;
use crate::{
    TestFault,
    config::{DamagedTable, UnreadableEntry},
    group::Group,
    protocol::messages::SnapshotMessage,
    turn::{Damage, Turn},
};

/// Interval between the first two requests for a snapshot, in microseconds. Two network round trips
/// are added. It doubles with each request, because the file may have no room for the snapshot.
const REQUEST_US: u64 = 500_000;

/// How often the interval doubles at most.
const MAX_DOUBLINGS: usize = 7;

/// A replica that lacks no more commands than this after its repair may lead again.
const MAX_LAG_COMMANDS: usize = 1_000;

/// The repair of a replica that can't read all of its rows, or can't decode an entry.
#[derive(Debug)]
pub(super) struct Repair {
    /// Set while some rows can't be read, and until this replica has caught up after that.
    progress: Option<Progress>,
    planted: Planted<TestFault>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The slot of the damaged table that was found first. `None` if an entry can't be decoded.
    slot: Option<u32>,
    /// True once another state is installed. The entries that have waited follow.
    catches_up: bool,
    /// Index of an entry that needs a row which can't be read, or that can't be decoded.
    blocked_index: Option<u64>,
    /// True if that entry can't be decoded. Only a state that includes it is of use then.
    is_unreadable: bool,
    /// Number of snapshots that were requested.
    requests: usize,
    request_due_us: u64,
}

impl Repair {
    pub(super) fn new(planted: Planted<TestFault>) -> Self {
        Self { progress: None, planted }
    }

    /// Returns true from when damage is found until this replica has caught up.
    pub(super) fn is_in_progress(&self) -> bool {
        self.progress.is_some()
    }

    /// Returns true if entries are not applied, because a snapshot is to replace the state.
    pub(super) fn awaits_snapshot(&self, group: &Group) -> bool {
        let applies = self.planted.is(TestFault::InstallOlderState);
        self.is_damaged() && group.accepts_state() && !applies
    }

    /// Returns true if the entry at `index` needs a row that can't be read, or can't be decoded.
    pub(super) fn blocks(&self, index: u64) -> bool {
        self.progress.as_ref().is_some_and(|repair| repair.blocked_index == Some(index))
    }

    /// Records that the next committed entry, at `index`, needs a row that can't be read.
    pub(super) fn entry_lacks_row(
        &mut self,
        index: Option<u64>,
        damaged: Damaged,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        self.begin_repair(damaged, member, turn);
        if member.has_others() {
            self.progress.as_mut().expect("it was begun").blocked_index = index;
        } else {
            member.applied.poisoned.lacks_rows = true;
        }
    }

    /// Returns true if some rows can't be read.
    pub(super) fn is_damaged(&self) -> bool {
        self.progress.as_ref().is_some_and(|repair| !repair.catches_up)
    }

    /// Returns true if the state was replaced, and many entries have waited for that.
    pub(super) fn catches_up(&self) -> bool {
        self.progress.as_ref().is_some_and(|repair| repair.catches_up)
    }

    /// Returns the index up to which this replica needs no snapshot.
    pub(super) fn known_index(&self, member: &Member<'_>) -> u64 {
        if self.is_damaged() && self.planted.is(TestFault::InstallOlderState) {
            0
        } else if self.is_damaged() {
            member.applied.index.saturating_sub(1)
        } else {
            member.group.commit_index()
        }
    }

    /// Stops applying entries before one that can't be decoded.
    pub(super) fn stop_before(
        &mut self,
        entry: UnreadableEntry,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        let earlier = self.progress.take().filter(|repair| !repair.catches_up).unwrap_or_default();
        let blocked_index = Some(entry.index);
        self.progress = Some(Progress { blocked_index, is_unreadable: true, ..earlier });
        member.applied.engine.repair(RepairStep::Begin);
        member.group.set_impaired(true);
        if member.has_others() {
            turn.effects.notices().damage.push(Damage::Unreadable(entry));
        } else {
            turn.effects.notices().stop = Some(entry.into());
        }
    }

    /// Refuses a new entry while the replica is stopped: the log would keep all of them.
    pub(super) fn check_not_stopped(&self) -> Result<(), Rejection> {
        let is_stopped = self.progress.as_ref().is_some_and(|repair| repair.is_unreadable);
        if is_stopped { Err(Rejection::NotServing { hint: None }) } else { Ok(()) }
    }

    /// Handles damage of a table that may be obsolete by now. Nothing needs the rows of a table
    /// that the last checkpoint does not name.
    pub(super) fn repair_if_named(
        &mut self,
        damaged: Damaged,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        let is_in = |kind| member.applied.engine.slots(kind).any(|slot| slot == damaged.slot);
        if !is_in(SlotKind::Listed) {
            return;
        }
        if member.has_others() || is_in(SlotKind::Rows) {
            self.begin_repair(damaged, member, turn);
        } else if !member.applied.engine.jobs().drops_damaged_history {
            member.applied.engine.repair(RepairStep::DropHistory(damaged.slot));
            turn.metrics.damaged_tables += 1;
            turn.effects.notices().damage.push(Damage::Found(member.damaged_table(damaged)));
        }
    }

    /// Begins to repair this replica, unless that is in progress.
    pub(super) fn begin_repair(
        &mut self,
        damaged: Damaged,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        member.applied.engine.repair(RepairStep::Retire(damaged.slot, turn.disk));
        if !self.is_damaged() {
            self.mark_damaged(member.damaged_table(damaged), member, turn);
        }
    }

    /// Records that the file lacks a table, and that this replica must be repaired.
    ///
    /// # Errors
    ///
    /// The table if no other replica has the data.
    pub(super) fn lacks_table(
        &mut self,
        slot: u32,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), DamagedTable> {
        let what = "the file has no such slot";
        let damaged = member.damaged_table(Damaged { slot, what });
        if !member.has_others() {
            return Err(damaged);
        }
        self.mark_damaged(damaged, member, turn);
        Ok(())
    }

    fn mark_damaged(
        &mut self,
        damaged: DamagedTable,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        turn.metrics.damaged_tables += 1;
        turn.effects.notices().damage.push(Damage::Found(damaged));
        member.applied.engine.repair(RepairStep::Begin);
        self.progress = Some(Progress { slot: Some(damaged.slot), ..Progress::default() });
        member.group.set_impaired(true);
    }

    /// Requests a snapshot of the other replicas in turn, until one arrives. Ends the repair once
    /// few committed commands, `lag_commands`, are left to apply.
    pub(super) fn tick(
        &mut self,
        lag_commands: usize,
        is_arriving: bool,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        let has_others = self.progress.is_some() && member.has_others();
        let Some(repair) = &mut self.progress else { return };
        let is_over = if repair.catches_up {
            lag_commands <= MAX_LAG_COMMANDS
        } else {
            // Without another replica, only a delete of all its rows ends the damage.
            let mut readable = member.applied.engine.slots(SlotKind::Readable);
            !has_others && !readable.any(|slot| Some(slot) == repair.slot)
        };
        if is_over {
            self.progress = None;
            member.applied.engine.repair(RepairStep::End);
            member.group.set_impaired(false);
            if !has_others {
                member.applied.engine.repair(RepairStep::FlushKeptChanges);
            }
        }
        let Some(repair) = self.progress.as_mut().filter(|repair| !repair.catches_up) else {
            return;
        };
        // The protocol is another one after a change of the replication mode.
        member.group.set_impaired(true);
        let now_us = turn.now.monotonic_us;
        if is_arriving || now_us < repair.request_due_us || !member.group.accepts_state() {
            return;
        }
        let (mut others, _) = member.group.members();
        others.retain(|other| *other != member.config.me);
        if others.is_empty() {
            return;
        }
        let to = others[repair.requests % others.len()];
        let interval_us = REQUEST_US << repair.requests.min(MAX_DOUBLINGS);
        repair.requests += 1;
        repair.request_due_us = now_us + interval_us + 2 * member.config.round_trip_us;
        let applied_index = member.applied.index + u64::from(repair.is_unreadable);
        member.send_snapshot(to, SnapshotMessage::Wanted { applied_index }, After::Nothing);
    }

    /// Records that the state was replaced.
    pub(super) fn state_was_replaced(&mut self, member: &Member<'_>, turn: &mut Turn<'_>) {
        if self.is_damaged() {
            self.progress = Some(Progress { catches_up: true, ..Progress::default() });
            turn.effects.notices().damage.push(Damage::Repaired(member.descriptor.range));
        }
    }
}
