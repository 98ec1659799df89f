//! Rewrites the rows of neighbouring manifests as one run.
//!
//! Their runs can't be combined: each manifest has its own position of compaction, and may hide
//! outdated rows of its neighbour.

use std::{collections::VecDeque, sync::Arc, vec};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_wire::Span;

use super::error::CloneError;
use crate::{
    compaction::KEY_BYTES,
    disk::{Disk, Ticket},
    manifest::{Cursor, Manifest, Run},
    memtable::TableRow,
    read::{Fetch, Fetched, Step, Wanted},
    sst::{Damaged, SsTableWriter, TableFormat},
};

/// Bytes that are read of each run at once, about.
const FETCH_BYTES: u64 = 128 * 1024;

/// A rewrite in progress. It holds the rows of one fetch, and one unfinished SSTable.
#[derive(Debug)]
pub(super) struct Rewrite {
    /// The manifests in the order of their keys, each with the keys that are left to fetch.
    inputs: VecDeque<(Arc<Manifest>, Span)>,
    fetch: Option<Fetch>,
    is_reading: bool,
    rows: vec::IntoIter<TableRow>,
    writer: SsTableWriter,
    output: Option<Manifest>,
}

impl Rewrite {
    /// Begins to rewrite the rows that each manifest has in its span.
    pub(super) fn new(inputs: Vec<(Arc<Manifest>, Span)>, format: TableFormat) -> Self {
        let inputs: VecDeque<_> = inputs.into_iter().filter(|(it, _)| !it.is_empty()).collect();
        let (output, writer) =
            (inputs.is_empty().then(Manifest::default), SsTableWriter::new(format));
        Self {
            inputs,
            fetch: None,
            is_reading: false,
            rows: Vec::new().into_iter(),
            writer,
            output,
        }
    }

    /// Returns the new manifest, once all of its SSTables are being written.
    pub(super) fn output(&self) -> Option<&Manifest> {
        self.output.as_ref()
    }

    /// Returns the size of the largest value that is fetched and not written.
    pub(super) fn max_value_bytes(&self) -> usize {
        self.rows.as_slice().iter().map(|(_, _, value)| value.len()).max().unwrap_or(0)
    }

    /// Fetches or writes the next rows, about `max_bytes` bytes of them. Returns the cost in bytes
    /// that are copied, or `None` if it waits for a read.
    pub(super) fn advance(
        &mut self,
        max_bytes: usize,
        ticket: Ticket,
        disk: &mut Disk,
    ) -> Result<Option<usize>, CloneError> {
        if self.rows.len() == 0 && !self.inputs.is_empty() {
            return Ok(self.fetch_rows(ticket, disk)?);
        }
        let mut cost = 0;
        while cost < max_bytes
            && let Some((key, ts, value)) = self.rows.next()
        {
            cost += self.writer.push(&key, Some((ts, &value)), disk)? + KEY_BYTES;
        }
        if self.rows.len() == 0 && self.inputs.is_empty() {
            let run = Run::new(Cursor::default().next_round(), self.writer.finish(disk)?);
            self.output.insert(Manifest::default()).add(run);
        }
        Ok(Some(cost))
    }

    fn fetch_rows(&mut self, ticket: Ticket, disk: &mut Disk) -> Result<Option<usize>, Damaged> {
        if self.is_reading {
            return Ok(None);
        }
        let (manifest, left) = &mut self.inputs[0];
        let fetch = self.fetch.get_or_insert_with(|| {
            let Span { begin, end } = left.clone();
            let wanted = Wanted::Span { begin, end, backward: false, bytes: FETCH_BYTES };
            Fetch::new(manifest.clone(), wanted, Planted::default())
        });
        match fetch.advance()? {
            Step::Read(parts) => {
                disk.read(ticket, parts, false);
                self.is_reading = true;
                Ok(None)
            }
            Step::Done(Fetched::Span { end, rows, .. }) => {
                match end.filter(|end| left.holds(end)) {
                    Some(end) => left.begin = end,
                    None => drop(self.inputs.pop_front()),
                }
                (self.fetch, self.rows) = (None, rows.into_iter());
                Ok(Some((1 + self.rows.len()) * KEY_BYTES))
            }
            Step::Done(Fetched::Key { .. }) => unreachable!("a span was wanted"),
        }
    }

    /// Takes in a part that was read, or `None` if the disk can't read it.
    pub(super) fn read(&mut self, table: u32, read: Option<Bytes>) -> Result<(), Damaged> {
        let fetch = self.fetch.as_mut().expect("it has requested the part");
        self.is_reading = !fetch.read(table, read)?;
        Ok(())
    }
}
