//! Aggregation, by a hash table of the groups.

use std::{cmp::Ordering, collections::BTreeSet};

use hashbrown::HashMap;
use palisade_sql_plan::plan::{AggregateCall, Node, Slot};
use palisade_sql_values::{
    error::Result,
    functions::Accumulator,
    types::{Row, Value, row_bytes},
};

use super::{
    execution::{Demand, Execution, Memory},
    sort::compare,
};

/// One call in one group.
#[derive(Default)]
struct State {
    accumulator: Accumulator,
    /// With `DISTINCT` or `ORDER BY`: the inputs, each with its number unless repetitions vanish.
    pending: BTreeSet<(Row, usize)>,
}

impl Execution<'_> {
    pub(super) async fn aggregate(
        &self,
        input: &Node,
        keys: &[Slot],
        calls: &[AggregateCall],
    ) -> Result<()> {
        let (slots, mut memory, mut rows) =
            (self.carried(input), self.memory(), self.open(input, Demand::ALL));
        let new_group =
            |first: Row| (first, Vec::from_iter(calls.iter().map(|_| State::default())));
        let (mut groups, mut positions) = (
            Vec::from_iter(keys.is_empty().then(|| new_group(Vec::new()))),
            HashMap::<Row, usize>::new(),
        );
        while rows.next().await? {
            let key = self.save(keys.iter().copied());
            let at = match positions.get(&key) {
                _ if keys.is_empty() => 0,
                Some(at) => *at,
                None => {
                    memory.grow(calls.len() * size_of::<State>())?;
                    positions.insert(memory.hold(key)?, groups.len());
                    groups.push(new_group(memory.hold(self.save(slots.iter().copied()))?));
                    groups.len() - 1
                }
            };
            for (call, state) in calls.iter().zip(&mut groups[at].1) {
                if !self.holds(call.filter.as_slice()).await? {
                    continue;
                }
                let inputs = self.eval_all(&call.inputs).await?;
                if call.is_distinct || !call.order.is_empty() {
                    let (bytes, number) = (
                        row_bytes(&inputs),
                        if call.is_distinct { 0 } else { state.pending.len() },
                    );
                    if state.pending.insert((inputs, number)) {
                        memory.grow(bytes)?;
                    }
                } else {
                    memory.grow(
                        state.accumulator.add(call.aggregate, &self.call(&call.callee, &inputs))?,
                    )?;
                }
            }
        }
        for (first, states) in groups {
            self.restore(&slots, &first);
            for (call, state) in calls.iter().zip(states) {
                self.set([call.slot], [self.finish(call, state, &mut self.memory())?]);
            }
            self.emit().await;
        }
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
