//! The physical plan of a whole statement.

use std::rc::Rc;

use super::operator::Operator;
use crate::{
    logical::{LogicalPlan, Trees},
    optimizer::{Assumptions, Situation},
};

#[derive(Debug)]
pub struct Plan {
    /// It has the parameters, the columns and the guards.
    pub logical: Rc<LogicalPlan>,
    pub trees: Trees<Rc<Operator>>,
    pub operator_count: usize,
    pub(crate) assumptions: Assumptions,
}

impl Plan {
    /// Returns false if another plan may be much better. This one has the right answer in any case.
    pub fn suits(&self, situation: &Situation<'_>) -> bool {
        self.assumptions.hold(situation)
    }
}
