//! The functions that turn values into JSON. Each has its own spaces, as in PostgreSQL.

use super::{
    call::{Call, Rest, Typed},
    declaration::{Aggregate, Function},
    strings::try_join,
};
use crate::{
    error::Result,
    functions, json,
    types::{Record, Type, Value},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        3176 to_json(value: AnyElement) -> Json, follows_arguments() => convert(call)?;
        3787 to_jsonb(value: AnyElement) -> Jsonb, follows_arguments() => convert(call)?;
        3153 array_to_json(array: AnyArray) -> Json, follows_arguments() => convert(call)?;
        3155 row_to_json(row: Record) -> Json => convert(call)?;
    }
    Stable CalledOnNull {
        3199 json_build_array() -> Json, follows_arguments() => finish(call, "[]")?;
        3272 jsonb_build_array() -> Jsonb, follows_arguments() => finish(call, "[]")?;
        3198 json_build_array(values: [..Any]) -> Json, follows_arguments()
            => build_array(call, values)?;
        3271 jsonb_build_array(values: [..Any]) -> Jsonb, follows_arguments()
            => build_array(call, values)?;
        3201 json_build_object() -> Json, follows_arguments() => finish(call, "{}")?;
        3274 jsonb_build_object() -> Jsonb, follows_arguments() => finish(call, "{}")?;
        3200 json_build_object(keys_and_values: [..Any]) -> Json, follows_arguments()
            => build_object(call, keys_and_values)?;
        3273 jsonb_build_object(keys_and_values: [..Any]) -> Jsonb, follows_arguments()
            => build_object(call, keys_and_values)?;
    }
    Stable Aggregate {
        3175 json_agg(value: AnyElement) -> Json => Aggregate::Collect(aggregate_array);
        3267 jsonb_agg(value: AnyElement) -> Jsonb => Aggregate::Collect(aggregate_array);
        3197 json_object_agg(key: Any, value: Any) -> Json => Aggregate::Collect(aggregate_object);
    }
    Immutable Aggregate {
        3270 jsonb_object_agg(key: Any, value: Any) -> Jsonb
            => Aggregate::Collect(aggregate_object);
    }
    Stable Unsupported {
        3154 array_to_json(a: AnyArray, b: Bool) -> Json => ();
        3156 row_to_json(a: Record, b: Bool) -> Json => ();
    }
};

/// Gives a text the type of the result, which for `jsonb` also drops the spaces.
fn finish(call: &Call<'_>, text: &str) -> Result<Value> {
    call.result.parse_text(text, call.context)
}

fn convert(call: &Call<'_>) -> Result<Value> {
    if call.types[0] == Type::Unknown {
        fail!(DatatypeMismatch, "could not determine polymorphic type");
    }
    finish(call, &encode(call, call.typed(0))?)
}

fn build_array(call: &Call<'_>, values: Rest<'_>) -> Result<Value> {
    let elements = try_join(", ", values.typed().map(|value| encode(call, value)))?;
    finish(call, &format!("[{elements}]"))
}

fn build_object(call: &Call<'_>, keys_and_values: Rest<'_>) -> Result<Value> {
    finish(call, &format!("{{{}}}", members(call, keys_and_values.typed())?))
}

/// Returns the arguments of all rows of an aggregate. Their types repeat for each row.
fn collected<'a>(call: &Call<'a>) -> impl Iterator<Item = Typed<'a>> {
    call.arguments.iter().zip(call.types.iter().cycle()).map(|(value, &ty)| Typed { value, ty })
}

/// Each array or row after the first one begins a line.
fn aggregate_array(call: &Call<'_>) -> Result<Value> {
    let has_lines = call.types[0].element().is_some() || call.types[0].is_row();
    let elements = collected(call).enumerate().map(|(position, element)| {
        let begins_line = has_lines && position > 0 && !element.value.is_null();
        Ok([if begins_line { "\n " } else { "" }, &encode(call, element)?].concat())
    });
    finish(call, &format!("[{}]", try_join(", ", elements)?))
}

fn aggregate_object(call: &Call<'_>) -> Result<Value> {
    finish(call, &format!("{{ {} }}", members(call, collected(call))?))
}

fn members<'a>(
    call: &Call<'_>,
    keys_and_values: impl Iterator<Item = Typed<'a>>,
) -> Result<String> {
    let all: Vec<_> = keys_and_values.collect();
    let (pairs, []) = all.as_chunks() else {
        fail!(InvalidParameter, "argument list must have even number of elements")
    };
    let member = |&[key, value]: &[Typed<'_>; 2]| {
        Ok(format!("{} : {}", encode_key(call, key)?, encode(call, value)?))
    };
    try_join(", ", pairs.iter().map(member))
}

fn encode_key(call: &Call<'_>, key: Typed<'_>) -> Result<String> {
    let has_parts =
        key.ty.is_array() || key.ty.is_row() || matches!(key.ty, Type::Json | Type::Jsonb);
    if has_parts || key.value.is_null() {
        fail!(InvalidParameter, "a key must be a scalar, and not null");
    }
    let text = encode(call, key)?;
    Ok(if text.starts_with('"') { text } else { json::quote(&text) })
}

fn encode(call: &Call<'_>, Typed { value, ty }: Typed<'_>) -> Result<String> {
    let text = || ty.format_text(value, call.style());
    Ok(match (value, ty) {
        (Value::Null | Value::Numeric(_), _)
        | (_, Type::Int2 | Type::Int4 | Type::Int8 | Type::Json | Type::Jsonb) => text()?.into(),
        (Value::Float(number), _) if number.is_finite() => text()?.into(),
        (Value::Array(elements), _) => {
            let ty = ty.element().expect("the value has this type");
            let elements = elements.iter().map(|value| encode(call, Typed { value, ty }));
            format!("[{}]", try_join(",", elements)?)
        }
        (Value::Record(record), _) => encode_record(call, record)?,
        (_, Type::Bool) => value.is_true().to_string(),
        (_, Type::Timestamp | Type::Timestamptz) => json::quote(&as_xml_schema(&text()?)),
        _ => json::quote(&text()?),
    })
}

fn encode_record(call: &Call<'_>, record: &Record) -> Result<String> {
    let members = record.entries().map(|(field, value)| {
        let value = encode(call, Typed { value, ty: field.ty })?;
        Ok(format!("{}:{value}", json::quote(&field.name)))
    });
    Ok(format!("{{{}}}", try_join(",", members)?))
}

/// Puts a `T` before the time of a timestamp, and gives its offset minutes.
fn as_xml_schema(timestamp: &str) -> String {
    let mut text = timestamp.replacen(' ', "T", 1);
    let end = text.trim_end_matches(" BC").len();
    if text[end - 3..].starts_with(['+', '-']) {
        text.insert_str(end, ":00");
    }
    text
}
