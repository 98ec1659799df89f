//! Assignments to the parts of columns.
//!
//! `SET address.lines[2] = x` becomes a new value for the whole column. Each step of the path
//! replaces one part of its container, by the result of the later steps:
//!
//! ```text
//! address = Replace(Field lines)(Replace(Element)(x, address.lines, 2), address)
//! ```

use palisade_sql_values::{
    error::{Result, unsupported},
    limits::MAX_DEPTH,
    types::{Context, Type, Value},
};

use super::state::Binder;
use crate::{
    catalog::{Column, Object},
    expr::{Expr, Kind, Part},
    syntax::ast::{Assigned, Form, Step},
};

/// Returns the position of each target's column. Only the parts of a column may be named twice.
pub(super) fn positions<'a>(
    table: &Object,
    targets: &(impl Iterator<Item = &'a Assigned> + Clone),
    repeated: impl Fn(&str) -> Result<usize>,
) -> Result<Vec<usize>> {
    // Each part of one column adds a level to its expression.
    if targets.clone().filter(|target| !target.path.is_empty()).count() > MAX_DEPTH {
        fail!(TooComplex, "a statement may assign at most {MAX_DEPTH} parts of columns");
    }
    let position = |(number, target): (usize, &Assigned)| {
        let clashes = |earlier: &Assigned| {
            earlier.column == target.column && (earlier.path.is_empty() || target.path.is_empty())
        };
        if targets.clone().take(number).any(clashes) {
            return repeated(&target.column);
        }
        table.column(&target.column)
    };
    targets.clone().enumerate().map(position).collect()
}

impl Binder {
    /// Returns the part of a column that a path leads to, as a column without a default.
    pub(super) fn part_of_column(&mut self, column: &Column, path: &[Step]) -> Result<Column> {
        let mut part = Expr { domain: column.domain, ..null_of(column) };
        for step in path {
            part = self.part_of(part, step)?;
        }
        let (identity, is_generated) = (column.identity, column.is_generated);
        Ok(Column { identity, is_generated, ..Column::of_type(&column.name, part.data_type()) })
    }

    fn part_of(&mut self, container: Expr, step: &Step) -> Result<Expr> {
        match step {
            Step::Field(_) if !container.ty.is_row() => {
                fail!(DatatypeMismatch, "cannot assign to a field of type {}", container.ty)
            }
            Step::Field(name) => self.field_of(container, name),
            Step::Subscripts(form, subscripts) => {
                let subscripts = self.exprs(subscripts)?;
                self.subscript(*form, container, subscripts)
            }
        }
    }

    /// Returns a container in which a path leads to a new value. That has the type of the part.
    /// The caller checks the domains of the result.
    pub(super) fn replaced(&mut self, container: Expr, path: &[Step], new: Expr) -> Result<Expr> {
        let Some((step, rest)) = path.split_first() else { return Ok(new) };
        self.with_subject(container, |binder, container| {
            let old = binder.part_of(container.clone(), step)?;
            let new = binder.nested(|binder| binder.replaced(old, rest, new))?;
            let (part, subscripts) = binder.part_at(container, step)?;
            let operands = [new, container.clone()].into_iter().chain(subscripts).collect();
            Ok(Expr::new(Kind::Replace(part), operands, container.ty)
                .with_modifier(container.modifier))
        })
    }

    fn part_at(&mut self, container: &Expr, step: &Step) -> Result<(Part, Vec<Expr>)> {
        let (form, subscripts) = match step {
            Step::Subscripts(form, subscripts) => (*form, self.exprs(subscripts)?),
            Step::Field(name) => {
                let fields = self.namespace.fields(container.ty.oid())?;
                let position = fields.iter().position(|field| field.name == *name);
                let position = position.expect("the field was selected");
                return Ok((Part::Field { position, fields }, Vec::new()));
            }
        };
        let part = match (container.ty, form) {
            (Type::Jsonb, _) => Part::Json,
            (Type::Array(_), Form::Slice) => Part::Slice,
            (Type::Array(_), _) => Part::Element,
            (ty, _) => return unsupported(format_args!("an assignment to a part of type {ty}")),
        };
        Ok((part, self.typed_subscripts(form, container.ty, subscripts)?))
    }
}

/// Returns a NULL whose domain is not checked.
pub(super) fn null_of(column: &Column) -> Expr {
    Expr::constant(Value::Null, column.ty).with_modifier(column.modifier)
}
