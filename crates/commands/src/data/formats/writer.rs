//! Turns the rows of an export into text.

use std::mem;

use super::{
    csv_writer::{self, quoted, without_formulas},
    format::Format,
    json::JsonRow,
    object::{Object, text_of},
    record::excerpt,
    text,
};
use crate::{escape::escape_json_controls, output::json_line};

pub(crate) struct Writer {
    format: Format,
    /// True if CSV is not protected from spreadsheets.
    is_plain: bool,
    /// The header of a CSV with whole rows, once it is written.
    columns: Option<Vec<String>>,
    has_rows: bool,
    has_marked_cells: bool,
    text: String,
}

impl Writer {
    pub(crate) fn new(format: Format, is_plain: bool, has_whole_rows: bool) -> Self {
        let text = match format.delimiter().filter(|_| !has_whole_rows) {
            Some(delimiter) if is_plain => format!("key{delimiter}value\n"),
            Some(delimiter) => csv_writer::header(delimiter),
            None if format == Format::JsonArray => "[".to_owned(),
            None => String::new(),
        };
        Self { format, is_plain, columns: None, has_rows: false, has_marked_cells: false, text }
    }

    /// Without a byte order mark, Excel reads a file in a legacy encoding.
    pub(crate) fn needs_byte_order_mark(&self) -> bool {
        self.format.delimiter().is_some() && !self.is_plain
    }

    pub(crate) fn is_csv(&self) -> bool {
        self.format.delimiter().is_some()
    }

    /// Returns true if it has changed a cell in a way that no import undoes.
    pub(crate) fn has_marked_cells(&self) -> bool {
        self.has_marked_cells
    }

    pub(crate) fn add_pair(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        match self.format.delimiter() {
            Some(delimiter) if self.is_plain => {
                let text = |it: &[u8]| {
                    String::from_utf8(it.into()).map_err(|_| "it is no text: leave out --plain")
                };
                self.add_cells(&[text(key)?, text(value)?], delimiter);
            }
            Some(delimiter) => self.add_line(&csv_writer::line(key, value, delimiter)),
            None if self.format == Format::Text => self.add_line(&text::line(key, value)),
            None => self.add_line(&json_line(&JsonRow::new(key, value, None))),
        }
        Ok(())
    }

    /// The first object gives a CSV its columns.
    pub(crate) fn add_object(&mut self, object: &Object) -> Result<(), String> {
        let Some(delimiter) = self.format.delimiter() else {
            self.add_line(&escape_json_controls(object.to_line()));
            return Ok(());
        };
        let columns = self.set_columns(object.0.iter().map(|it| &it.0));
        let mut cells = vec![String::new(); columns.len()];
        for (name, json) in &object.0 {
            let at = columns.iter().position(|it| it == name).ok_or_else(|| {
                format!("the first row has no field {}: export JSON instead", excerpt(name))
            })?;
            cells[at] = text_of(json.get())?.unwrap_or_default();
        }
        self.add_cells(&cells, delimiter);
        Ok(())
    }

    /// Writes the header of a CSV, unless it has one. Returns its columns.
    fn set_columns<'a>(&mut self, names: impl Iterator<Item = &'a String>) -> &[String] {
        if let (None, Some(delimiter)) = (&self.columns, self.format.delimiter()) {
            let names = Vec::from_iter(names.cloned());
            self.add_cells(&names, delimiter);
            self.columns = Some(names);
        }
        self.columns.as_deref().unwrap_or_default()
    }

    /// Adds a line to a CSV. As in PostgreSQL's, NULL is an empty cell, and an empty text is `""`.
    pub(crate) fn add_row(&mut self, cells: &[Option<String>]) {
        let delimiter = self.format.delimiter().expect("it writes CSV");
        let cells = Vec::from_iter(cells.iter().map(|cell| match cell.as_deref() {
            None => String::new(),
            Some("") => "\"\"".to_owned(),
            Some(text) => self.cell(text),
        }));
        self.add_line(&cells.join(&delimiter.to_string()));
    }

    fn add_cells(&mut self, cells: &[String], delimiter: char) {
        let cells = Vec::from_iter(cells.iter().map(|text| self.cell(text)));
        self.add_line(&cells.join(&delimiter.to_string()));
    }

    fn cell(&mut self, text: &str) -> String {
        let shown = if self.is_plain { text } else { &without_formulas(text) };
        self.has_marked_cells |= shown != text;
        quoted(shown)
    }

    fn add_line(&mut self, line: &str) {
        self.text.extend(match (self.format, mem::replace(&mut self.has_rows, true)) {
            (Format::JsonArray, false) => ["\n", line],
            (Format::JsonArray, true) => [",\n", line],
            _ => [line, "\n"],
        });
    }

    /// Returns the size of the text that was not taken yet.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.text.len()
    }

    /// Returns the text since the last call.
    pub(crate) fn take(&mut self, is_last: bool) -> String {
        self.text.extend((is_last && self.format == Format::JsonArray).then_some("\n]\n"));
        mem::take(&mut self.text)
    }
}
