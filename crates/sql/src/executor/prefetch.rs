//! Lets the lookups of several rows and tables share a round trip.
//!
//! A statement writes only after its reads, so a fetched row stays valid until it ends.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use palisade_client::MAX_PAGE_ROWS;
use palisade_sql_plan::{
    physical::{Algorithm, Operator, Scan},
    syntax::ast::WaitPolicy,
};
use palisade_sql_values::error::Result;

use super::{
    caches::{Prefetched, SpanStart},
    execution::Execution,
};
use crate::store::{Cursor, Pair};

/// The rows that a batch reads of all its spans, about, and of each at least.
const BATCH_ROWS: usize = 16 * 1024;
const MIN_SPAN_ROWS: usize = 64;

/// A scan, with the operator that it is.
pub(super) type PlannedScan<'x> = (&'x Operator, &'x Scan);

/// A scan with some of its keys, or with some of its spans.
pub(super) struct Lookup<'x> {
    operator: &'x Operator,
    scan: &'x Scan,
    keys: Vec<Bytes>,
    spans: Vec<Cursor>,
}

impl<'x> Lookup<'x> {
    pub(super) fn new((operator, scan): PlannedScan<'x>) -> Self {
        Self { operator, scan, keys: Vec::new(), spans: Vec::new() }
    }
}

/// Adds the lookups below an operator whose keys depend on no row.
fn add_independent<'x>(operator: &'x Operator, lookups: &mut Vec<Lookup<'x>>) {
    if let Algorithm::Scan(scan) = &operator.algorithm
        && scan.is_by_one_key()
        && !scan.depends_on(|_| true)
    {
        lookups.push(Lookup::new((operator, scan)));
    }
    operator.inputs().for_each(|input| add_independent(input, lookups));
}

/// Returns the rows that the first page of each span of a scan has, at most.
pub(super) fn rows_of_span((operator, scan): PlannedScan<'_>) -> usize {
    let expected = MIN_SPAN_ROWS.max(4 * operator.estimate.rows as usize);
    scan.wanted_rows.unwrap_or(expected).clamp(1, MAX_PAGE_ROWS as usize)
}

impl Execution<'_> {
    /// Fetches the rows of the plan's first operators, as far as their keys are known.
    pub(crate) fn read_early_nodes(&self) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.read_ahead(self.plan.trees.early_nodes().map(|tree| &**tree)))
    }

    /// Fetches the rows of some trees whose keys are known before those run.
    pub(super) async fn read_ahead(&self, trees: impl Iterator<Item = &Operator>) -> Result<()> {
        if self.plan.logical.locks_in_order {
            return Ok(());
        }
        let mut lookups = Vec::new();
        trees.for_each(|tree| add_independent(tree, &mut lookups));
        for lookup in &mut lookups {
            self.add_known_keys(lookup).await?;
        }
        self.prefetch(lookups).await
    }

    /// Returns true if several spans of a scan can share a round trip.
    pub(super) fn reads_spans_together(&self, scan: &Scan) -> bool {
        let transaction = self.transaction.borrow();
        let keeps_order = self.plan.logical.locks_in_order && transaction.has_locks();
        let waits = scan.lock().is_none_or(|lock| lock.policy == WaitPolicy::Wait);
        waits && !keeps_order && transaction.reads_spans_together()
    }

    /// Returns how many runs of a scan read ahead together, at most.
    pub(super) fn runs_of_batch(&self, planned @ (_, scan): PlannedScan<'_>) -> usize {
        if scan.is_by_key() { usize::MAX } else { BATCH_ROWS / rows_of_span(planned) }
    }

    /// Adds the present keys of a scan. It adds none if that needs a subquery or causes an error,
    /// because the scan may never run.
    pub(super) async fn add_known_keys(&self, lookup: &mut Lookup<'_>) -> Result<()> {
        let scan = lookup.scan;
        if !scan.values().all(|value| self.attempt(value, None, &[]).is_ok()) {
            return Ok(());
        }
        if scan.is_by_key() && lookup.keys.len() < BATCH_ROWS {
            lookup.keys.extend(self.keys(scan).await?);
        } else if !scan.is_by_key()
            && !scan.access.is_merged
            && lookup.spans.len() < MAX_PAGE_ROWS as usize
        {
            lookup.spans.extend(self.cursors(scan).await?.into_iter().take(MAX_PAGE_ROWS as usize));
        }
        Ok(())
    }

    /// Returns the rows of some keys, if all have been fetched.
    pub(super) fn prefetched_rows(
        &self,
        operator: &Operator,
        keys: &[Bytes],
    ) -> Option<Vec<Option<Pair>>> {
        let caches = self.caches.borrow();
        keys.iter().map(|key| caches.prefetched.get(&operator.id)?.rows.get(key).cloned()).collect()
    }

    pub(super) fn prefetched_span(&self, operator: &Operator, span: &Cursor) -> Option<SpanStart> {
        self.caches.borrow().prefetched.get(&operator.id)?.spans.get(span).cloned()
    }

    /// Replaces the fetched rows of each scan. With several scans, it waits for all locks.
    pub(super) async fn prefetch(&self, mut lookups: Vec<Lookup<'_>>) -> Result<()> {
        for Lookup { operator, scan, spans, .. } in
            lookups.extract_if(.., |own| !own.spans.is_empty())
        {
            Box::pin(self.prefetch_spans((operator, scan), spans)).await?;
        }
        lookups.retain(|own| self.prefetched_rows(own.operator, &own.keys).is_none());
        let values = match &lookups[..] {
            [] => return Ok(()),
            [own] => self.transaction.borrow_mut().get_many(&own.keys, own.scan.lock()).await?,
            _ if lookups.iter().all(|own| own.scan.lock().is_none()) => {
                let keys = Vec::from_iter(lookups.iter().flat_map(|own| &own.keys).cloned());
                self.transaction.borrow_mut().get_many(&keys, None).await?
            }
            _ => {
                let reads = lookups
                    .iter()
                    .flat_map(|own| own.keys.iter().map(|key| (key, own.scan.strength())));
                self.transaction.borrow_mut().get_locked(&Vec::from_iter(reads)).await?
            }
        };
        let mut values = values.into_iter();
        for Lookup { operator, scan, keys, .. } in lookups {
            let rows = self.rows_of_keys((operator, scan), &keys, &mut values).await?;
            let own =
                Prefetched { rows: keys.into_iter().zip(rows).collect(), ..Prefetched::default() };
            self.caches.borrow_mut().prefetched.insert(operator.id, own);
        }
        Ok(())
    }

    async fn prefetch_spans(&self, planned: PlannedScan<'_>, mut spans: Vec<Cursor>) -> Result<()> {
        spans.sort_unstable();
        spans.dedup();
        let starts = self.start_spans(planned, spans.clone(), rows_of_span(planned)).await?;
        let own =
            Prefetched { spans: spans.into_iter().zip(starts).collect(), ..Prefetched::default() };
        self.caches.borrow_mut().prefetched.insert(planned.0.id, own);
        Ok(())
    }

    /// Reads the first entries of some spans in one round trip, and their rows in another.
    pub(super) async fn start_spans(
        &self,
        planned: PlannedScan<'_>,
        mut spans: Vec<Cursor>,
        max_rows: usize,
    ) -> Result<Vec<SpanStart>> {
        let lock = planned.1.lock();
        let pages = self.transaction.borrow_mut().pages(&mut spans, max_rows as u32, lock).await?;
        let lengths: Vec<_> = pages.iter().map(Vec::len).collect();
        let entries = pages.into_iter().flatten().map(Some).collect();
        let mut rows = self.rows_of_entries(planned, entries).await?.into_iter();
        let start = |(rest, length)| SpanStart {
            rows: rows.by_ref().take(length).flatten().collect(),
            rest,
        };
        Ok(spans.into_iter().zip(lengths).map(start).collect())
    }
}
