//! The functions that return a changed JSON value.

use super::{
    json_reading::{open, position},
    strings::try_join,
    table::{Body, Call, Table},
};
use crate::{
    error::Result,
    limits::check_work,
    types::{
        Value,
        json::{self, Json},
    },
};

/// A change at the end of a path.
#[derive(Clone, Copy)]
enum Change<'a> {
    Delete,
    Set { new: &'a str, creates: bool },
    Insert { new: &'a str, is_after: bool },
}

pub(super) fn add(t: &mut Table) {
    t.add("||", "jsonb jsonb > jsonb", concatenate);
    t.add("-", "jsonb text > jsonb", |c| without_keys(c, &c.arguments[1..]));
    t.add("-", "jsonb _text > jsonb", |c| without_keys(c, c[1].array()));
    t.add("-", "jsonb int4 > jsonb", |c| match open(c)? {
        Json::Array(_) => changed(c[0].text(), &[c[1].int().to_string().into()], Change::Delete),
        other => fail!(InvalidParameter, "cannot delete from {} using integer index", other.kind()),
    });
    t.add("#-", "jsonb _text > jsonb", |c| change_path(c, Change::Delete));
    t.add("jsonb_set", "jsonb _text jsonb bool? > jsonb", |c| {
        change_path(c, Change::Set { new: c[2].text(), creates: c.int_or(3, 1) == 1 })
    });
    t.add("jsonb_insert", "jsonb _text jsonb bool? > jsonb", |c| {
        change_path(c, Change::Insert { new: c[2].text(), is_after: c.int_or(3, 0) == 1 })
    });
    t.add_for_json(
        "J_strip_nulls",
        "J > J",
        Body::Strict(|c| json::parse(&without_nulls(c[0].text(), 0)?, c.result)),
    );
    t.add("jsonb_pretty", "jsonb > text", |c| indented(c[0].text(), "\n").map(Value::from));
}

fn concatenate(c: &Call<'_>) -> Result<Value> {
    let elements =
        |json, at: usize| if let Json::Array(all) = json { all } else { vec![c[at].text()] };
    match (open(c)?, Json::open(c[1].text())?) {
        (Json::Object(first), Json::Object(second)) => Json::Object([first, second].concat()),
        (first, second) => Json::Array([elements(first, 0), elements(second, 1)].concat()),
    }
    .normalized()
}

fn without_keys(c: &Call<'_>, keys: &[Value]) -> Result<Value> {
    check_work(c[0].text().len(), keys.len())?;
    let (mut json, keys) = (open(c)?, keys.iter().filter_map(Value::non_null).map(Value::text));
    match &mut json {
        Json::Object(members) => keys.for_each(|key| members.retain(|it| it.0 != key)),
        Json::Array(elements) => {
            keys.map(json::quote).for_each(|key| elements.retain(|it| *it != key));
        }
        _ => fail!(InvalidParameter, "cannot delete from scalar"),
    }
    json.normalized()
}

fn change_path(c: &Call<'_>, change: Change<'_>) -> Result<Value> {
    check_work(c[0].text().len(), c[1].array().len().pow(2))?;
    match (c[0].text(), change) {
        ("[]" | "{}", Change::Delete | Change::Set { creates: false, .. }) => Ok(c[0].clone()),
        (text, _) if text.starts_with(['[', '{']) => changed(text, c[1].array(), change),
        _ => fail!(InvalidParameter, "cannot set or delete path in scalar"),
    }
}

fn changed(text: &str, path: &[Value], change: Change<'_>) -> Result<Value> {
    let (key, rest) = match path {
        [] => return Ok(Value::Jsonb(text.into())),
        [Value::Null, ..] => fail!(NullNotAllowed, "a path element is null"),
        [key, rest @ ..] => (key.text(), rest),
    };
    let inner;
    let mut json = Json::open(text)?;
    match &mut json {
        Json::Object(members) => match (members.iter().position(|it| it.0 == key), rest, change) {
            (Some(at), [_, ..], _) => {
                inner = changed(members[at].1, rest, change)?;
                members[at].1 = inner.text();
            }
            (Some(at), [], Change::Delete) => _ = members.remove(at),
            (Some(at), [], Change::Set { new, .. }) => members[at].1 = new,
            (Some(_), [], Change::Insert { .. }) => {
                fail!(InvalidParameter, "cannot replace existing key")
            }
            (None, [], Change::Set { new, creates: true } | Change::Insert { new, .. }) => {
                members.push((key.to_owned(), new));
            }
            (None, ..) => {}
        },
        Json::Array(elements) => {
            let Ok(index) = key.trim_start().parse::<i32>() else {
                fail!(InvalidText, "path element \"{key}\" is not an integer")
            };
            match (position(index.into(), elements.len()), rest, change) {
                (Some(at), [_, ..], _) => {
                    inner = changed(elements[at], rest, change)?;
                    elements[at] = inner.text();
                }
                (Some(at), [], Change::Delete) => _ = elements.remove(at),
                (Some(at), [], Change::Set { new, .. }) => elements[at] = new,
                (Some(at), [], Change::Insert { new, is_after }) => {
                    elements.insert(at + usize::from(is_after), new);
                }
                (None, [], Change::Set { new, creates: true } | Change::Insert { new, .. }) => {
                    elements.insert(if index < 0 { 0 } else { elements.len() }, new);
                }
                (None, ..) => {}
            }
        }
        _ => {}
    }
    json.normalized()
}

fn without_nulls(text: &str, depth: usize) -> Result<String> {
    json::check_depth(depth)?;
    let inner = |text| without_nulls(text, depth + 1);
    Ok(match Json::open(text)? {
        Json::Array(all) => format!("[{}]", try_join(",", all.into_iter().map(inner))?),
        Json::Object(all) => {
            let kept = all.into_iter().filter(|it| it.1 != "null");
            format!(
                "{{{}}}",
                try_join(",", kept.map(|(key, it)| Ok(json::quote(&key) + ":" + &inner(it)?)))?
            )
        }
        Json::String(text) => json::quote(&text),
        _ => text.trim_ascii().to_owned(),
    })
}

/// `line` begins a line at the level of the text.
fn indented(text: &str, line: &str) -> Result<String> {
    let inner_line = format!("{line}    ");
    let item = |label: String, it| Ok(format!("{inner_line}{label}{}", indented(it, &inner_line)?));
    Ok(match Json::open(text)? {
        Json::Array(all) => {
            format!("[{}{line}]", try_join(",", all.into_iter().map(|it| item(String::new(), it)))?)
        }
        Json::Object(all) => {
            let items = all.into_iter().map(|(key, it)| item(json::quote(&key) + ": ", it));
            format!("{{{}{line}}}", try_join(",", items)?)
        }
        _ => text.to_owned(),
    })
}
