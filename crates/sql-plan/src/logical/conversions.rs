//! Decides whether a plan with parameters can stand for the same statement with constants.

use palisade_sql_values::types::{Category, Type, Volatility};

use super::{node::Node, plan::LogicalPlan};
use crate::expr::{BoundIndex, Expr, Kind};

impl LogicalPlan {
    /// Returns the casts of the parameters of a plan that no rule has rewritten yet. If none of
    /// those fails for some values, it has the rows and the errors of a plan with these constants.
    ///
    /// Returns `None` if constants would make another difference: they would be folded, the binder
    /// would read them in its own way, or they might select an index.
    pub fn conversions(&self) -> Option<Vec<Expr>> {
        if self.parameters.is_empty() {
            return Some(Vec::new());
        }
        let has_index_with_constant =
            |node: &Node| matches!(node, Node::Scan(scan) if scan.indexes.iter().any(has_constant));
        let mut depends_on_values = self.parameters.iter().copied().any(is_read_by_binder)
            || self.trees.nodes().any(|tree| tree.any(&has_index_with_constant));
        let mut conversions = Vec::new();
        self.for_each_expr(|expr| {
            depends_on_values |=
                expr.any(&mut compares_widened_date) || !add_conversions(expr, &mut conversions);
        });
        (!depends_on_values).then_some(conversions)
    }
}

/// The rule `narrow_dates` gives such a comparison its index only if it has a constant.
fn compares_widened_date(expr: &Expr) -> bool {
    let is_widened = |operand: &Expr| matches!(operand.kind, Kind::Cast { from: Type::Date, .. });
    expr.operands.iter().any(is_widened) && expr.operands.iter().any(is_parameter_or_its_cast)
}

/// Returns true if a constant of a type may name an object, or depends on a modifier.
fn is_read_by_binder(ty: Type) -> bool {
    let scalar = ty.scalar();
    scalar.is_oid_alias()
        || ty.descriptor().is_some()
        || scalar == Type::Interval
        || scalar.category() == Category::Pseudo
}

fn has_constant(index: &BoundIndex) -> bool {
    let mut exprs = index.keys.iter().chain(&index.predicate);
    exprs.any(|expr| expr.any(&mut |part| part.as_constant().is_some()))
}

/// Returns false if a part other than a cast would be folded.
fn add_conversions(expr: &Expr, conversions: &mut Vec<Expr>) -> bool {
    if is_parameter_or_its_cast(expr) {
        conversions.extend((!expr.operands.is_empty()).then(|| expr.clone()));
        return true;
    }
    let has_parameter = || expr.any(&mut |part| matches!(part.kind, Kind::Parameter(_)));
    !(would_be_folded(expr) && has_parameter())
        && expr.operands.iter().all(|operand| add_conversions(operand, conversions))
}

fn is_parameter_or_its_cast(expr: &Expr) -> bool {
    match expr.kind {
        Kind::Parameter(_) => true,
        Kind::Cast { .. } | Kind::Fit(..) => is_parameter_or_its_cast(&expr.operands[0]),
        _ => false,
    }
}

fn would_be_folded(expr: &Expr) -> bool {
    match expr.kind {
        Kind::Slot(_) | Kind::Subject | Kind::Subquery { .. } | Kind::Constrained(..) => false,
        Kind::Let => would_be_folded(&expr.operands[0]),
        _ => {
            expr.kind.volatility() == Volatility::Immutable
                && expr.operands.iter().all(would_be_folded)
        }
    }
}
