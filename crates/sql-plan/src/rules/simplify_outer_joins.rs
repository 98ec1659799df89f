//! Makes an outer join an inner one, if a condition above it drops the rows that it would fill with
//! NULLs. Either side can then be read first.
//!
//! ```text
//! Filter c.id = 7                         Filter c.id = 7
//!   Left Join o.customer = c.id     ⇒       Inner Join o.customer = c.id
//! ```

use std::mem;

use super::{Context, RuleFault};
use crate::{
    expr::Expr,
    logical::{Join, JoinKind, LogicalPlan, Node},
};

pub(super) fn apply(plan: &mut LogicalPlan, context: &Context<'_>) {
    plan.trees.nodes_mut().for_each(|tree| simplify(tree, &[], context));
}

/// A row of the node reaches the result only if all of `above` hold.
fn simplify(node: &mut Node, above: &[&Expr], context: &Context<'_>) {
    match node {
        Node::Filter { input, conditions } => simplify(input, &with(above, conditions), context),
        Node::Project { input, .. } | Node::Sort { input, .. } => simplify(input, above, context),
        Node::Join(join) => {
            narrow(join, above, context);
            let Join { kind, left, right, conditions } = &mut **join;
            let (own, all) = (with(&[], conditions), with(above, conditions));
            let [of_left, of_right]: [&[&Expr]; 2] = match kind {
                JoinKind::Inner => [&all, &all],
                JoinKind::Semi => [&all, &own],
                JoinKind::Left | JoinKind::Anti => [above, &own],
                JoinKind::Full => [&[], &[]],
            };
            simplify(left, of_left, context);
            simplify(right, of_right, context);
        }
        _ => node.inputs_mut().for_each(|input| simplify(input, &[], context)),
    }
}

fn with<'a>(above: &[&'a Expr], own: &'a [Expr]) -> Vec<&'a Expr> {
    above.iter().copied().chain(own.iter().filter(|condition| condition.is_movable())).collect()
}

fn narrow(join: &mut Join, above: &[&Expr], context: &Context<'_>) {
    let is_needed = |side: &Node| {
        let slots = side.slots();
        let rejects = |condition: &&Expr| match context.planted.is(RuleFault::LaxInnerJoin) {
            true => slots.is_read_by(condition),
            false => condition.rejects_nulls(&slots),
        };
        above.iter().any(rejects)
    };
    match join.kind {
        JoinKind::Left if is_needed(&join.right) => join.kind = JoinKind::Inner,
        JoinKind::Full => match (is_needed(&join.left), is_needed(&join.right)) {
            (true, true) => join.kind = JoinKind::Inner,
            (true, false) => join.kind = JoinKind::Left,
            (false, true) => {
                mem::swap(&mut join.left, &mut join.right);
                join.kind = JoinKind::Left;
            }
            (false, false) => {}
        },
        _ => {}
    }
}
