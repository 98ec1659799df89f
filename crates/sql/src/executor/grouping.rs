//! Aggregation, by a hash table of the groups or over an input that is in their order.

use std::{cmp::Ordering, collections::BTreeSet};

use hashbrown::HashMap;
use palisade_sql_plan::{
    expr::{AggregateCall, Slot},
    physical::Operator,
};
use palisade_sql_values::{
    error::Result,
    functions::Accumulator,
    types::{Row, Value, row_bytes},
};

use super::{
    execution::{Demand, Execution},
    memory::Memory,
    sort::compare,
};

/// One call in one group.
#[derive(Default)]
struct State {
    accumulator: Accumulator,
    /// With `DISTINCT` or `ORDER BY`: the inputs, each with its number unless repetitions vanish.
    pending: BTreeSet<(Row, usize)>,
}

struct Group {
    /// The values of its first row that are read later.
    first: Row,
    states: Vec<State>,
}

/// An aggregation, with the slots of [`Group::first`].
struct Grouping<'x> {
    keys: &'x [Slot],
    calls: &'x [AggregateCall],
    kept: Vec<Slot>,
}

impl Execution<'_> {
    pub(super) async fn aggregate(
        &self,
        operator: &Operator,
        input: &Operator,
        (keys, is_sorted): (&[Slot], bool),
        calls: &[AggregateCall],
        demand: Demand,
    ) -> Result<()> {
        let kept = input.outputs.iter().copied().filter(|slot| operator.outputs.contains(slot));
        let grouping = Grouping { keys, calls, kept: kept.collect() };
        if is_sorted {
            self.aggregate_sorted(input, &grouping, demand).await
        } else {
            self.aggregate_hashed(input, &grouping).await
        }
    }

    async fn aggregate_hashed(&self, input: &Operator, grouping: &Grouping<'_>) -> Result<()> {
        let (mut memory, mut rows) = (self.memory(), self.open(input, Demand::ALL));
        let (mut groups, mut positions) = (Vec::new(), HashMap::<Row, usize>::new());
        if grouping.keys.is_empty() {
            groups.push(self.new_group(grouping, &mut memory)?);
        }
        while rows.next().await? {
            let key = self.save(grouping.keys.iter().copied());
            let position = match positions.get(&key) {
                _ if grouping.keys.is_empty() => 0,
                Some(position) => *position,
                None => {
                    positions.insert(memory.hold(key)?, groups.len());
                    groups.push(self.new_group(grouping, &mut memory)?);
                    groups.len() - 1
                }
            };
            self.add_row(grouping, &mut groups[position], &mut memory).await?;
        }
        for group in groups {
            self.emit_group(grouping, group).await?;
        }
        Ok(())
    }

    async fn aggregate_sorted(
        &self,
        input: &Operator,
        grouping: &Grouping<'_>,
        demand: Demand,
    ) -> Result<()> {
        let mut rows = self.open(input, demand.as_hint());
        let mut has_row = rows.next().await?;
        while has_row {
            let (key, mut memory) = (self.save(grouping.keys.iter().copied()), self.memory());
            let mut group = self.new_group(grouping, &mut memory)?;
            let has_key = || {
                grouping.keys.iter().zip(&key).all(|(slot, own)| self.slots.borrow()[*slot] == *own)
            };
            while has_row && has_key() {
                self.add_row(grouping, &mut group, &mut memory).await?;
                has_row = rows.next().await?;
            }
            // The input continues with its own slots.
            let next = self.save(grouping.kept.iter().copied());
            self.emit_group(grouping, group).await?;
            self.restore(&grouping.kept, &next);
        }
        Ok(())
    }

    fn new_group(&self, grouping: &Grouping<'_>, memory: &mut Memory<'_>) -> Result<Group> {
        memory.grow(grouping.calls.len() * size_of::<State>())?;
        let states = grouping.calls.iter().map(|_| State::default()).collect();
        Ok(Group { first: memory.hold(self.save(grouping.kept.iter().copied()))?, states })
    }

    async fn add_row(
        &self,
        grouping: &Grouping<'_>,
        group: &mut Group,
        memory: &mut Memory<'_>,
    ) -> Result<()> {
        for (call, state) in grouping.calls.iter().zip(&mut group.states) {
            if !self.holds(call.filter.as_slice()).await? {
                continue;
            }
            let inputs = self.eval_all(&call.inputs).await?;
            if call.is_distinct || !call.order.is_empty() {
                let number = if call.is_distinct { 0 } else { state.pending.len() };
                let bytes = row_bytes(&inputs);
                if state.pending.insert((inputs, number)) {
                    memory.grow(bytes)?;
                }
            } else {
                memory.grow(
                    state.accumulator.add(call.aggregate, &self.call(&call.callee, &inputs))?,
                )?;
            }
        }
        Ok(())
    }

    async fn emit_group(
        &self,
        grouping: &Grouping<'_>,
        Group { first, states }: Group,
    ) -> Result<()> {
        self.restore(&grouping.kept, &first);
        for (call, state) in grouping.calls.iter().zip(states) {
            self.set([call.slot], [self.finish(call, state, &mut self.memory())?]);
        }
        self.emit().await;
        Ok(())
    }

    fn finish(
        &self,
        call: &AggregateCall,
        State { mut accumulator, pending }: State,
        memory: &mut Memory<'_>,
    ) -> Result<Value> {
        let (count, mut rows) = (call.callee.types.len(), Vec::from_iter(pending));
        rows.sort_by(|(a, a_number), (b, b_number)| {
            let mut orders = call
                .order
                .iter()
                .zip(count..)
                .map(|(direction, at)| compare(&a[at], &b[at], *direction));
            orders.find(|it| *it != Ordering::Equal).unwrap_or(a_number.cmp(b_number))
        });
        for (row, _) in rows {
            memory
                .grow(accumulator.add(call.aggregate, &self.call(&call.callee, &row[..count]))?)?;
        }
        accumulator.finish(call.aggregate, &self.call(&call.callee, &[]))
    }
}
