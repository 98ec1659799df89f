//! Removes the computed columns, aggregates and window functions that nothing reads.
//!
//! ```text
//! Rows customer                                       Rows customer
//!   Aggregate [sum(total)] by [customer]       ⇒        Aggregate [] by [customer]
//! ```
//!
//! A scan then decodes only the columns that are still read. A volatile function stays.

use std::mem;

use super::Context;
use crate::{
    expr::{Expr, Kind},
    logical::{LogicalPlan, Node},
};

pub(super) fn apply(plan: &mut LogicalPlan, _: &Context<'_>) {
    let mut is_read = vec![false; plan.slot_count];
    plan.trees.for_each_reader(|reader| reader.for_each_read(|slot| is_read[slot] = true));
    plan.trees.nodes_mut().for_each(|tree| prune(tree, &mut is_read));
}

/// `is_read` has the slots that the nodes above it read, and gets those of the tree.
fn prune(node: &mut Node, is_read: &mut [bool]) {
    let needless_input = match node {
        Node::Project { input, assignments } => {
            assignments.retain(|own| is_read[own.slot] || has_effects(&own.value));
            assignments.is_empty().then_some(input)
        }
        Node::Window { input, window } => {
            window.calls.retain(|call| is_read[call.slot] || call.exprs().any(has_effects));
            window.calls.is_empty().then_some(input)
        }
        Node::Aggregate { calls, .. } => {
            calls.retain(|call| is_read[call.slot] || call.exprs().any(has_effects));
            None
        }
        _ => None,
    };
    if let Some(input) = needless_input {
        *node = mem::take(input);
        return prune(node, is_read);
    }
    node.for_each_read(|slot| is_read[slot] = true);
    // A lateral side reads the one before it.
    let mut inputs: Vec<_> = node.inputs_mut().collect();
    inputs.iter_mut().rev().for_each(|input| prune(input, is_read));
}

/// Unlike [`Expr::is_movable`], this counts the single run of a subquery that is not correlated.
fn has_effects(expr: &Expr) -> bool {
    expr.is_volatile()
        || expr.any(&mut |part| matches!(part.kind, Kind::Subquery { has_effects: true, .. }))
}
