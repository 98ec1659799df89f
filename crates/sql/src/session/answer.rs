//! The rows of an answer: those that are held back, and the digest of those that have left.

use std::hash::{DefaultHasher, Hasher};

use bytes::{BufMut, Bytes};

use super::statement::{Description, describe};
use crate::{
    error::Result,
    plan::Plan,
    types::{Value, Zone, binary, text},
};

/// What precedes the rows of an answer.
#[derive(Debug)]
pub enum Header<'a> {
    /// The columns of a result.
    Rows(Vec<Description<'a>>),
    /// The number of columns of `COPY TO`.
    Copy(usize),
}

/// The client of a statement.
#[expect(async_fn_in_trait, reason = "a session stays on its thread")]
pub trait Output {
    /// Returns the number of rows after which the client wants a pause.
    fn wanted_rows(&self) -> u64;

    /// Takes so many messages `DataRow` or `CopyData`. The first call has the header. Returns false
    /// if the client wants no further row.
    async fn send(&mut self, header: Option<Header<'_>>, messages: &[u8], rows: u64) -> bool;

    /// Requests and returns all data of `COPY FROM`, for so many columns.
    async fn receive(&mut self, columns: usize) -> Result<Bytes>;
}

/// The output of a replay, which has none.
pub(super) enum Replayed {}

impl Output for Replayed {
    fn wanted_rows(&self) -> u64 {
        match *self {}
    }

    async fn send(&mut self, _: Option<Header<'_>>, _: &[u8], _: u64) -> bool {
        match *self {}
    }

    async fn receive(&mut self, _: usize) -> Result<Bytes> {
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
}

/// Encoded rows that have not left.
#[derive(Debug, Default)]
pub(super) struct Held {
    pub(super) messages: Vec<u8>,
    pub(super) rows: u64,
}

impl Held {
    pub(super) fn push(
        &mut self,
        row: &[Value],
        plan: &Plan,
        binary_columns: &[bool],
        zone: &Zone,
    ) {
        self.push_message(plan, |out| match &plan.copy {
            Some((format, columns)) => format.write_line(
                row.iter()
                    .zip(columns)
                    .map(|(value, column)| Some(text::format(value.non_null()?, column.ty, zone))),
                out,
            ),
            None => {
                out.put_u16(row.len() as u16);
                for (at, (value, column)) in
                    row.iter().zip(plan.columns.iter().flatten()).enumerate()
                {
                    binary::with_length(value, out, |out| {
                        if binary_columns.get(at) == Some(&true) {
                            binary::write(value, column.ty, out);
                        } else {
                            text::write(value, column.ty, zone, out);
                        }
                    });
                }
            }
        });
    }

    pub(super) fn push_message(&mut self, plan: &Plan, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.messages.len() + 1;
        self.messages.extend([if plan.copy.is_some() { b'd' } else { b'D' }, 0, 0, 0, 0]);
        write(&mut self.messages);
        let length = (self.messages.len() - start) as u32;
        self.messages[start..start + 4].copy_from_slice(&length.to_be_bytes());
        self.rows += 1;
    }

    pub(super) fn clear(&mut self) {
        self.messages.clear();
        self.rows = 0;
    }

    /// Returns false if the client wants no further row.
    pub(super) async fn send(
        &mut self,
        plan: &Plan,
        seen: &mut Seen,
        output: &mut impl Output,
    ) -> bool {
        let header = match (&plan.columns, &plan.copy) {
            _ if seen.has_header => None,
            (Some(columns), _) => Some(Header::Rows(describe(columns))),
            (None, Some((_, columns))) if !plan.is_write() => Some(Header::Copy(columns.len())),
            _ => return true,
        };
        seen.digest.write(&self.messages);
        (seen.rows, seen.has_header) = (seen.rows + self.rows, true);
        let wants_more = output.send(header, &self.messages, self.rows).await;
        self.clear();
        wants_more
    }
}
