//! Turns rows into the data of `COPY`, and back.

use std::borrow::Cow;

use bytes::{BufMut, Bytes};
use palisade_sql_values::{
    encoding::{Encoding, utf8},
    error::Result,
    functions::Typed,
    memory::check_growth,
    types::{Coercion, Oid, Style, Type, Value, fit, parse_interval, write_with_length},
};

use super::{
    binary,
    options::{Direction, Header, Options},
    text::{self, LineEnds, TextFormat},
};
use crate::{
    catalog::{Column, Namespace},
    syntax::ast::CopyOption,
};

/// The columns of a `COPY`, and the format of its data.
#[derive(Debug)]
pub struct CopyFormat {
    /// Those that the data has.
    pub columns: Vec<Column>,
    /// `None` for the binary format.
    text: Option<TextFormat>,
    header: Header,
    /// It replaces that of the client.
    encoding: Option<Encoding>,
}

/// Whole records of a `COPY FROM`.
#[derive(Clone, Default)]
pub struct CopyData {
    /// They end with a record.
    pub bytes: Bytes,
    /// The records of the batches before them.
    pub earlier_records: usize,
    /// The table and the columns for which the client has sent them. `None` in a run that only
    /// checks the statement.
    pub target: Option<CopyTarget>,
    /// That of the client.
    pub encoding: Encoding,
}

/// The table and the columns of a `COPY FROM`. Its data fits only as long as they stay the same.
#[derive(Clone, PartialEq, Eq)]
pub struct CopyTarget {
    table: Oid,
    /// A text can be read as another type, but binary data would be misread.
    columns: Vec<(String, Option<Type>)>,
}

impl CopyFormat {
    pub(crate) fn new(
        options: &[CopyOption],
        direction: Direction,
        columns: Vec<Column>,
    ) -> Result<Self> {
        let options = Options::new(options, direction)?;
        let (text, header) = (options.text_format(&columns)?, options.header()?);
        Ok(Self { columns, text, header, encoding: options.encoding()? })
    }

    pub(crate) fn target(&self, table: Oid) -> CopyTarget {
        let column = |column: &Column| (column.name.clone(), self.is_binary().then_some(column.ty));
        CopyTarget { table, columns: self.columns.iter().map(column).collect() }
    }

    /// Converts the records of a text to UTF-8, in which their escapes and their NULLs are meant.
    pub fn decode<'a>(&self, data: &'a CopyData) -> Result<Cow<'a, [u8]>> {
        let encoding = self.encoding.unwrap_or(data.encoding);
        if self.is_binary() || encoding.is_utf8() {
            return Ok(Cow::Borrowed(&data.bytes));
        }
        let most_bytes = 3 * data.bytes.len();
        check_growth(most_bytes, most_bytes)?;
        Ok(encoding.decode(&data.bytes)?.into_owned().into_bytes().into())
    }

    /// Returns false for text and CSV.
    pub fn is_binary(&self) -> bool {
        self.text.is_none()
    }

    /// Returns true if the first record is no row.
    pub fn has_header(&self) -> bool {
        self.is_binary() || self.header != Header::None
    }

    /// Returns true if a record is the mark after which no row follows.
    pub fn is_end(&self, record: &[u8]) -> bool {
        if self.is_binary() { binary::is_end(record) } else { text::is_end(record) }
    }

    /// Appends the first record, if [there is one](CopyFormat::has_header).
    pub fn write_header(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        match &self.text {
            None => binary::write_header(out),
            Some(_) if self.header == Header::None => {}
            Some(text) => {
                text.write_names(self.columns.iter().map(|column| column.name.as_str()), out);
                self.encoding.unwrap_or(encoding).encode_tail(out, start)?;
            }
        }
        Ok(())
    }

    /// Appends the record of a row. It fails for a value that has no text in the encoding.
    pub fn write_row(
        &self,
        row: &[Value],
        style: &Style,
        encoding: Encoding,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let mut fields =
            row.iter().zip(&self.columns).map(|(value, column)| Typed { value, ty: column.ty });
        let Some(text) = &self.text else {
            out.put_u16(row.len() as u16);
            return fields.try_for_each(|Typed { value, ty }| {
                let write = |out: &mut _| ty.send_binary(value, encoding, out);
                write_with_length(value, out, write).unwrap_or(Ok(()))
            });
        };
        let start = out.len();
        text.write_line(fields.map(|field| field.text(style)), out)?;
        self.encoding.unwrap_or(encoding).encode_tail(out, start)
    }

    /// Appends the last record, which only the binary format has.
    pub fn write_end(&self, out: &mut Vec<u8>) {
        assert!(self.is_binary(), "a text has no last record");
        binary::write_end(out);
    }

    /// Takes and checks the first record, if [there is one](CopyFormat::has_header).
    pub fn read_header(&self, data: &mut &[u8]) -> Result<()> {
        let Some(text) = &self.text else { return binary::read_header(data) };
        let names = text.read_line(data, u16::MAX.into())?.unwrap_or_default();
        let wanted = self.columns.iter().map(|column| Some(column.name.as_bytes()));
        if self.header == Header::Matched && !names.iter().map(Option::as_deref).eq(wanted) {
            fail!(BadCopyFormat, "the header line does not have the names of the columns");
        }
        Ok(())
    }

    /// Takes a [decoded](CopyFormat::decode) row, and passes each value to `set` with its position.
    /// Returns false at the end.
    pub fn read_row(
        &self,
        data: &mut &[u8],
        encoding: Encoding,
        namespace: &Namespace,
        mut set: impl FnMut(usize, Value),
    ) -> Result<bool> {
        let mut set_fitted = |position: usize, value: Option<Result<Value>>| {
            let Column { ty, modifier, .. } = self.columns[position];
            let value = value.transpose()?.unwrap_or_default();
            fit(value, ty, modifier, Coercion::Assignment).map(|value| set(position, value))
        };
        let columns = self.columns.iter().enumerate();
        let Some(text) = &self.text else {
            let has_row = binary::begin_row(data, self.columns.len())?;
            for (position, Column { ty, .. }) in columns.filter(|_| has_row) {
                let field = binary::read_field(data)?;
                set_fitted(
                    position,
                    field.map(|bytes| ty.receive_binary(bytes, encoding, namespace)),
                )?;
            }
            return Ok(has_row);
        };
        let Some(fields) = text.read_line(data, self.columns.len())? else { return Ok(false) };
        if let Some(column) = self.columns.get(fields.len()) {
            fail!(BadCopyFormat, "missing data for column \"{}\"", column.name);
        }
        for ((position, Column { ty, modifier, .. }), field) in columns.zip(&fields) {
            let parse = |bytes| match ty {
                // The fields of the column decide what a number without a unit counts.
                Type::Interval => parse_interval(utf8(bytes)?, *modifier, &namespace.style),
                _ => ty.parse_text(utf8(bytes)?, namespace),
            };
            set_fitted(position, field.as_deref().map(parse))?;
        }
        Ok(true)
    }
}

/// Finds the ends of records in data that arrives in any parts.
pub struct RecordFinder<'a> {
    format: &'a CopyFormat,
    awaits_header: bool,
    /// The bytes that it has passed.
    position: usize,
    line_ends: LineEnds,
}

impl<'a> RecordFinder<'a> {
    /// Returns one for data that follows so many records.
    pub fn new(format: &'a CopyFormat, earlier_records: usize) -> Self {
        let awaits_header = earlier_records == 0;
        Self { format, awaits_header, position: 0, line_ends: LineEnds::default() }
    }

    /// Returns the end of the next record, or `None` if the data ends before. Each call must have
    /// the data of the one before, and maybe more.
    pub fn next_end(&mut self, data: &[u8]) -> Option<usize> {
        let rest = &data[self.position..];
        let bytes = match &self.format.text {
            None => binary::record_bytes(rest, self.awaits_header)?,
            Some(text) => {
                let found = self.line_ends.find(text, rest);
                self.position += if found.is_none() { rest.len() } else { 0 };
                found?
            }
        };
        self.awaits_header = false;
        self.position += bytes;
        Some(self.position)
    }
}
