//! `boolean`, which is kept as the integer 0 or 1.

use bytes::Buf;

use super::{
    context::Context,
    data_type::Type,
    declaration::{
        Cast, Category, Coercion::Explicit, Declaration, Layout, Storage, invalid_text, routines,
    },
    json::cannot_cast,
    value::Value,
};
use crate::{error::Result, json::Json};

pub(super) static BOOL: Declaration = Declaration {
    oid: 16,
    array_oid: 1000,
    name: "bool",
    sql_name: "boolean",
    layout: Layout::fixed(1, 'c'),
    routines: routines![1242 boolin, 1243 boolout, 2436 boolrecv, 2437 boolsend],
    category: Category::Boolean,
    is_preferred: true,
    parse_text,
    format_text: |value, _, _| Ok(if value.is_true() { "t" } else { "f" }.into()),
    parse_binary: |bytes, _, _| Ok((bytes.try_get_u8()? != 0).into()),
    write_binary: |value, _, out| out.push(value.is_true().into()),
    storage: Storage::Integer,
    casts: &[
        Cast::new(10034, Type::Int4, Explicit, from_integer).by(2557, "bool"),
        Cast::new(10216, Type::Jsonb, Explicit, from_jsonb).by(3556, "bool"),
    ],
    ..Declaration::USUAL
};

/// Parses a word such as `true` or `off`, or a beginning that only one truth value has.
pub fn parse_bool(text: &str) -> Option<bool> {
    let begins_one_of = |words: [&str; 4]| {
        let mut beginnings = words.iter().filter_map(|word| word.get(..text.len()));
        beginnings.any(|beginning| beginning.eq_ignore_ascii_case(text))
    };
    let is_true = begins_one_of(["true", "yes", "on", "1"]);
    let is_false = begins_one_of(["false", "no", "off", "0"]);
    (is_true != is_false).then_some(is_true)
}

fn parse_text(text: &str, ty: Type, _: &dyn Context) -> Result<Value> {
    parse_bool(text.trim_ascii()).map(Value::from).ok_or_else(|| invalid_text(text, ty))
}

fn from_integer(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok((value.int() != 0).into())
}

fn from_jsonb(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    match Json::open(value.text())? {
        Json::Bool(truth) => Ok(truth.into()),
        other => Err(cannot_cast(&other, to)),
    }
}
