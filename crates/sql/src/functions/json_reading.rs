//! The functions that read the parts of JSON values.

use super::table::{Body, Call, Table, Values};
use crate::{
    error::Result,
    limits::check_work,
    types::{
        Type, Value,
        json::{self, Json},
    },
};

pub(super) fn add(t: &mut Table) {
    for (name, result) in [("->", "J"), ("->>", "text")] {
        t.add(name, &format!("J text > {result}, J int4 > {result}"), child);
    }
    for (operator, name, result) in
        [("#>", "J_extract_path", "J"), ("#>>", "J_extract_path_text", "text")]
    {
        t.add(operator, &format!("J _text > {result}"), |c| descend(c, c[1].array()));
        t.add_for_json(
            name,
            &format!("J text* > {result}"),
            Body::Strict(|c| descend(c, &c.arguments[1..])),
        );
    }
    t.add_for_json("J_typeof", "J > text", Body::Strict(|c| Ok(open(c)?.kind().into())));
    t.add_for_json("J_array_length", "J > int4", Body::Strict(|c| Ok(elements(c)?.len().into())));
    t.add("@>", "jsonb jsonb > bool", |c| Ok(contains(c[0].text(), c[1].text(), true)?.into()));
    t.add("<@", "jsonb jsonb > bool", |c| Ok(contains(c[1].text(), c[0].text(), true)?.into()));
    t.add("? jsonb_exists", "jsonb text > bool", |c| Ok(has_keys(c, &c.arguments[1..])?[0].into()));
    t.add("?|", "jsonb _text > bool", |c| Ok(has_keys(c, c[1].array())?.contains(&true).into()));
    t.add(
        "?&",
        "jsonb _text > bool",
        |c| Ok((!has_keys(c, c[1].array())?.contains(&false)).into()),
    );
    for (suffix, signature) in [("", "J > J"), ("_text", "J > text")] {
        t.add_for_json(
            &format!("J_array_elements{suffix}"),
            signature,
            Body::Set(|c| parts(c, elements(c)?)),
        );
        // The binder adds the column of the keys.
        let values = Body::Set(|c| parts(c, members(c)?.into_iter().map(|it| it.1)));
        t.add_for_json(&format!("J_each{suffix}"), signature, values);
    }
    let keys = Body::Set(|c| {
        Ok(Box::new(Vec::from_iter(members(c)?.into_iter().map(|it| it.0.into())).into_iter()))
    });
    t.add_for_json("J_object_keys", "J > text", keys);
}

pub(super) fn open<'a>(c: &'a Call<'_>) -> Result<Json<'a>> {
    Json::open(c[0].text())
}

/// Returns the position of an element. A negative index counts from the end.
pub(super) fn position(index: i64, length: usize) -> Option<usize> {
    usize::try_from(if index < 0 { index + length as i64 } else { index })
        .ok()
        .filter(|at| *at < length)
}

/// Gives a part the type of the result.
fn part(c: &Call<'_>, text: &str) -> Result<Value> {
    Ok(match c.result {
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

fn parts<'a>(c: &Call<'_>, texts: impl IntoIterator<Item = &'a str>) -> Result<Values> {
    let values: Vec<_> = texts.into_iter().map(|it| part(c, it)).collect::<Result<_>>()?;
    Ok(Box::new(values.into_iter()))
}

fn find<'a>(json: &Json<'a>, key: Option<&str>, index: Option<i64>) -> Option<&'a str> {
    match json {
        Json::Object(members) => Some(members.iter().rfind(|it| Some(&*it.0) == key)?.1),
        Json::Array(elements) => Some(elements[position(index?, elements.len())?]),
        _ => None,
    }
}

fn child(c: &Call<'_>) -> Result<Value> {
    let found = match (open(c)?, &c[1]) {
        (json, Value::Text(key)) => find(&json, Some(key), None),
        (json @ (Json::Array(_) | Json::Object(_)), index) => find(&json, None, Some(index.int())),
        // A scalar `jsonb` is like an array with one element.
        (_, index) => {
            position(index.int(), 1).filter(|_| c.types[0] == Type::Jsonb).map(|_| c[0].text())
        }
    };
    found.map_or(Ok(Value::Null), |it| part(c, it))
}

fn descend(c: &Call<'_>, path: &[Value]) -> Result<Value> {
    let mut text = c[0].text().trim_ascii();
    for (depth, step) in path.iter().enumerate() {
        json::check_depth(depth)?;
        let Value::Text(key) = step else { return Ok(Value::Null) };
        let Some(inner) = find(&Json::open(text)?, Some(key), key.trim_start().parse().ok()) else {
            return Ok(Value::Null);
        };
        text = inner;
    }
    part(c, text)
}

fn elements<'a>(c: &'a Call<'_>) -> Result<Vec<&'a str>> {
    match open(c)? {
        Json::Array(elements) => Ok(elements),
        other => fail!(InvalidParameter, "expected a JSON array, and found: {}", other.kind()),
    }
}

fn members<'a>(c: &'a Call<'_>) -> Result<Vec<(String, &'a str)>> {
    match open(c)? {
        Json::Object(members) => Ok(members),
        other => fail!(InvalidParameter, "expected a JSON object, and found: {}", other.kind()),
    }
}

/// Returns for each key other than NULL whether it is a key or a string at the first level.
fn has_keys(c: &Call<'_>, keys: &[Value]) -> Result<Vec<bool>> {
    check_work(c[0].text().len(), keys.len())?;
    let json = open(c)?;
    let has = |key: &str| match &json {
        Json::String(text) => text == key,
        Json::Array(elements) => elements.contains(&&*json::quote(key)),
        _ => find(&json, Some(key), None).is_some(),
    };
    Ok(keys.iter().filter_map(Value::non_null).map(|it| has(it.text())).collect())
}

fn contains(whole: &str, wanted: &str, is_first_level: bool) -> Result<bool> {
    check_work(whole.len(), wanted.len())?;
    let is_in = |all: &[&str], wanted| {
        all.iter().try_fold(false, |is, it| Ok(is || contains(it, wanted, false)?))
    };
    match (Json::open(whole)?, Json::open(wanted)?) {
        (object @ Json::Object(_), Json::Object(members)) => {
            members.iter().try_fold(true, |are, (key, value)| {
                Ok(are && is_in(find(&object, Some(key), None).as_slice(), value)?)
            })
        }
        (Json::Array(all), Json::Array(some)) => {
            some.iter().try_fold(true, |are, it| Ok(are && is_in(&all, it)?))
        }
        (Json::Array(all), _) if is_first_level && !wanted.starts_with('{') => is_in(&all, wanted),
        (Json::Number(one), Json::Number(other)) => Ok(json::number(one)? == json::number(other)?),
        _ => Ok(whole == wanted),
    }
}
