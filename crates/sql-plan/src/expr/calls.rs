//! Expressions whose results have slots of their own, and the keys of sorts.

use palisade_sql_values::functions::{Aggregate, Callee};

use super::tree::{Expr, Slot};
use crate::syntax::ast::{Direction, Edge, FrameUnit};

/// A slot, and the expression that gives it its value.
#[derive(Clone, Debug)]
pub struct Assignment {
    pub slot: Slot,
    pub value: Expr,
}

impl From<(Slot, Expr)> for Assignment {
    fn from((slot, value): (Slot, Expr)) -> Self {
        Self { slot, value }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct SortKey {
    pub slot: Slot,
    pub direction: Direction,
}

#[derive(Clone, Debug)]
pub struct AggregateCall {
    pub slot: Slot,
    pub aggregate: Aggregate,
    pub callee: Callee,
    /// The arguments, followed by a value for each direction of `order`.
    pub inputs: Vec<Expr>,
    pub order: Vec<Direction>,
    pub is_distinct: bool,
    pub filter: Option<Expr>,
}

impl AggregateCall {
    /// Returns true if another call can take the result of this one.
    pub(crate) fn can_serve(&self, other: &Self) -> bool {
        (&self.callee, &self.inputs, &self.order, self.is_distinct, &self.filter)
            == (&other.callee, &other.inputs, &other.order, other.is_distinct, &other.filter)
            && !self.exprs().any(Expr::is_volatile)
    }

    pub(crate) fn exprs(&self) -> impl Iterator<Item = &Expr> {
        self.inputs.iter().chain(&self.filter)
    }

    pub(crate) fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.inputs.iter_mut().chain(&mut self.filter)
    }
}

/// The calls of window functions that share their partitions and their order.
#[derive(Clone, Debug)]
pub struct Window {
    pub partition: Vec<Expr>,
    pub order: Vec<Expr>,
    pub directions: Vec<Direction>,
    pub calls: Vec<WindowCall>,
}

#[derive(Clone, Debug)]
pub struct WindowCall {
    pub slot: Slot,
    pub callee: Callee,
    pub arguments: Vec<Expr>,
    pub filter: Vec<Expr>,
    pub unit: FrameUnit,
    /// A bound with an offset has that offset. In `RANGE`, the key and the shifted key follow.
    pub bounds: [(Edge, Vec<Expr>); 2],
}

impl WindowCall {
    pub(crate) fn exprs(&self) -> impl Iterator<Item = &Expr> {
        let [(_, start), (_, end)] = &self.bounds;
        [&self.arguments, &self.filter, start, end].into_iter().flatten()
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let [(_, start), (_, end)] = &mut self.bounds;
        [&mut self.arguments, &mut self.filter, start, end].into_iter().flatten()
    }
}

impl Window {
    pub(crate) fn exprs(&self) -> impl Iterator<Item = &Expr> {
        let of_calls = self.calls.iter().flat_map(WindowCall::exprs);
        self.partition.iter().chain(&self.order).chain(of_calls)
    }

    pub(crate) fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let of_calls = self.calls.iter_mut().flat_map(WindowCall::exprs_mut);
        self.partition.iter_mut().chain(&mut self.order).chain(of_calls)
    }
}
