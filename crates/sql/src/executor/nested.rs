//! Statements that DDL and foreign keys run as a part of their own statement.
//!
//! They lock what they read at each isolation level, so that constraints hold.

use std::rc::Rc;

use palisade_sql_plan::{
    binder::bind_over_keys, catalog::Namespace, logical::LogicalPlan, physical::Plan,
    settings::Isolation,
};
use palisade_sql_values::{
    error::Result,
    types::{Row, Type},
};

use super::{
    batch::{Batch, KeyEvents},
    execution::{Execution, Inputs},
    session_values::Effects,
};
use crate::{
    planning::Plans,
    store::{RowChanges, Transaction},
};

pub(crate) struct Nested<'a> {
    pub(super) namespace: Namespace,
    pub(super) transaction: &'a mut Transaction,
    effects: Effects<'a>,
}

impl<'a> Nested<'a> {
    pub(crate) fn new(
        outer: &Namespace,
        transaction: &'a mut Transaction,
        effects: Effects<'a>,
    ) -> Self {
        transaction.lock_further_reads();
        let (catalog, isolation) = (transaction.catalog.clone(), Isolation::Serializable);
        Self { namespace: Namespace { catalog, isolation, ..outer.clone() }, transaction, effects }
    }

    async fn plan(&mut self, logical: LogicalPlan) -> Result<Rc<Plan>> {
        self.transaction.rely_on(&logical.guards, logical.reads_catalog);
        // It locks what it reads, even if it is the first statement to lock.
        let logical = LogicalPlan { needs_locks: true, ..logical };
        Plans::of_one_run(logical, &self.namespace, self.transaction, &[]).await
    }

    fn execution<'x>(&'x mut self, plan: &'x Plan) -> Execution<'x> {
        let inputs = Inputs { started_us: self.namespace.now_us, ..Inputs::default() };
        Execution::new(plan, &self.namespace, self.transaction, self.effects.nested(), inputs)
    }

    /// Runs a statement that may [read some keys](bind_over_keys). Returns its rows and its events.
    pub(super) async fn run(
        &mut self,
        text: &str,
        types: &[Type],
        keys: Vec<Row>,
    ) -> Result<(Vec<Row>, KeyEvents)> {
        let plan = self.plan(bind_over_keys(text, types, &self.namespace)?).await?;
        let execution = self.execution(&plan);
        execution.caches.borrow_mut().ctes.insert(0, keys.into());
        let mut batches = Vec::new();
        let (_, rows) = execution.collect(&mut batches).await?;
        if !batches.is_empty() {
            Batch::apply(&mut batches, &mut execution.transaction.borrow_mut()).await?;
        }
        Ok((rows, batches.pop().map(|it| it.events).unwrap_or_default()))
    }

    pub(crate) async fn first_row(&mut self, query: &str) -> Result<Option<Row>> {
        Ok(self.run(&format!("{query} LIMIT 1"), &[], Vec::new()).await?.0.pop())
    }

    /// Replaces all rows of a table by those that a plan inserts. Checks no foreign key.
    pub(crate) async fn replace_rows(&mut self, logical: LogicalPlan) -> Result<()> {
        let plan = self.plan(logical).await?;
        let execution = self.execution(&plan);
        let mut batches = Vec::new();
        let (count, _) = execution.collect(&mut batches).await?;
        if count > 0 {
            let (mut transaction, table) =
                (execution.transaction.borrow_mut(), batches[0].target.table.object.id);
            transaction.clear_table(table).await?;
            let changes = RowChanges { added: count as i64, changed: count, has_cleared: false };
            transaction.count_changes(table, changes);
            Batch::apply(&mut batches, &mut transaction).await?;
        }
        Ok(())
    }
}
