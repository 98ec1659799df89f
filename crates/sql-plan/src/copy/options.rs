//! Checks the options of a `COPY`.

use palisade_sql_values::{encoding::Encoding, error::Result, types::parse_bool};

use super::text::{Forced, Quoting, TextFormat};
use crate::{
    catalog::Column,
    syntax::ast::{CopyArgument, CopyOption},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    From,
    To,
}

/// What the first line of a text is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Header {
    /// A row.
    None,
    /// The names of the columns, which an input ignores.
    Names,
    /// The names of the columns, which an input checks.
    Matched,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Text,
    Csv,
    Binary,
}

/// Each option, with the formats and the direction to which it is limited.
const OPTIONS: [(&str, &[Kind], Option<Direction>); 11] = {
    const ALL: &[Kind] = &[Kind::Text, Kind::Csv, Kind::Binary];
    const TEXTS: &[Kind] = &[Kind::Text, Kind::Csv];
    [
        ("format", ALL, None),
        ("freeze", ALL, None),
        ("encoding", ALL, None),
        ("header", ALL, None),
        ("delimiter", TEXTS, None),
        ("null", TEXTS, None),
        ("quote", &[Kind::Csv], None),
        ("escape", &[Kind::Csv], None),
        ("force_quote", &[Kind::Csv], Some(Direction::To)),
        ("force_not_null", &[Kind::Csv], Some(Direction::From)),
        ("force_null", &[Kind::Csv], Some(Direction::From)),
    ]
};

pub(super) struct Options<'a> {
    all: &'a [CopyOption],
    direction: Direction,
    kind: Kind,
}

impl<'a> Options<'a> {
    pub(super) fn new(all: &'a [CopyOption], direction: Direction) -> Result<Self> {
        let mut options = Self { all, direction, kind: Kind::Text };
        options.kind = match options.text("format")? {
            None | Some("text") => Kind::Text,
            Some("csv") => Kind::Csv,
            Some("binary") => Kind::Binary,
            Some(other) => fail!(InvalidParameter, "COPY format \"{other}\" not recognized"),
        };
        for (position, option) in all.iter().enumerate() {
            if all[..position].iter().any(|earlier| earlier.name == option.name) {
                fail!(Syntax, "conflicting or redundant options");
            }
        }
        all.iter().try_for_each(|option| options.check_applies(&option.name))?;
        Ok(options)
    }

    fn check_applies(&self, name: &str) -> Result<()> {
        let Some((_, kinds, direction)) = OPTIONS.iter().find(|(known, ..)| *known == name) else {
            fail!(Syntax, "option \"{name}\" not recognized")
        };
        match direction {
            _ if kinds.contains(&Kind::Text) && !kinds.contains(&self.kind) => {
                fail!(Syntax, "cannot specify {} in BINARY mode", name.to_uppercase())
            }
            _ if !kinds.contains(&self.kind) => {
                fail!(NotSupported, "COPY {name} available only in CSV mode")
            }
            Some(direction) if *direction != self.direction => {
                let word = if *direction == Direction::To { "TO" } else { "FROM" };
                fail!(NotSupported, "COPY {name} only available using COPY {word}")
            }
            _ => Ok(()),
        }
    }

    fn argument(&self, name: &str) -> Option<&'a CopyArgument> {
        self.all.iter().find(|option| option.name == name).map(|option| &option.argument)
    }

    fn text(&self, name: &str) -> Result<Option<&'a str>> {
        match self.argument(name) {
            None => Ok(None),
            Some(CopyArgument::Text(text)) => Ok(Some(text)),
            Some(CopyArgument::None) if name == "header" => Ok(Some("true")),
            Some(_) => fail!(Syntax, "{name} requires a parameter"),
        }
    }

    fn byte(&self, name: &str, default: u8) -> Result<u8> {
        match self.text(name)?.map(str::as_bytes) {
            None => Ok(default),
            Some(&[byte]) => Ok(byte),
            Some(_) => fail!(NotSupported, "COPY {name} must be a single one-byte character"),
        }
    }

    /// Returns for each column whether an option names it.
    fn selection(&self, name: &str, columns: &[Column]) -> Result<Vec<bool>> {
        let names = match self.argument(name) {
            None => &[][..],
            Some(CopyArgument::AllColumns) => return Ok(vec![true; columns.len()]),
            Some(CopyArgument::Columns(names)) => names,
            Some(_) => {
                fail!(
                    InvalidParameter,
                    "argument to option \"{name}\" must be a list of column names"
                )
            }
        };
        let is_copied = |name: &String| columns.iter().any(|column| column.name == *name);
        if let Some(other) = names.iter().find(|name| !is_copied(name)) {
            let name = name.to_uppercase();
            fail!(InvalidColumnReference, "{name} column \"{other}\" not referenced by COPY");
        }
        Ok(columns.iter().map(|column| names.contains(&column.name)).collect())
    }

    fn forced(&self, columns: &[Column]) -> Result<Vec<Forced>> {
        let quote = self.selection("force_quote", columns)?;
        let null = self.selection("force_null", columns)?;
        let not_null = self.selection("force_not_null", columns)?;
        let forced =
            |at: usize| Forced { quote: quote[at], null: null[at], not_null: not_null[at] };
        Ok((0..columns.len()).map(forced).collect())
    }

    pub(super) fn encoding(&self) -> Result<Option<Encoding>> {
        self.text("encoding")?.map(Encoding::named).transpose()
    }

    pub(super) fn header(&self) -> Result<Header> {
        let text = self.text("header")?.unwrap_or("false");
        let header = match parse_bool(text) {
            Some(false) => return Ok(Header::None),
            Some(true) => Header::Names,
            None if text.eq_ignore_ascii_case("match") => Header::Matched,
            None => fail!(Syntax, "header requires a Boolean value or \"match\""),
        };
        if self.kind == Kind::Binary {
            fail!(NotSupported, "cannot specify HEADER in BINARY mode");
        }
        if header == Header::Matched && self.direction == Direction::To {
            fail!(NotSupported, "cannot use \"match\" with HEADER in COPY TO");
        }
        Ok(header)
    }

    /// Returns `None` for the binary format.
    pub(super) fn text_format(&self, columns: &[Column]) -> Result<Option<TextFormat>> {
        let (delimiter, null, quoting) = match self.kind {
            Kind::Binary => return Ok(None),
            Kind::Text => (b'\t', "\\N", None),
            Kind::Csv => {
                let quote = self.byte("quote", b'"')?;
                let (escape, forced) = (self.byte("escape", quote)?, self.forced(columns)?);
                (b',', "", Some(Quoting { quote, escape, forced }))
            }
        };
        let delimiter = self.byte("delimiter", delimiter)?;
        let null = self.text("null")?.unwrap_or(null).to_owned();
        let is_reserved = match &quoting {
            Some(quoting) => delimiter == quoting.quote,
            None => matches!(delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9'),
        };
        if is_reserved
            || b"\r\n".contains(&delimiter)
            || null.contains(['\r', '\n', delimiter.into()])
        {
            fail!(InvalidParameter, "the delimiter or the null string of COPY is ambiguous");
        }
        Ok(Some(TextFormat { delimiter, null, quoting }))
    }
}
