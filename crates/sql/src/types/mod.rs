//! Types and values, with their text and binary formats.

mod array;
pub(crate) mod binary;
pub(crate) mod calendar;
pub(crate) mod cast;
mod data_type;
pub(crate) mod datetime;
mod interval;
pub(crate) mod json;
mod json_level;
pub(crate) mod numeric;
pub(crate) mod text;
mod value;
mod zone;

pub(crate) use data_type::{Category, FIRST_OID, Modifier, Type};
pub(crate) use interval::{Interval, Unit};
pub(crate) use value::{Row, Value, jsonb_key, row_bytes};
pub(crate) use zone::{Clock, Zone};
