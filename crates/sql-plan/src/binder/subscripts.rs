//! The subscripts of arrays, of `jsonb` and of `name`, and `ARRAY[…]`.

use palisade_sql_values::{
    error::{Result, unsupported},
    types::{Category, Type, Value, check_dimension_count},
};

use super::state::Binder;
use crate::{
    catalog::{DataType, Domain},
    expr::{Expr, Kind},
    syntax::ast::{self, Form},
};

impl Binder {
    /// Returns an array of a type. Its parts are all elements, or all arrays of that type.
    pub(super) fn array(&self, parts: Vec<Expr>, ty: Type) -> Result<Expr> {
        let is_nested = parts.first().is_some_and(|first| first.ty.is_array());
        let constants = parts.iter().map(|part| part.as_constant().cloned());
        Ok(match constants.collect::<Option<Value>>().filter(|_| !self.keeps_constants) {
            Some(arrays) if is_nested => Expr::constant(Value::stack(arrays.array())?, ty),
            Some(array) => Expr::constant(array, ty),
            None => Expr::new(Kind::Form(Form::Array), parts, ty),
        })
    }

    /// Binds `ARRAY[…]`, which has the common type of its parts.
    pub(super) fn array_of_parts(&mut self, mut parts: Vec<Expr>) -> Result<Expr> {
        if parts.is_empty() {
            fail!(IndeterminateType, "cannot determine type of empty array");
        }
        let common = self.unify(parts.iter_mut().collect(), "ARRAY")?;
        let declared = match common.ty.is_array() {
            true => DataType { domain: common.domain.filter(|domain| domain.is_array()), ..common },
            false => common.array()?,
        };
        Ok(self.array(parts, declared.ty)?.declared_as(declared))
    }

    /// Binds `ARRAY[…]::type`, which casts each part by itself.
    pub(super) fn array_of_type(&mut self, parts: &[ast::Expr], ty: Type) -> Result<Expr> {
        let mut bound = Vec::new();
        for part in parts {
            bound.push(match part {
                ast::Expr::Form(Form::Array, inner) => {
                    self.nested(|binder| binder.array_of_type(inner, ty))?
                }
                _ => self.expr(part)?,
            });
        }
        let part_type = if bound.iter().any(|part| part.ty.is_array()) { ty } else { ty.scalar() };
        let cast = bound.into_iter().map(|part| self.explicit(part, part_type.into()));
        let parts = cast.collect::<Result<_>>()?;
        self.array(parts, ty)
    }

    pub(super) fn subscript(
        &mut self,
        form: Form,
        container: Expr,
        subscripts: Vec<Expr>,
    ) -> Result<Expr> {
        let subscripts = self.typed_subscripts(form, container.ty, subscripts)?;
        let part = type_of_part(form, container.data_type())?;
        let mut operands = vec![container];
        if part.ty == Type::Jsonb && operands[0].ty == Type::Jsonb {
            for key in subscripts {
                operands.push(self.convert(key, Type::Text)?);
            }
            return self.function("jsonb_extract_path", operands);
        }
        if form == Form::Slice {
            operands[0] = self.convert(operands[0].clone(), part.ty)?;
        }
        operands.extend(subscripts);
        let selected = Expr::new(Kind::Form(form), operands, part.ty);
        Ok(Expr { modifier: part.modifier, domain: part.domain, ..selected })
    }

    /// Those of a `jsonb` become integers or texts, and all others integers.
    pub(super) fn typed_subscripts(
        &mut self,
        form: Form,
        container: Type,
        subscripts: Vec<Expr>,
    ) -> Result<Vec<Expr>> {
        match (container, form) {
            (Type::Jsonb, Form::Slice) => {
                fail!(DatatypeMismatch, "jsonb subscript does not support slices")
            }
            (Type::Jsonb, _) => {
                return subscripts.into_iter().map(|key| self.json_key(key)).collect();
            }
            (Type::Name, _) if subscripts.len() > 1 => {
                return unsupported("this subscript of type name");
            }
            (_, Form::Slice) => check_dimension_count(subscripts.len() / 2)?,
            _ => check_dimension_count(subscripts.len())?,
        }
        let typed = subscripts.into_iter();
        typed.map(|subscript| self.argument(subscript, Type::Int4, "a subscript")).collect()
    }

    fn json_key(&mut self, key: Expr) -> Result<Expr> {
        let key = self.known(key)?;
        match key.ty {
            Type::Int2 | Type::Int4 => Ok(key),
            ty if ty.category() == Category::String => self.convert(key, Type::Text),
            ty => fail!(DatatypeMismatch, "subscript type {ty} is not supported"),
        }
    }
}

/// Returns the type of an element or a slice. Each element keeps its domain.
fn type_of_part(form: Form, container: DataType) -> Result<DataType> {
    let of_elements = container.domain.filter(|domain| domain.is_array());
    let (ty, domain) = match (container.ty, container.ty.element()) {
        (Type::Jsonb, _) => (Type::Jsonb, None),
        (Type::Name, _) => (Type::Char, None),
        (_, Some(element)) if form == Form::Slice => {
            (if container.ty.is_array() { container.ty } else { element.array()? }, of_elements)
        }
        (_, Some(element)) => (element, of_elements.map(|array| Domain::new(array.id()))),
        (ty, None) => fail!(
            DatatypeMismatch,
            "cannot subscript type {ty} because it does not support subscripting"
        ),
    };
    Ok(DataType { ty, modifier: container.modifier, domain })
}
