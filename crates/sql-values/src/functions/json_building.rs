//! The functions that turn values into JSON. Each has its own spaces, as in PostgreSQL.

use super::{
    call::{Call, Rest, Typed},
    declaration::{Aggregate, Function},
    strings::try_join,
};
use crate::{
    error::Result,
    functions, json,
    types::{Dimension, Record, Style, Type, Value},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        3202 json_object(keys_and_values: [Text]) -> Json
            => object_of_pairs(call, keys_and_values)?;
        3263 jsonb_object(keys_and_values: [Text]) -> Jsonb
            => object_of_pairs(call, keys_and_values)?;
        3203 json_object(keys: [Text], values: [Text]) -> Json
            => object_of_arrays(call, keys, values)?;
        3264 jsonb_object(keys: [Text], values: [Text]) -> Jsonb
            => object_of_arrays(call, keys, values)?;
    }
    Stable Strict {
        3176 to_json(value: AnyElement) -> Json, follows_arguments() => convert(call)?;
        3787 to_jsonb(value: AnyElement) -> Jsonb, follows_arguments() => convert(call)?;
        3153 array_to_json(array: AnyArray) -> Json, follows_arguments() => convert(call)?;
        3155 row_to_json(row: Record) -> Json => convert(call)?;
        3154 array_to_json(array: AnyArray, pretty: Bool) -> Json, follows_arguments()
            => convert_with_lines(call, pretty)?;
        3156 row_to_json(row: Record, pretty: Bool) -> Json => convert_with_lines(call, pretty)?;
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

/// If it is pretty, each element or field of the first level begins a line, except for the first.
fn convert_with_lines(call: &Call<'_>, is_pretty: bool) -> Result<Value> {
    let separator = if is_pretty { ",\n " } else { "," };
    let text = match &call.arguments[0] {
        Value::Record(record) => encode_record(call, record, separator)?,
        _ => encode_array(call, call.typed(0), separator)?,
    };
    finish(call, &text)
}

fn object_of_pairs(call: &Call<'_>, keys_and_values: &[Value]) -> Result<Value> {
    match call.arguments[0].dimensions()[..] {
        [] | [_] | [_, Dimension { length: 2, .. }] => {}
        _ => fail!(ArraySubscript, "array must have one dimension, or two columns"),
    }
    let (pairs, []) = keys_and_values.as_chunks() else {
        fail!(ArraySubscript, "array must have even number of elements")
    };
    object_of_texts(call, pairs.iter().map(|[key, value]| (key, value)))
}

fn object_of_arrays(call: &Call<'_>, keys: &[Value], values: &[Value]) -> Result<Value> {
    if keys.len() != values.len() || call.arguments.iter().any(|list| list.dimensions().len() > 1) {
        fail!(ArraySubscript, "mismatched array dimensions");
    }
    object_of_texts(call, keys.iter().zip(values))
}

fn object_of_texts<'a>(
    call: &Call<'_>,
    pairs: impl Iterator<Item = (&'a Value, &'a Value)>,
) -> Result<Value> {
    let members = pairs.map(|(key, value)| {
        if key.is_null() {
            fail!(NullNotAllowed, "null value not allowed for object key");
        }
        let value = encode(call, Typed { value, ty: Type::Text })?;
        Ok(format!("{} : {value}", json::quote(key.text())))
    });
    finish(call, &format!("{{{}}}", try_join(", ", members)?))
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
    if key.value.is_null() {
        fail!(InvalidParameter, "field name must not be null");
    }
    if has_parts {
        fail!(InvalidParameter, "key value must be scalar, not array, composite, or json");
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
        (Value::Array(_) | Value::Shaped(_), _) => encode_array(call, Typed { value, ty }, ",")?,
        (Value::Record(record), _) => encode_record(call, record, ",")?,
        (_, Type::Bool) => value.is_true().to_string(),
        (_, Type::Date) => json::quote(&ty.format_text(value, &Style::DEFAULT)?),
        (_, Type::Timestamp | Type::Timestamptz) => {
            let iso = Style { zone: call.style().zone.clone(), ..Style::DEFAULT };
            json::quote(&as_xml_schema(&ty.format_text(value, &iso)?))
        }
        _ => json::quote(&text()?),
    })
}

fn encode_array(call: &Call<'_>, array: Typed<'_>, separator: &str) -> Result<String> {
    let ty = array.ty.element().expect("the value has this type");
    encode_list(call, array.value.array(), &array.value.dimensions(), ty, separator)
}

/// Only the outermost list has the separator.
fn encode_list(
    call: &Call<'_>,
    elements: &[Value],
    dimensions: &[Dimension],
    ty: Type,
    separator: &str,
) -> Result<String> {
    let inner = dimensions.get(1..).unwrap_or_default();
    let parts = elements.chunks(inner.iter().map(|dimension| dimension.length).product());
    let texts = parts.map(|part| match inner {
        [] => encode(call, Typed { value: &part[0], ty }),
        _ => encode_list(call, part, inner, ty, ","),
    });
    Ok(format!("[{}]", try_join(separator, texts)?))
}

fn encode_record(call: &Call<'_>, record: &Record, separator: &str) -> Result<String> {
    let members = record.entries().map(|(field, value)| {
        let value = encode(call, Typed { value, ty: field.ty })?;
        Ok(format!("{}:{value}", json::quote(&field.name)))
    });
    Ok(format!("{{{}}}", try_join(separator, members)?))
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
