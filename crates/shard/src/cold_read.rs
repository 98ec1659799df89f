//! Reads without a turn whose rows are only in SSTables. The caller's thread reads the file.

use std::ops::Range;

use bytes::Bytes;
use palisade_storage::{ColdKey, FoundValue, LoadedRows};
use palisade_wire::{Basis, Outcome};

/// The answer to a read without a turn.
#[derive(Debug)]
pub enum ReadNow<C> {
    /// The answer.
    Done(Outcome),
    /// Rows must be read from tables first.
    Cold(Box<C>),
}

/// Reads a row from the SSTables of a range.
#[derive(Debug)]
pub struct ColdRow {
    pub(crate) key: ColdKey,
    pub(crate) basis: Basis,
}

impl ColdRow {
    /// Returns the answer, like [`ColdKey::carry_out`]. After `None`, a request for the key finds
    /// the cause.
    pub fn carry_out(
        self,
        read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Option<(Outcome, LoadedRows)> {
        let (FoundValue { version_ts, value }, rows) = self.key.carry_out(read)?;
        Some((Outcome::Value { basis: self.basis, version_ts, value }, rows))
    }
}
