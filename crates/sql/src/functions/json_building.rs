//! The functions that turn values into JSON. Each has its own spaces, as in PostgreSQL.

use super::{
    strings::try_join,
    table::{Aggregate, Body, Call, Table},
};
use crate::{
    error::Result,
    types::{Type, Value, Zone, json, text},
};

pub(super) fn add(t: &mut Table) {
    let convert = |c: &Call<'_>| match c.types[0] {
        Type::Unknown => fail!(DatatypeMismatch, "could not determine polymorphic type"),
        _ => json::parse(&elements(c, "")?, c.result),
    };
    t.add_for_json("to_J", "any > J", Body::Strict(convert));
    t.add("array_to_json", "array > json", convert);
    t.add("row_to_json", "record > json", convert);
    // The binder calls this for a whole row. Its value is its JSON.
    t.add_called_on_null(".row", "> record, any* > record", |c| {
        Ok(format!("{{{}}}", members(c, ":", ",")?).into())
    });
    let array = Body::CalledOnNull(|c| json::parse(&format!("[{}]", elements(c, ", ")?), c.result));
    t.add_for_json("J_build_array", "> J, any* > J", array);
    let object =
        Body::CalledOnNull(|c| json::parse(&format!("{{{}}}", members(c, " : ", ", ")?), c.result));
    t.add_for_json("J_build_object", "> J, any* > J", object);
    let array = Aggregate::Collect(|c| {
        let has_lines = c.types[0].is_array() || c.types[0] == Type::Record;
        let text = elements(c, if has_lines { ", \n " } else { ", " })?;
        let text = if has_lines { text.replace("\n null", "null") } else { text };
        json::parse(&format!("[{text}]"), c.result)
    });
    t.add_for_json("J_agg", "any > J", Body::Aggregate(array));
    let object = Aggregate::Collect(|c| {
        json::parse(&format!("{{ {} }}", members(c, " : ", ", ")?), c.result)
    });
    t.add_for_json("J_object_agg", "any any > J", Body::Aggregate(object));
}

/// The types of an aggregate repeat for each row.
fn type_of(c: &Call<'_>, at: usize) -> Type {
    c.types[at % c.types.len()]
}

fn argument(c: &Call<'_>, at: usize) -> String {
    encode(&c[at], type_of(c, at), &c.namespace.clock.zone)
}

fn elements(c: &Call<'_>, comma: &str) -> Result<String> {
    try_join(comma, (0..c.arguments.len()).map(|at| Ok(argument(c, at))))
}

fn members(c: &Call<'_>, colon: &str, comma: &str) -> Result<String> {
    if c.arguments.len() % 2 == 1 {
        fail!(InvalidParameter, "argument list must have even number of elements");
    }
    let member = |at: usize| {
        if c[at].is_null()
            || matches!(type_of(c, at), Type::Array(_) | Type::Json | Type::Jsonb | Type::Record)
        {
            fail!(InvalidParameter, "a key must be a scalar, and not null");
        }
        let key = argument(c, at);
        Ok(if key.starts_with('"') { key } else { json::quote(&key) }
            + colon
            + &argument(c, at + 1))
    };
    try_join(comma, (0..c.arguments.len()).step_by(2).map(member))
}

fn encode(value: &Value, ty: Type, zone: &Zone) -> String {
    let plain = || text::format(value, ty, zone).into_owned();
    match (value, ty) {
        (Value::Null | Value::Numeric(_), _)
        | (_, Type::Int2 | Type::Int4 | Type::Int8 | Type::Json | Type::Jsonb | Type::Record) => {
            plain()
        }
        (Value::Float(number), _) if number.is_finite() => plain(),
        (Value::Array(all), _) => {
            let ty = ty.element().expect("the value has this type");
            format!("[{}]", Vec::from_iter(all.iter().map(|it| encode(it, ty, zone))).join(","))
        }
        (_, Type::Bool) => value.is_true().to_string(),
        (_, Type::Timestamp | Type::Timestamptz) => {
            // An offset has its minutes.
            let mut text = plain().replacen(' ', "T", 1);
            let end = text.trim_end_matches(" BC").len();
            if text[end - 3..].starts_with(['+', '-']) {
                text.insert_str(end, ":00");
            }
            json::quote(&text)
        }
        _ => json::quote(&plain()),
    }
}
