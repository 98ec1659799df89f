//! Compares a date with a date, and not as a timestamp, if the other side is a constant midnight.
//! That is what `date + interval` yields. An index, the statistics and a shard can then serve.
//!
//! ```text
//! Filter day::timestamp < '2020-04-01 00:00:00'   ⇒   Filter day < '2020-04-01'
//! ```

use palisade_sql_values::types::Type;

use super::Context;
use crate::{
    catalog::Namespace,
    expr::{Expr, Kind},
    logical::LogicalPlan,
};

pub(super) fn apply(plan: &mut LogicalPlan, context: &Context<'_>) {
    for tree in plan.trees.nodes_mut() {
        tree.walk_mut(&mut |node| {
            for condition in node.conditions_mut().into_iter().flatten() {
                narrow(condition, context.namespace);
            }
        });
    }
}

fn narrow(expr: &mut Expr, namespace: &Namespace) {
    match narrowed(expr, namespace) {
        Some(comparison) => *expr = comparison,
        None => expr.operands.iter_mut().for_each(|operand| narrow(operand, namespace)),
    }
}

fn narrowed(expr: &Expr, namespace: &Namespace) -> Option<Expr> {
    let widening = Kind::Cast { from: Type::Date, to: Type::Timestamp };
    let comparison =
        expr.as_comparison()?.both_ways().into_iter().find(|way| way.left.kind == widening)?;
    let time = comparison.right.as_constant().filter(|_| comparison.right.ty == Type::Timestamp)?;
    let day = namespace.cast(time, Type::Timestamp, Type::Date).ok()?;
    if namespace.cast(&day, Type::Date, Type::Timestamp).ok()? != *time {
        return None;
    }
    let date = comparison.left.operands[0].clone();
    Expr::comparison(date, comparison.comparator, Expr::constant(day, Type::Date))
}
