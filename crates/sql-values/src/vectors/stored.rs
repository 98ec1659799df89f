//! Reads stored values straight into vectors.

use super::{datum::Datum, vector::Vector};
use crate::{
    decimal::Small,
    integer_encoding::read_integer,
    rows::{Stored, read_column, read_key},
    types::{Storage, Type},
};

/// The way in which the values of one type are read from rows.
#[derive(Clone, Copy, Debug)]
pub struct StoredColumn {
    ty: Type,
    form: Form,
}

#[derive(Clone, Copy, Debug)]
enum Form {
    Integer,
    /// The integer of an enum.
    Rank,
    Decimal,
    Text,
    Padded,
    /// Any other value with a length.
    Other,
}

/// Takes a length and so many bytes from the front of a row.
#[inline(always)]
fn read_sized<'a>(row: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(read_integer(row)?).ok()?;
    row.split_off(..length)
}

#[inline(always)]
fn read_small(mut bytes: &[u8]) -> Option<Small> {
    let scale = read_integer(&mut bytes)?;
    Small::from_digit_bytes(bytes, scale)
}

impl StoredColumn {
    /// Returns the reader of a type.
    pub fn of(ty: Type) -> Self {
        let form = match (ty.declaration().storage, ty) {
            (Storage::Integer, _) => Form::Integer,
            (Storage::Rank, _) => Form::Rank,
            (_, Type::Numeric) => Form::Decimal,
            (_, Type::Text | Type::Varchar) => Form::Text,
            (_, Type::Bpchar) => Form::Padded,
            _ => Form::Other,
        };
        Self { ty, form }
    }

    /// Moves a value from the front of a row to a vector. Returns `None` for damaged bytes.
    #[inline(always)]
    pub fn read(self, row: &mut &[u8], catalog: &impl Stored, out: &mut Vector) -> Option<()> {
        let mut rest = *row;
        match self.form {
            Form::Integer => out.push_datum(Datum::Int(read_integer(&mut rest)?)),
            Form::Text => out.push_datum(Datum::Text(str::from_utf8(read_sized(&mut rest)?).ok()?)),
            Form::Padded => {
                out.push_datum(Datum::Padded(str::from_utf8(read_sized(&mut rest)?).ok()?));
            }
            Form::Decimal if let Some(number) = read_small(read_sized(&mut rest)?) => {
                out.push_datum(Datum::Decimal(number));
            }
            Form::Decimal | Form::Rank | Form::Other => {
                return read_column(row, self.ty, true, catalog).map(|value| out.push(value));
            }
        }
        *row = rest;
        Some(())
    }

    /// Drops a value from the front of a row. Returns `None` for damaged bytes.
    #[inline(always)]
    pub fn skip(self, row: &mut &[u8]) -> Option<()> {
        match self.form {
            Form::Integer | Form::Rank => read_integer(row).map(drop),
            _ => read_sized(row).map(drop),
        }
    }

    /// Like [`StoredColumn::read`], from an ascending key.
    #[inline]
    pub fn read_key(self, key: &mut &[u8], out: &mut Vector) -> Option<()> {
        match self.form {
            Form::Integer => out.push_datum(Datum::Int(read_integer(key)?)),
            _ => out.push(read_key(key, self.ty)?),
        }
        Some(())
    }

    /// Like [`StoredColumn::skip`], from an ascending key.
    #[inline]
    pub fn skip_key(self, key: &mut &[u8]) -> Option<()> {
        match self.form {
            Form::Integer => read_integer(key).map(drop),
            _ => read_key(key, self.ty).map(drop),
        }
    }
}
