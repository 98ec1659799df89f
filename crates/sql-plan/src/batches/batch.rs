//! Some rows, as their columns.

use std::{iter, ops::Range};

use palisade_sql_values::{
    types::Value,
    vectors::{Column, Vector},
};

use crate::expr::Slot;

/// The rows of a batch, at most.
pub const MAX_BATCH_ROWS: usize = 1024;

/// An operator adds no further row to a batch of this size.
pub const MAX_BATCH_BYTES: usize = 1 << 20;

/// The values of some slots in some rows. A clone shares them.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    rows: usize,
    /// Their slots ascend.
    columns: Vec<SlotColumn>,
}

#[derive(Clone, Debug)]
struct SlotColumn {
    slot: Slot,
    column: Column,
}

impl Batch {
    /// Returns so many rows with a column for each slot. The slots must ascend.
    pub fn new(rows: usize, slots: &[Slot], columns: impl IntoIterator<Item = Column>) -> Self {
        debug_assert!(slots.is_sorted(), "the slots ascend");
        let mut all = Vec::with_capacity(slots.len());
        all.extend(slots.iter().zip(columns).map(|(&slot, column)| SlotColumn { slot, column }));
        Self { rows, columns: all }
    }

    /// Returns one row.
    pub fn of_row(slots: &[Slot], values: impl IntoIterator<Item = Value>) -> Self {
        Self::new(1, slots, values.into_iter().map(Column::Constant))
    }

    /// Returns so many rows with a vector for each slot.
    pub fn of_vectors(rows: usize, slots: &[Slot], vectors: Vec<Vector>) -> Self {
        Self::new(rows, slots, vectors.into_iter().map(Column::from))
    }

    /// Returns the number of its rows.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Returns true if it has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Returns about how much memory it takes, or would take if its rows shared no values.
    pub fn memory_bytes(&self) -> usize {
        let bytes_of = |column: &Column| match column {
            Column::Constant(value) => self.rows * value.memory_bytes(),
            Column::Vector(vector) => vector.memory_bytes(),
        };
        self.columns().map(|column| size_of::<SlotColumn>() + bytes_of(column)).sum()
    }

    /// Returns true if it has several rows, and far more than [`MAX_BATCH_BYTES`].
    #[inline]
    pub fn is_oversized(&self) -> bool {
        self.rows > 1 && self.memory_bytes() > 2 * MAX_BATCH_BYTES
    }

    /// Returns its rows in batches of at most `max_rows`, none of which is oversized.
    pub fn pieces(&self, max_rows: usize) -> impl Iterator<Item = Self> {
        let usual_rows = self.rows * MAX_BATCH_BYTES / self.memory_bytes().max(1);
        let (max_rows, mut first) = (usual_rows.clamp(1, max_rows), 0);
        iter::from_fn(move || {
            let mut piece = self.slice(first..self.rows.min(first + max_rows));
            while piece.is_oversized() {
                piece = piece.slice(0..piece.rows / 2);
            }
            first += piece.rows;
            (!piece.is_empty()).then_some(piece)
        })
    }

    fn position(&self, slot: Slot) -> Result<usize, usize> {
        self.columns.binary_search_by_key(&slot, |own| own.slot)
    }

    /// Returns the column of a slot, if it has one.
    pub fn get(&self, slot: Slot) -> Option<&Column> {
        Some(&self.columns[self.position(slot).ok()?].column)
    }

    /// Returns the column of a slot.
    ///
    /// # Panics
    ///
    /// If it has none.
    pub fn column(&self, slot: Slot) -> &Column {
        self.get(slot).expect("the batch has the slot")
    }

    /// Like [`Batch::column`], for several slots.
    pub fn columns_of(&self, slots: impl IntoIterator<Item = Slot>) -> Vec<&Column> {
        slots.into_iter().map(|slot| self.column(slot)).collect()
    }

    /// Returns all columns, in the order of their slots.
    pub fn columns(&self) -> impl ExactSizeIterator<Item = &Column> {
        self.columns.iter().map(|own| &own.column)
    }

    /// Adds a column, or replaces one.
    pub fn set(&mut self, slot: Slot, column: Column) {
        match self.position(slot) {
            Ok(position) => self.columns[position].column = column,
            Err(position) => self.columns.insert(position, SlotColumn { slot, column }),
        }
    }

    /// Drops the columns of all other slots. These must ascend.
    pub fn keep(mut self, slots: &[Slot]) -> Self {
        self.columns.retain(|own| slots.binary_search(&own.slot).is_ok());
        self
    }

    /// Adds a column of NULLs for each of some slots that has none.
    pub fn with_nulls(mut self, slots: &[Slot]) -> Self {
        for &slot in slots {
            if self.get(slot).is_none() {
                self.set(slot, Column::Constant(Value::Null));
            }
        }
        self
    }

    /// Returns some rows, in the order of the list, with its columns among those of some slots.
    pub fn take(&self, rows: &[u32], slots: &[Slot]) -> Self {
        let take = |&slot| Some(SlotColumn { slot, column: self.get(slot)?.take(rows) });
        Self { rows: rows.len(), columns: slots.iter().filter_map(take).collect() }
    }

    /// Returns some adjacent rows.
    pub fn slice(&self, rows: Range<usize>) -> Self {
        if rows.len() == self.rows {
            return self.clone();
        }
        let rows = Vec::from_iter(rows.start as u32..rows.end as u32);
        let take = |own: &SlotColumn| SlotColumn { slot: own.slot, column: own.column.take(&rows) };
        Self { rows: rows.len(), columns: self.columns.iter().map(take).collect() }
    }

    /// Copies one row to the slots of its statement. Columns beyond those are left out.
    pub fn load(&self, row: usize, slots: &mut [Value]) {
        for SlotColumn { slot, column } in &self.columns {
            let Some(place) = slots.get_mut(*slot) else { break };
            *place = column.value(row);
        }
    }
}
