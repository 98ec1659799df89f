//! Reads the output of `etcdctl get -w json` row by row. It is one line of any length:
//!
//! ```text
//! {"header":{"cluster_id":1},"kvs":[{"key":"YQ==","value":"MQ=="},{"key":"Yg=="}],"count":2}
//! ```
//!
//! etcd leaves out an empty value, and with `--keys-only` it leaves out all. So rows without a
//! value are held back until one with a value shows that the export has them.

use std::{
    collections::VecDeque,
    io::{BufRead, Cursor, Read},
};

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::{
    json_shape::decoded,
    lines::MAX_TEXT_BYTES,
    object::{Object, cause_of},
    record::{InputError, Record},
};

/// The beginning of each export, without spaces.
const SIGNATURE: &[u8] = br#"{"header":{"cluster_id":"#;

/// The bytes that are searched for it, at most.
const MAX_SIGNATURE_BYTES: usize = 256;

type Input = Box<dyn BufRead + Send>;

pub(crate) struct EtcdReader {
    input: Input,
    /// The line that its rows and errors name.
    line: u64,
    place: Place,
    /// The rows of the present export so far.
    rows: u64,
    has_value: bool,
    held_back: VecDeque<Record>,
    /// The number of keys that the query has matched, or 0 if the export has not stated it.
    count: u64,
    /// True if a limit has cut the export.
    has_more: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Before an export, or after the last one.
    Outside,
    Fields,
    Rows,
}

/// Returns true if an input begins like an export, and the whole input. It waits for no byte beyond
/// the first one that differs. An error of the input is left to its next reader.
pub(super) fn is_export(mut input: Input) -> (bool, Input) {
    let (mut head, mut left) = (Vec::new(), SIGNATURE);
    while let Some((expected, rest)) = left.split_first()
        && head.len() < MAX_SIGNATURE_BYTES
        && let Ok(&[byte, ..]) = input.fill_buf()
        && (byte == *expected || byte.is_ascii_whitespace())
    {
        input.consume(1);
        head.push(byte);
        left = if byte == *expected { rest } else { left };
    }
    (left.is_empty(), Box::new(Cursor::new(head).chain(input)))
}

impl EtcdReader {
    pub(super) fn new(input: Input, line: u64) -> Self {
        let (place, held_back) = (Place::Outside, VecDeque::new());
        Self { input, line, place, rows: 0, has_value: false, held_back, count: 0, has_more: false }
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, InputError> {
        while self.held_back.is_empty() || !self.has_value {
            if !self.advance().map_err(|cause| InputError::new(self.line, cause))? {
                break;
            }
        }
        Ok(self.held_back.pop_front())
    }

    /// Reads the next bracket, field or row. Returns false at the end of the input.
    fn advance(&mut self) -> Result<bool, String> {
        match (self.place, self.peek()?) {
            (Place::Outside, None) => return Ok(false),
            (_, None) => return Err("the input ends inside the export of etcd".to_owned()),
            (Place::Outside, Some(b'{')) => {
                (self.rows, self.has_value, self.count) = (0, false, 0);
                self.enter(Place::Fields);
            }
            (Place::Fields, Some(b'"')) => self.read_field()?,
            (Place::Fields, Some(b'}')) => {
                self.check_export()?;
                self.enter(Place::Outside);
            }
            (Place::Rows, Some(b'{')) => self.read_row()?,
            (Place::Rows, Some(b']')) => self.enter(Place::Fields),
            (_, Some(other)) => {
                return Err(format!("{:?} has no place in an export of etcd", char::from(other)));
            }
        }
        Ok(true)
    }

    /// Passes a bracket.
    fn enter(&mut self, place: Place) {
        self.input.consume(1);
        self.place = place;
    }

    /// Returns the next byte that is no space and no separator.
    fn peek(&mut self) -> Result<Option<u8>, String> {
        loop {
            match self.input.fill_buf().map_err(|error| error.to_string())?.first() {
                Some(b' ' | b'\t' | b'\r' | b'\n' | b',' | b':') => self.input.consume(1),
                next => return Ok(next.copied()),
            }
        }
    }

    fn read_field(&mut self) -> Result<(), String> {
        let name: String = self.parse()?;
        match (&*name, self.peek()?) {
            ("kvs", Some(b'[')) => self.enter(Place::Rows),
            (_, Some(b'{' | b'[' | b'"')) => drop(self.parse::<Box<RawValue>>()?),
            ("count", _) => self.count = self.read_word()?.parse().unwrap_or_default(),
            ("more", _) => self.has_more = self.read_word()? == "true",
            _ => drop(self.read_word()?),
        }
        Ok(())
    }

    fn read_row(&mut self) -> Result<(), String> {
        let row: Object = self.parse()?;
        let (key, value) = (decoded(&row, "key")?.into(), decoded(&row, "value")?.into());
        self.rows += 1;
        self.has_value |= row.has("value");
        self.held_back.push_back(Record { line: self.line, key, value });
        Ok(())
    }

    fn check_export(&self) -> Result<(), String> {
        if self.has_more || self.rows == 0 && self.count > 0 {
            return Err("this is no complete export of etcd: repeat it without --limit and \
                        --count-only"
                .to_owned());
        }
        if self.rows > 0 && !self.has_value {
            return Err(
                "this export of etcd has no values: repeat it without --keys-only".to_owned()
            );
        }
        Ok(())
    }

    /// Parses a string, an array or an object. The parser reads nothing behind those.
    fn parse<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        let input = self.input.by_ref().take(MAX_TEXT_BYTES as u64);
        T::deserialize(&mut serde_json::Deserializer::from_reader(input))
            .map_err(|error| format!("the export of etcd is not valid JSON: {}", cause_of(&error)))
    }

    /// Reads a number or a keyword, of at most 32 bytes.
    fn read_word(&mut self) -> Result<String, String> {
        let mut word = String::new();
        while word.len() < 32
            && let Some(&byte) = self.input.fill_buf().map_err(|error| error.to_string())?.first()
            && (byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.'))
        {
            self.input.consume(1);
            word.push(byte.into());
        }
        Ok(word)
    }
}
