//! The physical plan of a whole statement.

use std::rc::Rc;

use super::{increment::IncrementPlan, operator::Operator};
use crate::logical::{LogicalPlan, Trees};

#[derive(Debug)]
pub struct Plan {
    /// It has the parameters, the columns and the guards.
    pub logical: Rc<LogicalPlan>,
    pub trees: Trees<Rc<Operator>>,
    pub operator_count: usize,
    /// The writes that need no read, in the order in which they run.
    pub increments: Vec<IncrementPlan>,
}
