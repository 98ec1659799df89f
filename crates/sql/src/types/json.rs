//! `json` and `jsonb`, which are both kept as text.
//!
//! The text of a `jsonb` is *normal*: it is the output of PostgreSQL, such as `{"b": 1, "aa": []}`.
//! Each part of a normal text is normal too, so functions open only the levels that they need.

use serde_json::value::RawValue;

pub(crate) use super::json_level::Json;
use super::{Type, Value, numeric};
use crate::{
    error::Result,
    limits::{MAX_JSON_BYTES, MAX_JSON_DEPTH},
};

impl Json<'_> {
    /// Returns it as a `jsonb`. Of members with one key, the last one stays.
    pub(crate) fn normalized(self) -> Result<Value> {
        let mut out = String::new();
        self.write(0, &mut out).map(|()| Value::Jsonb(out.into()))
    }

    fn write(self, depth: usize, out: &mut String) -> Result<()> {
        check_depth(depth)?;
        match self {
            Self::Null => *out += "null",
            Self::String(text) => *out += &quote(&text),
            Self::Number(digits) => *out += &number(digits)?.numeric().to_plain_string(),
            Self::Bool(truth) => *out += if truth { "true" } else { "false" },
            Self::Array(elements) => {
                out.push('[');
                for (at, element) in elements.into_iter().enumerate() {
                    out.extend((at > 0).then_some(", "));
                    Self::open(element)?.write(depth + 1, out)?;
                }
                out.push(']');
            }
            Self::Object(mut members) => {
                members.reverse();
                members.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
                members.dedup_by(|a, b| a.0 == b.0);
                out.push('{');
                for (at, (key, value)) in members.into_iter().enumerate() {
                    out.extend([if at > 0 { ", " } else { "" }, &quote(&key), ": "]);
                    Self::open(value)?.write(depth + 1, out)?;
                }
                out.push('}');
            }
        }
        check_size(out.len())
    }
}

pub(crate) fn check_depth(depth: usize) -> Result<()> {
    if depth > MAX_JSON_DEPTH {
        fail!(TooComplex, "a JSON value may nest {MAX_JSON_DEPTH} levels");
    }
    Ok(())
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes > MAX_JSON_BYTES {
        fail!(LimitExceeded, "a JSON value may have at most {} MiB", MAX_JSON_BYTES >> 20);
    }
    Ok(())
}

pub(crate) fn number(digits: &str) -> Result<Value> {
    numeric::parse(digits).unwrap_or_else(|| fail!(DataCorrupted, "a JSON number is invalid"))
}

pub(crate) fn quote(text: &str) -> String {
    serde_json::to_string(text).expect("a string always encodes")
}

pub(crate) fn parse(text: &str, ty: Type) -> Result<Value> {
    check_size(text.len())?;
    serde_json::from_str::<&RawValue>(text)?;
    if ty == Type::Jsonb { Json::open(text)?.normalized() } else { Ok(text.into()) }
}
