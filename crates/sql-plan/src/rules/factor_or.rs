//! Takes the terms that all branches of an `OR` have out of it. They can then key a join or a scan.
//!
//! ```text
//! Join (p.id = l.part AND p.size = 1) OR (p.id = l.part AND l.count = 2)
//!   ⇒ Join p.id = l.part AND (p.size = 1 OR l.count = 2)
//! ```

use std::mem;

use super::Context;
use crate::{
    expr::{Expr, Kind},
    logical::LogicalPlan,
    syntax::ast::Form,
};

/// Only so many terms of the first branch are sought in the others.
const MAX_CANDIDATES: usize = 32;

pub(super) fn apply(plan: &mut LogicalPlan, _: &Context<'_>) {
    for tree in plan.trees.nodes_mut() {
        tree.walk_mut(&mut |node| {
            if let Some(conditions) = node.conditions_mut()
                && conditions.iter().any(|condition| condition.kind == Kind::Form(Form::Or))
            {
                *conditions = mem::take(conditions).into_iter().flat_map(factored).collect();
            }
        });
    }
}

/// Returns conditions that all hold exactly if the given one does.
fn factored(condition: Expr) -> Vec<Expr> {
    let branches = condition.flattened(Form::Or).into_iter();
    let branches: Vec<_> = branches.map(|branch| branch.flattened(Form::And)).collect();
    let [first, others @ ..] = &branches[..] else { return vec![condition] };
    // The terms before one that can fail may protect it.
    let is_common = |term: &&Expr| {
        others.iter().all(|terms| terms.contains(term)) && term.is_movable() && !term.can_fail()
    };
    let common: Vec<_> = first.iter().copied().take(MAX_CANDIDATES).filter(is_common).collect();
    if others.is_empty() || common.is_empty() || !condition.is_movable() {
        return vec![condition];
    }
    let rest_of = |terms: &Vec<&Expr>| {
        let rest = terms.iter().copied().filter(|term| !common.contains(term));
        let rest: Vec<_> = rest.cloned().collect();
        (!rest.is_empty()).then(|| Expr::combined(Form::And, rest))
    };
    // A branch that has only the common terms implies the whole `OR`.
    let rests = branches.iter().map(rest_of).collect::<Option<Vec<_>>>();
    common.iter().copied().cloned().chain(rests.map(|rests| Expr::test(Form::Or, rests))).collect()
}
