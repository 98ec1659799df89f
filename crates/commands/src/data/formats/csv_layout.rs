//! Finds the delimiter, the header and the columns of a CSV file in its first lines.
//!
//! The header is the first line that has the names of the key and the value, with any delimiter.
//! Without one, the delimiter is the one that splits the most rows into two cells.

use std::iter;

use super::{
    csv_cells::{Dialect, width},
    csv_writer::quoted,
    format::Format,
    lines::{Line, Lines},
    options::{InputOptions, is_name},
    record::{InputError, Warn, excerpt},
};

const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];

const COLUMN_NAMES: &str = "id key k name code sku user username email value v val data title \
    description text price amount count quantity status date url city country age phone address";

/// Lines that are searched for a header.
const SAMPLE_LINES: usize = 20;

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// Empty if there is no header.
    pub(super) header: Vec<String>,
    /// The columns of the key and of the value. `None` if each row is taken as a whole.
    pub(super) pair: Option<[usize; 2]>,
    pub(super) escaped_column: Option<usize>,
    /// True if the header has quotes that it does not need. The quotes of an empty cell then do not
    /// tell an empty text from NULL.
    pub(super) quotes_all: bool,
}

impl Layout {
    /// Consumes the lines before the first row. `format` is `None` if neither a flag nor the name
    /// of the file states it. Returns `None` for the output of `scan`.
    pub(super) fn detect(
        lines: &mut Lines,
        format: Option<Format>,
        options: &InputOptions,
        warn: &Warn,
    ) -> Result<Option<Self>, InputError> {
        let stated = options.delimiter.or(take_declared_delimiter(lines)?);
        let stated = stated.or((format == Some(Format::Tsv)).then_some('\t'));
        let delimiters = if stated.is_some() { stated.as_slice() } else { &DELIMITERS };
        let mut sample = Vec::new();
        while sample.len() < SAMPLE_LINES
            && let Some(line) = lines.peek(sample.len())?.cloned()
        {
            let headers =
                delimiters.iter().rev().filter_map(|it| Self::of_header(&line, *it, options));
            let header =
                headers.max_by_key(|it| it.header.len()).filter(|_| !is_comment(&line, options));
            if let Some(layout) = header.filter(|_| !options.no_header) {
                layout.check_titles(&sample, line.number, options, warn)?;
                layout.check_header(line.number, options, warn)?;
                for _ in 0..=sample.len() {
                    lines.next()?;
                }
                return Ok(Some(layout));
            }
            sample.push(line);
        }
        sample.retain(|line| !options.comments || !is_comment(line, options));
        let Some(first) = sample.first() else {
            return Ok(Some(Self::without_header(Dialect::new(',', options))));
        };
        let invalid = |cause| InputError::new(first.number, cause);
        let delimiter = delimiter_of_pairs(&sample, delimiters, options).map_err(invalid)?;
        let dialect = Dialect::new(delimiter, options);
        if !options.no_header
            && let Some(name) = key_name_in(first, dialect)
        {
            return Err(invalid(format!(
                "{} looks like a header: use --key-column {name}, or --no-header",
                excerpt(first.content())
            )));
        }
        if delimiter == '\t' && format.is_none() && stated.is_none() {
            warn("this is read as the escaped output of `scan`. If it is not, use --format tsv");
            return Ok(None);
        }
        if !options.no_header {
            warn(&format!(
                "line {}: {} is imported as a row. If it is a header, use --key-column and \
                 --value-column; if not, --no-header",
                first.number,
                excerpt(first.content())
            ));
        }
        Ok(Some(Self::without_header(dialect)))
    }

    fn without_header(dialect: Dialect) -> Self {
        Self {
            dialect,
            header: Vec::new(),
            pair: Some([0, 1]),
            escaped_column: None,
            quotes_all: false,
        }
    }

    fn of_header(line: &Line, delimiter: char, options: &InputOptions) -> Option<Self> {
        let plain = Dialect::new(delimiter, options);
        let split = |is_padded| Dialect { is_padded, ..plain }.split(line.clone(), || Ok(None));
        let header = split(true).ok()?;
        let [key, value, escaped_column] =
            options.names().map(|name| header.iter().position(|cell| is_name(cell, name)));
        let dialect = Dialect { is_padded: split(false).ok()? != header, ..plain };
        let cells = dialect.cells(line.clone(), || Ok(None)).ok()?;
        let quotes_all = cells.iter().any(|cell| cell.is_quoted && quoted(&cell.text) == cell.text);
        if options.takes_whole_rows(value.is_some()) {
            let is_header = key.is_some() || options.table.is_some() && width(&header) > 0;
            let layout = Self { dialect, header, pair: None, escaped_column: None, quotes_all };
            return is_header.then_some(layout);
        }
        Some(Self { dialect, header, pair: Some([key?, value?]), escaped_column, quotes_all })
    }

    /// Fails if a line above the header could be a row.
    fn check_titles(
        &self,
        above: &[Line],
        header_line: u64,
        options: &InputOptions,
        warn: &Warn,
    ) -> Result<(), InputError> {
        for line in above {
            let cells = self.dialect.split(line.clone(), || Ok(None));
            match cells.map(|cells| cells.iter().filter(|cell| !cell.trim().is_empty()).count()) {
                Ok(0) => {}
                cells if matches!(cells, Ok(1)) || is_comment(line, options) => {
                    let title = excerpt(line.content());
                    warn(&format!("line {}: {title} above the header is skipped", line.number));
                }
                _ => {
                    let cause = format!(
                        "this looks like a header, but rows precede it: use --skip-lines {} or \
                         --no-header",
                        header_line - 1
                    );
                    return Err(InputError::new(header_line, cause));
                }
            }
        }
        Ok(())
    }

    fn check_header(
        &self,
        line: u64,
        options: &InputOptions,
        warn: &Warn,
    ) -> Result<(), InputError> {
        for (at, name) in self.header.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            let is_needed =
                self.pair.is_none() || options.names().iter().any(|it| is_name(name, it));
            // The names of SQL's columns may differ only in their case.
            let is_same = |earlier: &String| {
                if options.table.is_some() { earlier == name } else { is_name(earlier, name) }
            };
            if is_needed && self.header[..at].iter().any(is_same) {
                let cause = format!("the column {} occurs twice", excerpt(name));
                return Err(InputError::new(line, cause));
            }
        }
        if self.dialect.is_padded {
            warn(&format!("line {line}: the header is padded, so spaces around cells are dropped"));
        }
        Ok(())
    }

    pub(super) fn uses(&self, column: usize) -> bool {
        self.pair.map_or(!self.header[column].is_empty(), |pair| pair.contains(&column))
            || self.escaped_column == Some(column)
    }
}

/// Without `--comments`, a key such as `#7` is no comment.
pub(super) fn is_comment(line: &Line, options: &InputOptions) -> bool {
    line.text.starts_with(if options.comments { "#" } else { "# " })
}

/// Returns the first of two cells that are the usual names of columns, such as `user_id,email`.
fn key_name_in(line: &Line, dialect: Dialect) -> Option<String> {
    let cells = dialect.split(line.clone(), || Ok(None)).ok()?;
    let [key, value] = cells.first_chunk()?.each_ref().map(|it| it.trim().to_lowercase());
    let is_usual =
        |name: &str| COLUMN_NAMES.split(' ').any(|it| name.rsplit(['_', ' ']).next() == Some(it));
    (is_usual(&key) && is_usual(&value)).then(|| excerpt(&key))
}

/// Consumes a first line such as `sep=;`, which states the delimiter for Excel.
fn take_declared_delimiter(lines: &mut Lines) -> Result<Option<char>, InputError> {
    let first = lines.peek(0)?.map(|line| line.content().trim_matches('"'));
    let declared = first.and_then(|text| text.strip_prefix("sep=")?.parse().ok());
    if declared.is_some() {
        lines.next()?;
    }
    Ok(declared)
}

/// Chooses the delimiter of a sample that has lines and no header.
fn delimiter_of_pairs(
    sample: &[Line],
    delimiters: &[char],
    options: &InputOptions,
) -> Result<char, String> {
    let mut counts: Vec<_> = delimiters
        .iter()
        .map(|it| (count_pairs(sample, Dialect::new(*it, options)), *it))
        .collect();
    counts.sort_unstable();
    let ([key, value, _], found) = (options.names(), excerpt(sample[0].content()));
    let no_header = format!("{found} is no header with the columns {key:?} and {value:?}");
    match counts[..] {
        _ if options.takes_whole_rows(false) => {
            Err(format!("{found} is no header with the column {key:?}"))
        }
        _ if options.key_column.is_some() || options.value_column.is_some() => Err(no_header),
        [(_, stated)] if options.no_header => Ok(stated),
        [] | [.., (0, _)] => Err(format!(
            "{no_header}, and no row of two cells: use --key-column, or --no-header with \
             --delimiter"
        )),
        [.., (second, other), (most, best)] if second == most => {
            Err(format!("the delimiter may be {other:?} or {best:?}: use --delimiter"))
        }
        [.., (_, best)] => Ok(best),
    }
}

fn count_pairs(sample: &[Line], dialect: Dialect) -> usize {
    let mut lines = sample.iter().cloned();
    // The sample may end within a quoted cell.
    let closing = || Line { number: 0, text: "\"".to_owned() };
    let rows = iter::from_fn(|| {
        Some(dialect.split(lines.next()?, || Ok(Some(lines.next().unwrap_or_else(closing)))))
    });
    rows.flatten().filter(|cells| cells.len() >= 2 && width(cells) <= 2).count()
}
