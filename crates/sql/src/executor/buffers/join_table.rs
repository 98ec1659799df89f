//! The rows of one side of a join, by their keys.
//!
//! ```text
//! keys   a  b  a  a        the rows of a key form a chain, in the order of their arrival
//! first  a: 0   b: 1
//! next   2  –  3  –
//! ```

use palisade_sql_plan::{
    batches::{Batch, BatchBuilder},
    expr::Slot,
};
use palisade_sql_values::vectors::{Column, NO_ROW};

use super::key_table::KeyTable;

#[derive(Debug, Default)]
pub(crate) struct JoinTableBuilder {
    table: JoinTable,
    rows: BatchBuilder,
    /// The last row of each key.
    last: Vec<u32>,
}

#[derive(Debug, Default)]
pub(crate) struct JoinTable {
    keys: KeyTable,
    rows: Batch,
    first: Vec<u32>,
    next: Vec<u32>,
}

impl JoinTableBuilder {
    /// The memory for a row beside its values, if it has a key of its own.
    pub(crate) const ROW_BYTES: usize = KeyTable::ENTRY_BYTES + 3 * size_of::<u32>();

    pub(crate) fn memory_bytes(&self) -> usize {
        let JoinTable { keys, first, next, .. } = &self.table;
        let links = first.len() + self.last.len() + next.len();
        keys.memory_bytes() + self.rows.memory_bytes() + links * size_of::<u32>()
    }

    /// Adds the values of some slots in each row, under the row's key.
    pub(crate) fn push(&mut self, batch: &Batch, keys: &[&Column], slots: &[Slot]) {
        let JoinTable { keys: known, first, next, .. } = &mut self.table;
        for number in known.insert(keys, batch.len()) {
            let row = next.len() as u32;
            next.push(NO_ROW);
            match self.last.get_mut(number as usize) {
                Some(last) => next[std::mem::replace(last, row) as usize] = row,
                None => {
                    first.push(row);
                    self.last.push(row);
                }
            }
        }
        self.rows.push_rows(slots, batch, &(0..batch.len()));
    }

    pub(crate) fn finish(mut self, slots: &[Slot]) -> JoinTable {
        JoinTable { rows: self.rows.take(slots), ..self.table }
    }
}

impl JoinTable {
    /// Returns all rows, in the order of their arrival.
    pub(crate) fn rows(&self) -> &Batch {
        &self.rows
    }

    /// Returns the chain of each key. A key that is not known, or that has a NULL, has none.
    pub(crate) fn find(&self, keys: &[&Column], rows: usize) -> Vec<u32> {
        let mut chains = self.keys.find(keys, rows);
        for key in keys.iter().filter(|key| key.may_have_nulls()) {
            (0..rows).filter(|row| key.is_null(*row)).for_each(|row| chains[row] = NO_ROW);
        }
        chains
    }

    /// Returns the first row of a chain, or [`NO_ROW`].
    #[inline]
    pub(crate) fn first(&self, chain: u32) -> u32 {
        self.first.get(chain as usize).copied().unwrap_or(NO_ROW)
    }

    /// Returns the next row with the same key, or [`NO_ROW`].
    #[inline]
    pub(crate) fn next(&self, row: u32) -> u32 {
        self.next[row as usize]
    }

    /// Takes the marked rows out of a chain, as far as they follow a row or lie at its start.
    pub(crate) fn unlink(&mut self, chain: u32, after: Option<u32>, is_marked: &[bool]) {
        let mut row = after.map_or(self.first(chain), |after| self.next(after));
        while row != NO_ROW && is_marked[row as usize] {
            row = self.next(row);
        }
        match after {
            Some(after) => self.next[after as usize] = row,
            None if chain != NO_ROW => self.first[chain as usize] = row,
            None => {}
        }
    }
}
