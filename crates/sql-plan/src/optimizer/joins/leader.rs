//! The cases in which the meaning of a statement, and not the costs, decides which item is first.

use super::graph::{Graph, Item};
use crate::{
    logical::{JoinKind, Node},
    optimizer::{paths::Goal, planner::Planner},
};

/// The item with which all plans begin.
#[derive(Clone, Copy)]
pub(super) struct Leader {
    pub(super) position: usize,
    /// True if the joins must take its rows one after the other, and not into a hash table.
    pub(super) is_streamed: bool,
}

impl Leader {
    pub(super) fn of(planner: &Planner<'_>, graph: &Graph<'_>, goal: &Goal<'_>) -> Option<Self> {
        if let Some(position) = graph.items.iter().position(|item| is_gate(planner, item)) {
            return Some(Self { position, is_streamed: goal.rows.is_finite() });
        }
        // Programs expect the order of such a subquery if the rest only filters or extends it.
        let follows = |item: &Item<'_>| {
            item.kind != JoinKind::Inner
                || item.lateral != 0
                || matches!(item.node, Node::Functions { .. })
        };
        let (first, others) = graph.items.split_first()?;
        (goal.order.is_empty() && has_own_order(planner, first.node) && others.iter().all(follows))
            .then_some(Self { position: 0, is_streamed: true })
    }
}

/// Returns true for a subquery that takes locks or has effects. It runs first, because the
/// statement may rely on it to decide which other rows it locks.
fn is_gate(planner: &Planner<'_>, item: &Item<'_>) -> bool {
    let reads_effects = |node: &Node| {
        let Node::Cte { number, .. } = node else { return false };
        planner.logical.trees.ctes[*number].node.as_ref().is_some_and(Node::has_effects)
    };
    (item.kind, item.lateral) == (JoinKind::Inner, 0)
        && item.scan().is_none()
        && (item.node.has_effects() || item.node.any(&reads_effects))
}

/// Returns true if the text of the statement gives the rows of a node their order.
fn has_own_order(planner: &Planner<'_>, node: &Node) -> bool {
    match node {
        Node::Sort { .. } | Node::Functions { .. } | Node::Values { .. } => true,
        Node::Cte { number, .. } => {
            let query = planner.logical.trees.ctes[*number].node.as_ref();
            query.is_some_and(|query| has_own_order(planner, query))
        }
        Node::Filter { input, .. }
        | Node::Project { input, .. }
        | Node::Apply { input, .. }
        | Node::Distinct { input, .. }
        | Node::Limit { input, .. } => has_own_order(planner, input),
        _ => false,
    }
}
