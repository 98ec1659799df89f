//! The functions that return a changed JSON value.

use super::{declaration::Function, strings::try_join};
use crate::{
    error::Result,
    functions,
    json::{self, Json, Member},
    limits::{check_size, check_work},
    types::Value,
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        3301 jsonb_concat(a: Jsonb, b: Jsonb) -> Jsonb, operator(3284, "||") => concatenate(a, b)?;
        3302 jsonb_delete(json: Jsonb, key: Text) -> Jsonb, operator(3285, "-")
            => without_keys(json, &[key.into()])?;
        3343 jsonb_delete(from_json: Jsonb, path_elems: [..Text])
            -> Jsonb, operator(3398, "-"), named()
            => without_keys(from_json, path_elems.values)?;
        3303 jsonb_delete(json: Jsonb, index: Int4) -> Jsonb, operator(3286, "-")
            => without_element(json, index)?;
        3304 jsonb_delete_path(json: Jsonb, path: [Text]) -> Jsonb, operator(3287, "#-")
            => change_path(json, path, Change::Delete)?;
        3305 jsonb_set(
            jsonb_in: Jsonb, path: [Text], replacement: Jsonb, create_if_missing: Bool = "true",
        ) -> Jsonb, named()
            => change_path(jsonb_in, path, Change::Set { replacement, create_if_missing })?;
        3579 jsonb_insert(
            jsonb_in: Jsonb, path: [Text], replacement: Jsonb, insert_after: Bool = "false",
        ) -> Jsonb, named()
            => change_path(jsonb_in, path, Change::Insert { replacement, insert_after })?;
        3261 json_strip_nulls(json: Json) -> Json
            => call.result.parse_text(&without_nulls(json, 0)?, call.context)?;
        3262 jsonb_strip_nulls(json: Jsonb) -> Jsonb
            => call.result.parse_text(&without_nulls(json, 0)?, call.context)?;
        3306 jsonb_pretty(json: Jsonb) -> Text => indented(json, "\n")?;
    }
    Immutable CalledOnNull {
        5054 jsonb_set_lax(
            jsonb_in: Jsonb, path: [Text], replacement: Jsonb, create_if_missing: Bool = "true",
            null_value_treatment: Text = "use_json_null",
        ) -> Jsonb, named()
            => match (jsonb_in, path, create_if_missing) {
                (Some(json), Some(path), Some(creates)) => {
                    set_lax(json, path, replacement, creates, null_value_treatment)?
                }
                _ => Value::Null,
            };
    }
};

/// A change at the end of a path.
#[derive(Clone, Copy)]
enum Change<'a> {
    Delete,
    Set { replacement: &'a str, create_if_missing: bool },
    Insert { replacement: &'a str, insert_after: bool },
}

impl<'a> Change<'a> {
    /// Returns the value that it adds where the last step of the path finds nothing.
    fn added(self) -> Option<&'a str> {
        match self {
            Self::Delete | Self::Set { create_if_missing: false, .. } => None,
            Self::Set { replacement, .. } | Self::Insert { replacement, .. } => Some(replacement),
        }
    }
}

fn jsonb(json: Json<'_>) -> Result<Value> {
    Ok(Value::Jsonb(json.normalized()?.into()))
}

/// Merges two objects. Otherwise each side that is no array counts as an array of itself.
fn concatenate(first: &str, second: &str) -> Result<Value> {
    let elements =
        |json, text| if let Json::Array(elements) = json { elements } else { vec![text] };
    jsonb(match (Json::open(first)?, Json::open(second)?) {
        (Json::Object(left), Json::Object(right)) => Json::Object([left, right].concat()),
        (left, right) => Json::Array([elements(left, first), elements(right, second)].concat()),
    })
}

fn without_keys(text: &str, keys: &[Value]) -> Result<Value> {
    check_work(text.len(), keys.len())?;
    let keys = keys.iter().filter_map(Value::non_null).map(Value::text);
    let mut json = Json::open(text)?;
    match &mut json {
        Json::Object(members) => {
            for key in keys {
                work::spend(text.len() / 2)?;
                members.retain(|member| member.key != key);
            }
        }
        Json::Array(elements) => {
            for key in keys.map(json::quote) {
                work::spend(text.len() / 2)?;
                elements.retain(|element| *element != key);
            }
        }
        _ => fail!(InvalidParameter, "cannot delete from scalar"),
    }
    jsonb(json)
}

fn without_element(text: &str, index: i64) -> Result<Value> {
    match Json::open(text)? {
        Json::Array(mut elements) => {
            if let Some(position) = Json::position(index, elements.len()) {
                elements.remove(position);
            }
            jsonb(Json::Array(elements))
        }
        other => fail!(InvalidParameter, "cannot delete from {} using integer index", other.kind()),
    }
}

fn change_path(text: &str, path: &[Value], change: Change<'_>) -> Result<Value> {
    check_work(text.len(), path.len().pow(2))?;
    match text {
        // PostgreSQL does not check the path then.
        "[]" | "{}" if change.added().is_none() => Ok(Value::Jsonb(text.into())),
        _ if text.starts_with(['[', '{']) => changed(text, path, change),
        _ => fail!(InvalidParameter, "cannot set or delete path in scalar"),
    }
}

/// Like `jsonb_set`, but `treatment` decides the meaning of a replacement that is NULL.
fn set_lax(
    text: &str,
    path: &[Value],
    replacement: Option<&str>,
    create_if_missing: bool,
    treatment: Option<&str>,
) -> Result<Value> {
    let change = match (replacement, treatment) {
        (Some(replacement), Some(_)) => Change::Set { replacement, create_if_missing },
        (_, Some("use_json_null")) => Change::Set { replacement: "null", create_if_missing },
        (_, Some("delete_key")) => Change::Delete,
        (_, Some("return_target")) => return Ok(Value::Jsonb(text.into())),
        (_, Some("raise_exception")) => fail!(NullNotAllowed, "JSON value must not be null"),
        _ => fail!(
            InvalidParameter,
            "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", \
             or \"raise_exception\""
        ),
    };
    change_path(text, path, change)
}

fn changed(text: &str, path: &[Value], change: Change<'_>) -> Result<Value> {
    let (step, rest) = match path {
        [] => return Ok(Value::Jsonb(text.into())),
        [Value::Null, ..] => fail!(NullNotAllowed, "a path element is null"),
        [step, rest @ ..] => (step.text(), rest),
    };
    let json = Json::open(text)?;
    let old = match &json {
        Json::Array(_) => json.element(index_of(step)?),
        _ => json.member(step),
    };
    // Above the last step, the change is to replace the part by its changed value.
    let changed_part;
    let change = match old {
        _ if rest.is_empty() => change,
        Some(old) => {
            changed_part = changed(old, rest, change)?;
            Change::Set { replacement: changed_part.text(), create_if_missing: false }
        }
        None => return Ok(Value::Jsonb(text.into())),
    };
    jsonb(match json {
        Json::Object(members) => Json::Object(change_member(members, step, change)?),
        Json::Array(elements) => Json::Array(change_element(elements, index_of(step)?, change)),
        scalar => scalar,
    })
}

/// Returns a `jsonb` in which a path leads to a new value, as after `SET json['a'][0] = new`.
///
/// A missing part of the path becomes an array if its subscript is an integer, and else an object.
/// Nulls fill an array up to the subscript.
///
/// # Errors
///
/// `22023` if the path leads through a scalar, and `22P02` for a name as the subscript of an array.
pub fn with_json_part(json: &Value, path: &[Value], new: &Value) -> Result<Value> {
    json::check_depth(path.len())?;
    let text = json.non_null().map(Value::text);
    check_work(text.map_or(0, str::len), path.len().pow(2))?;
    with_part(text, path, new.non_null().map_or("null", Value::text))
}

fn with_part(text: Option<&str>, path: &[Value], new: &str) -> Result<Value> {
    let Some((step, rest)) = path.split_first() else { return Ok(Value::Jsonb(new.into())) };
    let name = if let Value::Int(index) = step { &index.to_string() } else { step.text() };
    let empty = if let Value::Int(_) = step { "[]" } else { "{}" };
    let json = Json::open(text.unwrap_or(empty))?;
    let old = match &json {
        Json::Array(_) => json.element(index_of(name)?),
        Json::Object(_) => json.member(name),
        _ => fail!(InvalidParameter, "cannot replace existing key"),
    };
    let part = with_part(old, rest, new)?;
    let change = Change::Set { replacement: part.text(), create_if_missing: true };
    jsonb(match json {
        Json::Array(mut elements) => {
            let index = index_of(name)?;
            if index < -(elements.len() as i64) {
                fail!(InvalidParameter, "path element {index} is out of range");
            }
            let length = elements.len().max(index.max(0) as usize);
            check_size(length * size_of::<&str>())?;
            elements.resize(length, "null");
            Json::Array(change_element(elements, index, change))
        }
        Json::Object(members) => Json::Object(change_member(members, name, change)?),
        _ => unreachable!("a scalar was refused"),
    })
}

fn index_of(step: &str) -> Result<i64> {
    match step.trim_start().parse::<i32>() {
        Ok(index) => Ok(index.into()),
        Err(_) => fail!(InvalidText, "path element \"{step}\" is not an integer"),
    }
}

fn change_member<'a>(
    mut members: Vec<Member<'a>>,
    key: &str,
    change: Change<'a>,
) -> Result<Vec<Member<'a>>> {
    match (members.iter().position(|member| member.key == key), change) {
        (Some(position), Change::Delete) => _ = members.remove(position),
        (Some(position), Change::Set { replacement, .. }) => members[position].value = replacement,
        (Some(_), Change::Insert { .. }) => fail!(InvalidParameter, "cannot replace existing key"),
        (None, _) => members.extend(change.added().map(|value| Member { key: key.into(), value })),
    }
    Ok(members)
}

/// An index beyond an end adds the value at that end.
fn change_element<'a>(mut elements: Vec<&'a str>, index: i64, change: Change<'a>) -> Vec<&'a str> {
    match (Json::position(index, elements.len()), change) {
        (Some(position), Change::Delete) => _ = elements.remove(position),
        (Some(position), Change::Set { replacement, .. }) => elements[position] = replacement,
        (Some(position), Change::Insert { replacement, insert_after }) => {
            elements.insert(position + usize::from(insert_after), replacement);
        }
        (None, _) => {
            if let Some(added) = change.added() {
                elements.insert(if index < 0 { 0 } else { elements.len() }, added);
            }
        }
    }
    elements
}

/// Removes the members whose value is `null`, at all levels.
fn without_nulls(text: &str, depth: usize) -> Result<String> {
    json::check_depth(depth)?;
    let inner = |text| without_nulls(text, depth + 1);
    Ok(match Json::open(text)? {
        Json::Array(elements) => format!("[{}]", try_join(",", elements.into_iter().map(inner))?),
        Json::Object(members) => {
            let kept = members.into_iter().filter(|member| member.value != "null");
            let texts =
                kept.map(|Member { key, value }| Ok(json::quote(&key) + ":" + &inner(value)?));
            format!("{{{}}}", try_join(",", texts)?)
        }
        Json::String(text) => json::quote(&text),
        _ => text.trim_ascii().to_owned(),
    })
}

/// `line` begins a line at the level of the text.
fn indented(text: &str, line: &str) -> Result<String> {
    let inner_line = format!("{line}    ");
    let item =
        |label: &str, part| Ok(format!("{inner_line}{label}{}", indented(part, &inner_line)?));
    Ok(match Json::open(text)? {
        Json::Array(elements) => {
            let items = elements.into_iter().map(|element| item("", element));
            format!("[{}{line}]", try_join(",", items)?)
        }
        Json::Object(members) => {
            let items =
                members.iter().map(|member| item(&(json::quote(&member.key) + ": "), member.value));
            format!("{{{}{line}}}", try_join(",", items)?)
        }
        _ => text.to_owned(),
    })
}
