//! Hash joins.
//!
//! If the table does not fit the memory, both sides are divided into *partitions* by the hashes of
//! their keys, and those are joined one by one. A partition that is still too large, because its
//! rows have few keys, is joined in several passes. The results carry the numbers of their rows,
//! and are sorted by those, so they have the order that a single table would have given them.

use std::ops::Range;

use palisade_sql_plan::{
    batches::{Batch, MAX_BATCH_ROWS},
    expr::{Expr, Slot, SortKey},
    physical::{HashJoin, KeyPair, Operator},
};
use palisade_sql_values::{
    error::{Error, Result},
    rows::Direction,
    vectors::Vector,
};

use super::{
    buffers::{JoinTable, JoinTableBuilder, Memory, Sorter, Spool, hashes_of},
    computed::{Computations, Computed},
    execution::{Demand, Execution},
    probe::{Emitted, Prober, Side},
};
use crate::slices::{VALUE_WORK, spend};

/// Each partition has an open block in memory.
const MAX_PARTITIONS: usize = 256;

/// A partition is not made smaller than this for the sake of other statements.
const MIN_PARTITION_BYTES: usize = 1 << 20;

/// The work of adding a row to a table.
const INSERT_WORK: usize = 10 * VALUE_WORK;

/// One run of a hash join.
struct Joining<'x, 'plan> {
    execution: &'x Execution<'plan>,
    join: &'x HashJoin,
    outputs: &'x [Slot],
    /// The scratch slots of the keys, in the batches of both sides.
    keys: Range<Slot>,
}

/// One side of a join in a file.
struct Partitions {
    spools: Vec<Spool>,
    /// The scratch slot for the number of each row.
    number_slot: Slot,
    rows: i64,
}

/// The results of all partitions.
struct Results {
    sorter: Sorter,
    /// The scratch slot for the number of each probing row.
    number_slot: Slot,
    /// The first probing row that is known to fail in a condition, and its error. No result of that
    /// row is added afterwards.
    failure: Option<(i64, Error)>,
}

impl Results {
    /// Returns how many rows of a batch have at most a number. Those ascend, and end with NULLs.
    fn rows_up_to(batch: &Batch, number_slot: Slot, last: i64) -> usize {
        let numbers = batch.column(number_slot);
        let is_early = |row: &usize| !numbers.is_null(*row) && numbers.value(*row).int() <= last;
        (0..batch.len()).take_while(is_early).count()
    }

    /// Returns the rows of a probing batch that lie before the failure.
    fn still_wanted(&self, batch: &Batch) -> Batch {
        let Some((failed, _)) = self.failure else { return batch.clone() };
        batch.slice(0..Self::rows_up_to(batch, self.number_slot, failed - 1))
    }

    /// Emits the results that precede the failure, and then returns that.
    async fn emit(self, execution: &Execution<'_>, outputs: &[Slot]) -> Result<()> {
        let mut sorted = self.sorter.finish().await?;
        while let Some(batch) = sorted.next(MAX_BATCH_ROWS).await? {
            let rows = match self.failure {
                Some((failed, _)) => Self::rows_up_to(&batch, self.number_slot, failed),
                None => batch.len(),
            };
            execution.emit(batch.keep(outputs).slice(0..rows)).await;
        }
        self.failure.map_or(Ok(()), |(_, error)| Err(error))
    }
}

impl Partitions {
    async fn push(&mut self, mut batch: Batch, keys: Range<Slot>) -> Result<()> {
        let first = self.rows;
        self.rows += batch.len() as i64;
        batch.set(self.number_slot, Vector::from(Vec::from_iter(first..self.rows)).into());
        // A hash table uses the lowest and the highest bits.
        let count = self.spools.len();
        let hashes = hashes_of(&batch.columns_of(keys), batch.len());
        let partition_of = |row: &u32| (hashes[*row as usize] >> 32) as u16 as usize % count;
        let mut rows = Vec::from_iter(0..batch.len() as u32);
        rows.sort_by_cached_key(partition_of);
        for own in rows.chunk_by(|a, b| partition_of(a) == partition_of(b)) {
            self.spools[partition_of(&own[0])].push_rows(&batch, own).await?;
        }
        spend(batch.len() * INSERT_WORK).await;
        Ok(())
    }

    async fn close(mut self) -> Result<Vec<Spool>> {
        for spool in &mut self.spools {
            spool.close().await?;
        }
        Ok(self.spools)
    }
}

impl<'plan> Execution<'plan> {
    /// Returns the batches of one side, with its keys in the first scratch slots.
    pub(super) fn open_with_keys<'x>(
        &'x self,
        side: &'x Operator,
        keys: impl Iterator<Item = &'x Expr>,
        demand: Demand,
    ) -> (Computed<'x, 'plan>, Range<Slot>) {
        let mut computations = Computations::new(self);
        let slots = computations.add(keys);
        (Computed::new(self, self.open(side, demand), computations), slots)
    }

    pub(super) async fn hash_join(
        &self,
        operator: &Operator,
        join: &HashJoin,
        demand: Demand,
    ) -> Result<()> {
        let emitted = Emitted::of(join);
        let demand = if emitted.build.unmatched { Demand::ALL } else { demand.as_hint() };
        let of_probe = join.keys.iter().map(|KeyPair { probe, .. }| probe);
        let (mut probes, keys) = self.open_with_keys(&join.probe, of_probe, demand);
        // Without a row on the left, the right side does not run.
        if !join.builds_left && !probes.has_rows().await? && !emitted.build.unmatched {
            return Ok(());
        }
        let joining = Joining { execution: self, join, outputs: &operator.outputs, keys };
        let rows = joining.read_build_side().await?;
        if rows.len() == 0 && !emitted.probe.unmatched {
            return Ok(());
        }
        let (table_bytes, mut memory) = (table_bytes(&rows), self.memory());
        if rows.has_spilled() || !memory.try_resize(table_bytes) {
            drop(memory);
            return Box::pin(joining.join_partitions(rows, probes)).await;
        }
        let table = joining.table(&rows, &mut (0..rows.block_count()), None).await?;
        drop(rows);
        joining.probe_all(table, probes).await
    }
}

/// Returns about the size of a table with some rows.
fn table_bytes(rows: &Spool) -> usize {
    rows.bytes() + rows.len() * JoinTableBuilder::ROW_BYTES
}

impl<'plan> Joining<'_, 'plan> {
    fn slots_of(&self, side: &Operator, number_slot: Option<Slot>) -> Vec<Slot> {
        side.outputs.iter().copied().chain(self.keys.clone()).chain(number_slot).collect()
    }

    /// Returns the scratch slots for the numbers of the probing and of the building rows.
    fn number_slots(&self) -> [Slot; 2] {
        [self.keys.end, self.keys.end + 1]
    }

    async fn read_build_side(&self) -> Result<Spool> {
        let (execution, HashJoin { build, keys, .. }) = (self.execution, self.join);
        let (mut batches, _) =
            execution.open_with_keys(build, keys.iter().map(|key| &key.build), Demand::ALL);
        let mut rows = execution.spool(self.slots_of(build, None));
        while let Some(batch) = batches.next().await? {
            rows.push(batch).await?;
        }
        rows.close().await?;
        Ok(rows)
    }

    /// Returns a table with the first of some blocks: with all of them, or with as many as a share
    /// of memory has room for. Those of a partition have the numbers of their rows.
    async fn table(
        &self,
        rows: &Spool,
        blocks: &mut Range<usize>,
        mut partition_memory: Option<&mut Memory>,
    ) -> Result<JoinTable> {
        let mut slots = self.join.build.outputs.clone();
        slots.extend(partition_memory.is_some().then_some(self.number_slots()[1]));
        let mut table = JoinTableBuilder::default();
        for block in blocks {
            let batch = rows.read(block).await?;
            table.push(&batch, &batch.columns_of(self.keys.clone()), &slots);
            spend(batch.len() * INSERT_WORK).await;
            if partition_memory.as_mut().is_some_and(|own| !own.try_resize(table.memory_bytes())) {
                break;
            }
        }
        Ok(table.finish(&slots))
    }

    async fn probe_all(&self, table: JoinTable, mut probes: Computed<'_, 'plan>) -> Result<()> {
        let Self { execution, join, outputs, .. } = *self;
        let mut prober = Prober::new(execution, (join, Emitted::of(join)), table, outputs);
        while let Some(batch) = probes.next().await? {
            let mut is_matched = vec![false; batch.len()];
            let mut probe = prober.begin(&batch, self.keys.clone(), &mut is_matched);
            while let Some(results) = prober.next(&mut probe).await? {
                execution.emit(results).await;
            }
        }
        while let Some(results) = prober.next_unmatched() {
            execution.emit(results).await;
        }
        Ok(())
    }

    async fn join_partitions(&self, rows: Spool, mut probes: Computed<'_, 'plan>) -> Result<()> {
        let (execution, file) = (self.execution, self.execution.block_file());
        let limit_bytes = execution.memory().limit_bytes();
        let room_bytes = rows.memory_bytes().max(MIN_PARTITION_BYTES).min(limit_bytes);
        let count = (2 * table_bytes(&rows) / room_bytes).clamp(1, MAX_PARTITIONS);
        let partitions = |side: &Operator, number_slot| {
            let slots = self.slots_of(side, Some(number_slot));
            let spool = |_| Spool::new(slots.clone(), execution.memory(), file.clone()).spilling();
            Partitions { spools: (0..count).map(spool).collect(), number_slot, rows: 0 }
        };
        let [of_probe, of_build] = self.number_slots();
        let mut builds = partitions(&self.join.build, of_build);
        for block in 0..rows.block_count() {
            builds.push(Batch::clone(&*rows.read(block).await?), self.keys.clone()).await?;
        }
        drop(rows);
        let (builds, mut probed) = (builds.close().await?, partitions(&self.join.probe, of_probe));
        // The rows before an error are joined, because the reader may need no others.
        let end = loop {
            match probes.next().await {
                Ok(Some(batch)) => probed.push(batch, self.keys.clone()).await?,
                Err(error) if !error.is_repeatable() => return Err(error),
                end => break end.map(drop),
            }
        };
        let mut emitted = Emitted::of(self.join);
        emitted.build.unmatched &= end.is_ok();
        // NULLs come last, as the rows without a partner on the probing side must.
        let by_number = |slot| SortKey { slot, direction: Direction::default() };
        let keys = self.number_slots().map(by_number).into();
        let sorter = execution.sorter(keys, [self.outputs, &[of_probe]].concat());
        let mut results = Results { sorter, number_slot: of_probe, failure: None };
        for (build, probe) in builds.into_iter().zip(probed.close().await?) {
            self.join_partition((&build, &probe), emitted, &mut results).await?;
        }
        drop(file);
        results.emit(execution, self.outputs).await?;
        end
    }

    async fn join_partition(
        &self,
        (build, probes): (&Spool, &Spool),
        emitted: Emitted,
        results: &mut Results,
    ) -> Result<()> {
        let outputs = [self.outputs, &self.number_slots()].concat();
        let (mut blocks, mut is_matched) = (0..build.block_count(), vec![false; probes.len()]);
        loop {
            let mut memory = self.execution.memory();
            let table = self.table(build, &mut blocks, Some(&mut memory)).await?;
            let unmatched = emitted.probe.unmatched && blocks.is_empty();
            let of_pass = Emitted { probe: Side { unmatched, ..emitted.probe }, ..emitted };
            let mut prober = Prober::new(self.execution, (self.join, of_pass), table, &outputs);
            let mut later_rows = &mut is_matched[..];
            for block in 0..probes.block_count() {
                let batch = probes.read(block).await?;
                let own = later_rows.split_off_mut(..batch.len()).expect("each row has a flag");
                self.probe_block(&mut prober, &results.still_wanted(&batch), own, results).await?;
            }
            while let Some(batch) = prober.next_unmatched() {
                results.sorter.push(&batch).await?;
            }
            if blocks.is_empty() {
                return Ok(());
            }
        }
    }

    async fn probe_block(
        &self,
        prober: &mut Prober<'_, '_>,
        batch: &Batch,
        is_matched: &mut [bool],
        results: &mut Results,
    ) -> Result<()> {
        let mut probe = prober.begin(batch, self.keys.clone(), is_matched);
        loop {
            match prober.next(&mut probe).await {
                Ok(Some(joined)) => results.sorter.push(&joined).await?,
                Err(error) if error.is_repeatable() => {
                    let number = batch.column(results.number_slot).value(probe.next_row()).int();
                    results.failure = Some((number, error));
                    return Ok(());
                }
                end => return end.map(drop),
            }
        }
    }
}
