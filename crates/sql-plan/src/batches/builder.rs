//! Collects rows in a batch.

use std::mem;

use palisade_sql_values::{
    types::Value,
    vectors::{Column, Vector},
};

use super::batch::{Batch, MAX_BATCH_BYTES};
use crate::expr::Slot;

/// A growing batch. It keeps its first part as it is, so that a lone row needs no vectors.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    /// `Some` until a second part arrives.
    first: Option<Batch>,
    vectors: Vec<Vector>,
    rows: usize,
}

/// All calls for one batch take the same slots, which ascend.
impl BatchBuilder {
    /// Returns the number of its rows.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Returns true if it has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Returns about how much memory it takes.
    pub fn memory_bytes(&self) -> usize {
        match &self.first {
            Some(first) => first.memory_bytes(),
            None => self.vectors.iter().map(Vector::memory_bytes).sum(),
        }
    }

    /// Returns true if it has so many rows, or the size of a batch.
    pub fn is_full(&self, max_rows: usize) -> bool {
        self.rows >= max_rows || self.memory_bytes() >= MAX_BATCH_BYTES
    }

    /// Adds a row.
    pub fn push_row(&mut self, slots: &[Slot], values: impl IntoIterator<Item = Value>) {
        if self.is_empty() {
            self.first = Some(Batch::of_row(slots, values));
        } else {
            self.vectors(slots).iter_mut().zip(values).for_each(|(own, value)| own.push(value));
        }
        self.rows += 1;
    }

    /// Adds all rows of a batch that has these slots.
    pub fn push(&mut self, slots: &[Slot], batch: Batch) {
        if self.is_empty() && !batch.is_empty() {
            self.rows = batch.len();
            self.first = Some(batch.keep(slots));
        } else {
            self.push_rows(slots, &batch, &(0..batch.len()));
        }
    }

    /// Adds some rows of a batch that has these slots. Each column takes a copy of the iterator.
    pub fn push_rows(
        &mut self,
        slots: &[Slot],
        batch: &Batch,
        rows: &(impl ExactSizeIterator<Item = usize> + Clone),
    ) {
        self.rows += rows.len();
        for (vector, slot) in self.vectors(slots).iter_mut().zip(slots) {
            batch.column(*slot).append_to(vector, rows.clone());
        }
    }

    fn vectors(&mut self, slots: &[Slot]) -> &mut [Vector] {
        self.vectors.resize_with(slots.len(), Vector::default);
        if let Some(first) = self.first.take() {
            let append = |(vector, column): (_, &Column)| column.append_to(vector, 0..first.len());
            self.vectors.iter_mut().zip(first.columns()).for_each(append);
        }
        &mut self.vectors
    }

    /// Returns its rows, and is empty afterwards.
    pub fn take(&mut self, slots: &[Slot]) -> Batch {
        let Self { first, mut vectors, rows } = mem::take(self);
        first.unwrap_or_else(|| {
            vectors.resize_with(slots.len(), Vector::default);
            Batch::of_vectors(rows, slots, vectors)
        })
    }
}
