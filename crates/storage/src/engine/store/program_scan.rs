//! Pages of a scan with a program, which reads each row where it is stored.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{
    MAX_PAGE_ROWS, RowHeader,
    program::{MAX_RUN_ROWS, PackedPage, ProgramScan, Run},
};

use super::{
    Store,
    scan::{Sink, Walked},
};
use crate::read::{FetchedRows, Miss};

/// A page with the keys of a plain page ends before rows that are only on the disk. A shorter one
/// waits for them, and then runs again.
const MIN_KEYS_BEFORE_FETCH: usize = MAX_PAGE_ROWS as usize;

struct ProgramRows<'a> {
    run: Run<'a>,
    max_rows: u32,
    at_ts: Timestamp,
}

impl Sink for ProgramRows<'_> {
    #[inline]
    fn has_room(&self) -> bool {
        self.run.scanned_rows() < self.max_rows && self.run.has_room()
    }

    fn missing_rows(&self) -> usize {
        (self.max_rows - self.run.scanned_rows()) as usize
    }

    fn bytes(&self) -> usize {
        self.run.weight()
    }

    #[inline]
    fn push(&mut self, key: &[u8], _: Timestamp, stored: &Bytes) {
        let value = match RowHeader::split(stored) {
            None => stored,
            Some((header, value)) if self.at_ts < header.deadline_ts => value,
            Some(_) => return,
        };
        self.run.add(key, value);
    }
}

impl Store {
    pub(in crate::engine) fn run_program(
        &self,
        ProgramScan { scan, program }: &ProgramScan,
        at_ts: Timestamp,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Box<PackedPage>, Miss> {
        let max_rows = scan.max_rows.clamp(1, MAX_RUN_ROWS);
        let mut sink = ProgramRows { run: Run::new(program), max_rows, at_ts };
        let Walked { keys, resume, wanted } = self.walk(scan, at_ts, fetched, &mut sink, work)?;
        match wanted.filter(|_| keys < MIN_KEYS_BEFORE_FETCH) {
            Some(wanted) => Err(Miss::Rows { wanted, short_page: None }),
            None => Ok(Box::new(sink.run.into_page(at_ts, resume))),
        }
    }
}
