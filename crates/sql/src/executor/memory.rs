//! Counts the memory of a statement against its limit.

use std::cell::Cell;

use palisade_sql_values::{
    error::Result,
    limits::check_memory,
    types::{Row, row_bytes},
};

/// A share of the statement's memory, until it is dropped.
pub(super) struct Memory<'a> {
    total: &'a Cell<usize>,
    own: usize,
}

impl<'a> Memory<'a> {
    pub(super) fn new(total: &'a Cell<usize>) -> Self {
        Self { total, own: 0 }
    }

    pub(super) fn grow(&mut self, bytes: usize) -> Result<()> {
        self.own += bytes;
        self.total.update(|it| it + bytes);
        check_memory(self.total.get(), bytes)
    }

    pub(super) fn hold(&mut self, row: Row) -> Result<Row> {
        self.grow(row_bytes(&row)).map(|()| row)
    }

    /// Keeps the share until the statement ends.
    pub(super) fn keep(mut self) {
        self.own = 0;
    }
}

impl Drop for Memory<'_> {
    fn drop(&mut self) {
        self.total.update(|it| it - self.own);
    }
}
