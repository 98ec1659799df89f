//! What all sessions of a run share. It outlasts their processes.

use std::{
    cell::{Cell, RefCell},
    ops::AddAssign,
};

use palisade_replication::Planted;
use palisade_sql::Fault;

use super::{history::History, lock_model::LockModel};
use crate::{FaultKind, Parameters, Violation, parameters::stream};

/// What the sessions of a run have achieved. A test checks with these that its runs are not idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SqlCounts {
    /// Statements that have succeeded.
    pub statements: u64,
    /// Tries of transactions after their first one.
    pub replays: u64,
    /// Commits whose outcome has stayed unknown.
    pub unknown_outcomes: u64,
    /// Changes of the schema that have committed.
    pub schema_changes: u64,
    /// Comparisons of the indexes and the constraints with their tables.
    pub audits: u64,
    /// Statements that have failed with `40P01`.
    pub deadlocks: u64,
    /// Restores that have ended.
    pub restores: u64,
}

impl AddAssign for SqlCounts {
    fn add_assign(&mut self, other: Self) {
        self.statements += other.statements;
        self.replays += other.replays;
        self.unknown_outcomes += other.unknown_outcomes;
        self.schema_changes += other.schema_changes;
        self.audits += other.audits;
        self.deadlocks += other.deadlocks;
        self.restores += other.restores;
    }
}

pub(crate) struct Workload {
    /// The end of the faults. No session but the operator's begins a transaction after it.
    pub(super) end_us: u64,
    /// The average pause between two transactions of a session.
    pub(super) think_us: u64,
    /// Rows of `lists` that never change. In some runs they are so many that an index is built in
    /// several batches, and that a copy of the table is a large commit.
    pub(super) filler_rows: u64,
    /// True if the database is set to `READ COMMITTED`, so that sessions of both levels meet.
    pub(super) honours_isolation: bool,
    /// True if nothing may end a lock: the run has no fault, no cut and no restore.
    pub(crate) has_only_planned_changes: bool,
    /// True if some sessions add to contended rows.
    pub(crate) has_counters: bool,
    pub(super) lock_model: RefCell<LockModel>,
    pub(super) planted: Planted<Fault>,
    /// True if the run has the fault of a full disk.
    pub(super) has_full_disks: bool,
    /// How many more commits may be cut off until their outcome is unknown.
    pub(super) cut_commits_left: Cell<u8>,
    /// The tags of the children that no statement changes, as far as their inserts have begun.
    pub(super) lasting_tags: RefCell<Vec<u64>>,
    /// Advisory locks that were used often and freed, so that their stores may keep them.
    pub(super) freed_locks: RefCell<Vec<u64>>,
    pub(super) history: RefCell<History>,
    last_number: Cell<u64>,
    counts: RefCell<SqlCounts>,
    lines: RefCell<Vec<String>>,
    violation: RefCell<Option<Violation>>,
}

impl Workload {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "sql workload");
        let has_only_planned_changes = parameters.is_planned_sql();
        let cuts_commits = !has_only_planned_changes && random.u8(0..3) == 0;
        Self {
            has_only_planned_changes,
            has_counters: stream(parameters.seed, "counters").u8(..3) == 0,
            lock_model: RefCell::default(),
            end_us: parameters.fault_us,
            think_us: parameters.think_us,
            filler_rows: if random.u8(0..16) == 0 { 1_100 } else { 2 },
            planted: parameters.sql_fault,
            has_full_disks: parameters.faults.contains(&FaultKind::FullDisk),
            cut_commits_left: Cell::new(if cuts_commits { 2 } else { 0 }),
            honours_isolation: random.bool(),
            lasting_tags: RefCell::default(),
            freed_locks: RefCell::default(),
            history: RefCell::default(),
            last_number: Cell::new(0),
            counts: RefCell::default(),
            lines: RefCell::default(),
            violation: RefCell::default(),
        }
    }

    /// Returns a number that no earlier call has returned.
    pub(super) fn unique_number(&self) -> u64 {
        self.last_number.update(|number| number + 1);
        self.last_number.get()
    }

    pub(super) fn count(&self, update: impl FnOnce(&mut SqlCounts)) {
        update(&mut self.counts.borrow_mut());
    }

    pub(crate) fn counts(&self) -> SqlCounts {
        *self.counts.borrow()
    }

    pub(super) fn trace(&self, line: String) {
        self.lines.borrow_mut().push(line);
    }

    pub(crate) fn take_lines(&self) -> Vec<String> {
        self.lines.take()
    }

    /// Ends the run, unless an earlier violation does.
    pub(super) fn report(&self, invariant: &'static str, detail: String) {
        self.violation.borrow_mut().get_or_insert(Violation { invariant, detail });
    }

    pub(crate) fn take_violation(&self) -> Option<Violation> {
        self.violation.take()
    }

    pub(crate) fn check_history(&self) -> Result<(), Violation> {
        self.history.borrow().check()
    }
}
