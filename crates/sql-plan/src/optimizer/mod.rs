//! Chooses the cheapest physical plan for a logical one.
//!
//! ```text
//! model, selectivity    how many rows a table has, and a condition keeps
//! access, scans         the indexes and spans of one table
//! joins                 the order and the methods of joins
//! nodes                 all other nodes
//! finish                numbers the operators, and finds the columns that each passes on
//! ```
//!
//! A node is planned for a [`Goal`](paths::Goal), and yields its cheapest plan and its cheapest one
//! in the wanted order. So each node is planned once, except for the inner sides of joins.
//!
//! Invariants:
//! - Estimates decide costs, and never the answer.
//! - An equality is never evaluated for all pairs of rows: it keys an index or a hash table.

mod access;
mod assumptions;
mod costs;
mod finish;
mod joins;
mod model;
mod nodes;
mod paths;
mod planner;
mod repetition;
mod scans;
mod selectivity;

use std::rc::Rc;

pub(crate) use assumptions::Assumptions;
pub use assumptions::tables_to_estimate;
use palisade_sql_values::types::Value;

use crate::{catalog::Namespace, logical::LogicalPlan, physical::Plan, statistics::Estimates};

/// What decides the plan of a statement, beside its text.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// That of the statement.
    pub namespace: &'a Namespace,
    /// Those of [some of its tables](tables_to_estimate).
    pub estimates: &'a Estimates,
    /// The present values. The plan is also right for any others.
    pub parameters: &'a [Value],
    /// True if the transaction locks all that the statement reads, now or before its first write.
    pub locks_reads: bool,
}

/// Returns the plan with the lowest estimated cost.
pub fn optimize(logical: &Rc<LogicalPlan>, situation: &Situation<'_>) -> Plan {
    let model = model::Model::new(logical, situation);
    let (trees, operator_count) = finish::finish(planner::Planner::new(logical, &model, situation));
    let assumptions = Assumptions::new(logical, model, situation);
    Plan { logical: logical.clone(), trees, operator_count, assumptions }
}
