//! Writes rows as CSV that a spreadsheet neither runs nor converts.
//!
//! ```text
//! key,value,escaped
//! path,C:\new,          plain text is literal
//! sum,'=1+1,yes         an apostrophe keeps a formula, a date or 007 from being converted
//! bin,'\xff\n,yes       bytes and control characters are escaped
//! ```

use crate::escape::{escape, is_control};

/// Begins a cell of an escaped row that a spreadsheet would not keep as text.
pub(super) const TEXT_MARK: char = '\'';

/// Spreadsheets show and save a longer integer with an exponent.
const MAX_DIGITS: usize = 11;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

pub(crate) fn header(delimiter: char) -> String {
    format!("key{delimiter}value{delimiter}escaped\n")
}

pub(crate) fn line(key: &[u8], value: &[u8], delimiter: char) -> String {
    let ([key, value], escaped) = match [key, value].map(literal) {
        [Some(key), Some(value)] => ([key, value].map(quoted), ""),
        _ => ([key, value].map(|bytes| quoted(&escaped(bytes))), "yes"),
    };
    format!("{key}{delimiter}{value}{delimiter}{escaped}")
}

fn literal(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    (survives(text) && !text.contains(is_control) && !hides_formula(text)).then_some(text)
}

fn escaped(bytes: &[u8]) -> String {
    let mut text = escape(bytes);
    if hides_formula(&text) {
        text = text.replace(';', r"\x3b");
    }
    if !survives(&text) {
        text.insert(0, TEXT_MARK);
    }
    text
}

/// Returns true if a spreadsheet saves a cell as it has read it.
fn survives(text: &str) -> bool {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text == "0" || (text.len() <= MAX_DIGITS && !text.starts_with('0'));
    }
    let (word, rest) =
        text.split_at(text.find(|it: char| !it.is_alphabetic()).unwrap_or(text.len()));
    match word.to_lowercase().as_str() {
        "" => text.starts_with(['{', '[', '/', '_']),
        "true" | "false" => !rest.trim().is_empty(),
        word => {
            let is_month = word.len() >= 3 && MONTHS.iter().any(|month| month.starts_with(word));
            !(is_month && rest.contains(|it: char| it.is_ascii_digit()))
        }
    }
}

/// Puts an apostrophe before each formula in a cell. A number stays as it is.
pub(super) fn without_formulas(text: &str) -> String {
    let marked = text.split_inclusive([';', '\n', '\r', '\t']).map(|part| {
        let is_marked = begins_formula(part) && part.parse::<f64>().is_err();
        if is_marked { format!("{TEXT_MARK}{part}") } else { part.to_owned() }
    });
    marked.collect()
}

fn begins_formula(text: &str) -> bool {
    text.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@'])
}

/// Returns true if a formula follows a semicolon, at which spreadsheets split in many locales.
fn hides_formula(text: &str) -> bool {
    text.split(';').skip(1).any(begins_formula)
}

pub(super) fn quoted(text: &str) -> String {
    if text.contains([',', ';', '"', '\t', '\n', '\r'])
        || text.starts_with(['#', ' ', '\u{feff}'])
        || text.ends_with(' ')
    {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}
