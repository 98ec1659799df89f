//! Moves the conditions by which the right side of a join reads the left one up into the join. The
//! right side can then be read once, or first.
//!
//! ```text
//! Semi Join                                         Semi Join o.customer = c.id
//!   Scan c                                     ⇒      Scan c
//!   Filter o.customer = c.id AND o.total > 9          Filter o.total > 9
//!     Scan o                                            Scan o
//! ```
//!
//! The rest of that side then sees rows that no left row asks for. So a side stays lateral if any
//! such expression [can fail](Expr::can_fail).

use std::mem;

use super::Context;
use crate::{
    expr::{Expr, SlotSet},
    logical::{Join, JoinKind, LogicalPlan, Node},
};

pub(super) fn apply(plan: &mut LogicalPlan, _: &Context<'_>) {
    for tree in plan.trees.nodes_mut() {
        tree.walk_mut(&mut |node| {
            if let Node::Join(join) = node {
                decorrelate(join);
            }
        });
    }
}

fn decorrelate(Join { left, right, conditions, .. }: &mut Join) {
    if right.free_slots().is_empty() || right.has_effects() {
        return;
    }
    let outer = left.slots();
    if can_release(right, &outer) && !conditions.iter().any(Expr::can_fail) {
        let mut released = Vec::new();
        release(right, &outer, &mut released);
        conditions.splice(..0, released);
    }
}

/// Returns true if [`release`] leaves no read of the outer slots.
fn can_release(node: &Node, outer: &SlotSet) -> bool {
    if !node.reads(outer) {
        return true;
    }
    let mut can_fail = false;
    node.for_each_expr(|expr| can_fail |= expr.can_fail());
    let has_fixed_reads = match node {
        Node::Filter { .. } => false,
        Node::Join(join) if join.kind == JoinKind::Inner => false,
        Node::Project { .. } => node.reads_itself(outer),
        Node::Join(join) if join.kind != JoinKind::Full => {
            node.reads_itself(outer) || join.right.reads(outer)
        }
        _ => true,
    };
    !can_fail && !has_fixed_reads && node.inputs().all(|input| can_release(input, outer))
}

/// Takes the conditions that read outer slots out of a tree.
fn release(tree: &mut Node, outer: &SlotSet, released: &mut Vec<Expr>) {
    tree.walk_mut(&mut |node| {
        let Some(conditions) = node.conditions_mut() else { return };
        released.extend(conditions.extract_if(.., |condition| outer.is_read_by(condition)));
        let kept = mem::take(conditions);
        node.replace_with(|node| node.with_conditions(kept));
    });
}
