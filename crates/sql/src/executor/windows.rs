//! Window functions. The rows of one partition are in memory at a time.

use std::{cmp::Ordering, mem};

use palisade_sql_plan::{
    expr::{Expr, Slot, Window, WindowCall},
    physical::Operator,
    syntax::ast::{Edge, FrameUnit},
};
use palisade_sql_values::{
    decimal::NonFinite,
    error::Result,
    functions::{Body, Position},
    types::{Row, Value},
};

use super::{
    execution::{Demand, Execution},
    frames::FrameAggregate,
    memory::Memory,
    sort::compare,
};

struct Partition<'a> {
    window: &'a Window,
    slots: &'a [Slot],
    rows: Vec<Row>,
    /// The first row of each group of peers.
    groups: Vec<usize>,
    memory: Memory<'a>,
    /// True with `palisade.strict_checks`.
    is_strict: bool,
}

impl Partition<'_> {
    fn start_of(&self, group: usize) -> usize {
        self.groups.get(group).copied().unwrap_or(self.rows.len())
    }

    /// Returns the first row of a frame, or the row after it. `offsets` has the values of the
    /// bound's expressions for each row.
    fn bound(
        &self,
        call: &WindowCall,
        side: usize,
        offsets: &[Row],
        at: &Position<'_>,
    ) -> Result<usize> {
        let (edge, own) = (call.bounds[side].0, &offsets[at.row][..]);
        let negative = || error!(InvalidFrameOffset, "frame offset must not be negative or NaN");
        let offset = match (edge, own) {
            (Edge::First, _) => return Ok(0),
            (Edge::Last, _) => return Ok(self.rows.len()),
            (_, []) => 0,
            (_, [Value::Null, ..]) => fail!(NullNotAllowed, "frame offset must not be null"),
            (_, [Value::NonFinite(NonFinite::NaN), ..]) => return Err(negative()),
            (_, [Value::Float(offset), ..]) if offset.is_nan() && self.is_strict => {
                return Err(negative());
            }
            (_, [_, key, shifted]) => {
                let order = |key: &Value| compare(key, shifted, self.window.directions[0]);
                if order(key)
                    == if edge == Edge::Preceding { Ordering::Less } else { Ordering::Greater }
                {
                    return Err(negative());
                }
                return Ok(offsets.partition_point(|it| {
                    if side == 0 { order(&it[1]).is_lt() } else { order(&it[1]).is_le() }
                }));
            }
            (_, [count, ..]) => usize::try_from(count.int()).map_err(|_| negative())?,
        };
        let shift = |from: usize| {
            if edge == Edge::Preceding {
                (from + side).saturating_sub(offset)
            } else {
                from + side + offset
            }
        };
        Ok(if call.unit == FrameUnit::Rows {
            shift(at.row).min(self.rows.len())
        } else {
            self.start_of(shift(at.group))
        })
    }
}

impl Execution<'_> {
    pub(super) async fn window(&self, input: &Operator, window: &Window) -> Result<()> {
        let (slots, mut rows) = (&input.outputs, self.open(input, Demand::ALL));
        let empty = || Partition {
            window,
            slots,
            rows: Vec::new(),
            groups: Vec::new(),
            memory: self.memory(),
            is_strict: self.namespace.settings.is_strict(),
        };
        let (mut partition, mut last) = (empty(), None::<[Row; 2]>);
        while rows.next().await? {
            let keys =
                [self.eval_all(&window.partition).await?, self.eval_all(&window.order).await?];
            let row = self.save(slots.iter().copied());
            if last.as_ref().is_some_and(|it| it[0] != keys[0]) {
                self.emit_partition(mem::replace(&mut partition, empty())).await?;
                // The input continues with its own slots.
                self.restore(slots, &row);
            }
            partition.groups.extend((last.as_ref() != Some(&keys)).then_some(partition.rows.len()));
            partition.rows.push(partition.memory.hold(row)?);
            last = Some(keys);
        }
        self.emit_partition(partition).await
    }

    async fn emit_partition(&self, partition: Partition<'_>) -> Result<()> {
        let (calls, mut columns, mut memory) = (&partition.window.calls, Vec::new(), self.memory());
        for call in calls {
            columns.push(memory.hold(self.window_values(&partition, call).await?)?.into_iter());
        }
        for row in &partition.rows {
            self.restore(partition.slots, row);
            self.set(calls.iter().map(|it| it.slot), columns.iter_mut().flat_map(Iterator::next));
            self.emit().await;
        }
        Ok(())
    }

    /// Evaluates expressions for the wanted rows. The others get no values.
    async fn for_each_row(
        &self,
        partition: &Partition<'_>,
        exprs: &[Expr],
        is_wanted: impl Fn(usize) -> bool,
        memory: &mut Memory<'_>,
    ) -> Result<Vec<Row>> {
        let mut values = vec![Vec::new(); partition.rows.len()];
        for (at, row) in
            partition.rows.iter().enumerate().filter(|it| !exprs.is_empty() && is_wanted(it.0))
        {
            self.restore(partition.slots, row);
            values[at] = memory.hold(self.eval_all(exprs).await?)?;
            self.step().await;
        }
        Ok(values)
    }

    async fn window_values(&self, partition: &Partition<'_>, call: &WindowCall) -> Result<Row> {
        let (mut values, memory) = (Vec::new(), &mut self.memory());
        let filters = self.for_each_row(partition, &call.filter, |_| true, memory).await?;
        let counts = |row: usize| filters[row].iter().all(Value::is_true);
        let arguments = &self.for_each_row(partition, &call.arguments, counts, memory).await?;
        let starts = self.for_each_row(partition, &call.bounds[0].1, |_| true, memory).await?;
        let ends = self.for_each_row(partition, &call.bounds[1].1, |_| true, memory).await?;
        let mut frames = match call.callee.function.body {
            Body::Aggregate(aggregate) => {
                Some(FrameAggregate::new(self, aggregate, &call.callee, arguments, &filters))
            }
            _ => None,
        };
        for row in 0..partition.rows.len() {
            let group = partition.groups.partition_point(|start| *start <= row) - 1;
            let peers = partition.start_of(group)..partition.start_of(group + 1);
            let mut at = Position { arguments, row, peers, group, frame: 0..0 };
            let start = partition.bound(call, 0, &starts, &at)?;
            at.frame = start..partition.bound(call, 1, &ends, &at)?.max(start);
            let value = match (call.callee.function.body, &mut frames) {
                (Body::Window(body), _) => body(&at)?,
                (_, Some(frames)) => frames.over(at.frame).await?,
                _ => unreachable!("the binder has refused it"),
            };
            memory.grow(value.memory_bytes())?;
            values.push(value);
            self.step().await;
        }
        Ok(values)
    }
}
