//! Fetches that the thread of a reader carries out.
//!
//! The thread that wants the rows reads them from the file itself, while others use the engine. The
//! SSTables do not change, and their slots are not written again as long as this read holds them.
//!
//! For a key, the row from the SSTable is the answer: the state of when the read began. A page of a
//! scan is tried again with the rows, because it has changes of the memtable too.

use std::ops::Range;

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    answer::FoundValue,
    fetch::{Fetch, Fetched},
    fetched_rows::FetchedRows,
};

/// While the memory for rows is full, one of this many reads keeps the rows there that it has read
/// from SSTables. So rows that are read often get there, and those that are read once rarely
/// replace others.
pub const KEPT_READS: u64 = 8;

/// Reads a row from the SSTables of an engine.
#[derive(Debug)]
pub struct ColdKey {
    pub(crate) fetch: Fetch,
    /// The timestamp of the answer if no SSTable has the key.
    pub(crate) absent_ts: Timestamp,
}

/// Reads the next rows of a scan from the SSTables of an engine.
#[derive(Debug)]
pub struct ColdSpan {
    pub(crate) fetch: Fetch,
}

impl ColdKey {
    /// Reads the row. `read` returns a part of a slot, given in bytes. Returns the answer, and the
    /// row to be kept in memory. Returns `None` if `read` does, or if the SSTable is damaged.
    pub fn carry_out(
        mut self,
        read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Option<(FoundValue, FetchedRows)> {
        let fetched = self.fetch.carry_out(read).ok()?;
        let Fetched::Key { row, .. } = &fetched else { unreachable!("a key was wanted") };
        let (version_ts, value) = row.clone().unzip();
        let found = FoundValue { version_ts: version_ts.unwrap_or(self.absent_ts), value };
        Some((found, FetchedRows::new(fetched, self.fetch.into_tables())))
    }
}

impl ColdSpan {
    /// Reads the rows, and adds them to `rows`. Otherwise like [`ColdKey::carry_out`].
    pub fn carry_out(
        mut self,
        read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
        rows: &mut FetchedRows,
    ) -> Option<()> {
        let fetched = self.fetch.carry_out(read).ok()?;
        rows.append(FetchedRows::new(fetched, self.fetch.into_tables()));
        Some(())
    }
}
