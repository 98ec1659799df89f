//! The plans of one bound statement.

use std::{cell::RefCell, rc::Rc};

use palisade_sql_plan::{
    catalog::{Namespace, rows::Table},
    logical::LogicalPlan,
    optimizer::{Optimized, Situation, optimize, tables_to_estimate},
    physical::Plan,
    rules::rewrite,
    settings::Isolation,
    statistics::Estimates,
};
use palisade_sql_values::{error::Result, types::Value};

use crate::store::{Fault, Store, Transaction};

/// The physical plans that a statement keeps. A further one displaces the oldest.
const MAX_PLANS: usize = 4;

/// A logical plan, with the physical plans that its executions have needed.
#[derive(Debug)]
pub(crate) struct Plans {
    pub(crate) logical: Rc<LogicalPlan>,
    /// Those whose statistics decide among the physical plans.
    tables: Vec<Table>,
    physical: RefCell<Vec<Optimized>>,
}

impl Plans {
    /// Takes a plan from the binder, and rewrites it.
    pub(crate) fn new(mut logical: LogicalPlan, namespace: &Namespace, store: &Store) -> Self {
        let fault = |fault| if let Fault::Rule(own) = fault { Some(own) } else { None };
        rewrite(&mut logical, namespace, store.planted.and_then(fault));
        let tables = tables_to_estimate(&logical);
        Self { logical: Rc::new(logical), tables, physical: RefCell::default() }
    }

    /// Returns the plan of a statement that runs once, or the error of one of its constants.
    pub(crate) async fn of_one_run(
        logical: LogicalPlan,
        namespace: &Namespace,
        transaction: &Transaction,
        parameters: &[Value],
    ) -> Result<Rc<Plan>> {
        let plans = Self::new(logical, namespace, &transaction.store);
        plans.logical.failure.clone().map_or(Ok(()), Err)?;
        Ok(Box::pin(plans.choose(namespace, transaction, parameters)).await)
    }

    /// Returns the plan that suits all executions, if there is one and it is known.
    pub(crate) fn only(&self) -> Option<Rc<Plan>> {
        self.physical
            .borrow()
            .first()
            .filter(|_| self.tables.is_empty())
            .map(|own| own.plan.clone())
    }

    /// Returns a plan that suits the present statistics and parameters.
    pub(crate) async fn choose(
        &self,
        namespace: &Namespace,
        transaction: &Transaction,
        parameters: &[Value],
    ) -> Rc<Plan> {
        let mut estimates = Estimates::new();
        for table in &self.tables {
            estimates.extend(transaction.estimate(table).await.map(|own| (table.object.id, own)));
        }
        let locks = self.logical.needs_locks || self.logical.is_write() || transaction.has_locks();
        let locks_reads = locks && namespace.isolation == Isolation::Serializable;
        let situation = Situation { namespace, estimates: &estimates, parameters, locks_reads };
        let mut known = self.physical.borrow_mut();
        if let Some(own) = known.iter().find(|own| own.suits(&situation)) {
            return own.plan.clone();
        }
        known.truncate(MAX_PLANS - 1);
        known.insert(0, optimize(&self.logical, &situation));
        known[0].plan.clone()
    }
}
