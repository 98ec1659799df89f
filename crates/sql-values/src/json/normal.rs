//! The normal text of a `jsonb`, which is the output of PostgreSQL: `{"b": 1, "aa": []}`.
//!
//! Keys are unique, and ordered by their length first. Each part of a normal text is normal too, so
//! a function can return a part as it is.

use bigdecimal::BigDecimal;
use serde_json::value::RawValue;

use super::level::{Json, Member};
use crate::{
    decimal,
    error::Result,
    limits::{MAX_JSON_BYTES, MAX_JSON_DEPTH},
};

impl Json<'_> {
    /// Returns its normal text. Of members with one key, the last one stays.
    pub(crate) fn normalized(self) -> Result<String> {
        let mut out = String::new();
        self.write_normal(0, &mut out)?;
        Ok(out)
    }

    fn write_normal(self, depth: usize, out: &mut String) -> Result<()> {
        check_depth(depth)?;
        match self {
            Self::Null => *out += "null",
            Self::String(text) => *out += &quote(&text),
            Self::Number(digits) => *out += &number(digits)?.to_plain_string(),
            Self::Bool(truth) => *out += if truth { "true" } else { "false" },
            Self::Array(elements) => {
                out.push('[');
                for (position, element) in elements.into_iter().enumerate() {
                    *out += if position > 0 { ", " } else { "" };
                    Self::open(element)?.write_normal(depth + 1, out)?;
                }
                out.push(']');
            }
            Self::Object(mut members) => {
                members.reverse();
                members.sort_by(|a, b| (a.key.len(), &a.key).cmp(&(b.key.len(), &b.key)));
                members.dedup_by(|a, b| a.key == b.key);
                out.push('{');
                for (position, Member { key, value }) in members.into_iter().enumerate() {
                    out.extend([if position > 0 { ", " } else { "" }, &quote(&key), ": "]);
                    Self::open(value)?.write_normal(depth + 1, out)?;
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

/// Checks a text from outside, before [`Json::open`] relies on it.
pub(crate) fn check_syntax(text: &str) -> Result<()> {
    check_size(text.len())?;
    serde_json::from_str::<&RawValue>(text)?;
    Ok(())
}

/// Returns the value of a [`Json::Number`].
pub(crate) fn number(digits: &str) -> Result<BigDecimal> {
    decimal::parse(digits)?.ok_or_else(|| error!(DataCorrupted, "a JSON number is invalid"))
}

/// Returns a text as a JSON string.
pub fn quote(text: &str) -> String {
    serde_json::to_string(text).expect("a string always encodes")
}
