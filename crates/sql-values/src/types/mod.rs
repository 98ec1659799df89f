//! The types, with one file and one [`Declaration`] for each.
//!
//! A declaration has the type's row of `pg_type`, its text and binary formats, its modifier, and
//! the casts to it. Its order, its hash and its keys are those of the [`Value`] that represents it.
//!
//! To add a type, write its file, and name it in `data_type.rs` and `registry.rs`.

mod alias;
mod array;
mod bit;
mod boolean;
mod bytea;
mod context;
mod conversion;
mod data_type;
mod date;
mod datetime_text;
mod declaration;
mod dimensions;
mod enumeration;
mod float;
mod integer;
mod interval;
mod json;
mod lsn;
mod network;
mod numeric;
mod oid;
mod pseudo;
mod record;
mod registry;
mod string;
mod style;
mod subscripts;
mod time;
mod timestamp;
mod timetz;
mod uuid;
mod value;

pub use boolean::parse_bool;
pub(crate) use bytea::{parse_escaped, parse_hex};
pub use context::{Context, Style, WithoutCatalog};
pub use conversion::{cast, cast_volatility, coercion, fit, is_implicit, is_relabeling};
pub use data_type::{Element, FIRST_OID, LAST_OID, Modifier, Oid, Type};
pub(crate) use declaration::Storage;
pub use declaration::{
    Cast, CastMethod, Category, Coercion, Declaration, Layout, Routine, TextDependency, Volatility,
};
pub use dimensions::check_dimension_count;
pub(crate) use float::checked_float;
pub(crate) use integer::checked_integer;
pub use interval::parse_interval;
pub use network::Address;
pub(crate) use record::check_comparable_fields;
pub use registry::write_with_length;
pub use string::truncate_name;
pub use style::{ByteaOutput, ExtraFloatDigits};
pub use subscripts::{Bounds, element, slice, with_element, with_slice};
pub(crate) use value::jsonb_key;
pub use value::{Dimension, Field, Record, Row, ShapedArray, Value, row_bytes};

#[cfg(test)]
mod style_tests;
#[cfg(test)]
mod tests;
