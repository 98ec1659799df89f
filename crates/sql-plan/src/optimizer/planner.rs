//! The state of one search for a plan.

use std::rc::Rc;

use palisade_base::Planted;

use super::{
    Situation,
    costs::{self, ROW, RUN},
    model::Model,
    paths::{Goal, Path, path},
    selectivity::Estimator,
};
use crate::{
    expr::{Expr, Kind},
    logical::{LogicalPlan, Node, Subquery, Trees},
    physical::{Algorithm, Estimate, Operator},
    rules,
    syntax::ast::SubqueryKind,
};

pub(super) struct Planner<'a> {
    pub(super) logical: &'a LogicalPlan,
    pub(super) estimator: Estimator<'a>,
    pub(super) rules: rules::Context<'a>,
    /// For each slot, whether anything reads it.
    pub(super) is_read: Vec<bool>,
    /// The nodes that it has planned so far. A node counts for each goal.
    pub(super) effort: usize,
    /// The plans of the trees that it has met.
    subqueries: Vec<Option<Path>>,
    ctes: Vec<Option<Path>>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        logical: &'a LogicalPlan,
        model: &'a Model,
        situation: &'a Situation<'a>,
    ) -> Self {
        let Trees { subqueries, ctes, .. } = &logical.trees;
        let mut is_read = vec![false; logical.slot_count];
        let mut mark = |slot| is_read[slot] = true;
        logical.trees.for_each_reader(|reader| reader.for_each_read(&mut mark));
        for tree in logical.trees.nodes() {
            tree.walk(&mut |node| node.for_each_read(&mut mark));
        }
        Self {
            logical,
            estimator: Estimator { model, situation },
            rules: rules::Context::new(situation.namespace, Planted::default()),
            is_read,
            effort: 0,
            subqueries: vec![None; subqueries.len()],
            ctes: vec![None; ctes.len()],
        }
    }

    /// Returns a filter that leaves so many rows, or the input if there is no condition.
    pub(super) fn filter(&mut self, input: Path, conditions: &[&Expr], rows: f64) -> Path {
        if conditions.is_empty() {
            return input;
        }
        let mut conditions: Vec<_> = conditions.iter().copied().cloned().collect();
        // The order stays otherwise, because one condition may protect the next from an error.
        conditions.sort_by_key(has_correlated_subquery);
        let cost = self.cost_of(&conditions, input.estimate.rows);
        let estimate = input.estimate.streamed(rows, ROW + cost);
        path(Algorithm::Filter { input, conditions }, estimate)
    }

    pub(super) fn append(inputs: Vec<Path>) -> Path {
        let sum = |part: fn(&Estimate) -> f64| inputs.iter().map(|own| part(&own.estimate)).sum();
        let startup = inputs[0].estimate.startup;
        let estimate = Estimate::new(sum(|own| own.rows), startup, sum(|own| own.total));
        let estimate = Estimate { once: sum(|own| own.once), ..estimate };
        path(Algorithm::Append(inputs), estimate)
    }

    /// Returns the cost of one evaluation of some expressions, which about so many rows need.
    pub(super) fn cost_of<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        rows: f64,
    ) -> f64 {
        let mut cost = 0.0;
        for expr in exprs {
            cost += costs::of_expr(expr);
            expr.any(&mut |part| {
                if let (Kind::Subquery { number, .. }, [_, ..]) = (&part.kind, &part.operands[..]) {
                    let wanted = wanted_rows(self.logical.trees.subquery(*number));
                    cost += RUN + self.subquery(*number, Some(rows)).estimate.cost_of_rows(wanted);
                }
                false
            });
        }
        cost
    }

    /// Returns true if taking a row from a node has an effect that the statement can observe, or
    /// takes the row from other readers of a queue.
    pub(super) fn acts_for_each_row(&self, node: &Node) -> bool {
        let acts = |node: &Node| {
            let mut acts = matches!(node, Node::SkipLocked { .. });
            node.for_each_expr(|expr| acts |= !expr.is_movable());
            acts
        };
        node.any(&|node| match node {
            Node::Cte { number, .. } => {
                self.logical.trees.ctes[*number].node.as_ref().is_some_and(|own| own.any(&acts))
            }
            _ => acts(node),
        })
    }

    /// Returns the plan of a subquery. Its first use decides for how many runs that is made.
    pub(super) fn subquery(&mut self, number: usize, runs: Option<f64>) -> Path {
        if self.subqueries[number].is_none() {
            let subquery = self.logical.trees.subquery(number);
            let goal = Goal { rows: wanted_rows(subquery), runs, ..Goal::ALL };
            self.subqueries[number] = Some(self.plan(&subquery.node, &[], &goal).cheapest);
        }
        self.subqueries[number].clone().expect("it has been planned")
    }

    /// Returns the plan of a query of `WITH`, unless the executor supplies its rows.
    pub(super) fn cte(&mut self, number: usize) -> Option<Rc<Operator>> {
        if self.ctes[number].is_none() {
            let cte = &self.logical.trees.ctes[number];
            let goal = Goal { runs: cte.is_correlated.then_some(DEFAULT_RUNS), ..Goal::ALL };
            self.ctes[number] = Some(self.plan(cte.node.as_ref()?, &[], &goal).cheapest);
        }
        self.ctes[number].clone()
    }
}

/// The runs of a correlated tree of which nothing is known.
pub(super) const DEFAULT_RUNS: f64 = 10.0;

/// Returns the rows after which a subquery ends.
pub(super) fn wanted_rows<N>(subquery: &Subquery<N>) -> f64 {
    match subquery.kind {
        SubqueryKind::Exists => 1.0,
        SubqueryKind::Scalar => 2.0,
        SubqueryKind::Array | SubqueryKind::Set => f64::INFINITY,
    }
}

fn has_correlated_subquery(expr: &Expr) -> bool {
    expr.any(&mut |part| matches!(part.kind, Kind::Subquery { .. }) && !part.operands.is_empty())
}
