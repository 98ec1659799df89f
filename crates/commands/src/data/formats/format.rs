//! The names of the formats.

use std::path::Path;

use clap::ValueEnum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// One JSON object on each line
    #[value(aliases = ["json", "ndjson"])]
    Jsonl,
    /// One JSON document: an array of those objects
    JsonArray,
    /// Comma-separated values
    Csv,
    /// CSV with tabs
    Tsv,
    /// Escaped key, tab, escaped value: the output of `scan`
    Text,
}

impl Format {
    /// Returns the format that the extension of a file names.
    pub(crate) fn of_name(path: &Path) -> Option<Self> {
        Self::from_str(path.extension()?.to_str()?, true).ok()
    }

    /// Returns the usual delimiter of a format for spreadsheets, or `None` for another format.
    pub(crate) fn delimiter(self) -> Option<char> {
        match self {
            Self::Csv => Some(','),
            Self::Tsv => Some('\t'),
            Self::Jsonl | Self::JsonArray | Self::Text => None,
        }
    }
}
