//! Reads rows from JSON objects: one on each line, spread over lines, or in an array.
//!
//! A string is stored as its text. Any other value is stored as it is written, so `1.50` and
//! integers of any size keep their digits.

use std::{fmt, mem};

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::{
    lines::{Lines, MAX_TEXT_BYTES},
    options::{InputOptions, is_name},
    record::{InputError, Record, Warn, excerpt},
};

/// Up to this size, an incomplete object is parsed again after each line. A larger one is parsed
/// again when its text has doubled, which keeps the time linear.
const SMALL_OBJECT_BYTES: usize = 1024;

pub(crate) struct JsonReader {
    lines: Lines,
    /// Whole lines, each of which ends with LF.
    text: String,
    parsed_bytes: usize,
    /// The line at `parsed_bytes`.
    line: u64,
    /// The line of the bracket, while an array is open.
    array_line: Option<u64>,
    names: [String; 3],
    warn: Warn,
    has_warned: bool,
}

impl JsonReader {
    pub(super) fn new(lines: Lines, options: &InputOptions, warn: Warn) -> Self {
        Self {
            lines,
            text: String::new(),
            parsed_bytes: 0,
            line: 1,
            array_line: None,
            names: options.names().map(str::to_owned),
            warn,
            has_warned: false,
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, InputError> {
        if !self.find_object()? {
            let unclosed = |line| Err(InputError::new(line, "the input ends inside this array"));
            return self.array_line.map_or(Ok(None), unclosed);
        }
        let line = self.line;
        let object = self.parse_object()?;
        let (key, value, is_escaped) =
            object.row(&self.names).map_err(|cause| InputError::new(line, cause))?;
        if let Some(name) = object.other_field(&self.names)
            && !mem::replace(&mut self.has_warned, true)
        {
            let name = excerpt(name);
            (self.warn)(&format!("line {line}: other fields, such as {name}, are not imported"));
        }
        Record::new(line, &key, &value, is_escaped).map(Some)
    }

    fn unparsed(&self) -> &str {
        &self.text[self.parsed_bytes..]
    }

    fn advance(&mut self, bytes: usize) {
        self.line += self.unparsed()[..bytes].matches('\n').count() as u64;
        self.parsed_bytes += bytes;
    }

    /// Appends a line to the unparsed text. Returns false at the end of the input.
    fn read_line(&mut self) -> Result<bool, InputError> {
        let Some(line) = self.lines.next()? else { return Ok(false) };
        self.text.drain(..mem::take(&mut self.parsed_bytes));
        if self.text.is_empty() {
            self.line = line.number;
        }
        self.text.extend([line.content(), "\n"]);
        Ok(true)
    }

    /// Advances to the next object. Returns false at the end of the input.
    fn find_object(&mut self) -> Result<bool, InputError> {
        while !self.unparsed().is_empty() || self.read_line()? {
            let next = self.unparsed().chars().next().expect("a line is not empty");
            match (next, self.array_line) {
                ('{', _) => return Ok(true),
                ('[', None) => self.array_line = Some(self.line),
                (']', Some(_)) => self.array_line = None,
                (' ' | '\t' | '\n' | ',' | '\u{feff}', _) => {}
                _ => {
                    let found = excerpt(self.unparsed().trim_end());
                    let cause = format!("expected a JSON object, and found {found}");
                    return Err(InputError::new(self.line, cause));
                }
            }
            self.advance(next.len_utf8());
        }
        Ok(false)
    }

    fn parse_object(&mut self) -> Result<Object, InputError> {
        loop {
            let mut objects = serde_json::Deserializer::from_str(self.unparsed()).into_iter();
            match objects.next().expect("an object begins here") {
                Ok(object) => {
                    self.advance(objects.byte_offset());
                    return Ok(object);
                }
                Err(error) if error.is_eof() => self.read_more()?,
                Err(error) => {
                    let cause = format!("the object is not valid JSON: {}", cause_of(&error));
                    return Err(InputError::new(self.line, cause));
                }
            }
        }
    }

    fn read_more(&mut self) -> Result<(), InputError> {
        let bytes = self.unparsed().len();
        if bytes > MAX_TEXT_BYTES {
            let cause = format!("the object is longer than {} MiB", MAX_TEXT_BYTES >> 20);
            return Err(InputError::new(self.line, cause));
        }
        if !self.read_line()? {
            return Err(InputError::new(self.line, "the input ends inside this object"));
        }
        while bytes > SMALL_OBJECT_BYTES && self.unparsed().len() < 2 * bytes && self.read_line()? {
        }
        Ok(())
    }
}

/// Returns the parser's message without its position, which counts from the object.
fn cause_of(error: &serde_json::Error) -> String {
    let position = format!(" at line {} column {}", error.line(), error.column());
    error.to_string().trim_end_matches(&position).to_owned()
}

/// The fields of an object. Unlike a map, it keeps a name that occurs twice.
struct Object(Vec<(String, Box<RawValue>)>);

impl Object {
    /// Returns the key, the value, and whether they are escaped.
    fn row(&self, [key, value, escaped]: &[String; 3]) -> Result<(String, String, bool), String> {
        let is_escaped = match self.field(escaped)? {
            None | Some("false" | "null") => false,
            Some("true") => true,
            Some(other) => {
                return Err(format!("{escaped:?} is true or false, not {}", excerpt(other)));
            }
        };
        Ok((self.text(key, "--key-column")?, self.text(value, "--value-column")?, is_escaped))
    }

    fn text(&self, name: &str, flag: &str) -> Result<String, String> {
        match self.field(name)? {
            None => Err(format!("the object has no field {name:?}: name another with {flag}")),
            Some("null") => {
                Err(format!("the field {name:?} is null: give a text, or drop the row"))
            }
            Some(json) if json.starts_with('"') => serde_json::from_str(json)
                .map_err(|error| format!("the field {name:?} is no text: {}", cause_of(&error))),
            Some(json) => Ok(json.to_owned()),
        }
    }

    fn field(&self, name: &str) -> Result<Option<&str>, String> {
        let mut found = self.0.iter().filter(|(found, _)| is_name(found, name));
        match (found.next(), found.next()) {
            (first, None) => Ok(first.map(|(_, json)| json.get())),
            _ => Err(format!("the field {name:?} occurs twice")),
        }
    }

    /// Returns a field that is not imported. The timestamp from `scan --json` does not count.
    fn other_field(&self, names: &[String]) -> Option<&str> {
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
