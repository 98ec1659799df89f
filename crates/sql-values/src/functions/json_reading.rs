//! The functions that read the parts of JSON values.

use super::{
    call::Call,
    declaration::{Column, Function},
};
use crate::{
    error::Result,
    functions,
    json::{self, Json, Member},
    limits::check_work,
    types::{Record, Type, Value},
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        3947 json_object_field(from_json: Json, field_name: Text)
            -> Json, operator(3962, "->"), named()
            => member(call, from_json, field_name)?;
        3478 jsonb_object_field(from_json: Jsonb, field_name: Text)
            -> Jsonb, operator(3211, "->"), never_fails(), named()
            => member(call, from_json, field_name)?;
        3948 json_object_field_text(from_json: Json, field_name: Text)
            -> Text, operator(3963, "->>"), named()
            => member(call, from_json, field_name)?;
        3214 jsonb_object_field_text(from_json: Jsonb, field_name: Text)
            -> Text, operator(3477, "->>"), never_fails(), named()
            => member(call, from_json, field_name)?;
        3949 json_array_element(from_json: Json, element_index: Int4)
            -> Json, operator(3964, "->"), named()
            => element(call, from_json, element_index)?;
        3215 jsonb_array_element(from_json: Jsonb, element_index: Int4)
            -> Jsonb, operator(3212, "->"), never_fails(), named()
            => element(call, from_json, element_index)?;
        3950 json_array_element_text(from_json: Json, element_index: Int4)
            -> Text, operator(3965, "->>"), named()
            => element(call, from_json, element_index)?;
        3216 jsonb_array_element_text(from_json: Jsonb, element_index: Int4)
            -> Text, operator(3481, "->>"), never_fails(), named()
            => element(call, from_json, element_index)?;
        3951 json_extract_path(from_json: Json, path_elems: [..Text])
            -> Json, operator(3966, "#>"), named()
            => descend(call, from_json, path_elems.values)?;
        3217 jsonb_extract_path(from_json: Jsonb, path_elems: [..Text])
            -> Jsonb, operator(3213, "#>"), named()
            => descend(call, from_json, path_elems.values)?;
        3953 json_extract_path_text(from_json: Json, path_elems: [..Text])
            -> Text, operator(3967, "#>>"), named()
            => descend(call, from_json, path_elems.values)?;
        3940 jsonb_extract_path_text(from_json: Jsonb, path_elems: [..Text])
            -> Text, operator(3206, "#>>"), named()
            => descend(call, from_json, path_elems.values)?;
        3968 json_typeof(json: Json) -> Text => Json::open(json)?.kind();
        3210 jsonb_typeof(json: Jsonb) -> Text => Json::open(json)?.kind();
        3956 json_array_length(json: Json) -> Int4 => array_length(json)?;
        3207 jsonb_array_length(json: Jsonb) -> Int4 => array_length(json)?;

        4046 jsonb_contains(a: Jsonb, b: Jsonb) -> Bool, operator(3246, "@>"), never_fails()
            => contains(a, b, true)?;
        4050 jsonb_contained(a: Jsonb, b: Jsonb) -> Bool, operator(3250, "<@")
            => contains(b, a, true)?;
        4047 jsonb_exists(json: Jsonb, key: Text) -> Bool, operator(3247, "?")
            => has_key(&Json::open(json)?, key);
        4048 jsonb_exists_any(json: Jsonb, keys: [Text]) -> Bool, operator(3248, "?|")
            => has_keys(json, keys)?.contains(&true);
        4049 jsonb_exists_all(json: Jsonb, keys: [Text]) -> Bool, operator(3249, "?&")
            => !has_keys(json, keys)?.contains(&false);
    }
    Immutable Set {
        3957 json_object_keys(json: Json) -> Text => keys("json_object_keys", json)?;
        3931 jsonb_object_keys(json: Jsonb) -> Text => keys("jsonb_object_keys", json)?;
        3955 json_array_elements(from_json: Json) -> Json, columns(JSON_VALUE), named()
            => each_element(call, "json_array_elements", from_json)?;
        3219 jsonb_array_elements(from_json: Jsonb) -> Jsonb, columns(JSONB_VALUE), named()
            => each_element(call, "jsonb_array_elements", from_json)?;
        3969 json_array_elements_text(from_json: Json) -> Text, columns(TEXT_VALUE), named()
            => each_element(call, "json_array_elements_text", from_json)?;
        3465 jsonb_array_elements_text(from_json: Jsonb) -> Text, columns(TEXT_VALUE), named()
            => each_element(call, "jsonb_array_elements_text", from_json)?;
        3958 json_each(from_json: Json) -> Record, columns(JSON_MEMBER), named()
            => each_member(call, "json_each", from_json, JSON_MEMBER)?;
        3208 jsonb_each(from_json: Jsonb) -> Record, columns(JSONB_MEMBER), named()
            => each_member(call, "jsonb_each", from_json, JSONB_MEMBER)?;
        3959 json_each_text(from_json: Json) -> Record, columns(TEXT_MEMBER), named()
            => each_member(call, "json_each_text", from_json, TEXT_MEMBER)?;
        3932 jsonb_each_text(from_json: Jsonb) -> Record, columns(TEXT_MEMBER), named()
            => each_member(call, "jsonb_each_text", from_json, TEXT_MEMBER)?;
    }
};

const KEY: Column = Column::new("key", Type::Text);

const JSON_VALUE: &[Column] = &[Column::new("value", Type::Json)];
const JSONB_VALUE: &[Column] = &[Column::new("value", Type::Jsonb)];
const TEXT_VALUE: &[Column] = &[Column::new("value", Type::Text)];

const JSON_MEMBER: &[Column] = &[KEY, JSON_VALUE[0]];
const JSONB_MEMBER: &[Column] = &[KEY, JSONB_VALUE[0]];
const TEXT_MEMBER: &[Column] = &[KEY, TEXT_VALUE[0]];

/// Gives a part a type. As `text`, a string loses its quotes, and `null` becomes NULL.
fn part(text: Option<&str>, ty: Type) -> Result<Value> {
    let Some(text) = text else { return Ok(Value::Null) };
    Ok(match ty {
        Type::Jsonb => Value::Jsonb(text.into()),
        Type::Text if text == "null" => Value::Null,
        Type::Text
            if text.starts_with('"')
                && let Json::String(text) = Json::open(text)? =>
        {
            text.into()
        }
        _ => text.into(),
    })
}

fn member(call: &Call<'_>, json: &str, key: &str) -> Result<Value> {
    part(Json::open(json)?.member(key), call.result)
}

fn element(call: &Call<'_>, json: &str, index: i64) -> Result<Value> {
    let found = match Json::open(json)? {
        container @ (Json::Array(_) | Json::Object(_)) => container.element(index),
        // A scalar `jsonb` is like an array with one element.
        _ if call.types[0] == Type::Jsonb => Json::position(index, 1).map(|_| json),
        _ => None,
    };
    part(found, call.result)
}

/// A step of the path is a key, or the text of an index.
fn descend(call: &Call<'_>, json: &str, path: &[Value]) -> Result<Value> {
    let mut text = json.trim_ascii();
    for (depth, step) in path.iter().enumerate() {
        json::check_depth(depth)?;
        let Value::Text(step) = step else { return Ok(Value::Null) };
        let level = Json::open(text)?;
        match level.member(step).or_else(|| level.element(step.trim_start().parse().ok()?)) {
            Some(inner) => text = inner,
            None => return Ok(Value::Null),
        }
    }
    part(Some(text), call.result)
}

fn array_length(json: &str) -> Result<usize> {
    match Json::open(json)? {
        Json::Array(elements) => Ok(elements.len()),
        Json::Object(_) => fail!(InvalidParameter, "cannot get array length of a non-array"),
        _ => fail!(InvalidParameter, "cannot get array length of a scalar"),
    }
}

/// `function` is the name for errors, also in [`each_element`] and [`each_member`].
fn keys(function: &str, json: &str) -> Result<Vec<String>> {
    match Json::open(json)? {
        Json::Object(members) => Ok(members.into_iter().map(|member| member.key).collect()),
        Json::Array(_) => fail!(InvalidParameter, "cannot call {function} on an array"),
        _ => fail!(InvalidParameter, "cannot call {function} on a scalar"),
    }
}

fn each_element(call: &Call<'_>, function: &str, json: &str) -> Result<Vec<Value>> {
    match (Json::open(json)?, call.types[0]) {
        (Json::Array(elements), _) => {
            elements.into_iter().map(|element| part(Some(element), call.result)).collect()
        }
        (Json::Object(_), Type::Jsonb) => {
            fail!(InvalidParameter, "cannot extract elements from an object")
        }
        (_, Type::Jsonb) => fail!(InvalidParameter, "cannot extract elements from a scalar"),
        (Json::Object(_), _) => fail!(InvalidParameter, "cannot call {function} on a non-array"),
        _ => fail!(InvalidParameter, "cannot call {function} on a scalar"),
    }
}

fn each_member(
    call: &Call<'_>,
    function: &str,
    json: &str,
    columns: &[Column],
) -> Result<Vec<Record>> {
    let members = match (Json::open(json)?, call.types[0]) {
        (Json::Object(members), _) => members,
        (_, Type::Jsonb) => fail!(InvalidParameter, "cannot call {function} on a non-object"),
        (Json::Array(_), _) => fail!(InvalidParameter, "cannot deconstruct an array as an object"),
        _ => fail!(InvalidParameter, "cannot deconstruct a scalar"),
    };
    let fields = Column::fields(columns, &[]);
    let record = |Member { key, value }| {
        Record::new(fields.clone(), vec![key.into(), part(Some(value), fields[1].ty)?])
    };
    members.into_iter().map(record).collect()
}

/// Returns true if a text is a key or a string at the first level.
fn has_key(json: &Json<'_>, key: &str) -> bool {
    match json {
        Json::String(text) => text == key,
        Json::Array(elements) => elements.contains(&&*json::quote(key)),
        _ => json.member(key).is_some(),
    }
}

/// Returns [`has_key`] for each key other than NULL.
fn has_keys(json: &str, keys: &[Value]) -> Result<Vec<bool>> {
    check_work(json.len(), keys.len())?;
    let level = Json::open(json)?;
    let search = |key: &Value| work::spend(json.len() / 2).map(|()| has_key(&level, key.text()));
    keys.iter().filter_map(Value::non_null).map(search).collect()
}

/// Only at the first level does an array contain a scalar that is one of its elements.
fn contains(whole: &str, wanted: &str, is_first_level: bool) -> Result<bool> {
    check_work(whole.len(), wanted.len())?;
    match (Json::open(whole)?, Json::open(wanted)?) {
        (object @ Json::Object(_), Json::Object(members)) => {
            for Member { key, value } in members {
                work::spend(whole.len() / 2)?;
                if !any_contains(object.member(&key).as_slice(), value)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (Json::Array(all), Json::Array(some)) => {
            for element in some {
                if !any_contains(&all, element)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (Json::Array(_), Json::Object(_)) => Ok(false),
        (Json::Array(all), _) if is_first_level => any_contains(&all, wanted),
        (Json::Number(one), Json::Number(other)) => Ok(json::number(one)? == json::number(other)?),
        _ => Ok(whole == wanted),
    }
}

fn any_contains(parts: &[&str], wanted: &str) -> Result<bool> {
    for part in parts {
        if contains(part, wanted, false)? {
            return Ok(true);
        }
    }
    Ok(false)
}
