//! Nested loops, whose lookups for many outer rows share their round trips.

use std::iter::repeat;

use palisade_sql_plan::{
    expr::Slot,
    logical::JoinKind,
    physical::{Algorithm, NestedLoop, Operator, Scan},
};
use palisade_sql_values::{
    error::{Error, Result},
    types::{Row, Value, row_bytes},
};

use super::{
    execution::{Demand, Execution, Rows},
    prefetch::{Lookup, PlannedScan},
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
    pub(super) async fn emit_with_nulls(&self, slots: &[Slot]) {
        self.set(slots.iter().copied(), repeat(Value::Null));
        self.emit().await;
    }

    /// `later` has the lookups of the joins above this one, which it may read ahead.
    pub(super) async fn nested_loop<'x>(
        &'x self,
        join: &'x NestedLoop,
        demand: Demand,
        mut later: Vec<PlannedScan<'x>>,
    ) -> Result<()> {
        later.retain(|(_, scan)| !scan.depends_on(|slot| join.inner.outputs.contains(&slot)));
        let scans = self.batched_scans(join);
        let mut rows = self.open_outer(join, demand, &later);
        if scans.is_empty() {
            while rows.next().await? {
                self.join_row(join, demand).await?;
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
            // The last row is restored last, so the outer side continues with its own slots.
            for row in &batch.rows {
                self.restore(&join.outer.outputs, row);
                self.join_row(join, demand).await?;
            }
            if batch.error.is_some() || batch.rows.is_empty() {
                return batch.error.map_or(Ok(()), Err);
            }
            batch_rows = most.min(4 * batch_rows);
        }
    }

    fn batched_scans<'x>(&self, join: &'x NestedLoop) -> Vec<PlannedScan<'x>> {
        let mut scans = Vec::new();
        if join.is_batched {
            join.inner.first_scans(&mut scans);
        }
        // A span is not locked for a write before the join is certain to get to its row.
        let is_read = |scan: &Scan| scan.lock().is_none() && self.reads_spans_together(scan);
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
            return self.open(&join.outer, demand.as_hint());
        };
        let may_read_ahead = |(_, scan): &PlannedScan<'_>| {
            scan.is_by_one_key()
                && !self.plan.logical.locks_in_order
                && !scan.strength().is_exclusive()
        };
        let later = later.iter().copied().chain(join.inner.as_scan().filter(may_read_ahead));
        self.rows(&join.outer, Box::pin(self.nested_loop(below, demand.as_hint(), later.collect())))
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

    /// Emits the results of the present outer row.
    async fn join_row(
        &self,
        NestedLoop { kind, inner, .. }: &NestedLoop,
        demand: Demand,
    ) -> Result<()> {
        if let JoinKind::Semi | JoinKind::Anti = kind {
            let has_match = self.open(inner, Demand { rows: 1, is_limit: true }).next().await?;
            if has_match == (*kind == JoinKind::Semi) {
                self.emit().await;
            }
            return Ok(());
        }
        let (mut matches, mut has_match) = (self.open(inner, demand.as_hint()), false);
        while matches.next().await? {
            has_match = true;
            self.emit().await;
        }
        if !has_match && *kind == JoinKind::Left {
            self.emit_with_nulls(&inner.outputs).await;
        }
        Ok(())
    }
}
