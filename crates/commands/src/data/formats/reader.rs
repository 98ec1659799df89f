//! Chooses the reader for an input.

use std::{
    io::{self, BufRead, Read},
    path::Path,
};

use super::{
    csv_layout::Layout,
    csv_reader::CsvReader,
    etcd_reader::{self, EtcdReader},
    format::Format,
    json_reader::JsonReader,
    json_shape::ETCD_WARNING,
    lines::{Line, Lines},
    options::InputOptions,
    record::{InputError, Record, Warn},
    text,
};
use crate::decoding::Utf8Reader;

pub(crate) struct Reader {
    source: Source,
    options: InputOptions,
}

enum Source {
    Json(JsonReader),
    Etcd(EtcdReader),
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
        let unreadable = |error: io::Error| InputError::new(1, error.to_string());
        let text = Utf8Reader::new(input, options.encoding).map_err(unreadable)?;
        let source = Source::detect(Box::new(text), name, options, warn)?;
        if matches!(source, Source::Text(_)) && options.takes_whole_rows(true) {
            return Err(InputError::new(1, "the format text has no columns"));
        }
        Ok(Self { source, options: options.clone() })
    }

    /// Returns true if its values have types, and false if all are texts.
    pub(crate) fn is_json(&self) -> bool {
        matches!(self.source, Source::Json(_))
    }

    /// Returns the next row, or `None` after the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Record>, InputError> {
        let record = match &mut self.source {
            Source::Json(reader) => reader.next()?,
            Source::Etcd(reader) => reader.next()?,
            Source::Csv(reader) => reader.next()?,
            Source::Text(lines) => text::read(lines)?,
        };
        let prefix = self.options.prefix.as_deref().unwrap_or_default().as_encoded_bytes();
        record
            .map(|it| if self.options.table.is_some() { Ok(it) } else { it.stored(prefix) })
            .transpose()
    }
}

impl Source {
    fn detect(
        text: Box<dyn BufRead + Send>,
        name: &Path,
        options: &InputOptions,
        warn: Warn,
    ) -> Result<Self, InputError> {
        let format = options.format.or_else(|| Format::of_name(name));
        let (is_export, text) = etcd_reader::is_export(text);
        let may_be_json = matches!(format, None | Some(Format::Jsonl | Format::JsonArray));
        if is_export && may_be_json && options.takes_usual_pairs() && options.skip_lines == 0 {
            warn(&format!("line 1: {ETCD_WARNING}"));
            return Ok(Self::Etcd(EtcdReader::new(text, 1)));
        }
        let mut lines = Lines::new(text);
        lines.skip_while(|line| line.number <= options.skip_lines)?;
        if format == Some(Format::Text) {
            return Ok(Self::Text(lines));
        }
        lines.skip_while(|line| line.text.trim().is_empty())?;
        let is_json = match format {
            Some(format) => format.delimiter().is_none(),
            None => lines.peek(0)?.is_some_and(begins_json),
        };
        if is_json {
            return Ok(Self::Json(JsonReader::new(lines, options, warn)));
        }
        Ok(match Layout::detect(&mut lines, format, options, &warn)? {
            Some(layout) => Self::Csv(CsvReader::new(lines, layout, options, warn)),
            None => Self::Text(lines),
        })
    }
}

fn begins_json(line: &Line) -> bool {
    line.text.trim_start().starts_with(['{', '['])
}
