//! Puts a query of `WITH` in the place of its only use, so that the other rules reach it. The
//! binder does the same with each view.
//!
//! ```text
//! Filter id = 7             Filter id = 7
//!   Scan CTE 1         ⇒      Project o.id, o.total
//! CTE 1                         Scan o
//!   Scan o
//! ```
//!
//! As in PostgreSQL, a query stays if it is recursive or [materialized](Cte::is_materialized).

use super::Context;
use crate::{
    expr::Expr,
    logical::{Cte, LogicalPlan, Node},
};

pub(super) fn apply(plan: &mut LogicalPlan, _: &Context<'_>) {
    let mut uses = vec![0; plan.trees.ctes.len()];
    for tree in plan.trees.nodes() {
        tree.walk(&mut |node| {
            if let Node::Cte { number, .. } = node {
                uses[*number] += 1;
            }
        });
    }
    let is_recursive = |node: &Node| matches!(node, Node::Set(set) if set.work_table.is_some());
    let take = |(cte, uses): (&mut Cte<Node>, usize)| {
        let is_inlined = |node: &mut Node| uses == 1 && !cte.is_materialized && !is_recursive(node);
        Some((cte.node.take_if(is_inlined)?, cte.columns.clone()))
    };
    let mut inlined: Vec<_> = plan.trees.ctes.iter_mut().zip(uses).map(take).collect();
    if inlined.iter().any(Option::is_some) {
        plan.trees.nodes_mut().for_each(|tree| inline(tree, &mut inlined));
    }
}

/// `queries` has the node and the columns of each query that is still to be inlined.
fn inline(node: &mut Node, queries: &mut [Option<(Node, Vec<usize>)>]) {
    if let Node::Cte { number, slots, .. } = node
        && let Some((query, columns)) = queries[*number].take()
    {
        let columns = columns.into_iter().map(Expr::untyped_slot);
        *node = query.project(Vec::from_iter(slots.clone().zip(columns)));
        return inline(node, queries);
    }
    node.inputs_mut().for_each(|input| inline(input, queries));
}
