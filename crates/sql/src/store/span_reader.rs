//! Reads a long span, with a program and ahead of its caller where a snapshot allows that.
//!
//! Invariants:
//! - The pages cover the span in its order, and each key once.
//! - Each page is of the state that [`Transaction::page`] would read at that moment. If the try
//!   has begun to lock or has written in the span, the pages that were read ahead are dropped.
//! - A plain page has all rows of its part, so the caller filters and aggregates the rows of each
//!   page, and then adds the totals.

use palisade_client::{MAX_PAGE_ROWS, ProgramReader, Snapshot};
use palisade_sql_plan::syntax::ast::Lock;
use palisade_sql_values::error::Result;
use palisade_wire::program::{MAX_RUN_ROWS, PackedRows, Program, Subtotal};

use super::{
    cursor::{Cursor, Pair, as_slices},
    errors::of_client,
    transaction::{Access, Transaction},
};

/// The rows of a plain page that sets the timestamp of a snapshot, or takes guards along.
const OPENING_ROWS: u32 = 64;

/// The reader of one span. Dropping it ends its reads.
pub(crate) struct SpanReader {
    /// The part that no delivered page has covered.
    cursor: Cursor,
    program: Program,
    lock: Option<Lock>,
    /// It continues at `cursor`.
    ahead: Option<ProgramReader>,
}

/// The result of a scan over a part of its span. It may be empty.
#[derive(Default)]
pub(crate) struct ScanPage {
    /// At most one of these two has rows.
    plain: Vec<Pair>,
    packed: PackedRows,
    totals: Vec<Subtotal>,
    scanned_rows: usize,
    counted_rows: usize,
}

impl ScanPage {
    /// Returns each key with its value, in the order of the scan.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        self.packed.iter().chain(self.plain.iter().map(as_slices))
    }

    /// Returns one state for each total of the program, or none. They include none of the rows.
    pub(crate) fn totals(&self) -> &[Subtotal] {
        &self.totals
    }

    /// Returns the number of rows in its part of the span, including dropped and counted ones.
    pub(crate) fn scanned_rows(&self) -> usize {
        self.scanned_rows
    }

    /// Returns the number of rows that have passed the filter, and are only in the totals.
    pub(crate) fn counted_rows(&self) -> usize {
        self.counted_rows
    }
}

impl SpanReader {
    /// Without a program, it returns all rows as they are.
    pub(crate) fn new(cursor: Cursor, program: Option<Program>, lock: Option<Lock>) -> Self {
        Self { cursor, program: program.unwrap_or_default(), lock, ahead: None }
    }

    /// Returns the next page, or `None` at the end of the span.
    pub(crate) async fn next(&mut self, transaction: &mut Transaction) -> Result<Option<ScanPage>> {
        if self.cursor.has_ended() {
            return Ok(None);
        }
        let Some(snapshot) = self.snapshot_of(transaction) else {
            return self.plain_page(transaction, MAX_PAGE_ROWS).await.map(Some);
        };
        self.ahead.take_if(|ahead| Some(ahead.at_ts()) != snapshot.at_ts());
        if self.ahead.is_none() && (transaction.has_locks() || !transaction.has_guards_to_send()) {
            self.ahead =
                snapshot.program_reader(self.cursor.to_span(MAX_RUN_ROWS), self.program.clone());
        }
        let Some(ahead) = &mut self.ahead else {
            return self.plain_page(transaction, OPENING_ROWS).await.map(Some);
        };
        let mut page = match ahead.next().await {
            Ok(page) => page.expect("its span ends with the cursor"),
            Err(error) => {
                self.ahead = None;
                return Err(of_client(error));
            }
        };
        transaction.note_round_trip(1);
        // A copy, because the read set must not keep a receive buffer alive.
        let bound = page.resume.take().map(|resume| resume.to_vec().into());
        transaction.note_program_read(self.cursor.advance_to(bound), &self.program, &page);
        Ok(Some(ScanPage {
            plain: Vec::new(),
            packed: page.rows,
            totals: page.totals,
            scanned_rows: page.scanned_rows as usize,
            counted_rows: page.counted_rows as usize,
        }))
    }

    /// Returns the snapshot that alone has the rows of the rest of the span, if there is one.
    fn snapshot_of<'a>(&self, transaction: &'a Transaction) -> Option<&'a Snapshot> {
        match (&transaction.access, &transaction.statement_snapshot) {
            _ if self.lock.is_some() => None,
            (Access::Snapshot(snapshot), _) => Some(snapshot),
            (Access::Locking(tx), Some(own)) if !tx.has_written_in(&self.cursor.to_span(1)) => {
                Some(&own.snapshot)
            }
            _ => None,
        }
    }

    async fn plain_page(
        &mut self,
        transaction: &mut Transaction,
        max_rows: u32,
    ) -> Result<ScanPage> {
        self.ahead = None;
        let plain = transaction.page(&mut self.cursor, max_rows, self.lock).await?;
        Ok(ScanPage { scanned_rows: plain.len(), plain, ..ScanPage::default() })
    }
}
