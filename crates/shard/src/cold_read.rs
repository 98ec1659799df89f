//! Reads without a turn whose rows are only in SSTables. The caller's thread reads the file.

use std::ops::Range;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::{ColdKey, FetchedRows, FoundValue};
use palisade_wire::{Basis, Outcome};

use crate::state::RowsAt;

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
    /// The timestamp of the read, or the latest that true time may have been.
    pub(crate) read_ts: Timestamp,
}

impl ColdRow {
    /// Returns the answer, like [`ColdKey::carry_out`]. After `None`, a request for the key finds
    /// the cause.
    pub fn carry_out(
        self,
        read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Option<(Outcome, FetchedRows)> {
        let (found, rows) = self.key.carry_out(read)?;
        Some((value_now(found, self.basis, self.read_ts)?, rows))
    }
}

/// Returns the answer with a stored row, or `None` if the latest state must wait for its deadline.
#[inline]
pub(crate) fn value_now(
    mut found: FoundValue,
    basis: Basis,
    read_ts: Timestamp,
) -> Option<Outcome> {
    let rows = RowsAt::new(read_ts);
    rows.convert_value(&mut found);
    let FoundValue { version_ts, value } = found;
    (rows.passed_ts().is_none() || basis != Basis::Latest).then_some(Outcome::Value {
        basis,
        version_ts,
        value,
    })
}
