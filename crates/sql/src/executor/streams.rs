//! The ways in which an operator reads the batches of another one.
//!
//! Invariant: a stream yields all rows before the first one that fails, and only then the error. So
//! a reader that stops early meets no error of a row that it has not wanted.

use std::{cell::RefCell, future::poll_fn, task::Poll};

use palisade_sql_plan::batches::{Batch, MAX_BATCH_ROWS};
use palisade_sql_values::{error::Result, types::Row};

use super::execution::{Execution, Generator};
use crate::slices::{ROW_WORK, VALUE_WORK, spend};

/// A reader hashes, compares or copies so many bytes in a unit of work.
const BYTES_PER_UNIT: usize = 4;

/// The batches of a generator. None is empty.
pub(super) struct Batches<'x> {
    generator: Option<Generator<'x>>,
    emitted: &'x RefCell<Option<Batch>>,
}

impl<'x> Batches<'x> {
    pub(super) fn new(execution: &'x Execution<'_>, generator: Generator<'x>) -> Self {
        Self { generator: Some(generator), emitted: &execution.emitted }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Batch>> {
        let Some(generator) = &mut self.generator else { return Ok(None) };
        let next = poll_fn(|cx| match generator.as_mut().poll(cx) {
            Poll::Pending => self.emitted.take().map_or(Poll::Pending, |own| Ok(Some(own)).into()),
            Poll::Ready(end) => Poll::Ready(end.map(|()| None)),
        })
        .await;
        match &next {
            Ok(Some(batch)) => {
                let values = batch.len() * (1 + batch.columns().len());
                spend(ROW_WORK + values * VALUE_WORK + batch.memory_bytes() / BYTES_PER_UNIT).await;
            }
            _ => self.generator = None,
        }
        next
    }
}

/// The rows of a generator, which it puts into the slots of the statement one by one.
pub(crate) struct Rows<'x> {
    batches: Batches<'x>,
    slots: &'x RefCell<Row>,
    batch: Batch,
    next_row: usize,
}

impl<'x> Rows<'x> {
    pub(super) fn new(execution: &'x Execution<'_>, batches: Batches<'x>) -> Self {
        Self { batches, slots: &execution.slots, batch: Batch::default(), next_row: 0 }
    }

    /// Returns true if the slots have the next row.
    pub(crate) async fn next(&mut self) -> Result<bool> {
        if self.next_row == self.batch.len() {
            let Some(batch) = self.batches.next().await? else { return Ok(false) };
            (self.batch, self.next_row) = (batch, 0);
        } else {
            spend(ROW_WORK).await;
        }
        self.batch.load(self.next_row, &mut self.slots.borrow_mut());
        self.next_row += 1;
        Ok(true)
    }
}

/// The rows that are evaluated together. It shrinks whenever an evaluation gives up.
#[derive(Clone, Copy)]
pub(super) struct PieceSize(usize);

impl PieceSize {
    pub(super) const FULL: Self = Self(MAX_BATCH_ROWS);
    const FACTOR: usize = 8;

    pub(super) fn rows(self) -> usize {
        self.0
    }

    /// Returns the size to try after so many rows were too many.
    pub(super) fn below(rows: usize) -> Self {
        Self((rows / Self::FACTOR).max(1))
    }

    /// Returns the size with which the next batch begins.
    pub(super) fn grown(self) -> Self {
        Self((self.0 * Self::FACTOR).min(MAX_BATCH_ROWS))
    }
}

/// The batches of a generator, in pieces for which the expressions of an operator succeed.
///
/// The reader evaluates a single row like any other expression, with its errors and its effects.
/// For several rows, it may give up, and [return](Pieces::split) the piece.
pub(super) struct Pieces<'x> {
    batches: Batches<'x>,
    /// The batch from which the present pieces stem, if it is cut.
    whole: Batch,
    next_row: usize,
    size: PieceSize,
}

impl<'x> Pieces<'x> {
    pub(super) fn new(batches: Batches<'x>) -> Self {
        Self { batches, whole: Batch::default(), next_row: 0, size: PieceSize::FULL }
    }

    /// Returns false if no row is left. It evaluates nothing.
    pub(super) async fn has_rows(&mut self) -> Result<bool> {
        if self.next_row == self.whole.len() {
            (self.whole, self.next_row) = (self.batches.next().await?.unwrap_or_default(), 0);
            self.size = self.size.grown();
        }
        Ok(!self.whole.is_empty())
    }

    pub(super) async fn next(&mut self) -> Result<Option<Batch>> {
        if !self.has_rows().await? {
            return Ok(None);
        }
        if self.next_row == 0 && self.whole.len() <= self.size.rows() {
            return Ok(Some(std::mem::take(&mut self.whole)));
        }
        spend(ROW_WORK).await;
        let rows = self.next_row..self.whole.len().min(self.next_row + self.size.rows());
        self.next_row = rows.end;
        Ok(Some(self.whole.slice(rows)))
    }

    /// Takes back the last piece. Its rows follow in smaller ones.
    pub(super) fn split(&mut self, piece: Batch) {
        assert!(piece.len() > 1, "a single row has its value or its error");
        self.size = PieceSize::below(piece.len());
        if self.whole.is_empty() {
            self.whole = piece;
        } else {
            self.next_row -= piece.len();
        }
    }
}
