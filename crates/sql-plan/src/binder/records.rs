//! Rows as values: `ROW(…)`, the whole row of a relation, and their fields.
//!
//! The type `record` does not state its fields. Where the binder knows them, the modifier of the
//! expression is their number in a list of *shapes*, and so passes through subqueries like any
//! other modifier. At run time each value has its own fields, against which the selection of one is
//! checked.

use std::rc::Rc;

use palisade_sql_values::{
    collation::Collation,
    error::{Result, unsupported},
    rows::Stored,
    types::{Coercion, Context, Field, Modifier, Oid, Type, Value},
};

use super::{
    scope::Named,
    state::{Binder, Parts},
};
use crate::{
    catalog::DataType,
    expr::{Derivation, Expr, Kind},
    syntax::ast::{self, Form},
};

/// The last shapes among which an equal one is sought. The branches of a `UNION` or a `CASE` keep
/// their fields only if they have one number.
const COMPARED_SHAPES: usize = 64;

impl Binder {
    /// Returns the modifier of a record with these fields.
    pub(super) fn shape(&mut self, fields: Rc<[Field]>) -> Modifier {
        let recent = self.shapes.len().saturating_sub(COMPARED_SHAPES)..self.shapes.len();
        let known = recent.rev().find(|number| self.shapes[*number] == fields);
        let number = known.unwrap_or_else(|| {
            self.shapes.push(fields);
            self.shapes.len() - 1
        });
        Modifier(number as i32)
    }

    /// Returns the fields of an expression, if it is a row and they are known.
    fn known_fields(&mut self, row: &Expr) -> Result<Option<Rc<[Field]>>> {
        Ok(match row.ty {
            Type::Composite(id) => {
                self.use_fields(id)?;
                Some(self.namespace.fields(id)?)
            }
            Type::Record => {
                let number = usize::try_from(row.modifier.0).ok();
                number.map(|number| self.shapes[number].clone())
            }
            _ => None,
        })
    }

    /// Returns each field of a row, or `None` if the fields are not known.
    pub(super) fn fields(&mut self, row: &Expr) -> Result<Option<Vec<Named>>> {
        let Some(fields) = self.known_fields(row)? else { return Ok(None) };
        let select = |(position, field): (usize, &Field)| {
            (field.name.clone(), self.selected(row.clone(), position, field))
        };
        Ok(Some(fields.iter().enumerate().map(select).collect()))
    }

    /// Binds `(row).*`.
    pub(super) fn all_fields(&mut self, row: &ast::Expr) -> Result<Vec<Named>> {
        let row = self.expr(row)?;
        // Each field gets a copy of the expression.
        let copies = self.known_fields(&row)?.map_or(0, |fields| fields.len());
        self.add_parts(copies * row.size())?;
        match self.fields(&row)? {
            Some(fields) => Ok(fields),
            None if row.ty.is_row() => {
                fail!(WrongObjectType, "record type has not been registered")
            }
            None => fail!(WrongObjectType, "type {} is not composite", row.ty),
        }
    }

    /// Binds `(row).name`.
    pub(super) fn field_of(&mut self, row: Expr, name: &str) -> Result<Expr> {
        if !row.ty.is_row() {
            let ty = row.ty;
            fail!(
                WrongObjectType,
                "column notation .{name} applied to type {ty}, which is not a composite type"
            );
        }
        let fields = self.known_fields(&row)?.unwrap_or_default();
        match fields.iter().position(|field| field.name == name) {
            Some(position) => Ok(self.selected(row, position, &fields[position])),
            None => {
                let ty = self.namespace.type_name(row.ty, None);
                fail!(UndefinedColumn, "column \"{name}\" not found in data type {ty}")
            }
        }
    }

    /// Binds the values of `ROW(…)`, in which a star stands for several.
    pub(super) fn row_values(&mut self, operands: &[ast::Expr]) -> Result<Vec<Expr>> {
        let mut values = Vec::new();
        for operand in operands {
            match operand {
                ast::Expr::Star(table, _) => {
                    self.check_whole_row()?;
                    values.extend(self.star(table)?.into_iter().map(|(_, value)| value));
                }
                ast::Expr::Fields(row) => {
                    values.extend(self.all_fields(row)?.into_iter().map(|(_, value)| value));
                }
                _ => values.push(self.expr(operand)?),
            }
        }
        Ok(values)
    }

    /// Binds `ROW(…)`. A constant keeps its unknown type, for a later cast of the row.
    pub(super) fn row(&mut self, operands: &[ast::Expr]) -> Result<Expr> {
        let mut columns = Vec::new();
        for (value, number) in self.row_values(operands)?.into_iter().zip(1..) {
            columns.push((format!("f{number}"), value));
        }
        Ok(self.record_of(columns, Type::Record))
    }

    /// Makes a composite value, for which it converts each value to the type of its field.
    pub(super) fn row_of_type(
        &mut self,
        values: Vec<Expr>,
        ty: Type,
        place: Coercion,
    ) -> Result<Expr> {
        self.use_fields(ty.oid())?;
        let (fields, name) = (self.namespace.fields(ty.oid())?, self.namespace.type_name(ty, None));
        let refusal = || error!(CannotCoerce, "cannot cast type record to {name}");
        if values.len() != fields.len() {
            return Err(refusal());
        }
        let mut columns = Vec::new();
        for (value, field) in values.into_iter().zip(fields.iter()) {
            let value = self.coerce(value, DataType::new(field.ty, field.modifier), place)?;
            columns.push((field.name.clone(), value.ok_or_else(refusal)?));
        }
        Ok(self.record_of(columns, ty))
    }

    /// Notes that the meaning of the text depends on the fields of a type.
    pub(super) fn use_fields(&mut self, id: Oid) -> Result<()> {
        if self.namespace.catalog.composite(id).is_some() {
            return self.rely_on(id);
        }
        // The statement may not read that table, and its columns may have further types of users.
        self.plan.reads_catalog = true;
        self.check_whole_row()
    }

    fn selected(&self, row: Expr, position: usize, field: &Field) -> Expr {
        let composite = row.ty.descriptor().and_then(|id| self.namespace.catalog.get(id));
        let column = composite.and_then(|composite| composite.live_columns().nth(position));
        let kind = Kind::Field { position, field: Rc::new(field.clone()) };
        let domain = column.and_then(|(_, column)| column.domain);
        let selected =
            Expr { modifier: field.modifier, domain, ..Expr::new(kind, vec![row], field.ty) };
        selected.collated(Derivation::implicit(field.collation))
    }

    pub(super) fn record_of(&mut self, columns: Vec<Named>, ty: Type) -> Expr {
        let field = |(name, value): &Named| Field {
            name: name.clone(),
            ty: if value.ty == Type::Unknown { Type::Text } else { value.ty },
            modifier: value.modifier,
            domain_oid: None,
            collation: value.derivation.collation().unwrap_or(Collation::DEFAULT),
        };
        let fields = match self.namespace.catalog.composite(ty.oid()) {
            Some(composite) => composite.fields.clone(),
            None => columns.iter().map(field).collect(),
        };
        let modifier = if ty == Type::Record { self.shape(fields.clone()) } else { Modifier::NONE };
        let operands = columns.into_iter().map(|(_, value)| value).collect();
        Expr::new(Kind::Row(fields), operands, ty).with_modifier(modifier)
    }

    /// A stored definition knows only the columns of its time, and a row has all present ones.
    pub(super) fn check_whole_row(&self) -> Result<()> {
        if let Parts::Noted { .. } = self.parts {
            return unsupported("a whole row in a view or in the definition of a table");
        }
        Ok(())
    }

    /// Returns the row of a relation. It is NULL where an outer join has found none.
    pub(super) fn whole_row(&mut self, table: &[String]) -> Result<Expr> {
        if table.is_empty() {
            fail!(Syntax, "syntax error at or near \"*\"");
        }
        self.check_whole_row()?;
        let mut columns = self.star(table)?;
        self.add_parts(columns.len())?;
        let ty = self.qualified(table)?.row_type.unwrap_or(Type::Record);
        // An alias renames the columns, but not the fields of the table's type.
        if let Type::Composite(id) = ty {
            for ((name, _), field) in columns.iter_mut().zip(self.namespace.fields(id)?.iter()) {
                name.clone_from(&field.name);
            }
        }
        let row = self.record_of(columns, ty);
        let relation = self.qualified(table)?;
        if !relation.is_nullable {
            return Ok(row);
        }
        let mut columns = relation.columns.iter().map(|(_, column)| column);
        let Some(key) = columns.find(|column| column.uses(|slot| relation.key.contains(&slot)))
        else {
            return unsupported("a whole row without a primary key, in an outer join,");
        };
        let (exists, modifier) = (Expr::test(Form::IsNotNull, vec![key.clone()]), row.modifier);
        let operands = vec![exists, row, Expr::constant(Value::Null, ty)];
        let kind = Kind::Form(Form::Case { has_subject: false });
        Ok(Expr::new(kind, operands, ty).with_modifier(modifier))
    }
}
