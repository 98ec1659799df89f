//! Rows in memory, by their keys.

use std::rc::Rc;

use hashbrown::HashMap;
use palisade_sql_values::{error::Result, types::Row};

use super::memory::Memory;

/// Rows in the order of their arrival, and their positions by their keys.
#[derive(Default)]
pub(super) struct HashTable {
    pub(super) rows: Vec<Row>,
    pub(super) positions: HashMap<Row, Vec<usize>>,
}

impl HashTable {
    /// A row without a key matches no other.
    pub(super) fn insert(
        &mut self,
        key: Option<Row>,
        row: Row,
        memory: &mut Memory<'_>,
    ) -> Result<()> {
        if let Some(key) = key {
            match self.positions.get_mut(&key) {
                Some(positions) => positions.push(self.rows.len()),
                None => _ = self.positions.insert(memory.hold(key)?, vec![self.rows.len()]),
            }
        }
        self.rows.push(memory.hold(row)?);
        Ok(())
    }

    pub(super) fn matches(&self, key: Option<&Row>) -> &[usize] {
        key.and_then(|key| self.positions.get(key)).map_or(&[], Vec::as_slice)
    }
}

/// The rows of a [`HashLookup`](palisade_sql_plan::physical::HashLookup).
#[derive(Clone)]
pub(super) enum Kept {
    /// It has run once, without keeping them.
    NotYet,
    Table(Rc<HashTable>),
    /// They are too large, or one has raised an error.
    Never,
}
