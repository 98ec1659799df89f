//! One level of a JSON text.

use std::fmt;

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::{
    error::{Error, Result},
    work,
};

/// The work of opening a text, and that for each of its bytes.
const LEVEL_UNITS: usize = 50;
const BYTE_UNITS: usize = 2;

/// The first level of a valid text, with the texts of its parts.
pub(crate) enum Json<'a> {
    Null,
    String(String),
    Number(&'a str),
    Bool(bool),
    Array(Vec<&'a str>),
    /// In the order of the text, also with repeated keys.
    Object(Vec<Member<'a>>),
}

#[derive(Clone)]
pub(crate) struct Member<'a> {
    pub(crate) key: String,
    pub(crate) value: &'a str,
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Self {
        error!(InvalidText, "invalid input syntax for type json: {error}")
    }
}

struct MemberVisitor;

impl<'a> Visitor<'a> for MemberVisitor {
    type Value = Vec<Member<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut members = Vec::new();
        while let Some((key, value)) = map.next_entry::<_, &RawValue>()? {
            members.push(Member { key, value: value.get() });
        }
        Ok(members)
    }
}

impl<'a> Json<'a> {
    /// Fails for a string or a key with `\u0000`, which no `text` can hold.
    pub(crate) fn open(text: &'a str) -> Result<Self> {
        work::spend(LEVEL_UNITS + BYTE_UNITS * text.len())?;
        let text = text.trim_ascii();
        let json = match text.bytes().next() {
            Some(b'n') => Self::Null,
            Some(b't' | b'f') => Self::Bool(text == "true"),
            Some(b'"') => Self::String(serde_json::from_str(text)?),
            Some(b'[') => {
                let elements: Vec<&RawValue> = serde_json::from_str(text)?;
                Self::Array(elements.into_iter().map(RawValue::get).collect())
            }
            Some(b'{') => {
                let mut deserializer = serde_json::Deserializer::from_str(text);
                Self::Object(deserializer.deserialize_map(MemberVisitor)?)
            }
            _ => Self::Number(text),
        };
        let has_zero = match &json {
            Self::String(text) => text.contains('\0'),
            Self::Object(members) => members.iter().any(|member| member.key.contains('\0')),
            _ => false,
        };
        if has_zero {
            fail!(UntranslatableCharacter, "\\u0000 cannot be converted to text");
        }
        Ok(json)
    }

    /// Returns the word of `json_typeof`.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::String(_) => "string",
            Self::Number(_) => "number",
            Self::Bool(_) => "boolean",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// Returns the value of an object's last member with a key.
    pub(crate) fn member(&self, key: &str) -> Option<&'a str> {
        let Self::Object(members) = self else { return None };
        members.iter().rfind(|member| member.key == key).map(|member| member.value)
    }

    /// Returns an element of an array. A negative index counts from the end.
    pub(crate) fn element(&self, index: i64) -> Option<&'a str> {
        let Self::Array(elements) = self else { return None };
        Some(elements[Self::position(index, elements.len())?])
    }

    /// Returns the position for an index among so many elements, if there is one.
    pub(crate) fn position(index: i64, length: usize) -> Option<usize> {
        let from_start = if index < 0 { index + length as i64 } else { index };
        usize::try_from(from_start).ok().filter(|position| *position < length)
    }
}
