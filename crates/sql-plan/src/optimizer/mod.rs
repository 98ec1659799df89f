//! Chooses the cheapest physical plan for a logical one.
//!
//! ```text
//! model, selectivity    how many rows a table has, and a condition keeps
//! access, scans         the indexes and spans of one table
//! catalog_scans         the keys of a table of the catalog
//! joins                 the order and the methods of joins
//! nodes                 all other nodes
//! finish                numbers the operators, and finds the columns that each passes on
//! ```
//!
//! A node is planned for a `Goal`, and yields its cheapest plan and its cheapest one
//! in the wanted order. So each node is planned once, except for the inner sides of joins.
//!
//! Invariants:
//! - Estimates decide costs, and never the answer.
//! - An equality is never evaluated for all pairs of rows: it keys an index or a hash table.

mod access;
mod assumptions;
mod catalog_scans;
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
mod situation;

use std::rc::Rc;

use assumptions::Assumptions;
pub use assumptions::tables_to_estimate;
pub use situation::Situation;

use crate::{
    logical::LogicalPlan,
    physical::{IncrementPlan, Plan},
};

/// A plan, with the estimates that have decided it.
#[derive(Debug)]
pub struct Optimized {
    /// It can run with any parameters.
    pub plan: Rc<Plan>,
    assumptions: Assumptions,
}

impl Optimized {
    /// Returns false if another plan may be much better. This one has the right answer in any case.
    pub fn suits(&self, situation: &Situation<'_>) -> bool {
        self.assumptions.hold(situation)
    }
}

/// Returns the plan with the lowest estimated cost.
pub fn optimize(logical: &Rc<LogicalPlan>, situation: &Situation<'_>) -> Optimized {
    let model = model::Model::new(logical, situation);
    let (trees, operator_count) = finish::finish(planner::Planner::new(logical, &model, situation));
    let increments = IncrementPlan::all_of(&trees);
    let plan = Rc::new(Plan { logical: logical.clone(), trees, operator_count, increments });
    Optimized { plan, assumptions: Assumptions::new(logical, model, situation) }
}
