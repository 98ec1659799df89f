//! Statements that DDL and foreign keys run as a part of their own statement.
//!
//! They lock what they read at each isolation level, so that constraints hold.

use palisade_sql_plan::{
    binder::bind_over_keys, catalog::Namespace, plan::Plan, settings::Isolation,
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
use crate::store::Transaction;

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

    fn execution<'x>(&'x mut self, plan: &'x Plan) -> Result<Execution<'x>> {
        self.transaction.rely_on(&plan.guards, plan.reads_catalog);
        plan.failure.clone().map_or(Ok(()), Err)?;
        let inputs = Inputs { started_us: self.namespace.now_us, ..Inputs::default() };
        Ok(Execution::new(plan, &self.namespace, self.transaction, self.effects.nested(), inputs))
    }

    /// Runs a statement that may [read some keys](bind_over_keys). Returns its rows and its events.
    pub(super) async fn run(
        &mut self,
        text: &str,
        types: &[Type],
        keys: Vec<Row>,
    ) -> Result<(Vec<Row>, KeyEvents)> {
        let plan = bind_over_keys(text, types, &self.namespace)?;
        let execution = self.execution(&plan)?;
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
    pub(crate) async fn replace_rows(&mut self, plan: &Plan) -> Result<()> {
        let execution = self.execution(plan)?;
        let mut batches = Vec::new();
        if execution.collect(&mut batches).await?.0 > 0 {
            let mut transaction = execution.transaction.borrow_mut();
            transaction.clear_table(batches[0].target.table.object.id).await?;
            Batch::apply(&mut batches, &mut transaction).await?;
        }
        Ok(())
    }
}
