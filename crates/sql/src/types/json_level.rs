//! One level of a JSON text.

use std::fmt;

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::error::{Error, Result};

/// The first level of a valid text, with the texts of its parts.
pub(crate) enum Json<'a> {
    Null,
    String(String),
    Number(&'a str),
    Bool(bool),
    Array(Vec<&'a str>),
    Object(Vec<(String, &'a str)>),
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Self {
        error!(InvalidText, "invalid input syntax for type json: {error}")
    }
}

/// Keeps the order of the members, and repeated keys.
struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<(String, &'a str)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut members = Vec::new();
        while let Some((key, value)) = map.next_entry::<_, &RawValue>()? {
            members.push((key, value.get()));
        }
        Ok(members)
    }
}

impl<'a> Json<'a> {
    pub(crate) fn open(text: &'a str) -> Result<Self> {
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
                Self::Object(serde_json::Deserializer::from_str(text).deserialize_map(Members)?)
            }
            _ => Self::Number(text),
        };
        let has_zero = match &json {
            Self::String(text) => text.contains('\0'),
            Self::Object(members) => members.iter().any(|it| it.0.contains('\0')),
            _ => false,
        };
        if has_zero {
            fail!(UntranslatableCharacter, "\\u0000 cannot be converted to text");
        }
        Ok(json)
    }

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
}
