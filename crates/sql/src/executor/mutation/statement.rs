//! The order of the writes of a statement, with those in its `WITH`.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use palisade_sql_plan::logical::{Action, CteWrite};
use palisade_sql_values::error::Result;

use super::{
    nested::Nested,
    pipeline::{Pipeline, Write, Written},
    write_set::WriteSet,
};
use crate::executor::execution::{Demand, Execution};

impl Execution<'_> {
    /// Runs a statement that writes, with its foreign keys.
    pub(crate) fn modify(&self) -> LocalBoxFuture<'_, Result<Written>> {
        Box::pin(async move {
            let mut sets = Vec::new();
            let answer = self.collect(&mut sets).await?;
            let transaction = &mut **self.transaction.borrow_mut();
            if !sets.is_empty() {
                WriteSet::apply(&mut sets, transaction).await?;
            }
            self.increments.iter().try_for_each(|row| transaction.increment(row))?;
            let events = Vec::from_iter(sets.into_iter().flat_map(|it| it.events));
            if !events.is_empty() {
                let mut effects = self.effects.borrow_mut();
                Box::pin(
                    Nested::new(self.namespace, transaction, effects.nested()).enforce(events),
                )
                .await?;
            }
            Ok(answer)
        })
    }

    /// Runs a statement, and drops its rows.
    pub(crate) async fn run_without_output(&self) -> Result<()> {
        if self.plan.logical.scans > 1 {
            self.read_early_nodes().await?;
        }
        let (Action::Rows { node, columns }, []) =
            (&self.plan.trees.action, &self.plan.trees.cte_writes[..])
        else {
            return self.modify().await.map(drop);
        };
        let mut rows = self.open_rows(node, Demand::ALL);
        while rows.next().await? {
            self.eval_all(columns).await?;
        }
        Ok(())
    }

    /// Runs all parts of a statement, and leaves a write set for each table that it writes.
    pub(super) async fn collect<'x>(&'x self, sets: &mut Vec<WriteSet<'x>>) -> Result<Written> {
        for CteWrite { number, write } in self.plan.trees.cte_writes(true) {
            let Written { rows, .. } = self.write(write, sets).await?;
            Box::pin(self.supply_cte(*number, rows)).await?;
        }
        let answer = match &self.plan.trees.action {
            Action::Write(write) => self.write(write, sets).await,
            Action::Rows { node, columns: exprs } => {
                let (mut rows, mut all, mut memory) =
                    (self.open_rows(node, Demand::ALL), Vec::new(), self.memory());
                while rows.next().await? {
                    all.push(memory.hold(self.eval_all(exprs).await?)?);
                }
                Ok(Written { count: all.len() as u64, rows: all })
            }
            Action::Ddl(_) | Action::CreateTable(_) | Action::Nothing => {
                unreachable!("it has no rows")
            }
        }?;
        if self.plan.trees.cte_writes.len() > 1 {
            let late = self.plan.trees.cte_writes(false).rev().map(|cte| &cte.write);
            let reading = late.filter(|write| !self.is_left_to_commit(write));
            Box::pin(self.read_ahead(reading.map(|write| &*write.source))).await?;
        }
        // This is the order of PostgreSQL.
        for CteWrite { write, .. } in self.plan.trees.cte_writes(false).rev() {
            self.write(write, sets).await?;
        }
        Ok(answer)
    }

    fn is_left_to_commit(&self, write: &Write) -> bool {
        self.increments.iter().any(|row| row.source_id == write.source.id)
    }

    async fn write<'x>(
        &'x self,
        write: &'x Write,
        sets: &mut Vec<WriteSet<'x>>,
    ) -> Result<Written> {
        if self.is_left_to_commit(write) {
            return Ok(Written { count: 1, rows: Vec::new() });
        }
        let known =
            sets.iter().position(|it| it.target.table.object.id == write.target.table.object.id);
        let at = known.unwrap_or(sets.len());
        sets.extend(known.is_none().then(|| WriteSet::new(&write.target, self.namespace)));
        let mut pipeline = Pipeline::new(self, write, &mut sets[at]);
        let (mut rows, mut proposed, mut memory) =
            (self.open_rows(&write.source, Demand::ALL), Vec::new(), self.memory());
        while rows.next().await? {
            let old_key = write
                .has_old_rows
                .then(|| Bytes::copy_from_slice(self.slots.borrow()[write.slots.end].bytes()));
            // A join may find a row several times.
            if old_key.as_ref().is_some_and(|key| pipeline.set.has_changed(key)) {
                continue;
            }
            let new = match &write.new_row {
                Some(values) => Some(pipeline.new_row(values).await?),
                None => None,
            };
            match new {
                Some(row) if write.on_conflict.is_some() => proposed.push(memory.hold(row)?),
                new => pipeline.change(old_key, new.as_deref()).await?,
            }
        }
        if let Some(clause) = &write.on_conflict {
            Box::pin(pipeline.upsert(clause, &proposed)).await?;
        }
        Ok(pipeline.finish())
    }
}
