//! Aggregation and `DISTINCT`, by a hash table of the groups or over an input that is in their
//! order.
//!
//! Once a hash table is full, its groups go on taking their rows. The rows of all other groups
//! *overflow*: they are sorted by their keys and aggregated, and those results are sorted by the
//! numbers of their first rows. So the groups leave in the order of their first rows, and each
//! takes its rows in their order, whenever the table has become full.

use std::mem;

use palisade_sql_plan::{
    batches::{Batch, MAX_BATCH_ROWS},
    expr::{AggregateCall, Slot, SortKey},
    physical::Operator,
};
use palisade_sql_values::{
    error::Result,
    functions::GroupedRow,
    rows::Direction,
    vectors::{NO_ROW, Vector},
};

use super::{
    boundaries::Boundaries,
    buffers::{KeyTable, Sorter},
    computed::{Computations, Computed},
    execution::{Demand, Execution},
    groups::{Grouping, Groups},
    pushdown::{Pushdown, Totals},
    streams::Batches,
};

/// The groups of an input that is sorted by their keys.
struct SortedGroups<'x, 'plan> {
    execution: &'x Execution<'plan>,
    grouping: &'x Grouping<'x>,
    boundaries: Boundaries,
    /// Further rows may belong to this group.
    last: Groups<'x, 'plan>,
}

/// The rows of the groups that have found no room in a hash table.
struct Overflow {
    sorter: Sorter,
    slots: Vec<Slot>,
    /// A scratch slot for the number of each row.
    number_slot: Slot,
    rows: i64,
}

fn ascending(slots: &[Slot]) -> Vec<SortKey> {
    slots.iter().map(|&slot| SortKey { slot, direction: Direction::default() }).collect()
}

/// Returns the rows of a batch that have the number of a group.
fn grouped_rows(numbers: &[u32]) -> Vec<GroupedRow> {
    let found = numbers.iter().enumerate().filter(|(_, number)| **number != NO_ROW);
    let mut rows = Vec::with_capacity(numbers.len());
    rows.extend(found.map(|(row, number)| GroupedRow { row, group: *number as usize }));
    rows
}

impl<'x, 'plan> SortedGroups<'x, 'plan> {
    fn new(execution: &'x Execution<'plan>, grouping: &'x Grouping<'x>) -> Self {
        let boundaries = Boundaries::new(grouping.keys.iter().copied());
        Self { execution, grouping, boundaries, last: Groups::new(execution, grouping) }
    }

    /// Adds a batch. Returns the groups that it has completed.
    async fn push(&mut self, batch: &Batch) -> Result<Option<Groups<'x, 'plan>>> {
        let begins = self.boundaries.find(batch);
        let (mut count, mut rows) = (self.last.len(), Vec::with_capacity(batch.len()));
        for (row, begins_group) in begins.iter().enumerate() {
            count += usize::from(*begins_group);
            rows.push(GroupedRow { row, group: count - 1 });
        }
        let Some(last_start) = begins.iter().rposition(|begins_group| *begins_group) else {
            return self.last.add(batch, &rows).await.map(|()| None);
        };
        let (of_complete, of_last) = rows.split_at_mut(last_start);
        let mut complete = mem::replace(&mut self.last, Groups::new(self.execution, self.grouping));
        complete.add(batch, of_complete).await?;
        of_last.iter_mut().for_each(|own| own.group = 0);
        self.last.add(batch, of_last).await?;
        Ok(Some(complete))
    }
}

impl Overflow {
    /// The batches have the keys, the kept slots and the scratch slots of a grouping.
    fn new(execution: &Execution<'_>, grouping: &Grouping<'_>) -> Self {
        let (scratch, number_slot) = (execution.plan.logical.slot_count, grouping.group_slot + 1);
        let mut slots = [&grouping.keys[..], &grouping.kept].concat();
        slots.sort_unstable();
        slots.dedup();
        slots.extend((scratch..grouping.group_slot).chain([number_slot]));
        let sorter = execution.sorter(ascending(&grouping.keys), slots.clone());
        Self { sorter, slots, number_slot, rows: 0 }
    }

    /// Takes the rows of a batch that have no number of a group.
    async fn push(&mut self, batch: &Batch, numbers: &[u32]) -> Result<()> {
        let rows =
            Vec::from_iter((0..).zip(numbers).filter(|own| *own.1 == NO_ROW).map(|own| own.0));
        let (mut batch, first) = (batch.take(&rows, &self.slots), self.rows);
        self.rows += rows.len() as i64;
        batch.set(self.number_slot, Vector::from(Vec::from_iter(first..self.rows)).into());
        self.sorter.push(&batch).await
    }

    /// Emits the groups in the order of their first rows.
    async fn emit(
        self,
        execution: &Execution<'_>,
        grouping: &Grouping<'_>,
        outputs: &[Slot],
    ) -> Result<()> {
        let mut numbered = grouping.clone();
        numbered.kept.push(self.number_slot);
        let mut results = execution.sorter(ascending(&[self.number_slot]), outputs.to_vec());
        let mut sort_results = async |groups: Groups<'_, '_>| -> Result<()> {
            let mut finished = groups.finish().await?;
            while let Some(batch) = finished.next().await? {
                results.push(&batch).await?;
            }
            Ok(())
        };
        let (mut rows, mut groups) =
            (self.sorter.finish().await?, SortedGroups::new(execution, &numbered));
        while let Some(batch) = rows.next(MAX_BATCH_ROWS).await? {
            if let Some(complete) = groups.push(&batch).await? {
                sort_results(complete).await?;
            }
        }
        sort_results(groups.last).await?;
        drop(rows);
        execution.emit_sorted(results, Demand::ALL).await
    }
}

impl<'plan> Execution<'plan> {
    fn grouping<'x>(
        &self,
        (inputs, outputs): (&[Slot], &[Slot]),
        keys: &[Slot],
        calls: &'x [AggregateCall],
        computations: &mut Computations<'x>,
    ) -> Grouping<'x> {
        let is_input = |slot: &Slot| inputs.binary_search(slot).is_ok();
        let with_operands = |call: &'x AggregateCall| {
            (call, computations.add_call(call.filter.as_ref(), &call.inputs))
        };
        Grouping {
            keys: keys.iter().copied().filter(is_input).collect(),
            is_global: keys.is_empty(),
            kept: outputs.iter().copied().filter(is_input).collect(),
            calls: calls.iter().map(with_operands).collect(),
            group_slot: computations.reserve(),
        }
    }

    pub(super) async fn aggregate(
        &self,
        operator: &Operator,
        input: &Operator,
        (keys, is_sorted): (&[Slot], bool),
        calls: &[AggregateCall],
        demand: Demand,
    ) -> Result<()> {
        let (mut computations, outputs) = (Computations::new(self), &operator.outputs[..]);
        let grouping = self.grouping((&input.outputs, outputs), keys, calls, &mut computations);
        let demand = if is_sorted && !grouping.is_global { demand.as_hint() } else { Demand::ALL };
        let totals = Totals::new(calls);
        let pushdown = Pushdown { filter: None, totals: grouping.is_global.then_some(&totals) };
        let input = Computed::new(self, self.open_below(input, demand, pushdown), computations);
        if grouping.is_global {
            self.aggregate_all(input, &totals, &grouping, outputs).await
        } else if is_sorted {
            Box::pin(self.aggregate_sorted(input, &grouping, outputs)).await
        } else {
            Box::pin(self.aggregate_hashed(input, &grouping, outputs)).await
        }
    }

    async fn aggregate_all(
        &self,
        mut input: Computed<'_, 'plan>,
        totals: &Totals<'_>,
        grouping: &Grouping<'_>,
        outputs: &[Slot],
    ) -> Result<()> {
        let (mut groups, mut memory) = (Groups::new(self, grouping), self.memory());
        let mut rows = Vec::new();
        while let Some(batch) = input.next().await? {
            rows.extend((rows.len()..batch.len()).map(|row| GroupedRow { row, group: 0 }));
            groups.add(&batch, &rows[..batch.len()]).await?;
            groups.check()?;
            memory.grow_to(groups.memory_bytes())?;
        }
        groups.merge(&totals.take())?;
        self.emit_groups(groups, outputs).await
    }

    async fn aggregate_sorted(
        &self,
        mut input: Computed<'_, 'plan>,
        grouping: &Grouping<'_>,
        outputs: &[Slot],
    ) -> Result<()> {
        let mut groups = SortedGroups::new(self, grouping);
        let end = loop {
            match input.next().await {
                Ok(Some(batch)) => {
                    if let Some(complete) = groups.push(&batch).await? {
                        self.emit_groups(complete, outputs).await?;
                    }
                }
                end => break end.map(drop),
            }
        };
        if end.is_ok() || input.failed_row().is_some_and(|row| groups.boundaries.begins_group(row))
        {
            self.emit_groups(groups.last, outputs).await?;
        }
        end
    }

    async fn aggregate_hashed(
        &self,
        mut input: Computed<'_, 'plan>,
        grouping: &Grouping<'_>,
        outputs: &[Slot],
    ) -> Result<()> {
        let (mut groups, mut table) = (Groups::new(self, grouping), KeyTable::default());
        let (mut memory, mut overflow) = (self.memory(), None::<Overflow>);
        while let Some(batch) = input.next().await? {
            let keys = batch.columns_of(grouping.keys.iter().copied());
            let numbers = match &mut overflow {
                None => table.insert(&keys, batch.len()),
                Some(overflow) => {
                    let numbers = table.find(&keys, batch.len());
                    overflow.push(&batch, &numbers).await?;
                    numbers
                }
            };
            groups.add(&batch, &grouped_rows(&numbers)).await?;
            groups.check()?;
            if !memory.try_resize(table.memory_bytes() + groups.memory_bytes()) {
                overflow.get_or_insert_with(|| Overflow::new(self, grouping));
            }
        }
        drop(table);
        self.emit_groups(groups, outputs).await?;
        drop(memory);
        match overflow {
            Some(overflow) => Box::pin(overflow.emit(self, grouping, outputs)).await,
            None => Ok(()),
        }
    }

    async fn emit_groups(&self, groups: Groups<'_, 'plan>, outputs: &[Slot]) -> Result<()> {
        let mut results = groups.finish().await?;
        while let Some(batch) = results.next().await? {
            self.emit(batch.keep(outputs)).await;
        }
        Ok(())
    }

    /// Emits the first one of the rows that have equal keys. The input has the slots `inputs`.
    pub(super) async fn distinct(
        &self,
        mut input: Batches<'_>,
        slots @ (_, outputs): (&[Slot], &[Slot]),
        keys: &[Slot],
    ) -> Result<()> {
        let grouping = self.grouping(slots, keys, &[], &mut Computations::new(self));
        let grouping = Grouping { is_global: false, ..grouping };
        let (mut table, mut memory) = (KeyTable::default(), self.memory());
        while let Some(batch) = input.next().await? {
            let keys = batch.columns_of(grouping.keys.iter().copied());
            self.emit(batch.take(&table.insert_new(&keys, batch.len()), outputs)).await;
            if !memory.try_resize(table.memory_bytes()) {
                return Box::pin(self.distinct_overflow(input, &table, &grouping, outputs)).await;
            }
        }
        Ok(())
    }

    async fn distinct_overflow(
        &self,
        mut input: Batches<'_>,
        emitted: &KeyTable,
        grouping: &Grouping<'_>,
        outputs: &[Slot],
    ) -> Result<()> {
        let mut overflow = Overflow::new(self, grouping);
        let end = loop {
            match input.next().await {
                Ok(Some(batch)) => {
                    let keys = batch.columns_of(grouping.keys.iter().copied());
                    overflow.push(&batch, &emitted.find(&keys, batch.len())).await?;
                }
                Err(error) if !error.is_repeatable() => return Err(error),
                end => break end.map(drop),
            }
        };
        overflow.emit(self, grouping, outputs).await?;
        end
    }
}
