//! Counts the memory of a statement against its limits.

use std::{cell::Cell, mem, rc::Rc};

use palisade_sql_values::{
    error::Result,
    limits::{MAX_MEMORY_BYTES, check_memory},
    memory::has_spare_room,
    types::{Row, row_bytes},
};

/// Beyond this total, operators spill, so that the parts of a statement that can't have room.
const CROWDED_BYTES: usize = MAX_MEMORY_BYTES / 2;

/// An operator with less than this gains too little by spilling for the sake of others.
const MIN_SHARE_BYTES: usize = 1 << 20;

/// A share of the statement's memory, until it is dropped.
#[derive(Debug)]
pub(crate) struct Memory {
    total_bytes: Rc<Cell<usize>>,
    own_bytes: usize,
    /// The setting `palisade.work_mem`.
    limit_bytes: usize,
}

impl Memory {
    pub(crate) fn new(total_bytes: Rc<Cell<usize>>, limit_bytes: usize) -> Self {
        Self { total_bytes, own_bytes: 0, limit_bytes }
    }

    /// Returns an empty share of the same statement.
    pub(crate) fn new_share(&self) -> Self {
        Self::new(self.total_bytes.clone(), self.limit_bytes)
    }

    pub(crate) fn own_bytes(&self) -> usize {
        self.own_bytes
    }

    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    /// Returns the memory of the whole statement.
    pub(crate) fn total_bytes(&self) -> usize {
        self.total_bytes.get()
    }

    fn set(&mut self, bytes: usize) {
        self.total_bytes.update(|total| total - self.own_bytes + bytes);
        self.own_bytes = bytes;
    }

    /// Counts values that can't spill. Fails at the limit of the statement or of the node.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<()> {
        self.set(self.own_bytes + bytes);
        check_memory(self.total_bytes(), bytes)
    }

    /// Like [`Memory::grow`], with the new size of the share.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<()> {
        self.grow(bytes.saturating_sub(self.own_bytes))
    }

    pub(crate) fn hold(&mut self, row: Row) -> Result<Row> {
        self.grow(row_bytes(&row)).map(|()| row)
    }

    /// Sets the share of an operator that can spill. Returns false if it must do so.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> bool {
        let more_bytes = bytes.saturating_sub(self.own_bytes);
        self.set(bytes);
        let is_crowded = bytes > MIN_SHARE_BYTES && self.total_bytes() > CROWDED_BYTES;
        bytes <= self.limit_bytes && !is_crowded && has_spare_room(bytes, more_bytes)
    }

    /// Takes over another share.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        self.own_bytes += mem::take(&mut other.own_bytes);
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.set(0);
    }
}
