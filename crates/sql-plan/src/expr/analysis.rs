//! The properties of an expression that decide where a rewrite may move it.

use palisade_sql_values::{
    functions::Body,
    types::{Category, Type, is_implicit},
};

use super::{
    calls::Assignment,
    comparison::Comparator,
    slots::SlotSet,
    tree::{Expr, Kind},
};
use crate::syntax::ast::Form;

/// What the evaluation of an expression depends on. Each variant includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Hazard {
    /// It has the same value or the same error for all rows.
    SameForAllRows,
    ValueOfRow,
    ErrorOfRow,
}

impl Expr {
    /// Returns true if only its value counts, and not how often it is evaluated. A subquery that is
    /// not correlated runs at most once in any case.
    pub(crate) fn is_movable(&self) -> bool {
        !self.any(&mut |part| match &part.kind {
            Kind::Call(callee) => matches!(callee.function.body, Body::Effect(_)),
            Kind::Subquery { has_effects, .. } => *has_effects && !part.operands.is_empty(),
            _ => false,
        })
    }

    /// Returns true if it has one value for a whole statement, like a parameter or `now()`.
    pub(crate) fn is_invariant(&self) -> bool {
        !self.uses(|_| true) && self.is_movable()
    }

    pub(crate) fn has_subquery(&self) -> bool {
        self.any(&mut |part| matches!(part.kind, Kind::Subquery { .. }))
    }

    /// Returns true if some rows may make it raise an error, as they do with `1 / x`. It must then
    /// not see the rows from which the statement protects it.
    pub(crate) fn can_fail(&self) -> bool {
        self.hazard() == Hazard::ErrorOfRow
    }

    fn hazard(&self) -> Hazard {
        if matches!(self.kind, Kind::Slot(_) | Kind::Subject) {
            return Hazard::ValueOfRow;
        }
        match self.operands.iter().map(Self::hazard).max() {
            Some(Hazard::ValueOfRow) if !self.kind.never_fails() => Hazard::ErrorOfRow,
            of_operands => of_operands.unwrap_or(Hazard::SameForAllRows),
        }
    }

    /// Returns true if this condition does not hold while all of some slots are NULL.
    pub(crate) fn rejects_nulls(&self, nulls: &SlotSet) -> bool {
        let first = || &self.operands[0];
        match &self.kind {
            Kind::Form(Form::And) => self.operands.iter().any(|part| part.rejects_nulls(nulls)),
            Kind::Form(Form::Or) => self.operands.iter().all(|part| part.rejects_nulls(nulls)),
            Kind::Form(Form::Not) if first().kind == Kind::Form(Form::IsNull) => {
                first().operands[0].is_null_with(nulls)
            }
            Kind::Form(Form::IsNotNull | Form::Is(Some(_))) => first().is_null_with(nulls),
            Kind::Quantified { operator, is_all: false, .. } => {
                operator.function.body.is_strict() && first().is_null_with(nulls)
            }
            _ => self.is_null_with(nulls),
        }
    }

    fn is_null_with(&self, nulls: &SlotSet) -> bool {
        let is_strict = match &self.kind {
            Kind::Slot(slot) => return nulls.contains(*slot),
            Kind::Call(callee) => matches!(callee.function.body, Body::Strict(_)),
            Kind::Cast { .. } | Kind::Fit(..) | Kind::Form(Form::Not) => true,
            _ => false,
        };
        is_strict && self.operands.iter().any(|operand| operand.is_null_with(nulls))
    }

    /// Returns true if it has equal results for equal rows. `n::text` does not, because `1.0` and
    /// `1.00` are equal.
    pub(crate) fn respects_equality(&self) -> bool {
        if self.as_slot().is_some() {
            return has_one_spelling(self.ty);
        }
        let compares = self.as_comparison().is_some()
            || self.as_membership().is_some()
            || matches!(self.kind, Kind::Form(Form::IsNull | Form::IsNotNull));
        let respects =
            |operand: &Self| compares && operand.as_slot().is_some() || operand.respects_equality();
        self.operands.iter().all(respects)
    }

    /// Returns it with the values of some assignments in place of their slots. Returns `None` if
    /// that would repeat an effect or a subquery, or if a subquery reads one of those slots.
    pub(crate) fn substituted(&self, assignments: &[Assignment]) -> Option<Self> {
        let assigned = |expr: &Self| {
            let slot = expr.as_slot()?;
            assignments.iter().find(|assignment| assignment.slot == slot)
        };
        if let Some(Assignment { value, .. }) = assigned(self) {
            let is_cheap = value.is_invariant() || value.is_movable() && !value.has_subquery();
            let Self { kind, operands, .. } = is_cheap.then(|| value.clone())?;
            return Some(Self { kind, operands, ..*self });
        }
        if matches!(self.kind, Kind::Subquery { .. })
            && self.operands.iter().any(|operand| assigned(operand).is_some())
        {
            return None;
        }
        let operands = self.operands.iter().map(|operand| operand.substituted(assignments));
        Some(Self { kind: self.kind.clone(), operands: operands.collect::<Option<_>>()?, ..*self })
    }
}

impl Kind {
    /// Returns true if it has a result for all values of its operands.
    fn never_fails(&self) -> bool {
        match self {
            Self::Call(callee) | Self::Quantified { operator: callee, .. } => {
                callee.function.never_fails || Comparator::of(callee).is_some()
            }
            Self::Cast { from, to } => to.category() == Category::String || is_implicit(*from, *to),
            Self::Form(Form::Array) => false,
            Self::Form(_) | Self::Extreme(..) | Self::Let => true,
            _ => false,
        }
    }
}

/// Returns true if equal values of a type are identical.
fn has_one_spelling(ty: Type) -> bool {
    ty.is_integer()
        || matches!(
            ty,
            Type::Bool
                | Type::Oid
                | Type::Name
                | Type::Text
                | Type::Varchar
                | Type::Bytea
                | Type::Uuid
                | Type::Date
                | Type::Timestamp
                | Type::Timestamptz
        )
}
