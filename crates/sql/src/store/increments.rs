//! The updates that a try leaves to its commit, without locking their rows. See
//! `docs/design/increments.md`.
//!
//! Invariants:
//! - An `UPDATE 1` that a client has seen is confirmed before its transaction commits: by that
//!   commit, or by a locked read. So no savepoint precedes it, and no DDL follows it unconfirmed.
//! - A transaction of several statements locks such rows before any later row. So its locks keep
//!   the order of its statements, on which a program relies to avoid deadlocks.
//! - No increment precedes the check of a [read set](super::read_set).
//! - The try after a failed one locks all rows.

use bytes::Bytes;
use palisade_sql_plan::{
    catalog::{Index, Oid},
    expr::Evaluation,
    logical::{Action, LogicalPlan},
    physical::{IncrementPlan, Plan},
    settings::Isolation,
};
use palisade_sql_values::error::Result;
use palisade_wire::{Commit, Increment};

use super::{
    databases::Fault,
    errors::of_client,
    statistics::RowChanges,
    transaction::{Access, Shortcut, Transaction},
};

/// An increment with its values.
pub(crate) struct RowIncrement {
    /// See [`IncrementPlan::source_id`].
    pub(crate) source_id: usize,
    table: Oid,
    key: Bytes,
    increment: Increment,
}

/// How a statement treats the rows that it only adds to.
#[derive(Default)]
pub(crate) struct Increments {
    /// Those that it leaves to the commit.
    pub(crate) unlocked: Vec<RowIncrement>,
    /// The row that it locks, and would leave to the commit if it were contended.
    pub(crate) watched: Option<Bytes>,
}

impl Transaction {
    /// Decides about the increments of a statement in its first try.
    pub(crate) fn choose_increments(
        &self,
        plan: &Plan,
        evaluation: &Evaluation<'_>,
        is_lone: bool,
    ) -> Increments {
        if !self.store.has_patient_locks() || plan.logical.explain.is_some() {
            return Increments::default();
        }
        let is_serializable = evaluation.namespace.isolation == Isolation::Serializable;
        // At `READ COMMITTED`, the commit could find a row that the statement's snapshot lacks.
        if is_lone && (is_serializable || plan.trees.cte_writes.is_empty()) {
            let last_first = plan.increments.iter().rev();
            let mut unlocked =
                Vec::from_iter(last_first.map_while(|own| self.lone(own, evaluation)));
            unlocked.reverse();
            return Increments { unlocked, watched: None };
        }
        let ([own], []) = (&plan.increments[..], &plan.trees.cte_writes[..]) else {
            return Increments::default();
        };
        let may_answer_early = !own.is_checked && self.may_answer_early(is_serializable);
        let Some(key) = may_answer_early.then(|| own.key(evaluation)).flatten() else {
            return Increments::default();
        };
        let is_written = matches!(&self.access, Access::Locking(tx) if tx.has_written(&key));
        if is_written || self.has_unlocked_reads() || !self.is_hot(&key) {
            return Increments { unlocked: Vec::new(), watched: Some(key) };
        }
        Increments { unlocked: Vec::from_iter(bind(own, key, evaluation)), watched: None }
    }

    fn lone(&self, plan: &IncrementPlan, evaluation: &Evaluation<'_>) -> Option<RowIncrement> {
        let key = plan.key(evaluation)?;
        let must_lock = self.store.hot_rows.take_penalty(plan.target.table.object.id);
        if must_lock { None } else { bind(plan, key, evaluation) }
    }

    /// Returns true if the present statement may answer `UPDATE 1` before that is certain. Its own
    /// savepoint ends with it.
    fn may_answer_early(&self, is_serializable: bool) -> bool {
        let is_planted = |fault| self.store.planted.is(fault);
        (is_serializable || is_planted(Fault::UnlockedAtReadCommitted))
            && (self.savepoints.len() == 1 || is_planted(Fault::IncrementInSavepoint))
            && !self.has_own_catalog()
    }

    /// Their comparison with the newest rows would see the increment.
    fn has_unlocked_reads(&self) -> bool {
        (self.read_set.is_incomplete || self.read_set.len() > 0)
            && !self.store.planted.is(Fault::IncrementBeforeReadSet)
    }

    /// Returns true if the row with a key was lately contended.
    pub(crate) fn is_hot(&self, key: &[u8]) -> bool {
        self.store.hot_rows.is_hot(key, self.store.environment.now())
    }

    /// Notes whether the lock of a [watched](Increments::watched) row was contended.
    pub(crate) fn note_contention(&self, key: Bytes) {
        if matches!(&self.access, Access::Locking(tx) if tx.has_met_writer(&key)) {
            self.store.hot_rows.note_contention(key, self.store.environment.now());
        }
    }

    /// Leaves an increment to the commit.
    pub(crate) fn increment(&mut self, row: &RowIncrement) -> Result<()> {
        let (table, key, increment) = (row.table, row.key.clone(), row.increment.clone());
        self.rely_on(&[table], false);
        self.count_changes(table, RowChanges { added: 0, changed: 1, has_cleared: false });
        self.incremented.push((table, key.clone()));
        if self.shortcut == Some(Shortcut::BlindIncrement) {
            self.leave_snapshot(Access::Blind(Box::new(Commit::new().increment(key, increment))));
            return Ok(());
        }
        self.has_new_rows = true;
        self.count_key(key.len() + increment.as_bytes().len())?;
        let Access::Locking(tx) = &mut self.access else { unreachable!("its statement writes") };
        tx.increment(key, increment).map_err(of_client)
    }

    /// Returns true if it has left any row to its commit, even if it has locked that since.
    pub(crate) fn has_increments(&self) -> bool {
        !self.incremented.is_empty()
    }

    /// Returns true if it has increments that must be locked before a statement.
    pub(crate) fn must_lock_increments(&self, plan: &LogicalPlan) -> bool {
        self.has_increments()
            && !is_insert_without_locks(plan)
            && !self.store.planted.is(Fault::IncrementLockedLate)
    }

    /// Locks the rows of its increments, in their order.
    pub(crate) async fn lock_increments(&mut self) -> Result<()> {
        self.wait_for(async |tx| tx.lock_increments().await).await
    }

    /// Makes the next statements lock the rows of its increments, because it has failed.
    pub(crate) fn distrust_increments(&self) {
        for (table, key) in &self.incremented {
            self.store.hot_rows.note_failure(*table, key);
        }
    }
}

fn bind(plan: &IncrementPlan, key: Bytes, evaluation: &Evaluation<'_>) -> Option<RowIncrement> {
    let (source_id, table) = (plan.source_id, plan.target.table.object.id);
    Some(RowIncrement { source_id, table, key, increment: plan.increment(evaluation)? })
}

/// Returns true for an insert that reads no key, not even for a constraint.
fn is_insert_without_locks(plan: &LogicalPlan) -> bool {
    let Action::Write(write) = &plan.trees.action else { return false };
    let table = &write.target.table.object;
    let is_constraint = |index: &Index| index.has_unique_entries() || index.is_checked_later();
    plan.scans == 0
        && plan.trees.cte_writes.is_empty()
        && !plan.locks_in_order
        && table.foreign_keys.is_empty()
        && !table.indexes.iter().any(is_constraint)
}
