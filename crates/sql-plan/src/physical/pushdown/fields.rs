//! Finds the columns of a scan in its keys and values, and notes those that a program reads.

use palisade_sql_values::{rows::is_stored_as_integer, types::Type};
use palisade_wire::program::{Definition, Field, Format, Output, Step};

use crate::{
    catalog::Column,
    expr::{Expr, Kind},
    physical::scan::Scan,
};

/// The fields that a program reads so far.
#[derive(Clone)]
pub(super) struct Fields<'a> {
    scan: &'a Scan,
    /// The positions of the columns with which a key begins.
    key_columns: Vec<usize>,
    /// False for the entries of a secondary index, whose values are keys of rows.
    has_rows: bool,
    key_formats: Vec<Format>,
    value_formats: Vec<Format>,
}

/// A field whose value a program can compare.
#[derive(Clone, Copy)]
pub(super) struct Operand {
    pub(super) field: Field,
    /// False for a string.
    pub(super) is_number: bool,
}

/// Returns the format in which the bytes of a type have the order of its values.
fn comparable_format(ty: Type) -> Option<Format> {
    match ty {
        _ if is_stored_as_integer(ty) => Some(Format::Integer),
        Type::Numeric => Some(Format::Numeric),
        Type::Text | Type::Varchar | Type::Bytea | Type::Uuid => Some(Format::Bytes),
        Type::Bpchar => Some(Format::Padded),
        _ => None,
    }
}

/// Returns true if a cast changes nothing that a program compares.
fn keeps_value(from: Type, to: Type) -> bool {
    match (from, to) {
        (Type::Int2 | Type::Int4 | Type::Int8, Type::Int8 | Type::Numeric) => true,
        (Type::Int2, Type::Int4) => true,
        // Both the cast and the program drop the trailing spaces.
        (Type::Bpchar, Type::Text | Type::Varchar) => true,
        _ => false,
    }
}

impl<'a> Fields<'a> {
    pub(super) fn of(scan: &'a Scan) -> Self {
        let secondary = scan.index().filter(|index| !index.holds_rows());
        Self {
            scan,
            key_columns: scan.table().ascending_key_columns(secondary),
            has_rows: secondary.is_none(),
            key_formats: Vec::new(),
            value_formats: Vec::new(),
        }
    }

    /// Returns true if an expression has the same value for all rows of the scan.
    pub(super) fn is_constant(&self, expr: &Expr) -> bool {
        !expr.uses(|slot| self.scan.source.all_slots().contains(&slot))
    }

    /// Returns the position of the column that an expression is.
    fn position_of(&self, expr: &Expr) -> Option<usize> {
        let slots = &self.scan.source.slots;
        expr.as_slot().filter(|slot| slots.contains(slot)).map(|slot| slot - slots.start)
    }

    /// Returns the column that an expression is.
    pub(super) fn column_of(&self, expr: &Expr) -> Option<&'a Column> {
        Some(&self.scan.table().object.columns[self.position_of(expr)?])
    }

    /// Reads the column that an expression is, far enough to know whether that is NULL.
    pub(super) fn read(&mut self, expr: &Expr) -> Option<Field> {
        let (position, columns) = (self.position_of(expr)?, &self.scan.table().object.columns);
        let skipped = |position: usize| match is_stored_as_integer(columns[position].ty) {
            true => Format::Integer,
            false => Format::Opaque,
        };
        if let Some(place) = self.key_columns.iter().position(|in_key| *in_key == position) {
            let unread = self.key_columns[..=place].iter().skip(self.key_formats.len());
            self.key_formats.extend(unread.copied().map(skipped));
            return place.try_into().ok().map(Field::Key);
        }
        let field = position.try_into().ok().filter(|_| self.has_rows).map(Field::Value)?;
        self.value_formats.extend((self.value_formats.len()..=position).map(skipped));
        Some(field)
    }

    /// Reads the value of an expression that is a column, or a cast that keeps its value.
    pub(super) fn read_operand(&mut self, expr: &Expr) -> Option<Operand> {
        if let Kind::Cast { from, to } = expr.kind {
            return keeps_value(from, to).then(|| self.read_operand(&expr.operands[0]))?;
        }
        let format = comparable_format(self.column_of(expr)?.ty)?;
        let field = self.read(expr)?;
        match field {
            Field::Key(place) => self.key_formats[usize::from(place)] = format,
            Field::Value(position) => self.value_formats[usize::from(position)] = format,
        }
        Some(Operand { field, is_number: matches!(format, Format::Integer | Format::Numeric) })
    }

    /// Returns the program that reads these fields.
    pub(super) fn define(self, filter: Vec<Step>, output: Output) -> Definition {
        let prefix_bytes = self.scan.prefix_bytes();
        Definition {
            key_prefix_bytes: prefix_bytes.try_into().expect("a prefix has a few numbers"),
            key_fields: self.key_formats,
            value_fields: self.value_formats,
            filter,
            output,
        }
    }
}
