//! Long scans, whose filter and whose aggregates the shards may run.
//!
//! A program only saves work: the operators above the scan still filter and aggregate each row that
//! arrives. The totals are those of the rows that do not arrive.

use std::cell::RefCell;

use bytes::Bytes;
use palisade_client::MAX_PAGE_ROWS;
use palisade_sql_plan::{
    batches::RowDecoder,
    expr::{AggregateCall, Expr},
    physical::{Operator, merge_subtotal, scan_program},
};
use palisade_sql_values::{error::Result, functions::Accumulator};

use super::{execution::Execution, prefetch::PlannedScan};
use crate::{
    slices::{VALUE_WORK, spend},
    store::{Cursor, ScanPage, SpanReader, as_slices},
};

/// The work of the operators right above a scan.
#[derive(Clone, Copy, Default)]
pub(super) struct Pushdown<'x> {
    pub(super) filter: Option<(&'x Operator, &'x [Expr])>,
    pub(super) totals: Option<&'x Totals<'x>>,
}

/// The calls of an aggregation without keys, with the rows that the shards have counted.
pub(super) struct Totals<'x> {
    calls: &'x [AggregateCall],
    /// One for each call, once a page has had totals.
    accumulators: RefCell<Vec<Accumulator>>,
}

impl<'x> Totals<'x> {
    pub(super) fn new(calls: &'x [AggregateCall]) -> Self {
        Self { calls, accumulators: RefCell::default() }
    }

    /// Returns the state of each call, or none.
    pub(super) fn take(&self) -> Vec<Accumulator> {
        self.accumulators.take()
    }

    fn add(&self, page: &ScanPage, execution: &Execution<'_>) -> Result<()> {
        if page.totals().is_empty() {
            return Ok(());
        }
        let accumulators = &mut *self.accumulators.borrow_mut();
        accumulators.resize_with(self.calls.len(), Accumulator::default);
        for ((call, state), total) in self.calls.iter().zip(accumulators).zip(page.totals()) {
            merge_subtotal(state, call, *total, execution.namespace)?;
        }
        Ok(())
    }
}

impl Execution<'_> {
    /// Emits the rows of a span, which the shards read ahead.
    pub(super) async fn scan_ahead(
        &self,
        planned @ (operator, scan): PlannedScan<'_>,
        span: Cursor,
        Pushdown { filter, totals }: Pushdown<'_>,
    ) -> Result<()> {
        let conditions = filter.map_or(&[][..], |(_, conditions)| conditions);
        let value_of = |expr: &Expr| self.attempt(expr, None, &[]).ok();
        let program = scan_program(scan, conditions, totals.map(|own| own.calls), &value_of);
        let mut reader = SpanReader::new(span, program, scan.lock());
        let decoder = RowDecoder::new(scan, &operator.outputs);
        loop {
            let page = reader.next(&mut self.transaction.borrow_mut()).await?;
            let Some(page) = page else { return Ok(()) };
            totals.map_or(Ok(()), |totals| totals.add(&page, self))?;
            self.measure(operator, |own| {
                let absent = (page.scanned_rows().saturating_sub(page.rows().count())) as u64;
                own.rows += absent;
                own.keys_read +=
                    if scan.follows_entries() { absent } else { page.scanned_rows() as u64 };
            });
            if let Some((filter, _)) = filter {
                self.measure(filter, |own| own.rows += page.counted_rows() as u64);
            }
            if scan.follows_entries() {
                self.emit_rows_of_entries(planned, &page).await?;
            } else {
                self.emit_decoded(&decoder, &mut page.rows()).await?;
            }
            // An embedded database has run the program on this thread.
            spend(page.scanned_rows() * VALUE_WORK).await;
        }
    }

    async fn emit_rows_of_entries(&self, planned: PlannedScan<'_>, page: &ScanPage) -> Result<()> {
        let copy =
            |(key, value)| Some((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        let mut entries = page.rows().map(copy).peekable();
        while entries.peek().is_some() {
            let some = entries.by_ref().take(MAX_PAGE_ROWS as usize).collect();
            let rows = self.rows_of_entries(planned, some).await?;
            self.emit_rows(planned, rows.iter().flatten().map(as_slices)).await?;
        }
        Ok(())
    }
}
