//! Repeats a limit and its order in the sides of `UNION ALL`, where an index may then end each
//! scan.
//!
//! ```text
//! Limit 5                Limit 5
//!   Sort at                Sort at
//!     Union All      ⇒       Union All
//!       Scan a                 Limit 5 ─ Sort at ─ Scan a
//!       Scan b                 Limit 5 ─ Sort at ─ Scan b
//! ```
//!
//! Through all other nodes, the optimizer passes the wanted rows down as a goal.

use palisade_sql_values::types::Type;

use super::Context;
use crate::{
    expr::{Expr, SortKey},
    logical::{LogicalPlan, Node},
};

pub(super) fn apply(plan: &mut LogicalPlan, _: &Context<'_>) {
    for tree in plan.trees.nodes_mut() {
        tree.walk_mut(&mut |node| {
            if let Node::Limit { input, count, offset } = node
                && let Node::Sort { input, keys } = &mut **input
                && let Some(rows) = needed_rows(count, offset)
                && matches!(&**input, Node::Set(set) if set.is_concatenation())
                && !input.has_effects()
            {
                limit_sides(input, keys, &rows);
            }
        });
    }
}

/// Returns the sum of both bounds, if that is cheap to evaluate.
fn needed_rows(count: &Expr, offset: &Expr) -> Option<Expr> {
    let offset = offset.as_constant()?.non_null().map_or(0, |offset| offset.int());
    match count.as_constant() {
        Some(count) => {
            Some(Expr::constant(count.non_null()?.int().checked_add(offset)?, Type::Int8))
        }
        None => (offset == 0 && count.is_invariant() && count.size() <= 2).then(|| count.clone()),
    }
}

fn limit_sides(node: &mut Node, keys: &[SortKey], rows: &Expr) {
    let Node::Set(set) = node else { unreachable!("it is a concatenation") };
    for side in &mut set.sides {
        // A chain of unions nests, with a projection that renames each inner one.
        if let Node::Project { input, assignments } = side
            && matches!(&**input, Node::Set(inner) if inner.is_concatenation())
        {
            let renamed = |key: &SortKey| {
                let own = assignments.iter().find(|assignment| assignment.slot == key.slot)?;
                Some(SortKey { slot: own.value.as_slot()?, ..*key })
            };
            if let Some(keys) = keys.iter().map(renamed).collect::<Option<Vec<_>>>() {
                limit_sides(input, &keys, rows);
                continue;
            }
        }
        side.replace_with(|side| {
            Node::Sort { input: Box::new(side), keys: keys.to_vec() }.limit(rows.clone())
        });
    }
}
