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
    pipeline::Written,
    write_set::{KeyEvents, WriteSet},
};
use crate::{
    executor::{
        execution::{Execution, Inputs},
        session_values::Effects,
    },
    planning::{KeyStatement, Plans},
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

    /// Its reads take locks, even if it is the first statement to lock.
    fn prepare(&self, logical: LogicalPlan) -> Plans {
        let logical = LogicalPlan { needs_locks: true, ..logical };
        Plans::new(logical, &self.namespace, &self.transaction.store)
    }

    async fn plan(&mut self, plans: &Plans) -> Result<Rc<Plan>> {
        self.transaction.rely_on(&plans.logical.guards, plans.logical.reads_catalog);
        plans.for_run(&self.namespace, self.transaction, &[]).await
    }

    fn execution<'x>(&'x mut self, plan: &'x Plan) -> Execution<'x> {
        let inputs = Inputs { started_us: self.namespace.now_us, ..Inputs::default() };
        Execution::new(plan, &self.namespace, self.transaction, self.effects.nested(), inputs)
    }

    /// Runs a statement of a foreign key that [reads some keys](bind_over_keys) of some types. Its
    /// text is needed only if the session has not prepared it. Returns its rows and its events.
    pub(super) async fn run_for_keys(
        &mut self,
        statement: KeyStatement,
        text_and_types: impl FnOnce() -> (String, Vec<Type>),
        keys: Vec<Row>,
    ) -> Result<(Vec<Row>, KeyEvents)> {
        let plans = self.effects.session.key_plans.get(statement, &self.namespace, || {
            let (text, types) = text_and_types();
            Ok(self.prepare(bind_over_keys(&text, &types, &self.namespace)?))
        })?;
        self.run(&plans, keys).await
    }

    async fn run(&mut self, plans: &Plans, keys: Vec<Row>) -> Result<(Vec<Row>, KeyEvents)> {
        let plan = self.plan(plans).await?;
        let execution = self.execution(&plan);
        execution.supply_cte(0, keys).await?;
        let mut sets = Vec::new();
        let Written { rows, .. } = execution.collect(&mut sets).await?;
        if !sets.is_empty() {
            WriteSet::apply(&mut sets, &mut execution.transaction.borrow_mut()).await?;
        }
        Ok((rows, sets.pop().map(|it| it.events).unwrap_or_default()))
    }

    pub(crate) async fn first_row(&mut self, query: &str) -> Result<Option<Row>> {
        let plans =
            self.prepare(bind_over_keys(&format!("{query} LIMIT 1"), &[], &self.namespace)?);
        Ok(self.run(&plans, Vec::new()).await?.0.pop())
    }

    /// Replaces all rows of a table by those that a plan inserts. Checks no foreign key.
    pub(crate) async fn replace_rows(&mut self, logical: LogicalPlan) -> Result<()> {
        let plan = self.plan(&self.prepare(logical)).await?;
        let execution = self.execution(&plan);
        let mut sets = Vec::new();
        let Written { count, .. } = execution.collect(&mut sets).await?;
        if count > 0 {
            let (mut transaction, table) =
                (execution.transaction.borrow_mut(), sets[0].target.table.object.id);
            transaction.clear_table(table).await?;
            let changes = RowChanges { added: count as i64, changed: count, has_cleared: false };
            transaction.count_changes(table, changes);
            WriteSet::apply(&mut sets, &mut transaction).await?;
        }
        Ok(())
    }
}
