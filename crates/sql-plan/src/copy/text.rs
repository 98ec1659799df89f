//! The text format of `COPY`, and CSV.

use std::{borrow::Cow, mem};

use palisade_sql_values::error::Result;

use crate::syntax::unescape;

#[derive(Debug)]
pub(super) struct TextFormat {
    pub(super) delimiter: u8,
    pub(super) null: String,
    /// CSV has quotes, and the text format has backslashes instead.
    pub(super) quoting: Option<Quoting>,
}

#[derive(Debug)]
pub(super) struct Quoting {
    pub(super) quote: u8,
    pub(super) escape: u8,
    /// One for each column.
    pub(super) forced: Vec<Forced>,
}

/// The options of CSV that name a column.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Forced {
    /// Each value has quotes.
    pub(super) quote: bool,
    /// The null string is NULL also in quotes.
    pub(super) null: bool,
    /// The null string is a value also without quotes.
    pub(super) not_null: bool,
}

/// The content of a field, or `None` for NULL.
type Field<'a> = Option<Cow<'a, [u8]>>;

/// Returns true if no row follows.
pub(super) fn is_end(data: &[u8]) -> bool {
    matches!(data, [] | [b'\\', b'.'] | [b'\\', b'.', b'\r' | b'\n', ..])
}

/// Finds the ends of lines in data that arrives in any parts.
#[derive(Default)]
pub(super) struct LineEnds {
    is_quoted: bool,
    is_escaped: bool,
    /// A carriage return ends a line, with the line feed that may follow it.
    is_behind_return: bool,
}

impl LineEnds {
    /// Returns the bytes up to the end of the present line. Otherwise it has passed all of them.
    pub(super) fn find(&mut self, format: &TextFormat, data: &[u8]) -> Option<usize> {
        for (position, &byte) in data.iter().enumerate() {
            match &format.quoting {
                _ if mem::take(&mut self.is_behind_return) => {
                    return Some(position + usize::from(byte == b'\n'));
                }
                _ if self.is_escaped => self.is_escaped = false,
                _ if byte == b'\n' && !self.is_quoted => return Some(position + 1),
                _ if byte == b'\r' && !self.is_quoted => self.is_behind_return = true,
                Some(quoting) if byte == quoting.quote => self.is_quoted ^= true,
                Some(quoting) => self.is_escaped = self.is_quoted && byte == quoting.escape,
                None => self.is_escaped = byte == b'\\',
            }
        }
        None
    }
}

impl TextFormat {
    fn forced(&self, position: usize) -> Forced {
        let forced = self.quoting.as_ref().and_then(|quoting| quoting.forced.get(position));
        forced.copied().unwrap_or_default()
    }

    pub(super) fn write_names<'a>(
        &self,
        names: impl ExactSizeIterator<Item = &'a str>,
        out: &mut Vec<u8>,
    ) {
        let is_alone = names.len() == 1;
        for (position, name) in names.enumerate() {
            out.extend((position > 0).then_some(self.delimiter));
            self.write_field(name, is_alone && name == "\\.", out);
        }
        out.push(b'\n');
    }

    /// Appends the line of a row. It fails if a field does.
    pub(super) fn write_line<'a>(
        &self,
        fields: impl ExactSizeIterator<Item = Result<Option<Cow<'a, str>>>>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let is_alone = fields.len() == 1;
        for (position, field) in fields.enumerate() {
            out.extend((position > 0).then_some(self.delimiter));
            match field? {
                None => out.extend(self.null.bytes()),
                Some(text) => {
                    let would_end_data = is_alone && text == "\\.";
                    self.write_field(&text, would_end_data || self.forced(position).quote, out);
                }
            }
        }
        out.push(b'\n');
        Ok(())
    }

    fn write_field(&self, text: &str, wants_quotes: bool, out: &mut Vec<u8>) {
        let Some(&Quoting { quote, escape, .. }) = self.quoting.as_ref() else {
            return text.bytes().for_each(|byte| match byte {
                8..=13 => out.extend([b'\\', b"btnvfr"[usize::from(byte - 8)]]),
                _ if byte == b'\\' || byte == self.delimiter => out.extend([b'\\', byte]),
                _ => out.push(byte),
            });
        };
        let is_special = |byte| [self.delimiter, quote, b'\n', b'\r'].contains(&byte);
        if !wants_quotes && text != self.null && !text.bytes().any(is_special) {
            return out.extend(text.bytes());
        }
        out.push(quote);
        for byte in text.bytes() {
            out.extend((byte == quote || byte == escape).then_some(escape));
            out.push(byte);
        }
        out.push(quote);
    }

    /// Takes a line of at most so many fields, or returns `None` at the end of the data.
    pub(super) fn read_line<'a>(
        &self,
        data: &mut &'a [u8],
        most: usize,
    ) -> Result<Option<Vec<Field<'a>>>> {
        if is_end(data) {
            return Ok(None);
        }
        let mut fields = Vec::new();
        while fields.len() < most.max(1) {
            fields.push(self.read_field(data, self.forced(fields.len()))?);
            match data.split_off_first() {
                Some(byte) if *byte == self.delimiter => continue,
                Some(b'\r') if data.starts_with(b"\n") => *data = &data[1..],
                _ => {}
            }
            return Ok(Some(fields));
        }
        fail!(BadCopyFormat, "extra data after last expected column")
    }

    fn read_field<'a>(&self, data: &mut &'a [u8], forced: Forced) -> Result<Field<'a>> {
        let start = *data;
        let special = self.quoting.as_ref().map_or(b'\\', |quoting| quoting.quote);
        let is_plain = |byte: &&u8| **byte != special && !self.ends_field(**byte);
        let plain;
        (plain, *data) = data.split_at(data.iter().take_while(is_plain).count());
        let rest = self.read_escaped(data)?;
        let content: Cow<'_, _> =
            if rest.is_empty() { plain.into() } else { [plain, &rest].concat().into() };
        let (written, null) = (&start[..start.len() - data.len()], self.null.as_bytes());
        let is_null =
            if written == null { !forced.not_null } else { forced.null && *content == *null };
        Ok((!is_null).then_some(content))
    }

    fn ends_field(&self, byte: u8) -> bool {
        [self.delimiter, b'\n', b'\r'].contains(&byte)
    }

    /// Takes the rest of a field, and returns it without its quotes and escapes.
    fn read_escaped(&self, data: &mut &[u8]) -> Result<Vec<u8>> {
        let (mut content, mut is_quoted) = (Vec::new(), false);
        while let Some(&byte) = data.first().filter(|byte| is_quoted || !self.ends_field(**byte)) {
            *data = &data[1..];
            match (&self.quoting, data.first()) {
                (None, Some(_)) if byte == b'\\' => content.push(unescape(data)),
                (Some(Quoting { quote, escape, .. }), Some(next))
                    if is_quoted && byte == *escape && (next == quote || next == escape) =>
                {
                    content.push(*next);
                    *data = &data[1..];
                }
                (Some(quoting), _) if byte == quoting.quote => is_quoted = !is_quoted,
                _ => content.push(byte),
            }
        }
        if is_quoted {
            fail!(BadCopyFormat, "unterminated CSV quoted field");
        }
        Ok(content)
    }
}
