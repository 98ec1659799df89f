//! The operators that read tables, or the data of `COPY`.

use std::{cmp::Ordering, mem, ops::Range, vec};

use bytes::Bytes;
use palisade_client::MAX_PAGE_ROWS;
use palisade_sql_plan::{
    batches::{Batch, MAX_BATCH_ROWS, RowDecoder},
    copy::CopyData,
    expr::Slot,
    physical::Operator,
    syntax::ast::WaitPolicy,
};
use palisade_sql_values::error::{Error, Field, Result};

use super::{
    caches::SpanStart,
    execution::{Demand, Execution},
    prefetch::{PlannedScan, rows_of_span},
    pushdown::Pushdown,
};
use crate::store::{Cursor, Pair, as_slices};

/// The spans of one scan that share a round trip, at most.
const MAX_SPANS_TOGETHER: usize = 256;

/// Fewer rows are decoded one by one, which needs no vectors.
const MIN_VECTOR_ROWS: usize = 4;

impl Execution<'_> {
    pub(super) async fn scan_keys(
        &self,
        planned @ (operator, scan): PlannedScan<'_>,
    ) -> Result<()> {
        for keys in self.keys(scan).await?.chunks(MAX_PAGE_ROWS as usize) {
            let rows = if let Some(rows) = self.prefetched_rows(operator, keys) {
                rows
            } else {
                let values = self.transaction.borrow_mut().get_many(keys, scan.lock()).await?;
                if !scan.follows_entries() {
                    let rows = keys.iter().zip(&values);
                    let rows = rows.filter_map(|(key, value)| Some((&key[..], value.as_deref()?)));
                    self.measure(operator, |own| own.keys_read += rows.clone().count() as u64);
                    self.emit_rows(planned, rows).await?;
                    continue;
                }
                self.rows_of_keys(planned, keys, &mut values.into_iter()).await?
            };
            self.emit_rows(planned, rows.iter().flatten().map(as_slices)).await?;
        }
        Ok(())
    }

    pub(super) async fn scan_spans(
        &self,
        planned @ (operator, scan): PlannedScan<'_>,
        demand: Demand,
        pushdown: Pushdown<'_>,
    ) -> Result<()> {
        let mut page_rows = demand.rows.clamp(1, MAX_PAGE_ROWS as usize);
        let mut spans = &self.cursors(scan).await?[..];
        // Rows beyond a limit are not locked for a write.
        let may_read_ahead =
            (scan.lock().is_none() || !demand.is_limit) && self.reads_spans_together(scan);
        while let Some(first) = spans.first() {
            let together = spans.len().min(page_rows).min(MAX_SPANS_TOGETHER);
            let starts = match self.prefetched_span(operator, first) {
                Some(start) => vec![start],
                None if together > 1 && may_read_ahead => {
                    let each = (rows_of_span(planned) / together).max(64).min(page_rows);
                    page_rows = (4 * page_rows).min(MAX_PAGE_ROWS as usize);
                    Box::pin(self.start_spans(planned, spans[..together].to_vec(), each)).await?
                }
                None => vec![SpanStart { rows: Vec::new(), rest: first.clone() }],
            };
            spans = &spans[starts.len()..];
            for SpanStart { rows, rest } in starts {
                self.emit_rows(planned, rows.iter().map(as_slices)).await?;
                self.scan_span(planned, rest, &mut page_rows, pushdown).await?;
            }
        }
        Ok(())
    }

    /// Each page has more rows than the one before it. Once it would have the most, the rest is
    /// read ahead. The span of an index is often short, so it begins with a plain page.
    async fn scan_span(
        &self,
        planned @ (_, scan): PlannedScan<'_>,
        mut span: Cursor,
        page_rows: &mut usize,
        pushdown: Pushdown<'_>,
    ) -> Result<()> {
        let mut is_long = scan.index().is_none();
        while !span.has_ended() {
            if mem::replace(&mut is_long, true)
                && *page_rows == MAX_PAGE_ROWS as usize
                && self.namespace.settings.runs_scan_programs()
            {
                return Box::pin(self.scan_ahead(planned, span, pushdown)).await;
            }
            let page = self
                .transaction
                .borrow_mut()
                .page(&mut span, *page_rows as u32, scan.lock())
                .await?;
            let rows = self.rows_of_entries(planned, page.into_iter().map(Some).collect()).await?;
            self.emit_rows(planned, rows.iter().flatten().map(as_slices)).await?;
            *page_rows = (4 * *page_rows).min(MAX_PAGE_ROWS as usize);
        }
        Ok(())
    }

    pub(super) async fn emit_rows<'r>(
        &self,
        planned @ (operator, scan): PlannedScan<'_>,
        mut rows: impl Iterator<Item = (&'r [u8], &'r [u8])> + Clone,
    ) -> Result<()> {
        if rows.clone().nth(MIN_VECTOR_ROWS - 1).is_none() {
            for (key, value) in rows {
                self.emit(self.decode_row(planned, key, value)?).await;
            }
            return Ok(());
        }
        Box::pin(self.emit_decoded(&RowDecoder::new(scan, &operator.outputs), &mut rows)).await
    }

    pub(super) async fn emit_decoded<'r>(
        &self,
        decoder: &RowDecoder<'_>,
        rows: &mut dyn Iterator<Item = (&'r [u8], &'r [u8])>,
    ) -> Result<()> {
        loop {
            let batch = decoder.decode(rows, MAX_BATCH_ROWS)?;
            if batch.is_empty() {
                return Ok(());
            }
            self.emit(batch).await;
        }
    }

    fn decode_row(
        &self,
        (operator, scan): PlannedScan<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<Batch> {
        let (mut slots, key_slot) = (self.slots.borrow_mut(), scan.source.key_slot());
        scan.decode(key, value, &mut slots[scan.source.slots.clone()])?;
        let value_of = |&slot: &Slot| match slot.cmp(&key_slot) {
            Ordering::Less => mem::take(&mut slots[slot]),
            Ordering::Equal => key.into(),
            Ordering::Greater => value.into(),
        };
        Ok(Batch::of_row(&operator.outputs, operator.outputs.iter().map(value_of)))
    }

    /// Takes a value for each key of the scan's index, and returns its row.
    pub(super) fn rows_of_keys<'x>(
        &'x self,
        planned: PlannedScan<'x>,
        keys: &[Bytes],
        values: &mut vec::IntoIter<Option<Bytes>>,
    ) -> impl Future<Output = Result<Vec<Option<Pair>>>> {
        let entries = keys.iter().zip(values).map(|(key, value)| Some((key.clone(), value?)));
        self.rows_of_entries(planned, entries.collect())
    }

    /// Replaces each entry of the scan's index by its row, if the scan needs that.
    pub(super) fn rows_of_entries<'x>(
        &'x self,
        planned @ (operator, _): PlannedScan<'x>,
        entries: Vec<Option<Pair>>,
    ) -> impl Future<Output = Result<Vec<Option<Pair>>>> {
        self.measure(operator, |own| own.keys_read += entries.iter().flatten().count() as u64);
        self.follow_entries(planned, entries)
    }

    /// Like [`Execution::rows_of_entries`], for entries that are counted already.
    pub(super) async fn follow_entries(
        &self,
        (operator, scan): PlannedScan<'_>,
        mut entries: Vec<Option<Pair>>,
    ) -> Result<Vec<Option<Pair>>> {
        if !scan.follows_entries() {
            return Ok(entries);
        }
        let keys = Vec::from_iter(
            entries.iter().flatten().map(|(_, row_key)| scan.table().key_of_row(row_key)),
        );
        self.measure(operator, |own| own.keys_read += keys.len() as u64);
        let transaction = &mut **self.transaction.borrow_mut();
        let values = transaction.get_many(&keys, scan.lock()).await?;
        for (place, (key, value)) in
            entries.iter_mut().filter(|it| it.is_some()).zip(keys.into_iter().zip(values))
        {
            *place = match (place.take(), value) {
                (Some((entry, row_key)), None)
                    if scan.lock().is_none_or(|it| it.policy != WaitPolicy::SkipLocked) =>
                {
                    return Err(transaction.missing_row(&entry, &row_key, &key).await);
                }
                (_, value) => value.map(|value| (key, value)),
            };
        }
        Ok(entries)
    }

    pub(super) async fn copied_rows(&self, operator: &Operator, slots: &Range<Slot>) -> Result<()> {
        let format = self.plan.logical.copy.as_ref().expect("the plan copies");
        let CopyData { earlier_records, target, encoding, .. } = &self.inputs.copy_data;
        let bytes = format.decode(&self.inputs.copy_data)?;
        let (mut data, mut line) = (&bytes[..], *earlier_records);
        let at_line =
            |line, error: Error| error.with(Field::Where, format_args!("COPY, line {line}"));
        if format.has_header() && line == 0 && target.is_some() {
            format.read_header(&mut data).map_err(|error| at_line(1, error))?;
            line += 1;
        }
        let mut output = self.output(operator, Demand::ALL);
        loop {
            line += 1;
            let set = |position, value| self.set([slots.start + position], [value]);
            match format.read_row(&mut data, *encoding, self.namespace, set) {
                Ok(true) => output.push_row().await,
                end => {
                    return output
                        .finish(end.map(drop).map_err(|error| at_line(line, error)))
                        .await;
                }
            }
        }
    }
}
