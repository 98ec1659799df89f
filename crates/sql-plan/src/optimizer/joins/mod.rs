//! Orders joins, and chooses a method for each.
//!
//! ```text
//! graph      the joined items, and the conditions between them
//! leader     the item that must come first, if any
//! search     adds one item after the other, and keeps the best plans for each set of items
//! methods    what a nested loop and a hash join cost
//! ```
//!
//! Each plan adds one item at a time. A hash join may hold either side in memory, so that suffices.

mod graph;
mod leader;
mod methods;
mod search;

use graph::Graph;
pub(super) use methods::nested_loop;
use methods::{HashInputs, hash_join};
use search::Search;

use super::{
    paths::{Goal, Path, Paths},
    planner::Planner,
};
use crate::{
    expr::Expr,
    logical::{Join, JoinKind, Node},
    physical::KeyPair,
};

/// Plans a tree of joins whose top one is no full join.
pub(super) fn plan_joins(
    planner: &mut Planner<'_>,
    node: &Node,
    conditions: &[&Expr],
    goal: &Goal<'_>,
) -> Paths {
    let (graph, pinned) = Graph::new(planner, node, conditions, goal);
    let selectivity = planner.estimator.selectivity(pinned.iter().copied(), &graph.slots);
    Search::new(planner, &graph, goal).run().map(|joined| {
        let rows = joined.estimate.rows * selectivity;
        planner.filter(joined, &pinned, rows)
    })
}

/// A full join needs a hash table, which remembers the rows that have had a match.
pub(super) fn plan_full_join(planner: &mut Planner<'_>, join: &Join, goal: &Goal<'_>) -> Path {
    let all = Goal { is_batched: false, ..goal.of_all_rows() };
    let [left, right] =
        [&join.left, &join.right].map(|side| planner.plan(side, &[], &all).cheapest);
    let (left_slots, right_slots) = (join.left.slots(), join.right.slots());
    let (mut keys, mut conditions) = (Vec::new(), Vec::new());
    for condition in &join.conditions {
        let ways = condition.as_equality().filter(|_| condition.is_movable());
        let mut ways = ways.into_iter().flat_map(|equality| equality.both_ways());
        match ways.find(|way| left_slots.determines(way.left) && right_slots.determines(way.right))
        {
            Some(way) => keys.push(KeyPair { probe: way.left.clone(), build: way.right.clone() }),
            None => conditions.push(condition.clone()),
        }
    }
    let both = left_slots.iter().chain(right_slots.iter()).collect();
    let pairs = left.estimate.rows * right.estimate.rows;
    let matches = pairs * planner.estimator.selectivity(&join.conditions, &both);
    let inputs = HashInputs {
        probe: left.estimate,
        build: right.estimate,
        build_width: planner.width(&right_slots),
        candidates: if keys.is_empty() { pairs } else { matches },
        cost_of_candidate: planner.cost_of(&conditions, matches),
        rows: matches.max(left.estimate.rows).max(right.estimate.rows),
    };
    hash_join(JoinKind::Full, [left, right], false, keys, conditions, inputs.estimate())
}
