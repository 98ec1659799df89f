//! Window functions.
//!
//! The rows wait in a spool, with the operands of all calls, until their partition is complete. A
//! large partition spills, and the calls then read it through cursors.

use std::{mem, ops::Range};

use palisade_sql_plan::{
    batches::{Batch, MAX_BATCH_BYTES},
    expr::{Slot, Window, WindowCall},
    physical::Operator,
};
use palisade_sql_values::{
    error::Result,
    functions::{Body, Position, WindowValue},
    types::{Row, Value},
    vectors::Vector,
};

use super::{
    boundaries::Boundaries,
    buffers::{Spool, SpoolCursor},
    computed::{Computations, Computed, Operands},
    execution::{Demand, Execution},
    frame_bounds::{Bound, BoundSearch, Numbering, Place, Places},
    frames::FrameAggregate,
};
use crate::slices::{ROW_WORK, spend};

/// A window, with the slots of its batches.
struct Layout<'x> {
    partition_keys: Range<Slot>,
    order_keys: Range<Slot>,
    numbering: Numbering,
    calls: Vec<PlannedCall<'x>>,
    /// The slots that wait in the spool, and those that the operator emits.
    kept: Vec<Slot>,
    outputs: &'x [Slot],
}

struct PlannedCall<'x> {
    call: &'x WindowCall,
    operands: Operands,
    bounds: [Bound; 2],
}

/// Computes one call for the rows of a spool, in their order.
struct CallValues<'x, 'plan> {
    planned: &'x PlannedCall<'x>,
    bounds: [BoundSearch<'x>; 2],
    /// `Some` for an aggregate.
    frames: Option<FrameAggregate<'x, 'plan>>,
    other_rows: SpoolCursor<'x>,
    arguments: Row,
    first_arguments: Row,
}

/// Returns a column that counts the marked rows up to each row, and advances the count.
fn running_count(count: &mut i64, marks: &[bool]) -> Vector {
    let advance = |is_marked: &bool| {
        *count += i64::from(*is_marked);
        *count
    };
    Vec::from_iter(marks.iter().map(advance)).into()
}

impl<'x, 'plan> CallValues<'x, 'plan> {
    fn new(execution: &'x Execution<'plan>, planned: &'x PlannedCall<'x>, rows: &'x Spool) -> Self {
        let PlannedCall { call: WindowCall { callee, .. }, operands, bounds } = planned;
        let frames = match callee.function.body {
            Body::Aggregate(own) => {
                Some(FrameAggregate::new(execution, (own, callee), operands, rows))
            }
            _ => None,
        };
        Self {
            planned,
            bounds: bounds.each_ref().map(|bound| BoundSearch::new(bound, rows)),
            frames,
            other_rows: SpoolCursor::new(rows),
            arguments: Vec::new(),
            first_arguments: Vec::new(),
        }
    }

    /// Returns the value for the row at a place, which is `own` of a batch.
    async fn value(&mut self, place: &Place, batch: &Batch, own: usize) -> Result<Value> {
        let start = self.bounds[0].find(place, batch, own).await?;
        let end = self.bounds[1].find(place, batch, own).await?.max(start);
        if let Some(frames) = &mut self.frames {
            return frames.over(start..end).await;
        }
        let PlannedCall { call, operands, .. } = self.planned;
        let Body::Window(body) = call.callee.function.body else {
            unreachable!("the binder has refused it")
        };
        let first = place.partition.start;
        operands.read(batch, own, usize::MAX, &mut self.arguments);
        if place.row == first {
            self.first_arguments.clone_from(&self.arguments);
        }
        let position = Position {
            arguments: &self.arguments,
            first_arguments: &self.first_arguments,
            row: place.row - first,
            rows: place.partition.len(),
            peers: place.peers.start - first..place.peers.end - first,
            group: (place.group - place.first_group) as usize,
            frame: start - first..end - first,
        };
        match body(&position)? {
            WindowValue::Known(value) => Ok(value),
            WindowValue::ArgumentIn(row) => {
                let (batch, row) = self.other_rows.seek(first + row).await?;
                Ok(batch.column(operands.inputs.start).value(row))
            }
        }
    }
}

impl Execution<'_> {
    fn layout<'x>(
        &self,
        (inputs, outputs): (&[Slot], &'x [Slot]),
        window: &'x Window,
        computations: &mut Computations<'x>,
    ) -> Layout<'x> {
        let partition_keys = computations.add(&window.partition);
        let order_keys = computations.add(&window.order);
        let numbering =
            Numbering { partition: computations.reserve(), group: computations.reserve() };
        let plan_call = |call: &'x WindowCall| PlannedCall {
            call,
            operands: computations.add_call(call.filter.first(), &call.arguments),
            bounds: [0, 1].map(|side| Bound {
                edge: call.bounds[side].0,
                unit: call.unit,
                is_end: side == 1,
                operands: computations.add(&call.bounds[side].1),
                direction: window.directions.first().copied().unwrap_or_default(),
                group_slot: numbering.group,
                is_strict: self.namespace.settings.is_strict(),
            }),
        };
        let calls = window.calls.iter().map(plan_call).collect();
        let passed = outputs.iter().copied().filter(|slot| inputs.binary_search(slot).is_ok());
        let kept = passed.chain(numbering.partition..computations.end()).collect();
        Layout { partition_keys, order_keys, numbering, calls, kept, outputs }
    }

    pub(super) async fn window(
        &self,
        operator: &Operator,
        input: &Operator,
        window: &Window,
    ) -> Result<()> {
        let mut computations = Computations::new(self);
        let layout = self.layout((&input.outputs, &operator.outputs), window, &mut computations);
        let mut input = Computed::new(self, self.open(input, Demand::ALL), computations);
        let mut partitions = Boundaries::new(layout.partition_keys.clone());
        let mut groups = Boundaries::new(layout.partition_keys.start..layout.order_keys.end);
        let (mut waiting, mut partition, mut group) = (self.spool(layout.kept.clone()), 0, 0);
        let end = loop {
            let mut batch = match input.next().await {
                Ok(Some(batch)) => batch,
                end => break end.map(drop),
            };
            let (begins, begins_group) = (partitions.find(&batch), groups.find(&batch));
            batch.set(layout.numbering.partition, running_count(&mut partition, &begins).into());
            batch.set(layout.numbering.group, running_count(&mut group, &begins_group).into());
            batch = batch.keep(&layout.kept);
            if let Some(last_start) = begins.iter().rposition(|begins_partition| *begins_partition)
            {
                let mut complete = mem::replace(&mut waiting, self.spool(layout.kept.clone()));
                complete.push(batch.slice(0..last_start)).await?;
                self.emit_partitions(&layout, complete).await?;
                batch = batch.slice(last_start..batch.len());
            }
            waiting.push(batch).await?;
        };
        if end.is_ok() || input.failed_row().is_some_and(|row| partitions.begins_group(row)) {
            self.emit_partitions(&layout, waiting).await?;
        }
        end
    }

    async fn emit_partitions(&self, layout: &Layout<'_>, mut rows: Spool) -> Result<()> {
        rows.close().await?;
        let mut places = Places::new(&rows, layout.numbering);
        let mut calls =
            Vec::from_iter(layout.calls.iter().map(|own| CallValues::new(self, own, &rows)));
        let (mut cursor, mut next_row) = (SpoolCursor::new(&rows), 0);
        while next_row < rows.len() {
            let (batch, first) = cursor.seek(next_row).await?;
            let (mut results, mut end) = (vec![Vector::default(); calls.len()], first);
            let computed: Result<()> = async {
                while end < batch.len()
                    && results.iter().map(Vector::memory_bytes).sum::<usize>() < MAX_BATCH_BYTES
                {
                    let place = places.advance(next_row, batch, end).await?;
                    for (call, values) in calls.iter_mut().zip(&mut results) {
                        values.push(call.value(place, batch, end).await?);
                    }
                    (next_row, end) = (next_row + 1, end + 1);
                    spend(ROW_WORK).await;
                }
                Ok(())
            }
            .await;
            // After an error, some calls have a value for the row that has failed.
            let mut batch = batch.slice(first..end).keep(layout.outputs);
            for (planned, values) in layout.calls.iter().zip(results) {
                let values = match computed {
                    Ok(()) => values,
                    Err(_) => values.take(&Vec::from_iter(0..batch.len() as u32)),
                };
                batch.set(planned.call.slot, values.into());
            }
            self.emit(batch.keep(layout.outputs)).await;
            computed?;
        }
        Ok(())
    }
}
