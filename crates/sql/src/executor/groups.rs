//! The aggregates of some groups.
//!
//! Most calls have an accumulator for each group. A call with `DISTINCT` or `ORDER BY`, and one
//! that collects its values, passes its inputs to a sorter instead. So it can spill, and only the
//! group that is being finished takes memory.

use palisade_sql_plan::{
    batches::{Batch, BatchBuilder, MAX_BATCH_BYTES, MAX_BATCH_ROWS},
    expr::{AggregateCall, Slot, SortKey},
};
use palisade_sql_values::{
    error::{Error, Result},
    functions::{Accumulator, Aggregate, GroupedRow},
    rows::Direction,
    types::Row,
    vectors::Vector,
};

use super::{
    buffers::{Sorted, Sorter},
    computed::Operands,
    execution::Execution,
};
use crate::slices::{ROW_WORK, spend};

/// An aggregation, with the slots of its batches.
#[derive(Clone)]
pub(super) struct Grouping<'x> {
    /// It lacks the keys that are the same in all rows, because they stem from an outer query.
    pub(super) keys: Vec<Slot>,
    /// True without `GROUP BY`. There is one group then, even if it has no rows.
    pub(super) is_global: bool,
    /// The slots that a result takes from the first row of its group.
    pub(super) kept: Vec<Slot>,
    pub(super) calls: Vec<(&'x AggregateCall, Operands)>,
    /// A scratch slot for the number of a row's group.
    pub(super) group_slot: Slot,
}

/// Groups that are numbered from 0 on, in the order of their first rows.
pub(super) struct Groups<'x, 'plan> {
    execution: &'x Execution<'plan>,
    grouping: &'x Grouping<'x>,
    count: usize,
    first_rows: BatchBuilder,
    /// One for each call.
    states: Vec<States<Sorter>>,
    /// What the accumulators hold beside themselves.
    value_bytes: usize,
    failure: Option<Failure>,
}

/// The state of one call in all groups.
enum States<Inputs> {
    Accumulators(Vec<Accumulator>),
    Sorted(Box<Inputs>),
}

/// The error of the first group whose accumulator has refused a row.
struct Failure {
    group: usize,
    error: Error,
}

/// The finished groups, which become rows in their order.
pub(super) struct GroupResults<'x, 'plan> {
    execution: &'x Execution<'plan>,
    grouping: &'x Grouping<'x>,
    first_rows: Batch,
    states: Vec<States<SortedInputs>>,
    next_group: usize,
    failure: Option<Failure>,
}

/// The inputs of one call, in the order of their groups.
struct SortedInputs {
    sorted: Sorted,
    batch: Batch,
    next_row: usize,
}

impl Grouping<'_> {
    fn needs_sorter(&self, call: &AggregateCall) -> bool {
        let collects = matches!(call.aggregate, Aggregate::Collect(_) | Aggregate::Join);
        call.is_distinct || !call.order.is_empty() || collects && !self.is_global
    }

    fn sorter(&self, execution: &Execution<'_>, call: &AggregateCall, own: &Operands) -> Sorter {
        let ascending = |slot| SortKey { slot, direction: Direction::default() };
        let order = own.inputs.clone().skip(call.callee.types.len()).zip(&call.order);
        let mut keys = vec![ascending(self.group_slot)];
        keys.extend(order.map(|(slot, &direction)| SortKey { slot, direction }));
        keys.extend(own.inputs.clone().filter(|_| call.is_distinct).map(ascending));
        execution.sorter(keys, own.inputs.clone().chain([self.group_slot]).collect())
    }
}

impl<'x, 'plan> Groups<'x, 'plan> {
    pub(super) fn new(execution: &'x Execution<'plan>, grouping: &'x Grouping<'x>) -> Self {
        let count = usize::from(grouping.is_global);
        let states_of = |(call, operands): &(&AggregateCall, Operands)| {
            if grouping.needs_sorter(call) {
                States::Sorted(Box::new(grouping.sorter(execution, call, operands)))
            } else {
                States::Accumulators(vec![Accumulator::default(); count])
            }
        };
        let (states, first_rows) = (grouping.calls.iter().map(states_of).collect(), <_>::default());
        Self { execution, grouping, count, first_rows, states, value_bytes: 0, failure: None }
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Returns its memory, apart from that of its sorters.
    pub(super) fn memory_bytes(&self) -> usize {
        let state_bytes = self.count * self.states.len() * size_of::<Accumulator>();
        self.first_rows.memory_bytes() + state_bytes + self.value_bytes
    }

    /// Fails if an accumulator has refused a row. Otherwise the result of that group does.
    pub(super) fn check(&mut self) -> Result<()> {
        self.failure.take().map_or(Ok(()), |failure| Err(failure.error))
    }

    /// Adds some rows of a batch. The first row of a new group must have the next number.
    pub(super) async fn add(&mut self, batch: &Batch, rows: &[GroupedRow]) -> Result<()> {
        let mut first_rows = Vec::new();
        for own in rows {
            if own.group == self.count + first_rows.len() {
                first_rows.push(own.row);
            }
        }
        self.count += first_rows.len();
        self.first_rows.push_rows(&self.grouping.kept, batch, &first_rows.iter().copied());
        for position in 0..self.states.len() {
            let (_, operands) = &self.grouping.calls[position];
            let counts = operands.counts_in(batch);
            let counted = rows.iter().copied().filter(|own| counts(own.row));
            let States::Sorted(sorter) = &mut self.states[position] else {
                self.accumulate(position, batch, counted);
                continue;
            };
            let (rows, groups): (Vec<_>, Vec<_>) =
                counted.map(|own| (own.row as u32, own.group as i64)).unzip();
            let mut inputs = batch.take(&rows, &Vec::from_iter(operands.inputs.clone()));
            inputs.set(self.grouping.group_slot, Vector::from(groups).into());
            Box::pin(sorter.push(&inputs)).await?;
        }
        Ok(())
    }

    /// Adds the rows that were counted elsewhere to the only group. There is a state for each call,
    /// or none.
    pub(super) fn merge(&mut self, counted: &[Accumulator]) -> Result<()> {
        for (((call, _), states), counted) in
            self.grouping.calls.iter().zip(&mut self.states).zip(counted)
        {
            let States::Accumulators(all) = states else { unreachable!("a total needs no order") };
            all[0].merge(counted, call.aggregate, &self.execution.call(&call.callee, &[]))?;
        }
        Ok(())
    }

    fn accumulate(
        &mut self,
        position: usize,
        batch: &Batch,
        mut rows: impl Iterator<Item = GroupedRow>,
    ) {
        let (call, operands) = &self.grouping.calls[position];
        let States::Accumulators(states) = &mut self.states[position] else { return };
        states.resize_with(self.count, Accumulator::default);
        let (columns, kind) =
            (batch.columns_of(operands.inputs.clone()), (call.aggregate, &call.callee.types[..]));
        if Accumulator::add_column(states, kind, &columns, rows.by_ref()) {
            return;
        }
        let mut arguments = Vec::with_capacity(columns.len());
        for GroupedRow { row, group } in rows {
            if self.failure.as_ref().is_some_and(|failure| failure.group <= group) {
                return;
            }
            arguments.clear();
            arguments.extend(columns.iter().map(|column| column.value(row)));
            match states[group].add(call.aggregate, &self.execution.call(&call.callee, &arguments))
            {
                Ok(bytes) => self.value_bytes += bytes,
                Err(error) => self.failure = Some(Failure { group, error }),
            }
        }
    }

    pub(super) async fn finish(mut self) -> Result<GroupResults<'x, 'plan>> {
        let mut states = Vec::with_capacity(self.states.len());
        for own in self.states {
            states.push(match own {
                States::Accumulators(all) => States::Accumulators(all),
                States::Sorted(sorter) => {
                    let (sorted, batch) = (Box::pin(sorter.finish()).await?, Batch::default());
                    States::Sorted(Box::new(SortedInputs { sorted, batch, next_row: 0 }))
                }
            });
        }
        let Self { execution, grouping, failure, .. } = self;
        let first_rows = match grouping.is_global {
            true => Batch::of_row(&[], []),
            false => self.first_rows.take(&grouping.kept),
        };
        Ok(GroupResults { execution, grouping, first_rows, states, next_group: 0, failure })
    }
}

impl GroupResults<'_, '_> {
    /// Returns the next groups, with the kept slots and the results of the calls.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>> {
        let first = self.next_group;
        let end = self.first_rows.len().min(first + MAX_BATCH_ROWS);
        let (mut results, mut bytes) = (vec![Vector::default(); self.states.len()], 0);
        while self.next_group < end && bytes < MAX_BATCH_BYTES {
            let group = self.next_group;
            if self.failure.as_ref().is_some_and(|failure| failure.group == group) {
                break;
            }
            match self.results_of(group).await {
                Ok(values) => {
                    bytes += values.iter().map(|value| value.memory_bytes()).sum::<usize>();
                    results.iter_mut().zip(values).for_each(|(all, value)| all.push(value));
                    self.next_group += 1;
                }
                Err(error) => self.failure = Some(Failure { group, error }),
            }
        }
        if self.next_group == first {
            return self.failure.take().map_or(Ok(None), |failure| Err(failure.error));
        }
        let mut batch = self.first_rows.slice(first..self.next_group);
        for ((call, _), values) in self.grouping.calls.iter().zip(results) {
            batch.set(call.slot, values.into());
        }
        Ok(Some(batch))
    }

    async fn results_of(&mut self, group: usize) -> Result<Row> {
        let mut values = Vec::with_capacity(self.states.len());
        for ((call, operands), states) in self.grouping.calls.iter().zip(&mut self.states) {
            let accumulator = match states {
                States::Accumulators(all) => std::mem::take(&mut all[group]),
                States::Sorted(inputs) => {
                    let of_call = (*call, operands, self.grouping.group_slot);
                    Box::pin(inputs.accumulate(self.execution, of_call, group)).await?
                }
            };
            values
                .push(accumulator.finish(call.aggregate, &self.execution.call(&call.callee, &[]))?);
            spend(ROW_WORK).await;
        }
        Ok(values)
    }
}

impl SortedInputs {
    /// Returns an accumulator with all inputs of the next group.
    async fn accumulate(
        &mut self,
        execution: &Execution<'_>,
        (call, operands, group_slot): (&AggregateCall, &Operands, Slot),
        group: usize,
    ) -> Result<Accumulator> {
        let (mut accumulator, mut memory) = (Accumulator::default(), execution.memory());
        let (mut inputs, mut previous) = (Vec::new(), None::<Row>);
        loop {
            if self.next_row == self.batch.len() {
                let Some(batch) = self.sorted.next(MAX_BATCH_ROWS).await? else { break };
                (self.batch, self.next_row) = (batch, 0);
            }
            if self.batch.column(group_slot).value(self.next_row).int() != group as i64 {
                break;
            }
            operands.read(&self.batch, self.next_row, call.inputs.len(), &mut inputs);
            self.next_row += 1;
            if call.is_distinct && previous.as_ref() == Some(&inputs) {
                continue;
            }
            let arguments = execution.call(&call.callee, &inputs[..call.callee.types.len()]);
            memory.grow(accumulator.add(call.aggregate, &arguments)?)?;
            std::mem::swap(previous.get_or_insert_default(), &mut inputs);
        }
        Ok(accumulator)
    }
}
