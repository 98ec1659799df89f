//! Reads the rows of a CSV file whose layout is known.

use std::collections::BTreeSet;

use super::{
    csv_cells::{QUOTES_ADVICE, width},
    csv_layout::{Layout, is_comment},
    csv_writer::TEXT_MARK,
    json_shape::document,
    lines::{Line, Lines},
    object::Object,
    options::InputOptions,
    record::{InputError, Record, Warn, excerpt},
};

pub(crate) struct CsvReader {
    lines: Lines,
    layout: Layout,
    options: InputOptions,
    warn: Warn,
    /// The unused columns that a warning has named.
    reported_columns: BTreeSet<usize>,
    /// True if the next quoted cell causes a warning.
    must_report_quotes: bool,
}

impl CsvReader {
    pub(super) fn new(lines: Lines, layout: Layout, options: &InputOptions, warn: Warn) -> Self {
        // Many programs write TSV without quoting. An export quotes, and has the column `escaped`.
        let must_report_quotes =
            layout.dialect.delimiter == '\t' && layout.escaped_column.is_none();
        Self {
            lines,
            layout,
            options: options.clone(),
            warn,
            reported_columns: BTreeSet::new(),
            must_report_quotes,
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, InputError> {
        while let Some(first) = self.lines.next()? {
            let line = first.number;
            if is_comment(&first, &self.options) && self.options.comments {
                continue;
            }
            if is_comment(&first, &self.options) && self.layout.dialect.has_quoting {
                return Err(InputError::new(
                    line,
                    "this looks like a comment: use --comments, or quote its first cell",
                ));
            }
            self.report_quotes(&first);
            let cells = self.layout.dialect.cells(first, || self.lines.next())?;
            let (cells, are_quoted): (Vec<_>, Vec<_>) =
                cells.into_iter().map(|cell| (cell.text, cell.is_quoted)).unzip();
            if cells == self.layout.header {
                self.repeated_header(line)?;
            } else if width(&cells) > 0 {
                self.report_unused(line, &cells);
                return self.record(line, &cells, &are_quoted).map(Some);
            }
        }
        Ok(None)
    }

    /// Accepts the header of a second export in the input. Any other header is also a valid row.
    fn repeated_header(&self, line: u64) -> Result<(), InputError> {
        if self.layout.escaped_column.is_none() {
            let cause = "the header is repeated: remove this line, or import it as a row with \
                         --no-header and --skip-lines";
            return Err(InputError::new(line, cause));
        }
        (self.warn)(&format!("line {line}: the repeated header is skipped"));
        Ok(())
    }

    fn record(
        &self,
        line: u64,
        cells: &[String],
        are_quoted: &[bool],
    ) -> Result<Record, InputError> {
        let invalid = |cause| InputError::new(line, cause);
        self.check_width(cells).map_err(invalid)?;
        if let Some(pair) = self.layout.pair {
            let (key, value, is_escaped) = self.row(pair, cells).map_err(invalid)?;
            return Record::new(line, key, value, is_escaped);
        }
        let texts = cells.iter().zip(are_quoted).map(|(cell, is_quoted)| {
            let is_null = cell.is_empty() && (!is_quoted || self.layout.quotes_all);
            (!is_null || self.options.table.is_none()).then_some(&**cell)
        });
        let fields = self.layout.header.iter().map(String::as_str).zip(texts);
        let object = Object::of_texts(fields.filter(|(name, _)| !name.is_empty()));
        let [key, value] = document(&object, &self.options).map_err(invalid)?;
        Ok(Record { line, key: key.into(), value: value.into() })
    }

    fn check_width(&self, cells: &[String]) -> Result<(), String> {
        let Layout { dialect, header, pair, .. } = &self.layout;
        let (delimiter, columns) =
            (dialect.delimiter, if pair.is_some() { width(header).max(2) } else { width(header) });
        if width(cells) > columns {
            return Err(format!(
                "the row has {} cells instead of {columns}: quote a cell that holds {delimiter:?}",
                width(cells)
            ));
        }
        if cells.len() < pair.map_or(columns, |[key, value]| key.max(value) + 1) {
            let first = excerpt(&cells[0]);
            return Err(format!("the row {first} has too few cells: {delimiter:?} separates them"));
        }
        Ok(())
    }

    /// Returns the key, the value, and whether they are escaped.
    fn row<'a>(
        &self,
        pair: [usize; 2],
        cells: &'a [String],
    ) -> Result<(&'a str, &'a str, bool), String> {
        let ([key, value], escaped_column) =
            (pair.map(|at| &cells[at]), self.layout.escaped_column);
        let unmarked = |cell: &'a str| cell.strip_prefix(TEXT_MARK).unwrap_or(cell);
        let escaped = escaped_column.and_then(|at| cells.get(at)).map_or("", |cell| cell.trim());
        match escaped.to_ascii_lowercase().as_str() {
            "" | "no" | "false" => Ok((key, value, false)),
            "yes" | "true" => Ok((unmarked(key), unmarked(value), true)),
            _ => Err(format!("the column \"escaped\" is yes or empty, not {}", excerpt(escaped))),
        }
    }

    fn report_quotes(&mut self, first: &Line) {
        if self.must_report_quotes && self.layout.dialect.opens_quote(first) {
            self.must_report_quotes = false;
            let effect = "quotes around cells are removed, and lines between them form one row";
            (self.warn)(&format!("line {}: {effect}. {QUOTES_ADVICE}", first.number));
        }
    }

    fn report_unused(&mut self, line: u64, cells: &[String]) {
        for (at, (name, cell)) in self.layout.header.iter().zip(cells).enumerate() {
            if !cell.is_empty() && !self.layout.uses(at) && self.reported_columns.insert(at) {
                let (number, name) = (at + 1, excerpt(name));
                (self.warn)(&format!("line {line}: column {number}, {name}, is not imported"));
            }
        }
    }
}
