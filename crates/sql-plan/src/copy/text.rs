//! The formats of `COPY`: text and CSV.

use std::borrow::Cow;

use bytes::Bytes;
use palisade_sql_values::{
    error::{Result, unsupported},
    types::parse_bool,
};

use crate::syntax::{ast::Options, unescape};

/// The options of `COPY`, for its text format or for CSV.
#[derive(Debug)]
pub struct CopyFormat {
    /// True if the first line has the names of the columns.
    pub has_header: bool,
    delimiter: u8,
    null: String,
    /// The quote and the escape character of CSV.
    quotes: Option<(u8, u8)>,
}

/// The content of a field, or `None` for NULL.
pub type CopyField<'a> = Option<Cow<'a, [u8]>>;

/// Whole lines of a `COPY FROM`.
#[derive(Clone, Default)]
pub struct CopyData {
    /// They end with a line.
    pub bytes: Bytes,
    /// The lines of the batches before them.
    pub earlier_lines: usize,
    /// The table and the columns for which the client has sent them.
    pub target: Option<(u32, Vec<String>)>,
}

/// Finds the ends of lines in data that arrives in any parts.
#[derive(Default)]
pub struct LineFinder {
    /// The bytes that it has passed.
    pub at: usize,
    is_quoted: bool,
    is_escaped: bool,
}

impl LineFinder {
    /// Moves behind the next line. Returns false if the data ends before.
    pub fn next_line(&mut self, format: &CopyFormat, data: &[u8]) -> bool {
        while let Some(&byte) = data.get(self.at) {
            self.at += 1;
            match format.quotes {
                _ if self.is_escaped => self.is_escaped = false,
                _ if byte == b'\n' && !self.is_quoted => return true,
                Some((quote, _)) if byte == quote => self.is_quoted ^= true,
                Some((_, escape)) => self.is_escaped = self.is_quoted && byte == escape,
                None => self.is_escaped = byte == b'\\',
            }
        }
        false
    }
}

impl CopyFormat {
    /// Checks the options of a statement.
    pub fn new(options: &Options) -> Result<Self> {
        for (at, (name, _)) in options.iter().enumerate() {
            if options[..at].iter().any(|it| it.0 == *name) {
                fail!(Syntax, "conflicting or redundant options");
            }
            match &**name {
                "format" | "header" | "delimiter" | "null" | "quote" | "escape" | "freeze" => {}
                "encoding" | "force_quote" | "force_null" | "force_not_null" => {
                    return unsupported(format_args!("the option {name} of COPY"));
                }
                _ => fail!(Syntax, "option \"{name}\" not recognized"),
            }
        }
        let get = |name| {
            options.iter().find(|it| it.0 == name).map(|it| it.1.as_deref().unwrap_or("true"))
        };
        let is_csv = match get("format") {
            None | Some("text") => false,
            Some("csv") => true,
            Some("binary") => return unsupported("COPY in the binary format"),
            Some(other) => fail!(InvalidParameter, "COPY format \"{other}\" not recognized"),
        };
        let byte = |name, default| match get(name).map(str::as_bytes) {
            None => Ok(default),
            Some(_) if !is_csv && name != "delimiter" => {
                fail!(NotSupported, "COPY {name} available only in CSV mode")
            }
            Some(&[byte]) => Ok(byte),
            Some(_) => fail!(NotSupported, "COPY {name} must be a single one-byte character"),
        };
        let (delimiter, quote) =
            (byte("delimiter", if is_csv { b',' } else { b'\t' })?, byte("quote", b'"')?);
        let null = get("null").unwrap_or(if is_csv { "" } else { "\\N" }).to_owned();
        let is_reserved = if is_csv {
            delimiter == quote
        } else {
            matches!(delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9')
        };
        if is_reserved
            || b"\r\n".contains(&delimiter)
            || null.contains(['\r', '\n', delimiter.into()])
        {
            fail!(InvalidParameter, "the delimiter or the null string of COPY is ambiguous");
        }
        let Some(has_header) = get("header").map_or(Some(false), parse_bool) else {
            return unsupported("a value of HEADER other than a Boolean");
        };
        Ok(Self {
            has_header,
            delimiter,
            null,
            quotes: Some((quote, byte("escape", quote)?)).filter(|_| is_csv),
        })
    }

    /// Appends the line of a row. It fails if a field does.
    pub fn write_line<'a>(
        &self,
        fields: impl ExactSizeIterator<Item = Result<Option<Cow<'a, str>>>>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let is_alone = fields.len() == 1;
        for (at, field) in fields.enumerate() {
            out.extend((at > 0).then_some(self.delimiter));
            match (field?, self.quotes) {
                (None, _) => out.extend(self.null.bytes()),
                (Some(text), None) => {
                    for byte in text.bytes() {
                        match byte {
                            8..=13 => out.extend([b'\\', b"btnvfr"[usize::from(byte - 8)]]),
                            _ if byte == b'\\' || byte == self.delimiter => {
                                out.extend([b'\\', byte]);
                            }
                            _ => out.push(byte),
                        }
                    }
                }
                (Some(text), Some((quote, escape)))
                    if text == self.null
                        || is_alone && text == "\\."
                        || text
                            .bytes()
                            .any(|it| [self.delimiter, quote, b'\n', b'\r'].contains(&it)) =>
                {
                    out.push(quote);
                    text.bytes().for_each(|byte| {
                        out.extend(
                            (byte == quote || byte == escape)
                                .then_some(escape)
                                .into_iter()
                                .chain([byte]),
                        );
                    });
                    out.push(quote);
                }
                (Some(text), Some(_)) => out.extend(text.bytes()),
            }
        }
        out.push(b'\n');
        Ok(())
    }

    /// Takes a line of at most so many fields, or returns `None` at the end of the data.
    pub fn read_line<'a>(
        &self,
        data: &mut &'a [u8],
        most: usize,
    ) -> Result<Option<Vec<CopyField<'a>>>> {
        if matches!(data, [] | [b'\\', b'.'] | [b'\\', b'.', b'\r' | b'\n', ..]) {
            return Ok(None);
        }
        let mut fields = Vec::new();
        while fields.len() < most.max(1) {
            fields.push(self.read_field(data)?);
            match data.split_off_first() {
                Some(byte) if *byte == self.delimiter => continue,
                Some(b'\r') if data.starts_with(b"\n") => *data = &data[1..],
                _ => {}
            }
            return Ok(Some(fields));
        }
        fail!(BadCopyFormat, "extra data after last expected column")
    }

    fn read_field<'a>(&self, data: &mut &'a [u8]) -> Result<CopyField<'a>> {
        let (start, mut content, mut is_quoted) = (*data, Vec::new(), false);
        let (special, ends) =
            (self.quotes.map_or(b'\\', |it| it.0), [self.delimiter, b'\n', b'\r']);
        let plain = data
            .split_off(..data.iter().take_while(|it| **it != special && !ends.contains(it)).count())
            .unwrap_or_default();
        while let Some(byte) = data.first().copied().filter(|it| is_quoted || !ends.contains(it)) {
            *data = &data[1..];
            match (self.quotes, data.first()) {
                (None, Some(_)) if byte == b'\\' => content.push(unescape(data)),
                (Some((quote, escape)), Some(&next))
                    if is_quoted && byte == escape && (next == quote || next == escape) =>
                {
                    content.push(next);
                    *data = &data[1..];
                }
                (Some((quote, _)), _) if byte == quote => is_quoted = !is_quoted,
                _ => content.push(byte),
            }
        }
        if is_quoted {
            fail!(BadCopyFormat, "unterminated CSV quoted field");
        }
        let is_null = start[..start.len() - data.len()] == *self.null.as_bytes();
        Ok((!is_null).then(|| {
            if content.is_empty() { plain.into() } else { [plain, &content].concat().into() }
        }))
    }
}
