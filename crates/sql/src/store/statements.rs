//! One statement within a try: its snapshot at `READ COMMITTED`, and its repetition.
//!
//! A replay gives up all locks. So a statement runs again alone if it has met a changed row, or a
//! descriptor that is newer than the try's catalog.
//!
//! Invariants:
//! - The try's catalog was current before the snapshot that a statement reads.
//! - A try takes a newer catalog only if each object that its earlier statements have used is the
//!   same there.

use palisade_sql_plan::{logical::LogicalPlan, settings::Isolation};
use palisade_sql_values::error::{Code, Error, Result};

use super::{
    databases::{Fault, Store, version_bytes},
    errors::{of_client, with_holder},
    guards::Guards,
    transaction::{Access, ReadSet, ReadSetCheck, StatementSnapshot, Transaction},
};
use crate::activity::Activity;

impl Transaction {
    /// Begins a try of a statement, which [`Transaction::end_statement`] ends. A lone one that is
    /// serializable runs again only with its transaction.
    pub(crate) fn begin_statement(
        &mut self,
        plan: &LogicalPlan,
        isolation: Isolation,
        is_lone: bool,
    ) {
        assert!(self.statement_mark.is_none(), "the statement before it has ended");
        if isolation == Isolation::ReadCommitted && self.past_us.is_none() {
            self.take_new_snapshot(plan);
        } else if is_lone {
            return self.rely_on(&plan.guards, plan.reads_catalog);
        }
        self.savepoint();
        self.statement_mark = Some(self.guards.mark());
        self.rely_on(&plan.guards, plan.reads_catalog);
    }

    /// DDL locks what it reads at each level.
    fn take_new_snapshot(&mut self, plan: &LogicalPlan) {
        if let Access::Snapshot(snapshot) = &mut self.access {
            if !self.store.planted.is(Fault::ReusedSnapshot) {
                *snapshot = self.store.client.snapshot();
            }
            (self.read_set, self.guards) = (ReadSet::default(), Guards::default());
            if !plan.needs_locks {
                return;
            }
        }
        if !plan.is_ddl() {
            let guards = (!plan.needs_locks).then(Guards::default);
            self.statement_snapshot = Some(Box::new(StatementSnapshot {
                snapshot: self.store.client.snapshot(),
                guards,
            }));
        }
    }

    /// Makes the rest of the statement read the newest values, under locks.
    pub(crate) fn lock_further_reads(&mut self) {
        if !self.store.planted.is(Fault::UnlockedCheck) {
            self.statement_snapshot = None;
        }
    }

    /// Keeps the writes of the statement, or takes them back. Its locks stay.
    pub(crate) fn end_statement(&mut self, rolls_back: bool) {
        (self.statement_snapshot, self.is_in_ddl) = (None, false);
        let Some(mark) = self.statement_mark.take() else { return };
        let depth = self.savepoints.len() - 1;
        if rolls_back {
            self.unwind(depth, true);
            self.guards.roll_back(mark);
        }
        self.unwind(depth, false);
    }

    /// Takes back a statement whose future was dropped, or that has stopped waiting. Adds to its
    /// error whom it has waited for. Also returns false if the try can't continue.
    pub(crate) fn interrupt_statement(&mut self, error: Error) -> (Error, bool) {
        let is_whole = self.statement_mark.is_some();
        if self.read_set_check == ReadSetCheck::Begun {
            self.read_set_check = ReadSetCheck::Due;
        }
        self.end_statement(true);
        let may_continue = match &mut self.access {
            Access::Locking(tx) => tx.withdraw_pending(),
            Access::Snapshot(_) => true,
            Access::Blind(_) => false,
        };
        (
            with_holder(error, self.waiter.holder.take()),
            is_whole && may_continue && !self.has_ended(),
        )
    }

    /// Adds the holder to the error of a statement that has stopped waiting for an advisory lock.
    pub(crate) async fn name_advisory_holder(&self, error: Error, own: &Activity) -> Error {
        let awaited = self.waiter.awaited_lock.take();
        // That of a deadlock names it already.
        let Some(name) = awaited.filter(|_| error.code != Code::DeadlockDetected) else {
            return error;
        };
        let holder = Box::pin(self.store.advisory_holder(own, (self.catalog.keys.0, name))).await;
        with_holder(error, holder)
    }

    /// Takes a newer catalog between two statements. Returns false if only a replay can do that.
    pub(crate) async fn renew_catalog(&mut self, isolation: Isolation) -> Result<bool> {
        if self.past_us.is_some() || self.has_unbound_statement {
            return Ok(false);
        }
        let mut newer = self.store.current(self.base_catalog()).await?;
        if let (Access::Snapshot(snapshot), Isolation::Serializable) = (&self.access, isolation) {
            let version = snapshot.get(newer.keys.version()).await.map_err(of_client)?;
            match version.map(|row| row.value) {
                Some(version) if version == version_bytes(newer.version) => {}
                Some(version) if version == version_bytes(self.catalog.version) => {
                    return Ok(false);
                }
                _ => newer = Store::load(&self.catalog, snapshot).await?,
            }
        }
        Ok(newer.version != self.base_catalog().version && self.rebase(newer))
    }
}
