//! Chooses the reader for an input.

use std::{io::Read, path::Path};

use super::{
    csv_layout::Layout,
    csv_reader::CsvReader,
    format::Format,
    json_reader::JsonReader,
    lines::{Line, Lines},
    options::InputOptions,
    record::{InputError, Record, Warn},
    text,
};
use crate::decoding::Utf8Reader;

pub(crate) enum Reader {
    Json(JsonReader),
    Csv(CsvReader),
    Text(Lines),
}

impl Reader {
    /// Reads as much of the input as it takes to know the format and the columns.
    pub(crate) fn open(
        input: Box<dyn Read + Send>,
        name: &Path,
        options: &InputOptions,
        warn: Warn,
    ) -> Result<Self, InputError> {
        let text = Utf8Reader::new(input, options.encoding);
        let mut lines = Lines::new(text.map_err(|error| InputError::new(1, error.to_string()))?);
        lines.skip_while(|line| line.number <= options.skip_lines)?;
        let format = options.format.or_else(|| Format::of_name(name));
        if format == Some(Format::Text) {
            return Ok(Self::Text(lines));
        }
        lines.skip_while(|line| line.text.trim().is_empty())?;
        let is_json = match format {
            Some(format) => format == Format::Jsonl,
            None => lines.peek(0)?.is_some_and(begins_json),
        };
        if is_json {
            return Ok(Self::Json(JsonReader::new(lines, options, warn)));
        }
        let layout = Layout::detect(&mut lines, format, options, &warn)?;
        Ok(Self::Csv(CsvReader::new(lines, layout, warn)))
    }

    /// Returns the next row, or `None` after the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Record>, InputError> {
        match self {
            Self::Json(reader) => reader.next(),
            Self::Csv(reader) => reader.next(),
            Self::Text(lines) => text::read(lines),
        }
    }
}

fn begins_json(line: &Line) -> bool {
    line.text.trim_start().starts_with(['{', '['])
}
