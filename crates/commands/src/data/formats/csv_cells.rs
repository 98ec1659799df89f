//! Splits CSV into cells, by RFC 4180.
//!
//! The crate `csv` accepts all input. With it, one stray quote would join the following rows into a
//! value without an error. Here a quote that opens a cell must close at the end of that cell.

use super::{
    lines::{Line, MAX_TEXT_BYTES},
    options::InputOptions,
    record::InputError,
};

/// The columns of a worksheet in Excel.
const MAX_CELLS: usize = 16_384;

pub(super) const QUOTES_ADVICE: &str = "If quotes are text in this file, use --literal-quotes";

pub(super) struct Cell {
    pub(super) text: String,
    pub(super) is_quoted: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) delimiter: char,
    /// True if spaces around a cell only align it.
    pub(super) is_padded: bool,
    /// False if quotes are text like any other.
    pub(super) has_quoting: bool,
}

impl Dialect {
    /// Returns a dialect without padding.
    pub(super) fn new(delimiter: char, options: &InputOptions) -> Self {
        Self { delimiter, is_padded: false, has_quoting: !options.literal_quotes }
    }

    /// Returns true if a quote opens a cell in the first line of a row.
    pub(super) fn opens_quote(self, first: &Line) -> bool {
        let mut cells = first.text.trim_start_matches('\u{feff}').split(self.delimiter);
        self.has_quoting && cells.any(|cell| cell.trim_start_matches(' ').starts_with('"'))
    }

    /// Returns the texts of the [cells](Dialect::cells) of a row.
    pub(super) fn split(
        self,
        first: Line,
        more: impl FnMut() -> Result<Option<Line>, InputError>,
    ) -> Result<Vec<String>, InputError> {
        Ok(self.cells(first, more)?.into_iter().map(|cell| cell.text).collect())
    }

    /// Returns the cells of the row that begins with `first`. A quoted cell may take `more` lines.
    pub(super) fn cells(
        self,
        first: Line,
        mut more: impl FnMut() -> Result<Option<Line>, InputError>,
    ) -> Result<Vec<Cell>, InputError> {
        let Line { number, mut text } = first;
        let invalid = |cause| InputError::new(number, format!("{cause}. {QUOTES_ADVICE}"));
        let is_space = |character| character == ' ' && self.delimiter != ' ';
        // Files that were joined have a byte order mark each.
        let mut at = text.len() - text.trim_start_matches('\u{feff}').len();
        let mut cells = Vec::new();
        while cells.len() < MAX_CELLS {
            if self.has_quoting
                && let Some(rest) = text[at..].trim_start_matches(is_space).strip_prefix('"')
            {
                let begin = text.len() - rest.len();
                let end = closing_quote(&mut text, begin, &mut more)?;
                let end = end.ok_or_else(|| invalid("a quote is not closed"))?;
                cells.push(Cell { text: text[begin..end].replace("\"\"", "\""), is_quoted: true });
                at = text.len() - text[end + 1..].trim_start_matches(is_space).len();
            } else {
                let cell =
                    text[at..].split([self.delimiter, '\r', '\n']).next().unwrap_or_default();
                at += cell.len();
                let cell = if self.is_padded { cell.trim() } else { cell };
                cells.push(Cell { text: cell.to_owned(), is_quoted: false });
            }
            match text[at..].chars().next() {
                None | Some('\r' | '\n') => return Ok(cells),
                Some(next) if next == self.delimiter => at += next.len_utf8(),
                Some(_) => {
                    return Err(invalid(
                        "text follows a closing quote: quote the whole cell, and write each quote \
                         within it twice",
                    ));
                }
            }
        }
        Err(InputError::new(number, format!("the row has more than {MAX_CELLS} cells")))
    }
}

/// Returns the position of the first single quote mark from `at` on, and appends lines to find it.
fn closing_quote(
    text: &mut String,
    mut at: usize,
    more: &mut impl FnMut() -> Result<Option<Line>, InputError>,
) -> Result<Option<usize>, InputError> {
    while text.len() <= MAX_TEXT_BYTES {
        match text[at..].find('"').map(|distance| at + distance) {
            Some(quote) if text[quote + 1..].starts_with('"') => at = quote + 2,
            Some(quote) => return Ok(Some(quote)),
            None => {
                let Some(line) = more()? else { break };
                at = text.len();
                *text += &line.text;
            }
        }
    }
    Ok(None)
}

/// Returns the number of cells up to the last one with text.
pub(super) fn width(cells: &[String]) -> usize {
    cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
}
