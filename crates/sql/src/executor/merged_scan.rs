//! Reads an index that is sharded by hash in the order of its values.
//!
//! Each span of each bucket is a sorted *run*. One round trip reads a page of all open runs. An
//! entry leaves once no run can have an earlier one:
//!
//! ```text
//! bucket 0   3  5  9 ▸ …        the runs go on behind 9 and behind 6,
//! bucket 1   1  4  6 ▸ …        so 1 to 6 leave, and 9 waits
//! ```
//!
//! The spans of one bucket are disjoint, so no more runs overlap than there are buckets. If so many
//! are open, each round therefore advances. Left out: the programs of scans.

use std::{cmp::Ordering, collections::VecDeque};

use palisade_client::MAX_PAGE_ROWS;
use palisade_sql_plan::{catalog::Buckets, physical::Scan};
use palisade_sql_values::error::Result;

use super::{
    execution::{Demand, Execution},
    prefetch::PlannedScan,
};
use crate::{
    slices::{VALUE_WORK, spend},
    store::{Cursor, Pair, as_slices},
};

/// The page of a run has so many entries at least, unless the reader needs fewer.
const MIN_RUN_ROWS: usize = 16;

/// The order of a scan, in which the buckets of keys do not count.
#[derive(Clone, Copy)]
struct Order {
    prefix_bytes: usize,
    is_backward: bool,
}

struct Run {
    /// Those that were read, and have not left.
    entries: VecDeque<Pair>,
    rest: Cursor,
}

struct Merge {
    order: Order,
    open: Vec<Run>,
    /// The runs that are not open yet, in the order of their beginnings.
    waiting: VecDeque<Cursor>,
}

impl Order {
    fn compare(self, one: &[u8], other: &[u8]) -> Ordering {
        let order = one[self.prefix_bytes..].cmp(&other[self.prefix_bytes..]);
        if self.is_backward { order.reverse() } else { order }
    }

    /// Returns true if a key comes before all that a cursor at a position can still read.
    fn precedes(self, key: &[u8], position: &[u8]) -> bool {
        let order = self.compare(key, position);
        if self.is_backward { order.is_le() } else { order.is_lt() }
    }
}

impl Merge {
    fn new(scan: &Scan, mut spans: Vec<Cursor>) -> Self {
        let order =
            Order { prefix_bytes: scan.prefix_bytes(), is_backward: scan.access.is_backward };
        spans.sort_by(|one, other| order.compare(one.position(), other.position()));
        Self { order, open: Vec::new(), waiting: spans.into() }
    }

    /// Replaces the runs that have ended by waiting ones. Returns false if none is left.
    fn open_runs(&mut self, most: usize) -> bool {
        self.open.retain(|run| !run.entries.is_empty() || !run.rest.has_ended());
        let count = self.waiting.len().min(most - self.open.len());
        let opened = self.waiting.drain(..count);
        self.open.extend(opened.map(|rest| Run { entries: VecDeque::new(), rest }));
        !self.open.is_empty()
    }

    /// Returns the open runs that can go on, and have fewer than so many entries.
    fn short_runs(&mut self, rows: usize) -> Vec<&mut Run> {
        let is_short = |run: &&mut Run| run.entries.len() < rows && !run.rest.has_ended();
        self.open.iter_mut().filter(is_short).collect()
    }

    fn held_bytes(&self) -> usize {
        let entries = self.open.iter().flat_map(|run| &run.entries);
        entries.map(|(key, value)| key.len() + value.len()).sum()
    }

    /// Takes the entries that precede all unread ones, in their order.
    fn take_first(&mut self) -> Vec<Pair> {
        let order = self.order;
        let rests = self.open.iter().map(|run| &run.rest).chain(self.waiting.front());
        let positions = rests.filter(|rest| !rest.has_ended()).map(Cursor::position);
        let limit = positions.min_by(|one, other| order.compare(one, other)).cloned();
        let mut first = Vec::new();
        for Run { entries, .. } in &mut self.open {
            let count = match &limit {
                Some(limit) => entries.partition_point(|(key, _)| order.precedes(key, limit)),
                None => entries.len(),
            };
            first.extend(entries.drain(..count));
        }
        // The stable sort finds the sorted parts, and merges them.
        first.sort_by(|(one, _), (other, _)| order.compare(one, other));
        first
    }
}

impl Execution<'_> {
    pub(super) async fn scan_merged(
        &self,
        planned @ (operator, scan): PlannedScan<'_>,
        demand: Demand,
    ) -> Result<()> {
        let buckets = scan.buckets().expect("a merged scan has buckets").count();
        let (mut merge, mut memory) = (Merge::new(scan, self.cursors(scan).await?), self.memory());
        let mut wanted_rows = demand.rows.clamp(1, MAX_PAGE_ROWS as usize);
        // A reader with a limit may need only the first span, and a locked one blocks others.
        while merge.open_runs((buckets * wanted_rows.div_ceil(MIN_RUN_ROWS)).min(Buckets::MAX)) {
            let run_rows = (2 * wanted_rows / buckets).max(MIN_RUN_ROWS).min(wanted_rows);
            let count = self.read_runs(scan, merge.short_runs(run_rows), run_rows).await?;
            self.measure(operator, |own| own.keys_read += count as u64);
            memory.grow_to(merge.held_bytes())?;
            let entries = merge.take_first();
            spend(entries.len() * VALUE_WORK).await;
            for some in entries.chunks(wanted_rows) {
                let some = some.iter().cloned().map(Some).collect();
                let rows = self.follow_entries(planned, some).await?;
                self.emit_rows(planned, rows.iter().flatten().map(as_slices)).await?;
            }
            wanted_rows = (4 * wanted_rows).min(MAX_PAGE_ROWS as usize);
        }
        Ok(())
    }

    /// Reads about so many further entries of each run. Returns their total.
    async fn read_runs(&self, scan: &Scan, runs: Vec<&mut Run>, rows: usize) -> Result<usize> {
        let is_together = runs.len() > 1 && self.reads_spans_together(scan);
        let (transaction, rows) = (&mut **self.transaction.borrow_mut(), rows as u32);
        let mut rests = Vec::from_iter(runs.iter().map(|run| run.rest.clone()));
        let mut pages = Vec::new();
        if is_together {
            pages = transaction.pages(&mut rests, rows, scan.lock()).await?;
        } else {
            for rest in &mut rests {
                pages.push(transaction.page(rest, rows, scan.lock()).await?);
            }
        }
        let count = pages.iter().map(Vec::len).sum();
        for ((run, rest), page) in runs.into_iter().zip(rests).zip(pages) {
            run.entries.extend(page);
            run.rest = rest;
        }
        Ok(count)
    }
}
