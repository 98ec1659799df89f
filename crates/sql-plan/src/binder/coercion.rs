//! Gives an expression the type that its place needs.

use palisade_sql_values::{
    error::{Error, Result},
    functions::common_type,
    types::{
        Category, Coercion, Element, Modifier, TextDependency, Type, Value, coercion, fit,
        is_implicit, is_relabeling, parse_interval,
    },
};

use super::state::Binder;
use crate::{
    catalog::{Column, DataType, Namespace},
    expr::{Derivation, Expr, Kind},
    syntax::ast::Form,
};

impl Binder {
    /// A cast must exist.
    pub(super) fn convert(&mut self, expr: Expr, to: Type) -> Result<Expr> {
        let (place, derivation) = (self.place_of_literal(&expr), expr.derivation);
        let mut converted = self.cast_to(expr, to)?;
        if derivation != Derivation::Default && to.scalar().category() == Category::String {
            converted.derivation = derivation;
        }
        if let Some(place) = place {
            self.restate_literal(place, &converted);
        }
        Ok(converted)
    }

    fn cast_to(&mut self, mut expr: Expr, to: Type) -> Result<Expr> {
        let from = expr.ty;
        let is_name = |value: &Value| {
            from == Type::Unknown && !value.is_null() && value.text().parse::<u32>().is_err()
        };
        match (&expr.kind, to) {
            _ if from == to => return Ok(expr),
            (Kind::Constant(_, name), Type::Regclass) if is_name(name) => {
                let (id, _) = self
                    .object(&Namespace::parse_name(name.text())?)
                    .map_err(Error::without_offset)?;
                return Ok(Expr::constant(self.namespace.cast(&id.into(), Type::Oid, to)?, to));
            }
            (Kind::Constant(Type::Unknown, Value::Text(label)), Type::Enum(id)) => {
                return Ok(Expr::constant(self.label(id, label)?, to));
            }
            (Kind::Constant(Type::Unknown, Value::Text(text)), Type::Array(Element::Enum(id))) => {
                let labels = Type::TEXT_ARRAY.parse_text(text, &self.namespace)?;
                let array = labels.map_elements(|label| match label {
                    Value::Null => Ok(Value::Null),
                    _ => self.label(id, label.text()),
                })?;
                return Ok(Expr::constant(array, to));
            }
            (Kind::Row(_), Type::Composite(_)) if from == Type::Record => {
                return self.row_of_type(expr.operands, to, Coercion::Assignment);
            }
            _ if let Type::Composite(id) = to.scalar() => self.use_fields(id)?,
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
        (expr.ty, expr.modifier, expr.domain) = (to, Modifier::NONE, None);
        Ok(expr)
    }

    /// Returns `None` if the place allows no such cast.
    pub(super) fn coerce(
        &mut self,
        expr: Expr,
        declared: DataType,
        place: Coercion,
    ) -> Result<Option<Expr>> {
        let DataType { ty: to, modifier, domain } = declared;
        if domain.is_some() && expr.domain == domain {
            return Ok(Some(expr));
        }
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
            // The length decides which bits of an integer stay.
            _ if to == Type::Bit && expr.ty.is_integer() => {
                let length = Expr::constant(modifier.0, Type::Int4);
                self.function("bit", vec![expr, length])?.with_modifier(modifier)
            }
            _ => self.convert(expr, to)?,
        };
        let fitted = if modifier == Modifier::NONE || modifier == expr.modifier {
            expr
        } else {
            Expr::new(Kind::Fit(to, modifier, place), vec![expr], to)
        };
        self.constrain(fitted.with_modifier(modifier), declared).map(Some)
    }

    pub(super) fn assign(&mut self, expr: Expr, column: &Column) -> Result<Expr> {
        let (from, to) = (expr.data_type(), column.data_type());
        self.coerce(expr, to, Coercion::Assignment)?.ok_or_else(|| {
            let [from, to] =
                [from, to].map(|declared| self.namespace.declared_name(declared, None));
            let name = &column.name;
            error!(
                DatatypeMismatch,
                "column \"{name}\" is of type {to} but expression is of type {from}"
            )
        })
    }

    pub(super) fn argument(&mut self, expr: Expr, to: Type, construct: &str) -> Result<Expr> {
        let from = expr.ty;
        self.coerce(expr, to.into(), Coercion::Assignment)?.ok_or_else(|| {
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

    /// Converts expressions to their common type. It has a modifier or a domain if they all have
    /// it.
    pub(super) fn unify(&mut self, exprs: Vec<&mut Expr>, construct: &str) -> Result<DataType> {
        let ty = common_type(exprs.iter().map(|expr| expr.ty), construct)?;
        let mut common = None;
        for expr in exprs {
            if !is_implicit(expr.ty, ty) {
                fail!(CannotCoerce, "{construct} could not convert type {} to {ty}", expr.ty);
            }
            *expr = self.convert(std::mem::replace(expr, Expr::test(Form::And, Vec::new())), ty)?;
            let common: &mut DataType = common.get_or_insert(expr.data_type());
            if common.modifier != expr.modifier {
                common.modifier = Modifier::NONE;
            }
            if common.domain != expr.domain {
                common.domain = None;
            }
        }
        Ok(common.unwrap_or(ty.into()))
    }
}
