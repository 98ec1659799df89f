//! `json`, which keeps its text as it was written, and `jsonb`, which keeps the normal text.

use bytes::Buf;

use super::{
    context::Context,
    data_type::Type,
    declaration::{Cast, Coercion::Assignment, Declaration, Storage, invalid_binary, routines},
    string::parse_binary_as_text,
    value::Value,
};
use crate::{
    error::{Error, Result},
    json::{self, Json},
};

pub(super) static JSON: Declaration = Declaration {
    oid: 114,
    array_oid: 199,
    name: "json",
    sql_name: "json",
    routines: routines![321 json_in, 322 json_out, 323 json_recv, 324 json_send],
    is_comparable: false,
    parse_text: |text, _, _| json::check_syntax(text).map(|()| text.into()),
    parse_binary: parse_binary_as_text,
    storage: Storage::Text,
    casts: &[Cast::new(10215, Type::Jsonb, Assignment, from_other_type).by_text()],
    ..Declaration::USUAL
};

pub(super) static JSONB: Declaration = Declaration {
    oid: 3802,
    array_oid: 3807,
    name: "jsonb",
    sql_name: "jsonb",
    routines: routines![3806 jsonb_in, 3804 jsonb_out, 3805 jsonb_recv, 3803 jsonb_send],
    parse_text: parse_jsonb,
    parse_binary: parse_binary_jsonb,
    write_binary: |value, _, out| write_jsonb(value, out),
    storage: Storage::Own { write: write_jsonb, read: read_stored_jsonb },
    casts: &[Cast::new(10214, Type::Json, Assignment, from_other_type).by_text()],
    ..Declaration::USUAL
};

/// The first byte of a `jsonb` in the binary format. Its text follows.
const JSONB_VERSION: u8 = 1;

fn parse_jsonb(text: &str, _: Type, _: &dyn Context) -> Result<Value> {
    json::check_syntax(text)?;
    Ok(Value::Jsonb(Json::open(text)?.normalized()?.into()))
}

fn parse_binary_jsonb(bytes: &mut &[u8], ty: Type, context: &dyn Context) -> Result<Value> {
    if bytes.try_get_u8()? != JSONB_VERSION {
        return Err(invalid_binary(ty));
    }
    parse_binary_as_text(bytes, ty, context)
}

fn write_jsonb(value: &Value, out: &mut Vec<u8>) {
    out.push(JSONB_VERSION);
    out.extend_from_slice(value.text().as_bytes());
}

/// The stored text is normal already.
fn read_stored_jsonb(bytes: &[u8]) -> Option<Value> {
    Some(Value::Jsonb(str::from_utf8(bytes.get(1..)?).ok()?.into()))
}

fn from_other_type(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    to.parse_text(value.text(), context)
}

pub(super) fn cannot_cast(json: &Json<'_>, to: Type) -> Error {
    error!(InvalidParameter, "cannot cast jsonb {} to type {to}", json.kind())
}

/// Returns a `jsonb` as a `numeric`, for a cast to a type of numbers.
pub(super) fn number_of_jsonb(value: &Value, to: Type) -> Result<Value> {
    match Json::open(value.text())? {
        Json::Number(digits) => json::number(digits).map(Value::from),
        other => Err(cannot_cast(&other, to)),
    }
}
