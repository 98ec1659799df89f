//! The flags that describe the input of an import.

use std::ffi::OsString;

use clap::Args;
use encoding_rs::Encoding;

use super::format::Format;

#[derive(Clone, Debug, Args)]
pub(crate) struct InputOptions {
    /// Format of the rows [default: by the file's extension, then by its content]
    #[arg(long)]
    pub(super) format: Option<Format>,
    /// Encoding of a file without a byte order mark, such as windows-1252 [default: UTF-8]
    #[arg(long, value_parser = encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// Name of the column or JSON field with the keys [default: key]
    #[arg(long, value_name = "NAME")]
    pub(super) key_column: Option<String>,
    /// Name of the column or JSON field with the values [default: value, or else the whole row]
    #[arg(long, value_name = "NAME")]
    pub(super) value_column: Option<String>,
    /// Store each row as a JSON object, although it has a column `value`
    #[arg(long, conflicts_with_all = ["value_column", "no_header"])]
    whole_rows: bool,
    /// Put this before each key, such as user/
    #[arg(long)]
    pub(super) prefix: Option<OsString>,
    /// Insert the rows into this SQL table, in one transaction
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key_column", "value_column", "no_header", "prefix"])]
    pub(crate) table: Option<String>,
    /// Skip the lines of a CSV that begin with #
    #[arg(long)]
    pub(super) comments: bool,
    /// The CSV has two columns and no header
    #[arg(long, conflicts_with_all = ["key_column", "value_column"])]
    pub(super) no_header: bool,
    /// Delimiter of the CSV: a character, or `tab` [default: detected]
    #[arg(long, value_parser = delimiter)]
    pub(super) delimiter: Option<char>,
    /// Quotes in the CSV or TSV are text, as from `mysql -B` or `@tsv` of jq
    #[arg(long)]
    pub(super) literal_quotes: bool,
    /// Ignore this many lines at the beginning
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) skip_lines: u64,
}

impl InputOptions {
    pub(super) fn takes_whole_rows(&self, has_value_column: bool) -> bool {
        let is_implied =
            self.key_column.is_some() && self.value_column.is_none() && !has_value_column;
        self.whole_rows || self.table.is_some() || is_implied
    }

    /// Returns true if no flag chooses other keys or values than those that the input has.
    pub(super) fn takes_usual_pairs(&self) -> bool {
        !self.takes_whole_rows(true) && self.key_column.is_none() && self.value_column.is_none()
    }

    /// Returns the names of the columns with the key, the value, and the mark of an escaped row.
    pub(super) fn names(&self) -> [&str; 3] {
        let (key, value) = (self.key_column.as_deref(), self.value_column.as_deref());
        [key.unwrap_or("key"), value.unwrap_or("value"), "escaped"]
    }
}

/// Compares the name of a column, without regard to letter case and surrounding spaces.
pub(super) fn is_name(found: &str, wanted: &str) -> bool {
    let [found, wanted] = [found, wanted].map(|it| it.trim().chars().flat_map(char::to_lowercase));
    found.eq(wanted)
}

fn encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or("use a name such as utf-8, utf-16le, windows-1252, macintosh or shift_jis")
}

fn delimiter(text: &str) -> Result<char, &'static str> {
    if text.eq_ignore_ascii_case("tab") || text == r"\t" {
        return Ok('\t');
    }
    let character = text.parse().ok().filter(|it| !matches!(it, '"' | '\r' | '\n'));
    character.ok_or("use `tab`, or one character other than a quote or a line break")
}
