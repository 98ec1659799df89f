//! A value within a row: an integer, or a length and bytes. The row itself marks its NULLs.
//!
//! The parts of a user's type are stored in the same way, so that they outlast a change of that
//! type:
//!
//! ```text
//! composite value       position length value   position length value   …      without the NULLs
//! array of such types   dimensions   lower length   …   0   1 value   …        0 stands for NULL
//! ```

use std::rc::Rc;

use crate::{
    integer_encoding::{read_integer, write_integer},
    types::{Dimension, Field, Oid, Record, Storage, Type, Value, WithoutCatalog},
};

/// The catalog, as far as stored values refer to it.
pub trait Stored {
    /// Returns the value of an enum with a rank, if it has one.
    fn enum_value(&self, id: Oid, rank: u32) -> Option<Value>;

    /// Returns the present fields of a composite type.
    fn composite(&self, id: Oid) -> Option<&Composite>;
}

/// The fields of a composite type.
#[derive(Clone, Debug)]
pub struct Composite {
    /// Those that are not dropped.
    pub fields: Rc<[Field]>,
    /// The position of each of those among all fields that the type has ever had. They ascend.
    pub positions: Box<[usize]>,
}

/// Appends a value, and nothing for NULL.
pub fn write_column(value: &Value, ty: Type, catalog: &impl Stored, out: &mut Vec<u8>) {
    let mut encoded = Vec::new();
    let bytes = match ty.declaration().storage {
        _ if value.is_null() => return,
        Storage::Integer | Storage::Rank => return write_integer(value.int(), out),
        Storage::Text => value.text().as_bytes(),
        Storage::Binary => {
            match ty {
                Type::Composite(id) => write_fields(value.record(), id, catalog, &mut encoded),
                _ if ty.descriptor().is_some() => write_elements(value, ty, catalog, &mut encoded),
                _ => ty.write_binary(value, &mut encoded),
            }
            &encoded
        }
        Storage::Own { write, .. } => {
            write(value, &mut encoded);
            &encoded
        }
    };
    write_integer(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

fn write_fields(record: &Record, id: Oid, catalog: &impl Stored, out: &mut Vec<u8>) {
    let Composite { fields, positions } = catalog.composite(id).expect("a column depends on it");
    assert_eq!(fields.len(), record.values().len(), "the value has the present fields");
    for ((field, position), value) in fields.iter().zip(positions).zip(record.values()) {
        let mut bytes = Vec::new();
        write_column(value, field.ty, catalog, &mut bytes);
        if !bytes.is_empty() {
            write_integer(*position as i64, out);
            write_integer(bytes.len() as i64, out);
            out.append(&mut bytes);
        }
    }
}

fn write_elements(array: &Value, ty: Type, catalog: &impl Stored, out: &mut Vec<u8>) {
    let dimensions = array.dimensions();
    write_integer(dimensions.len() as i64, out);
    for Dimension { lower, length } in dimensions {
        write_integer(lower, out);
        write_integer(length as i64, out);
    }
    for element in array.array() {
        out.push((!element.is_null()).into());
        write_column(element, ty.scalar(), catalog, out);
    }
}

/// Takes a value from the front of a row. One that is not wanted may be returned as NULL. Returns
/// `None` if the bytes are damaged.
#[inline]
pub fn read_column(
    row: &mut &[u8],
    ty: Type,
    is_wanted: bool,
    catalog: &impl Stored,
) -> Option<Value> {
    let (storage, number) = (ty.declaration().storage, read_integer(row)?);
    let bytes = match storage {
        Storage::Integer => return Some(number.into()),
        Storage::Rank => return catalog.enum_value(ty.oid(), number.try_into().ok()?),
        _ => row.split_off(..usize::try_from(number).ok()?)?,
    };
    match (storage, ty) {
        _ if !is_wanted => Some(Value::Null),
        (Storage::Own { read, .. }, _) => read(bytes),
        (_, Type::Composite(id)) => read_fields(bytes, id, catalog),
        (_, Type::Array(_)) if ty.descriptor().is_some() => read_elements(bytes, ty, catalog),
        _ => ty.parse_binary(bytes, &WithoutCatalog::DEFAULT).ok(),
    }
}

fn read_count(bytes: &mut &[u8]) -> Option<usize> {
    u32::try_from(read_integer(bytes)?).ok().map(|count| count as usize)
}

fn read_fields(mut bytes: &[u8], id: Oid, catalog: &impl Stored) -> Option<Value> {
    let Composite { fields, positions } = catalog.composite(id)?;
    let mut values = vec![Value::Null; fields.len()];
    while !bytes.is_empty() {
        let (position, length) = (read_count(&mut bytes)?, read_count(&mut bytes)?);
        let mut stored = bytes.split_off(..length)?;
        if let Ok(live) = positions.binary_search(&position) {
            values[live] = read_column(&mut stored, fields[live].ty, true, catalog)?;
        }
    }
    Record::new(fields.clone(), values).ok().map(Value::from)
}

fn read_elements(mut bytes: &[u8], ty: Type, catalog: &impl Stored) -> Option<Value> {
    let mut dimensions = Vec::new();
    for _ in 0..read_count(&mut bytes)? {
        let lower = i32::try_from(read_integer(&mut bytes)?).ok()?.into();
        dimensions.push(Dimension { lower, length: read_count(&mut bytes)? });
    }
    let mut elements = Vec::new();
    for _ in 0..Dimension::count_elements(&dimensions).ok()? {
        elements.push(match bytes.split_off_first()? {
            0 => Value::Null,
            _ => read_column(&mut bytes, ty.scalar(), true, catalog)?,
        });
    }
    Value::with_dimensions(dimensions, elements).ok()
}
