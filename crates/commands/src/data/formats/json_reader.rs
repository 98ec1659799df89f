//! Reads rows from JSON objects: one on each line, spread over lines, or in an array.
//!
//! A string is stored as its text. Any other value is stored as it is written, so `1.50` and
//! integers of any size keep their digits.

use std::{io::Cursor, mem, vec};

use super::{
    etcd_reader::EtcdReader,
    json_shape::{Pair, Shape, document, of_consul, of_map},
    lines::{Lines, MAX_TEXT_BYTES},
    object::{Object, cause_of},
    options::InputOptions,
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
    options: InputOptions,
    shape: Option<Shape>,
    /// The line of an object with several rows, and those that are left.
    pending: (u64, vec::IntoIter<Pair>),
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
            options: options.clone(),
            shape: None,
            pending: Default::default(),
            warn,
            has_warned: false,
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, InputError> {
        loop {
            if let Some([key, value]) = self.pending.1.next() {
                return Ok(Some(Record {
                    line: self.pending.0,
                    key: key.into(),
                    value: value.into(),
                }));
            }
            if !self.find_object()? {
                let unclosed =
                    |line| Err(InputError::new(line, "the input ends inside this array"));
                return self.array_line.map_or(Ok(None), unclosed);
            }
            let (line, object) = (self.line, self.parse_object()?);
            let pairs = match self.shape(&object, line)? {
                Shape::Pairs => return self.pair(&object, line).map(Some),
                Shape::Documents => document(&object, &self.options).map(|it| vec![it]),
                Shape::Map => of_map(object),
                Shape::Etcd => Ok(of_etcd(&object, line)?),
                Shape::Consul => of_consul(&object).map(|it| vec![it]),
            };
            self.pending = (line, pairs.map_err(|cause| InputError::new(line, cause))?.into_iter());
        }
    }

    fn shape(&mut self, object: &Object, line: u64) -> Result<Shape, InputError> {
        if let Some(known) = self.shape {
            return Ok(known);
        }
        let shape = match Shape::of(object, self.array_line.is_some(), &self.options) {
            Shape::Map if self.find_object()? => Shape::Pairs,
            shape => shape,
        };
        shape.warning().into_iter().for_each(|it| (self.warn)(&format!("line {line}: {it}")));
        Ok(*self.shape.insert(shape))
    }

    fn pair(&mut self, object: &Object, line: u64) -> Result<Record, InputError> {
        let (key, value, is_escaped) =
            object.row(&self.names).map_err(|cause| InputError::new(line, cause))?;
        if let Some(name) = object.other_field(&self.names)
            && !mem::replace(&mut self.has_warned, true)
        {
            let name = excerpt(name);
            (self.warn)(&format!("line {line}: other fields, such as {name}, are not imported"));
        }
        Record::new(line, &key, &value, is_escaped)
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

fn of_etcd(export: &Object, line: u64) -> Result<Vec<Pair>, InputError> {
    let mut reader = EtcdReader::new(Box::new(Cursor::new(export.to_line())), line);
    let mut pairs = Vec::new();
    while let Some(Record { key, value, .. }) = reader.next()? {
        pairs.push([key.into(), value.into()]);
    }
    Ok(pairs)
}
