//! The plans of one bound statement, and those that a session keeps for its foreign keys.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use palisade_sql_plan::{
    catalog::{Namespace, Oid, rows::Table},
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

/// The statements of foreign keys that a session keeps. A further one displaces all.
const MAX_KEY_STATEMENTS: usize = 128;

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
        plans.for_run(namespace, transaction, parameters).await
    }

    /// Like [`Plans::choose`], but fails with the error of a constant.
    pub(crate) async fn for_run(
        &self,
        namespace: &Namespace,
        transaction: &Transaction,
        parameters: &[Value],
    ) -> Result<Rc<Plan>> {
        self.logical.failure.clone().map_or(Ok(()), Err)?;
        Ok(Box::pin(self.choose(namespace, transaction, parameters)).await)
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

/// What a foreign key does with the children of some keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyAction {
    /// It looks for one.
    Find,
    Delete,
    SetNewKey,
    SetNull,
    SetDefault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyStatement {
    pub(crate) foreign_key: Oid,
    pub(crate) action: KeyAction,
}

/// The prepared statements of foreign keys, each with the namespace in which it was bound.
#[derive(Debug, Default)]
pub(crate) struct KeyPlans(RefCell<BTreeMap<KeyStatement, (Namespace, Rc<Plans>)>>);

impl KeyPlans {
    /// Returns the plans of a statement. It prepares those again if their meaning may have changed.
    pub(crate) fn get(
        &self,
        statement: KeyStatement,
        namespace: &Namespace,
        prepare: impl FnOnce() -> Result<Plans>,
    ) -> Result<Rc<Plans>> {
        let mut known = self.0.borrow_mut();
        if let Some((bound_in, plans)) = known.get(&statement)
            && bound_in.means_the_same(namespace)
        {
            return Ok(plans.clone());
        }
        let (plans, is_full) = (Rc::new(prepare()?), known.len() >= MAX_KEY_STATEMENTS);
        known.retain(|_, (old, _)| !is_full && old.catalog.version == namespace.catalog.version);
        known.insert(statement, (namespace.clone(), plans.clone()));
        Ok(plans)
    }
}
