//! Moves the computed columns of a view above the joins that use it. Its tables then join the
//! others in any order, and the columns are computed only for the rows that are left.
//!
//! ```text
//! Inner Join id = l.purchase               Project o.id, o.total * 2
//!   Project o.id, o.total * 2        ⇒       Inner Join o.id = l.purchase
//!     Inner Join …                             Inner Join …
//!   Scan l                                     Scan l
//! ```

use std::mem;

use super::{Context, push_filters::substituted};
use crate::{
    expr::{Assignment, Expr, SlotSet},
    logical::{Join, JoinKind, LogicalPlan, Node},
};

/// Limit on the projections that pass one join. All those below it would take quadratic time.
const MAX_LIFTED: usize = 32;

pub(super) fn apply(plan: &mut LogicalPlan, context: &Context<'_>) {
    for tree in plan.trees.nodes_mut() {
        tree.walk_mut(&mut |node| {
            let Node::Join(join) = node else { return };
            let lifted: Vec<_> = (0..MAX_LIFTED).map_while(|_| lift(join, context)).collect();
            for assignments in lifted.into_iter().rev() {
                node.replace_with(|node| node.project(assignments));
            }
        });
    }
}

/// Takes the top projection of a side that is never filled with NULLs.
fn lift(join: &mut Join, context: &Context<'_>) -> Option<Vec<Assignment>> {
    let Join { kind, left, right, conditions } = join;
    if *kind != JoinKind::Full
        && let Node::Project { assignments, .. } = left
        && !right.reads(&slots_of(assignments))
        && let Some(lifted) = take_projection(left, conditions, context)
    {
        return Some(lifted);
    }
    (*kind == JoinKind::Inner).then(|| take_projection(right, conditions, context))?
}

fn slots_of(assignments: &[Assignment]) -> SlotSet {
    assignments.iter().map(|assignment| assignment.slot).collect()
}

/// Removes a projection, if the conditions of its join can do without it.
fn take_projection(
    side: &mut Node,
    conditions: &mut Vec<Expr>,
    context: &Context<'_>,
) -> Option<Vec<Assignment>> {
    let Node::Project { input, assignments } = side else { return None };
    // Above the join, a subquery could run more often.
    let is_plain = |Assignment { value, .. }: &Assignment| {
        value.is_movable() && (value.is_invariant() || !value.has_subquery())
    };
    let has_table = input.any(&|node| matches!(node, Node::Scan(_) | Node::System { .. }));
    if !has_table || !assignments.iter().all(is_plain) {
        return None;
    }
    let assigned = slots_of(assignments);
    let rewritten = |condition: &Expr| match assigned.is_read_by(condition) {
        true => substituted(condition, assignments, context).filter(|new| !new.can_fail()),
        false => Some(condition.clone()),
    };
    *conditions = conditions.iter().map(rewritten).collect::<Option<_>>()?;
    let assignments = mem::take(assignments);
    *side = mem::take(input);
    Some(assignments)
}
