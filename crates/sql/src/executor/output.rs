//! Collects the results of an operator that finds them row by row.

use std::mem;

use palisade_sql_plan::{
    batches::{Batch, BatchBuilder, MAX_BATCH_ROWS},
    expr::Slot,
    physical::Operator,
};
use palisade_sql_values::{error::Result, vectors::Column};

use super::execution::{Demand, Execution};

/// The sizes of an operator's batches. The first has the rows that its reader probably takes.
#[derive(Clone, Copy)]
pub(super) struct BatchSize {
    rows: usize,
    max_rows: usize,
}

impl BatchSize {
    const SINGLE_ROWS: Self = Self { rows: 1, max_rows: 1 };

    pub(super) fn new(demand: Demand) -> Self {
        Self { rows: demand.rows.clamp(1, MAX_BATCH_ROWS), max_rows: MAX_BATCH_ROWS }
    }

    /// Returns the size of the next batch. The one after it is larger.
    pub(super) fn next(&mut self) -> usize {
        let grown = (4 * self.rows).min(self.max_rows);
        mem::replace(&mut self.rows, grown)
    }
}

/// The rows that an operator has not emitted yet.
pub(super) struct Output<'x, 'plan> {
    execution: &'x Execution<'plan>,
    slots: &'x [Slot],
    builder: BatchBuilder,
    size: BatchSize,
}

impl<'plan> Execution<'plan> {
    /// Returns the output of an operator whose rows can be found early without any harm.
    pub(super) fn output<'x>(
        &'x self,
        operator: &'x Operator,
        demand: Demand,
    ) -> Output<'x, 'plan> {
        let (builder, size) = (BatchBuilder::default(), BatchSize::new(demand));
        Output { execution: self, slots: &operator.outputs, builder, size }
    }

    /// Returns the output of an operator whose rows may take locks or call volatile functions. It
    /// finds a row early only if its reader takes all rows, and no call could show that.
    pub(super) fn careful_output<'x>(
        &'x self,
        operator: &'x Operator,
        demand: Demand,
    ) -> Output<'x, 'plan> {
        let output = self.output(operator, demand);
        let may_run_ahead = demand.rows == usize::MAX && !self.plan.logical.is_volatile;
        if may_run_ahead { output } else { Output { size: BatchSize::SINGLE_ROWS, ..output } }
    }
}

impl Output<'_, '_> {
    /// Adds the rows of a batch. They get the present values of some slots of the statement, and
    /// NULL for all other outputs that they lack.
    pub(super) fn add(&mut self, mut batch: Batch, from_slots: &[Slot]) {
        let all = self.execution.slots.borrow();
        for &slot in self.slots {
            if batch.get(slot).is_none() {
                let is_known = from_slots.binary_search(&slot).is_ok();
                batch.set(slot, Column::Constant(is_known.then(|| all[slot].clone()).into()));
            }
        }
        self.builder.push(self.slots, batch);
    }

    pub(super) fn is_full(&self) -> bool {
        self.builder.is_full(self.size.rows)
    }

    /// Moves a row out of the slots of the statement, and emits the batch once it is full.
    pub(super) async fn push_row(&mut self) {
        let take = |slot: &Slot| mem::take(&mut self.execution.slots.borrow_mut()[*slot]);
        self.builder.push_row(self.slots, self.slots.iter().map(take));
        if self.is_full() {
            self.flush().await;
        }
    }

    pub(super) async fn flush(&mut self) {
        if !self.builder.is_empty() {
            self.size.next();
            self.execution.emit(self.builder.take(self.slots)).await;
        }
    }

    /// Emits the last rows, also those before an error. Returns the result of the operator.
    pub(super) async fn finish(&mut self, result: Result<()>) -> Result<()> {
        self.flush().await;
        result
    }
}
