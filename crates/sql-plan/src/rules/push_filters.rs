//! Moves each condition down to the first node that has all its columns.
//!
//! ```text
//! Filter customer = 7 AND sum(total) > 9          Filter sum(total) > 9
//!   Aggregate [sum(total)] by [customer]     ⇒      Aggregate [sum(total)] by [customer]
//!     Scan o                                          Filter customer = 7
//!                                                       Scan o
//! ```
//!
//! A condition stays behind those that were written below it, which may protect it from an error.
//! One that [can fail](Expr::can_fail) passes joins, as in PostgreSQL. But it passes no groups or
//! windows, and enters no subquery that has a join.

use std::mem;

use super::{Context, RuleFault};
use crate::{
    expr::{Assignment, Expr, Slot, SlotSet},
    logical::{Join, JoinKind, LogicalPlan, Node, SetOperation},
    syntax::ast::SetOperator,
};

pub(super) fn apply(plan: &mut LogicalPlan, context: &Context<'_>) {
    for tree in plan.trees.nodes_mut() {
        tree.replace_with(|tree| pushed(tree, Vec::new(), context));
    }
}

/// Returns the rows of a node for which some conditions hold.
pub(crate) fn pushed(node: Node, mut conditions: Vec<Expr>, context: &Context<'_>) -> Node {
    let pinned = take(&mut conditions, |condition| !condition.is_movable());
    let mut node = match node {
        Node::Filter { input, conditions: mut own } => {
            own.append(&mut conditions);
            own.extend(pinned);
            return pushed(*input, own, context);
        }
        other => other,
    };
    match &mut node {
        Node::Join(join) => push_into_join(join, &mut conditions, context),
        Node::Set(set) => push_into_set(set, &mut conditions, context),
        _ => {
            let mut passing = take_passing(&node, &mut conditions, context);
            for input in node.inputs_mut() {
                input.replace_with(|input| pushed(input, mem::take(&mut passing), context));
            }
        }
    }
    conditions.extend(pinned);
    node.filter(conditions)
}

fn take(conditions: &mut Vec<Expr>, holds: impl Fn(&Expr) -> bool) -> Vec<Expr> {
    conditions.extract_if(.., |condition| holds(condition)).collect()
}

/// Takes the conditions that may move into the first input of a node.
fn take_passing(node: &Node, conditions: &mut Vec<Expr>, context: &Context<'_>) -> Vec<Expr> {
    if conditions.is_empty() {
        return Vec::new();
    }
    match node {
        Node::Sort { .. } | Node::LockRows { .. } => mem::take(conditions),
        Node::Project { input, assignments } => {
            take_substituted(input, assignments, conditions, context)
        }
        Node::Apply { inner, .. } => take_without(conditions, &inner.slots()),
        // Without keys, an aggregation has a row even if its input has none.
        Node::Aggregate { keys, calls, .. } if !keys.is_empty() => {
            let results: SlotSet = calls.iter().map(|call| call.slot).collect();
            take(conditions, |condition| !results.is_read_by(condition) && suits_groups(condition))
        }
        Node::Distinct { keys, .. } => take_over_keys(conditions, node, keys),
        Node::Window { window, .. } => {
            let keys = Vec::from_iter(window.partition.iter().filter_map(Expr::as_slot));
            take_over_keys(conditions, node, &keys)
        }
        _ => Vec::new(),
    }
}

fn take_without(conditions: &mut Vec<Expr>, slots: &SlotSet) -> Vec<Expr> {
    take(conditions, |condition| !slots.is_read_by(condition))
}

/// Takes the conditions that drop whole groups of the rows with equal keys.
fn take_over_keys(conditions: &mut Vec<Expr>, node: &Node, keys: &[Slot]) -> Vec<Expr> {
    let slots = node.slots();
    let varies = |slot| slots.contains(slot) && !keys.contains(&slot);
    take(conditions, |condition| !condition.uses(varies) && suits_groups(condition))
}

fn suits_groups(condition: &Expr) -> bool {
    condition.respects_equality() && !condition.can_fail()
}

fn take_substituted(
    input: &Node,
    assignments: &[Assignment],
    conditions: &mut Vec<Expr>,
    context: &Context<'_>,
) -> Vec<Expr> {
    let mut passing = Vec::new();
    let assigned: SlotSet = assignments.iter().map(|assignment| assignment.slot).collect();
    let may_be_join = |node: &Node| match node {
        Node::Filter { conditions, .. } => conditions.iter().any(Expr::has_subquery),
        _ => matches!(node, Node::Join(_)),
    };
    let has_join = || input.any(&may_be_join);
    for condition in mem::take(conditions) {
        if !assigned.is_read_by(&condition) {
            passing.push(condition);
            continue;
        }
        match substituted(&condition, assignments, context) {
            Some(below) if !(below.can_fail() && has_join()) => passing.extend(below.conjuncts()),
            _ => conditions.push(condition),
        }
    }
    passing
}

/// Like [`Expr::substituted`], within the limit on copies.
pub(super) fn substituted(
    condition: &Expr,
    assignments: &[Assignment],
    context: &Context<'_>,
) -> Option<Expr> {
    let mut nodes = 0;
    condition.for_each_slot(&mut |slot| {
        let assignment = assignments.iter().find(|assignment| assignment.slot == slot);
        nodes += assignment.map_or(0, |assignment| assignment.value.size());
    });
    context.may_copy(nodes).then(|| condition.substituted(assignments))?
}

fn push_into_join(join: &mut Join, above: &mut Vec<Expr>, context: &Context<'_>) {
    let Join { kind, left, right, conditions: own } = join;
    let (mut into_left, mut into_right) = (Vec::new(), Vec::new());
    if *kind != JoinKind::Full && !(own.is_empty() && above.is_empty()) {
        let pinned = take(own, |condition| !condition.is_movable());
        let right_slots = right.slots();
        if *kind == JoinKind::Inner {
            own.append(above);
        }
        if matches!(kind, JoinKind::Inner | JoinKind::Semi) {
            let is_safe = |condition: &Expr| *kind == JoinKind::Inner || !condition.can_fail();
            into_left = take(own, |own| !right_slots.is_read_by(own) && is_safe(own));
        }
        into_left.extend(take_without(above, &right_slots));
        if !own.is_empty() {
            into_right = take_without(own, &left.slots());
        }
        if context.planted.is(RuleFault::FilterBelowOuterJoin) {
            into_right.extend(take_without(above, &left.slots()));
        }
        own.extend(pinned);
    }
    left.replace_with(|left| pushed(left, into_left, context));
    right.replace_with(|right| pushed(right, into_right, context));
}

fn push_into_set(set: &mut SetOperation<Node>, above: &mut Vec<Expr>, context: &Context<'_>) {
    let passes = |condition: &Expr| {
        let is_safe = set.operator == SetOperator::Union || !condition.can_fail();
        let is_valid = set.work_table.is_none() && condition.respects_equality();
        (set.is_concatenation() || is_valid && is_safe) && context.may_copy(condition.size())
    };
    let passing = take(above, passes);
    for side in &mut set.sides {
        side.replace_with(|side| pushed(side, passing.clone(), context));
    }
}
