//! JSON objects whose values stay as they are written.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::{RawValue, to_raw_value};

use super::{options::is_name, record::excerpt};

/// Returns the parser's message without its position, which counts from the object.
pub(super) fn cause_of(error: &serde_json::Error) -> String {
    let position = format!(" at line {} column {}", error.line(), error.column());
    error.to_string().trim_end_matches(&position).to_owned()
}

/// Returns the text of a string, `None` for null, and any other value as it is written.
pub(crate) fn text_of(json: &str) -> Result<Option<String>, String> {
    if json == "null" || json.starts_with('"') {
        serde_json::from_str(json).map_err(|error| cause_of(&error))
    } else {
        Ok(Some(json.to_owned()))
    }
}

/// The fields of an object. Unlike a map, it keeps a name that occurs twice.
pub(crate) struct Object(pub(crate) Vec<(String, Box<RawValue>)>);

impl Object {
    pub(crate) fn of_texts<'a>(fields: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Self {
        Self(
            fields
                .map(|(name, text)| (name.into(), to_raw_value(&text).expect("it is a text")))
                .collect(),
        )
    }

    /// Returns it on one line. No string has a literal line break or tab.
    pub(super) fn to_line(&self) -> String {
        let text = serde_json::to_string(self).expect("its names are texts");
        text.split(['\n', '\r', '\t']).map(|it| it.trim_matches(' ')).collect()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(found, _)| is_name(found, name))
    }

    /// Returns the key, the value, and whether they are escaped.
    pub(super) fn row(
        &self,
        [key, value, escaped]: &[String; 3],
    ) -> Result<(String, String, bool), String> {
        let is_escaped = match self.field(escaped)? {
            None | Some("false" | "null") => false,
            Some("true") => true,
            Some(other) => {
                return Err(format!("{escaped:?} is true or false, not {}", excerpt(other)));
            }
        };
        Ok((self.text(key, "--key-column")?, self.text(value, "--value-column")?, is_escaped))
    }

    pub(super) fn text(&self, name: &str, flag: &str) -> Result<String, String> {
        let Some(json) = self.field(name)? else {
            return Err(format!("the object has no field {name:?}: name another with {flag}"));
        };
        text_of(json)
            .map_err(|cause| format!("the field {name:?} is no text: {cause}"))?
            .ok_or_else(|| format!("the field {name:?} is null: give a text, or drop the row"))
    }

    pub(super) fn field(&self, name: &str) -> Result<Option<&str>, String> {
        let mut found = self.0.iter().filter(|(found, _)| is_name(found, name));
        match (found.next(), found.next()) {
            (first, None) => Ok(first.map(|(_, json)| json.get())),
            _ => Err(format!("the field {name:?} occurs twice")),
        }
    }

    /// Returns a field that is not imported. The timestamp from `scan --json` does not count.
    pub(super) fn other_field(&self, names: &[String]) -> Option<&str> {
        let mut found = self.0.iter().map(|(found, _)| found.as_str());
        found.find(|it| *it != "version_ts" && !names.iter().any(|name| is_name(it, name)))
    }
}

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Object {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        while let Some(field) = fields.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}
