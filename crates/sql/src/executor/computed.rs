//! Adds columns with the values of expressions to the batches of an input.
//!
//! An operator keeps its operands in *scratch slots*, which lie beyond those of the statement. So
//! it handles and spills them like any other column, and evaluates no expression twice.

use std::ops::Range;

use palisade_sql_plan::{
    batches::{Batch, BatchEvaluation, MAX_BATCH_BYTES},
    expr::{Assignment, Expr, Slot},
};
use palisade_sql_values::{
    error::Result,
    types::Value,
    vectors::{Column, NO_ROW},
};

use super::{
    execution::Execution,
    streams::{Batches, Pieces},
};

/// The computed columns of several rows have at most this size.
const MAX_ADDED_BYTES: usize = 4 * MAX_BATCH_BYTES;

/// The columns that an operator needs. A later expression may read the slot of an earlier one.
pub(super) struct Computations<'x> {
    list: Vec<Computation<'x>>,
    next_slot: Slot,
}

struct Computation<'x> {
    slot: Slot,
    value: &'x Expr,
    /// With a slot, only the rows in which that is true are evaluated. The others get NULL.
    filter: Option<Slot>,
}

/// The slots of the operands of an aggregate or of a window function.
#[derive(Clone)]
pub(super) struct Operands {
    filter: Option<Slot>,
    pub(super) inputs: Range<Slot>,
}

impl Operands {
    /// Returns a test for the rows of a batch that pass the call's `FILTER`.
    pub(super) fn counts_in<'a>(&self, batch: &'a Batch) -> impl Fn(usize) -> bool + use<'a> {
        let filter = self.filter.map(|slot| batch.column(slot));
        move |row| filter.is_none_or(|truths| truths.is_true(row))
    }

    /// Replaces some values by the first `count` inputs in a row.
    pub(super) fn read(&self, batch: &Batch, row: usize, count: usize, values: &mut Vec<Value>) {
        values.clear();
        values.extend(self.inputs.clone().take(count).map(|slot| batch.column(slot).value(row)));
    }
}

impl<'x> Computations<'x> {
    pub(super) fn new(execution: &Execution<'_>) -> Self {
        Self { list: Vec::new(), next_slot: execution.plan.logical.slot_count }
    }

    pub(super) fn of_assignments(execution: &Execution<'_>, assignments: &'x [Assignment]) -> Self {
        let computation =
            |own: &'x Assignment| Computation { slot: own.slot, value: &own.value, filter: None };
        Self { list: assignments.iter().map(computation).collect(), ..Self::new(execution) }
    }

    /// Returns a scratch slot that the operator sets itself.
    pub(super) fn reserve(&mut self) -> Slot {
        self.next_slot += 1;
        self.next_slot - 1
    }

    /// Returns the slot after the last scratch slot.
    pub(super) fn end(&self) -> Slot {
        self.next_slot
    }

    /// Returns the scratch slots that get the values of some expressions.
    pub(super) fn add(&mut self, exprs: impl IntoIterator<Item = &'x Expr>) -> Range<Slot> {
        self.add_for(None, exprs)
    }

    /// Like [`Computations::add`], for the `FILTER` and the inputs of a call.
    pub(super) fn add_call(&mut self, filter: Option<&'x Expr>, inputs: &'x [Expr]) -> Operands {
        let filter = self.add(filter).next();
        Operands { filter, inputs: self.add_for(filter, inputs) }
    }

    fn add_for(
        &mut self,
        filter: Option<Slot>,
        exprs: impl IntoIterator<Item = &'x Expr>,
    ) -> Range<Slot> {
        let first = self.next_slot;
        for value in exprs {
            let slot = self.reserve();
            self.list.push(Computation { slot, value, filter });
        }
        first..self.next_slot
    }
}

/// The batches of an input, with the computed columns.
pub(super) struct Computed<'x, 'plan> {
    execution: &'x Execution<'plan>,
    pieces: Pieces<'x>,
    computations: Computations<'x>,
    /// After an error of an expression, its row with the columns before that one.
    failed_row: Option<Batch>,
}

impl<'x, 'plan> Computed<'x, 'plan> {
    pub(super) fn new(
        execution: &'x Execution<'plan>,
        input: Batches<'x>,
        computations: Computations<'x>,
    ) -> Self {
        Self { execution, pieces: Pieces::new(input), computations, failed_row: None }
    }

    /// See [`Pieces::has_rows`].
    pub(super) async fn has_rows(&mut self) -> Result<bool> {
        self.pieces.has_rows().await
    }

    pub(super) fn failed_row(&self) -> Option<&Batch> {
        self.failed_row.as_ref()
    }

    pub(super) async fn next(&mut self) -> Result<Option<Batch>> {
        while let Some(mut piece) = self.pieces.next().await? {
            if piece.len() == 1 {
                let computed = self.compute_row(&mut piece).await;
                if let Err(error) = computed {
                    self.failed_row = Some(piece);
                    return Err(error);
                }
                return Ok(Some(piece));
            }
            // A large constant is computed once, but a reader may copy it for each row.
            let max_bytes = piece.memory_bytes() + MAX_ADDED_BYTES;
            match self.compute_batch(piece.clone()).filter(|own| own.memory_bytes() <= max_bytes) {
                Some(batch) => return Ok(Some(batch)),
                None => self.pieces.split(piece),
            }
        }
        Ok(None)
    }

    async fn compute_row(&self, row: &mut Batch) -> Result<()> {
        let (execution, mut memory) = (self.execution, self.execution.memory());
        execution.load(row, 0);
        for &Computation { slot, value, filter } in &self.computations.list {
            let is_wanted = filter.is_none_or(|filter| row.column(filter).is_true(0));
            let value = if is_wanted { execution.eval(value).await? } else { Value::Null };
            memory.grow(value.memory_bytes())?;
            if let Some(place) = execution.slots.borrow_mut().get_mut(slot) {
                place.clone_from(&value);
            }
            row.set(slot, Column::Constant(value));
        }
        Ok(())
    }

    fn compute_batch(&self, mut batch: Batch) -> Option<Batch> {
        self.execution.evaluate_batch(|evaluation| {
            for &Computation { slot, value, filter } in &self.computations.list {
                let column = match filter {
                    None => evaluation.column(value, &batch, None)?,
                    Some(filter) => filtered_column(evaluation, value, &batch, filter)?,
                };
                batch.set(slot, column);
            }
            Some(batch)
        })
    }
}

fn filtered_column(
    evaluation: &mut BatchEvaluation<'_>,
    expr: &Expr,
    batch: &Batch,
    filter: Slot,
) -> Option<Column> {
    let rows = batch.column(filter).true_rows(batch.len());
    let mut places = vec![NO_ROW; batch.len()];
    (0..).zip(&rows).for_each(|(place, row)| places[*row as usize] = place);
    Some(evaluation.column(expr, batch, Some(&rows))?.take(&places))
}
