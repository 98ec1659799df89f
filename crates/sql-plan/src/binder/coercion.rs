//! Gives an expression the type that its place needs.

use palisade_sql_values::{
    error::Result,
    functions::common_type,
    types::{
        Coercion, Element, Modifier, TextDependency, Type, Value, coercion, fit, is_implicit,
        is_relabeling, parse_interval,
    },
};

use super::state::Binder;
use crate::{
    catalog::{Column, Namespace},
    plan::{Expr, Kind},
    syntax::ast::Form,
};

impl Binder {
    /// A cast must exist.
    pub(super) fn convert(&mut self, expr: Expr, to: Type) -> Result<Expr> {
        let place = self.place_of_literal(&expr);
        let converted = self.cast_to(expr, to)?;
        if let Some(place) = place {
            self.restate_literal(place, &converted);
        }
        Ok(converted)
    }

    fn cast_to(&mut self, mut expr: Expr, to: Type) -> Result<Expr> {
        let from = expr.ty;
        let is_name = |it: &Value| {
            from == Type::Unknown && !it.is_null() && it.text().parse::<u32>().is_err()
        };
        match (&expr.kind, to) {
            _ if from == to => return Ok(expr),
            (Kind::Constant(_, name), Type::Regclass) if is_name(name) => {
                let (id, _) = self.object(&Namespace::parse_name(name.text())?)?;
                return Ok(Expr::constant(self.namespace.cast(&id.into(), Type::Oid, to)?, to));
            }
            (Kind::Constant(Type::Unknown, Value::Text(label)), Type::Enum(id)) => {
                return Ok(Expr::constant(self.label(id, label)?, to));
            }
            (Kind::Constant(Type::Unknown, Value::Text(text)), Type::Array(Element::Enum(id))) => {
                let labels = Type::TEXT_ARRAY.parse_text(text, &self.namespace)?;
                let value = |label: &Value| {
                    label.non_null().map(|label| self.label(id, label.text())).transpose()
                };
                let array: Value = labels.array().iter().map(value).collect::<Result<_>>()?;
                return Ok(Expr::constant(array, to));
            }
            _ => self.plan.reads_catalog |= to.scalar().is_oid_alias(),
        }
        match &expr.kind {
            Kind::Constant(_, value) if from == Type::Unknown => {
                return Ok(Expr::constant(self.namespace.cast(value, from, to)?, to));
            }
            Kind::Constant(_, value)
                if !self.keeps_constants
                    && [from, to].iter().all(|ty| {
                        ty.text_dependency() == TextDependency::None || ty.scalar().is_oid_alias()
                    })
                    && let Ok(value) = self.namespace.cast(value, from, to) =>
            {
                return Ok(Expr::constant(value, to));
            }
            Kind::Parameter(at) if from == Type::Unknown => {
                match std::mem::replace(&mut self.plan.parameters[*at], to) {
                    earlier if earlier == Type::Unknown || earlier == to => {}
                    _ => fail!(
                        AmbiguousParameter,
                        "inconsistent types deduced for parameter ${}",
                        at + 1
                    ),
                }
            }
            _ if is_relabeling(from, to) => {}
            _ => return Ok(Expr::new(Kind::Cast { from, to }, vec![expr], to)),
        }
        (expr.ty, expr.modifier) = (to, Modifier::NONE);
        Ok(expr)
    }

    /// Returns `None` if the place allows no such cast.
    pub(super) fn coerce(
        &mut self,
        expr: Expr,
        (to, modifier): (Type, Modifier),
        place: Coercion,
    ) -> Result<Option<Expr>> {
        if coercion(expr.ty, to).is_none_or(|needed| needed > place) {
            return Ok(None);
        }
        let expr = match &expr.kind {
            Kind::Constant(Type::Unknown, Value::Text(text)) if to == Type::Interval => {
                let value = parse_interval(text, modifier, &self.namespace.style)?;
                let constant = Expr::constant(fit(value, to, modifier, place)?, to);
                if let Some(literal) = self.place_of_literal(&expr) {
                    self.restate_literal(literal, &constant);
                }
                Expr { modifier, ..constant }
            }
            _ => self.convert(expr, to)?,
        };
        let fitted = if modifier == Modifier::NONE || modifier == expr.modifier {
            expr
        } else {
            Expr::new(Kind::Fit(to, modifier, place), vec![expr], to)
        };
        Ok(Some(Expr { modifier, ..fitted }))
    }

    pub(super) fn assign(
        &mut self,
        expr: Expr,
        Column { name, ty, modifier, .. }: &Column,
    ) -> Result<Expr> {
        let from = expr.ty;
        self.coerce(expr, (*ty, *modifier), Coercion::Assignment)?.ok_or_else(|| {
            error!(
                DatatypeMismatch,
                "column \"{name}\" is of type {ty} but expression is of type {from}"
            )
        })
    }

    pub(super) fn argument(&mut self, expr: Expr, to: Type, construct: &str) -> Result<Expr> {
        let from = expr.ty;
        self.coerce(expr, (to, Modifier::NONE), Coercion::Assignment)?.ok_or_else(|| {
            error!(DatatypeMismatch, "argument of {construct} must be type {to}, not type {from}")
        })
    }

    /// Makes a literal or a parameter without a type a `text`.
    pub(super) fn known(&mut self, expr: Expr) -> Result<Expr> {
        match expr.kind {
            _ if expr.ty != Type::Unknown => Ok(expr),
            _ => self.convert(expr, Type::Text),
        }
    }

    /// Converts expressions to their common type, and returns that with their common modifier.
    pub(super) fn unify(
        &mut self,
        exprs: Vec<&mut Expr>,
        construct: &str,
    ) -> Result<(Type, Modifier)> {
        let (ty, mut common) = (common_type(exprs.iter().map(|it| it.ty), construct)?, None);
        for expr in exprs {
            if !is_implicit(expr.ty, ty) {
                fail!(CannotCoerce, "{construct} could not convert type {} to {ty}", expr.ty);
            }
            *expr = self.convert(std::mem::replace(expr, Expr::test(Form::And, Vec::new())), ty)?;
            common = Some(if common.is_none_or(|it| it == expr.modifier) {
                expr.modifier
            } else {
                Modifier::NONE
            });
        }
        Ok((ty, common.unwrap_or(Modifier::NONE)))
    }
}
