//! What is wanted of a node, and the plans that it offers.

use std::rc::Rc;

use crate::{
    expr::Expr,
    physical::{Algorithm, Estimate, Operator},
    syntax::ast::Direction,
};

/// One plan of a node. Several larger plans may share it.
pub(super) type Path = Rc<Operator>;

pub(super) fn path(algorithm: Algorithm, estimate: Estimate) -> Path {
    Rc::new(Operator { algorithm, estimate, id: 0, outputs: Vec::new() })
}

#[derive(Clone, Debug)]
pub(super) struct OrderKey {
    pub(super) value: Expr,
    pub(super) direction: Direction,
}

/// How the reader of a node uses its rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Goal<'a> {
    /// The order that would save a sort.
    pub(super) order: &'a [OrderKey],
    /// The rows after which a run ends. With an order, that holds only for a plan in that order.
    pub(super) rows: f64,
    /// `Some` if the node runs for each outer row, about so often.
    pub(super) runs: Option<f64>,
    /// True if many of those runs share the round trips of their first scans.
    pub(super) is_batched: bool,
}

impl Goal<'_> {
    /// All rows are read once, in any order.
    pub(super) const ALL: Self =
        Self { order: &[], rows: f64::INFINITY, runs: None, is_batched: false };

    /// Returns that of an input which is read to its end.
    pub(super) fn of_all_rows(&self) -> Goal<'static> {
        Goal { runs: self.runs, is_batched: self.is_batched, ..Goal::ALL }
    }

    /// Returns that of an input of whose rows only a share reaches the reader.
    pub(super) fn before_filter(self, selectivity: f64) -> Self {
        Self { rows: self.rows / selectivity.max(1e-9), ..self }
    }

    /// Returns the rows that are read of a plan.
    pub(super) fn rows_of(&self, is_ordered: bool) -> f64 {
        if is_ordered || self.order.is_empty() { self.rows } else { f64::INFINITY }
    }

    /// Returns the cost of all runs of a plan.
    pub(super) fn cost(&self, estimate: Estimate, is_ordered: bool) -> f64 {
        estimate.once + self.runs.unwrap_or(1.0) * estimate.cost_of_rows(self.rows_of(is_ordered))
    }
}

/// The best plans of a node for a goal.
#[derive(Clone)]
pub(super) struct Paths {
    pub(super) cheapest: Path,
    /// The cheapest one with the order of the goal, if that has an order.
    pub(super) ordered: Option<Path>,
}

impl Paths {
    pub(super) fn new(path: Path, is_ordered: bool) -> Self {
        Self { ordered: is_ordered.then(|| path.clone()), cheapest: path }
    }

    /// Keeps the plans of `other` that are better.
    pub(super) fn merge(&mut self, other: Self, goal: &Goal<'_>) {
        let is_better = |new: &Path, old: &Path, is_ordered| {
            goal.cost(new.estimate, is_ordered) < goal.cost(old.estimate, is_ordered)
        };
        if is_better(&other.cheapest, &self.cheapest, false) {
            self.cheapest = other.cheapest;
        }
        if let Some(new) = other.ordered
            && self.ordered.as_ref().is_none_or(|old| is_better(&new, old, true))
        {
            self.ordered = Some(new);
        }
    }

    /// Puts an operator that keeps the order of its input above each plan.
    pub(super) fn map(self, mut above: impl FnMut(Path) -> Path) -> Self {
        match self.ordered {
            Some(ordered) if Rc::ptr_eq(&ordered, &self.cheapest) => {
                Self::new(above(ordered), true)
            }
            ordered => Self { cheapest: above(self.cheapest), ordered: ordered.map(above) },
        }
    }
}

impl From<Path> for Paths {
    fn from(path: Path) -> Self {
        Self::new(path, false)
    }
}
