//! Nested loops, whose lookups for many outer rows share their round trips.

use std::ptr;

use palisade_sql_plan::{
    batches::Batch,
    logical::JoinKind,
    physical::{Algorithm, NestedLoop, Operator, Scan},
};
use palisade_sql_values::{
    error::{Error, Result},
    types::{Row, row_bytes},
};

use super::{
    execution::{Demand, Execution},
    output::Output,
    prefetch::{Lookup, PlannedScan},
    streams::Rows,
};

/// The outer rows whose lookups share a round trip, at most, and their size.
const MAX_BATCH_ROWS: usize = 256;
const MAX_BATCH_BYTES: usize = 1 << 20;

/// A larger first batch does not read ahead for later joins, because this one may drop most rows.
const MAX_READ_AHEAD_ROWS: usize = 32;

/// Some outer rows.
#[derive(Default)]
struct OuterBatch {
    rows: Vec<Row>,
    /// That of the next row. It counts only if the reader gets that far.
    error: Option<Error>,
}

impl Execution<'_> {
    /// `later` has the lookups of the joins above this one, which it may read ahead.
    pub(super) async fn nested_loop<'x>(
        &'x self,
        operator: &'x Operator,
        join: &'x NestedLoop,
        demand: Demand,
        later: Vec<PlannedScan<'x>>,
    ) -> Result<()> {
        let mut output = self.careful_output(operator, demand);
        let result = self.join_all(join, demand, later, &mut output).await;
        output.finish(result).await
    }

    async fn join_all<'x>(
        &'x self,
        join: &'x NestedLoop,
        demand: Demand,
        mut later: Vec<PlannedScan<'x>>,
        output: &mut Output<'_, '_>,
    ) -> Result<()> {
        later.retain(|(_, scan)| !scan.depends_on(|slot| join.inner.outputs.contains(&slot)));
        let scans = self.batched_scans(join, demand);
        let mut rows = self.open_outer(join, demand, &later);
        if scans.is_empty() {
            while rows.next().await? {
                self.join_row(join, demand, output).await?;
            }
            return Ok(());
        }
        let most =
            scans.iter().map(|scan| self.runs_of_batch(*scan)).fold(MAX_BATCH_ROWS, usize::min);
        let mut batch_rows = demand.rows.clamp(1, most);
        loop {
            let batch = self.next_batch(&mut rows, &join.outer, batch_rows).await?;
            if batch.rows.len() > MAX_READ_AHEAD_ROWS {
                later.clear();
            }
            let mut lookups: Vec<_> =
                scans.iter().copied().chain(later.drain(..)).map(Lookup::new).collect();
            for row in &batch.rows {
                self.restore(&join.outer.outputs, row);
                for lookup in &mut lookups {
                    self.add_known_keys(lookup).await?;
                }
            }
            self.prefetch(lookups).await?;
            for row in &batch.rows {
                self.restore(&join.outer.outputs, row);
                self.join_row(join, demand, output).await?;
            }
            if batch.error.is_some() || batch.rows.is_empty() {
                return batch.error.map_or(Ok(()), Err);
            }
            batch_rows = most.min(4 * batch_rows);
        }
    }

    fn batched_scans<'x>(&self, join: &'x NestedLoop, demand: Demand) -> Vec<PlannedScan<'x>> {
        let mut scans = Vec::new();
        if join.is_batched {
            join.inner.first_scans(&mut scans);
        }
        // A span is not locked for a write before the join is certain to get to its row.
        let is_certain = demand.rows == Demand::ALL.rows
            && matches!(join.kind, JoinKind::Inner | JoinKind::Left);
        let is_own = |scan: &Scan| join.inner.as_scan().is_some_and(|(_, own)| ptr::eq(own, scan));
        let is_read = |scan: &Scan| {
            (scan.lock().is_none() || is_certain && is_own(scan)) && self.reads_spans_together(scan)
        };
        scans.retain(|(_, scan)| scan.is_by_key() || is_read(scan));
        scans
    }

    fn open_outer<'x>(
        &'x self,
        join: &'x NestedLoop,
        demand: Demand,
        later: &[PlannedScan<'x>],
    ) -> Rows<'x> {
        let Algorithm::NestedLoop(below) = &join.outer.algorithm else {
            return self.open_rows(&join.outer, demand.as_hint());
        };
        let may_read_ahead = |(_, scan): &PlannedScan<'_>| {
            scan.is_by_one_key()
                && !self.plan.logical.locks_in_order
                && !scan.strength().is_exclusive()
        };
        let later = later.iter().copied().chain(join.inner.as_scan().filter(may_read_ahead));
        let run = self.nested_loop(&join.outer, below, demand.as_hint(), later.collect());
        Rows::new(self, self.batches(&join.outer, Box::pin(run)))
    }

    async fn next_batch(
        &self,
        rows: &mut Rows<'_>,
        outer: &Operator,
        most: usize,
    ) -> Result<OuterBatch> {
        let (mut batch, mut bytes) = (OuterBatch::default(), 0);
        while batch.rows.len() < most && bytes < MAX_BATCH_BYTES {
            match rows.next().await {
                Ok(true) => bytes += row_bytes(batch.rows.push_mut(self.save_outputs(outer))),
                Ok(false) => break,
                Err(error) if error.is_repeatable() => batch.error = Some(error),
                Err(error) => return Err(error),
            }
        }
        Ok(batch)
    }

    /// Adds the results of the outer row that is in the slots.
    async fn join_row(
        &self,
        NestedLoop { kind, outer, inner, .. }: &NestedLoop,
        demand: Demand,
        output: &mut Output<'_, '_>,
    ) -> Result<()> {
        let wants_pairs = !matches!(kind, JoinKind::Semi | JoinKind::Anti);
        let demand =
            if wants_pairs { demand.as_hint() } else { Demand { rows: 1, is_limit: true } };
        let (mut matches, mut has_match) = (self.open(inner, demand), false);
        while let Some(batch) = matches.next().await? {
            has_match = true;
            if !wants_pairs {
                break;
            }
            output.add(batch, &outer.outputs);
            if output.is_full() {
                // The reader puts other outer rows into the slots.
                let row = self.save_outputs(outer);
                output.flush().await;
                self.set(outer.outputs.iter().copied(), row);
            }
        }
        let is_emitted_alone = match kind {
            JoinKind::Semi => has_match,
            JoinKind::Left | JoinKind::Anti => !has_match,
            JoinKind::Inner | JoinKind::Full => false,
        };
        if is_emitted_alone {
            output.add(Batch::of_row(&[], []), &outer.outputs);
            if output.is_full() {
                output.flush().await;
            }
        }
        Ok(())
    }
}
