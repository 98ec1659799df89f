//! The rows of an answer: those that are held back, and the digest of those that have left.

use std::{
    hash::{DefaultHasher, Hasher},
    iter,
};

use bytes::BufMut;
use palisade_sql_plan::{catalog::Column, copy::CopyFormat, logical::LogicalPlan};
use palisade_sql_values::{
    error::{Error, Result, Retry, unsupported},
    memory::check_growth,
    types::{Style, Value, write_with_length},
};

use super::{
    messages::{Messages, text_fields},
    statement::{Description, Portal, describe},
};
use crate::executor::SettingChange;

/// What precedes the rows of an answer.
#[derive(Debug)]
pub enum Header<'a> {
    /// The columns of a result.
    Rows(Vec<Description<'a>>),
    /// The data of `COPY TO`.
    Copy(CopyHeader),
}

/// What a client learns about the data of `COPY`.
#[derive(Clone, Copy, Debug)]
pub struct CopyHeader {
    /// The fields of each row.
    pub columns: usize,
    /// False for text and CSV.
    pub is_binary: bool,
}

impl CopyHeader {
    pub(super) fn of(format: &CopyFormat) -> Self {
        Self { columns: format.columns.len(), is_binary: format.is_binary() }
    }
}

/// The client of a statement.
#[expect(async_fn_in_trait, reason = "a session stays on its thread")]
pub trait Output {
    /// Returns the number of rows after which the client wants a pause.
    fn wanted_rows(&self) -> u64 {
        u64::MAX
    }

    /// Returns true if it takes the rows that were held back when their statement has failed.
    fn wants_rows_before_error(&self) -> bool {
        false
    }

    /// Takes so many messages `DataRow` or `CopyData`. The first call has the header. Returns false
    /// if the client wants no further row, and an error if its connection ends.
    async fn send(
        &mut self,
        header: Option<Header<'_>>,
        messages: &[u8],
        rows: u64,
    ) -> Result<bool>;

    /// Returns false if the client has certainly sent no further statement of this transaction.
    fn may_have_next_statement(&self) -> bool {
        false
    }

    /// Returns statements that the client has sent behind the present one. They must run next and
    /// in the same transaction, unless one fails.
    fn next_statements(&self) -> impl Iterator<Item = Portal> {
        iter::empty()
    }

    /// Requests the data of `COPY FROM`.
    fn request_data(&mut self, _header: CopyHeader) {}

    /// Appends the next part of that data. Returns false at its end.
    async fn receive(&mut self, _data: &mut Vec<u8>) -> Result<bool> {
        unsupported("COPY FROM in this interface")
    }
}

/// The output of a replay, which has none.
pub(super) enum Replayed {}

impl Output for Replayed {
    async fn send(&mut self, _: Option<Header<'_>>, _: &[u8], _: u64) -> Result<bool> {
        match *self {}
    }
}

/// What a client has seen of an answer. Each later try must produce the same.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) rows: u64,
    pub(super) digest: DefaultHasher,
    pub(super) has_header: bool,
    /// The command tag or the error, unless the answer is cut short.
    pub(super) end: Option<Result<String>>,
    /// `None` unless the statement has succeeded.
    pub(super) side_effects: Option<SideEffects>,
}

/// What a statement gives its client and its session beside its rows and its tag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SideEffects {
    /// Those that the client wants.
    pub(super) notices: Vec<Error>,
    /// Later statements have run with these, so a replay must make the same ones.
    pub(super) settings: Vec<SettingChange>,
}

/// Encoded rows that have not left.
#[derive(Debug, Default)]
pub(super) struct Held {
    pub(super) messages: Vec<u8>,
    pub(super) rows: u64,
}

/// Writes the body of a message `DataRow`.
fn write_row(
    row: &[Value],
    columns: &[Column],
    portal: &Portal,
    style: &Style,
    out: &mut Vec<u8>,
) -> Result<()> {
    let (style, encoding) = portal.text_of_rows(style);
    out.put_u16(row.len() as u16);
    for (position, (value, column)) in row.iter().zip(columns).enumerate() {
        let write = |out: &mut Vec<u8>| {
            if portal.binary_columns.get(position) == Some(&true) {
                return column.ty.send_binary(value, encoding, out);
            }
            let start = out.len();
            column.ty.write_text(value, &style, out)?;
            encoding.encode_tail(out, start)
        };
        write_with_length(value, out, write).transpose()?;
    }
    Ok(())
}

impl Held {
    /// Adds a row of a result.
    pub(super) fn push(
        &mut self,
        row: &[Value],
        plan: &LogicalPlan,
        portal: &Portal,
        style: &Style,
    ) -> Result<()> {
        let columns = plan.columns.as_deref().unwrap_or_default();
        self.push_message(plan, |out| write_row(row, columns, portal, style, out))
    }

    /// Adds nothing if `write` fails.
    pub(super) fn push_message(
        &mut self,
        plan: &LogicalPlan,
        write: impl FnOnce(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let start = self.messages.len() + 1;
        self.messages.extend([if plan.copy.is_some() { b'd' } else { b'D' }, 0, 0, 0, 0]);
        write(&mut self.messages).inspect_err(|_| self.messages.truncate(start - 1))?;
        let length = (self.messages.len() - start) as u32;
        self.messages[start..start + 4].copy_from_slice(&length.to_be_bytes());
        self.rows += 1;
        Ok(())
    }

    pub(super) fn clear(&mut self) {
        self.messages.clear();
        self.rows = 0;
    }

    /// Returns false if the client wants no further row.
    pub(super) async fn send(
        &mut self,
        plan: &LogicalPlan,
        seen: &mut Seen,
        output: &mut impl Output,
    ) -> Result<bool> {
        let header = match (&plan.columns, &plan.copy) {
            _ if seen.has_header => None,
            (Some(_), _) => describe(plan).map(Header::Rows),
            (None, Some(format)) if !plan.is_write() => Some(Header::Copy(CopyHeader::of(format))),
            _ => return Ok(true),
        };
        seen.digest.write(&self.messages);
        (seen.rows, seen.has_header) = (seen.rows + self.rows, true);
        let wants_more = output.send(header, &self.messages, self.rows).await;
        self.clear();
        wants_more.map_err(|error| error.retried(Retry::AfterRollback))
    }
}

/// Keeps the messages `DataRow` of an answer, up to a size.
pub(crate) struct Collector {
    messages: Messages,
    max_bytes: usize,
}

impl Collector {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { messages: Messages::default(), max_bytes }
    }

    /// Returns the fields of each row, in the text format.
    pub(crate) fn rows(&self) -> impl Iterator<Item = impl Iterator<Item = Option<&str>>> {
        let message = |row| self.messages.get(row).expect("it has the row");
        (0..self.messages.end_row()).map(message).map(text_fields)
    }
}

impl Output for Collector {
    async fn send(&mut self, _: Option<Header<'_>>, messages: &[u8], _: u64) -> Result<bool> {
        check_growth(self.messages.memory_bytes() + messages.len(), messages.len())?;
        self.messages.extend(messages);
        Ok(self.messages.memory_bytes() <= self.max_bytes)
    }
}
