//! A value within a row: an integer, or a length and bytes. The row itself marks its NULLs.

use crate::{
    integer_encoding::{read_integer, write_integer},
    types::{Oid, Storage, Type, Value, WithoutCatalog},
};

/// The catalog, as far as stored values refer to it.
pub trait Stored {
    /// Returns the value of an enum with a rank, if it has one.
    fn enum_value(&self, id: Oid, rank: u32) -> Option<Value>;
}

/// Appends a value, and nothing for NULL.
pub fn write_column(value: &Value, ty: Type, out: &mut Vec<u8>) {
    let mut encoded = Vec::new();
    let bytes = match ty.declaration().storage {
        _ if value.is_null() => return,
        Storage::Integer | Storage::Rank => return write_integer(value.int(), out),
        Storage::Text => value.text().as_bytes(),
        Storage::Binary => {
            ty.write_binary(value, &mut encoded);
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
    match storage {
        _ if !is_wanted => Some(Value::Null),
        Storage::Own { read, .. } => read(bytes),
        _ => ty.parse_binary(bytes, &WithoutCatalog::DEFAULT).ok(),
    }
}
