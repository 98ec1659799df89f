//! Finds the delimiter, the header and the columns of a CSV file in its first lines.
//!
//! The header is the first line that has the names of the key and the value, with any delimiter.
//! Without one, the delimiter is the one that splits the most rows into two cells.

use std::iter;

use super::{
    csv_cells::{Dialect, width},
    format::Format,
    lines::{Line, Lines},
    options::{InputOptions, is_name},
    record::{InputError, Warn, excerpt},
};

const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];

/// Lines that are searched for a header.
const SAMPLE_LINES: usize = 20;

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// Empty if there is no header.
    pub(super) header: Vec<String>,
    pub(super) key_column: usize,
    pub(super) value_column: usize,
    pub(super) escaped_column: Option<usize>,
}

impl Layout {
    /// Consumes the lines before the first row. `format` is `None` if neither a flag nor the name
    /// of the file states it.
    pub(super) fn detect(
        lines: &mut Lines,
        format: Option<Format>,
        options: &InputOptions,
        warn: &Warn,
    ) -> Result<Self, InputError> {
        let stated = options.delimiter.or(take_declared_delimiter(lines)?);
        let stated = stated.or((format == Some(Format::Tsv)).then_some('\t'));
        let delimiters = if stated.is_some() { stated.as_slice() } else { &DELIMITERS };
        let mut sample = Vec::new();
        while sample.len() < SAMPLE_LINES
            && let Some(line) = lines.peek(sample.len())?.cloned()
        {
            let header = delimiters.iter().find_map(|it| Self::of_header(&line, *it, options));
            if let Some(layout) = header.filter(|_| !options.no_header) {
                layout.check_titles(&sample, line.number, warn)?;
                layout.check_header(line.number, options, warn)?;
                for _ in 0..=sample.len() {
                    lines.next()?;
                }
                return Ok(layout);
            }
            sample.push(line);
        }
        let Some(first) = sample.first() else {
            return Ok(Self::without_header(Dialect::new(',', options)));
        };
        let invalid = |cause| InputError::new(first.number, cause);
        let delimiter = delimiter_of_pairs(&sample, delimiters, options).map_err(invalid)?;
        if delimiter == '\t' && format.is_none() && stated.is_none() {
            let advice = "use --format text for the output of `scan`, or else --format tsv";
            return Err(invalid(format!("the rows have tabs and no header: {advice}")));
        }
        if !options.no_header {
            warn(&format!(
                "line {}: {} is imported as a row. If it is a header, use --key-column and \
                 --value-column; if not, --no-header",
                first.number,
                excerpt(first.content())
            ));
        }
        Ok(Self::without_header(Dialect::new(delimiter, options)))
    }

    fn without_header(dialect: Dialect) -> Self {
        Self { dialect, header: Vec::new(), key_column: 0, value_column: 1, escaped_column: None }
    }

    fn of_header(line: &Line, delimiter: char, options: &InputOptions) -> Option<Self> {
        let plain = Dialect::new(delimiter, options);
        let split = |is_padded| Dialect { is_padded, ..plain }.split(line.clone(), || Ok(None));
        let header = split(true).ok()?;
        let [key, value, escaped_column] =
            options.names().map(|name| header.iter().position(|cell| is_name(cell, name)));
        let dialect = Dialect { is_padded: split(false).ok()? != header, ..plain };
        Some(Self { dialect, header, key_column: key?, value_column: value?, escaped_column })
    }

    /// Fails if a line above the header could be a row.
    fn check_titles(
        &self,
        above: &[Line],
        header_line: u64,
        warn: &Warn,
    ) -> Result<(), InputError> {
        for line in above {
            let cells = self.dialect.split(line.clone(), || Ok(None));
            match cells.map(|cells| cells.iter().filter(|cell| !cell.trim().is_empty()).count()) {
                Ok(0) => {}
                Ok(1) => {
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
        for (_, name) in self.header.iter().enumerate().filter(|(at, _)| !self.uses(*at)) {
            if options.names().iter().any(|wanted| is_name(name, wanted)) {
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
        [self.key_column, self.value_column].contains(&column)
            || self.escaped_column == Some(column)
    }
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
        _ if options.key_column.is_some() || options.value_column.is_some() => Err(no_header),
        [(_, stated)] if options.no_header => Ok(stated),
        [] | [.., (0, _)] => Err(format!(
            "{no_header}, and no row of two cells: use --key-column and --value-column, or \
             --no-header with --delimiter"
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
