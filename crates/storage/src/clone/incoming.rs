//! Receives the parts of one clone.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::WireError;

use super::{
    error::CloneError,
    part::{Head, LAST, WRITES},
};
use crate::{
    config::EngineConfig,
    disk::Disk,
    format::{Item, RecordItem, TABLE},
    memtable::{AppliedWrite, RecentWrite, WriteRef},
    record::{Import, StoredData},
};

/// A clone, as far as it has arrived.
#[derive(Debug)]
pub(super) struct IncomingClone {
    head: Option<Head>,
    writes: VecDeque<Bytes>,
    import: Import,
    has_last_part: bool,
    /// True once the owner has declared the end.
    pub(super) has_ended: bool,
}

/// The writes of a clone that are left to apply: those up to the GC watermark, then the others in
/// order.
#[derive(Debug)]
pub(super) struct CloneWrites {
    pub(super) head: Head,
    /// True if the history of the clone has these writes.
    pub(super) are_in_history: bool,
    /// No part is empty.
    parts: VecDeque<Bytes>,
    taken_ts: Timestamp,
}

impl IncomingClone {
    pub(super) fn new(config: &EngineConfig) -> Self {
        let (writes, import) = (VecDeque::new(), Import::new(config));
        Self { head: None, writes, import, has_last_part: false, has_ended: false }
    }

    /// Takes the next part. Returns false if it must wait for the disk.
    pub(super) fn add(&mut self, mut part: Bytes, disk: &mut Disk) -> Result<bool, CloneError> {
        let Some(head) = &self.head else {
            self.head = Some(Head::from_part(part)?);
            return Ok(true);
        };
        match part[..] {
            _ if self.has_last_part => {
                return Err(CloneError::Invalid("a part follows the last one"));
            }
            [LAST] => self.has_last_part = true,
            [WRITES] => {}
            [WRITES, ..] => self.writes.push_back(part.slice(1..)),
            [TABLE, ..] if !self.import.has_room(&part, disk)? => return Ok(false),
            _ => {
                while !part.is_empty() {
                    let item = RecordItem::take(&mut part)?;
                    match head.shares_tables {
                        true => self.import.add_shared(item, disk)?,
                        false => self.import.add(item, disk)?,
                    }
                }
            }
        }
        Ok(true)
    }

    /// Returns the size of the writes that have arrived.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.writes.iter().map(|part| part.len() as u64).sum()
    }

    /// Returns the manifest with the history, and the writes that the manifest lacks.
    pub(super) fn finish(self, disk: &mut Disk) -> Result<(StoredData, CloneWrites), CloneError> {
        let head = self.head.filter(|_| self.has_last_part);
        let head = head.ok_or(CloneError::Invalid("the last part is missing"))?;
        let (mut data, _) = self.import.finish(head.last_ts, disk)?;
        if let Some(until_ts) = head.pinned_ts {
            data.history.pin_first_base(until_ts);
        }
        let (are_in_history, taken_ts) = (data.history_ts().is_some(), Timestamp::ZERO);
        Ok((data, CloneWrites { head, are_in_history, parts: self.writes, taken_ts }))
    }
}

impl CloneWrites {
    /// Returns the size of the writes that are left.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.len() as u64).sum()
    }

    /// Removes the next write. It shares the memory of its part.
    pub(super) fn take(&mut self) -> Result<Option<AppliedWrite>, WireError> {
        let Some(part) = self.parts.front_mut() else { return Ok(None) };
        let Item::Write(write) = RecordItem::take(part)?.0 else {
            return Err(WireError::Invalid("an item among the writes is no write"));
        };
        self.parts.pop_front_if(|part| part.is_empty());
        let ts = write.ts().max(self.head.watermark_ts);
        let borrowed = WriteRef::from(RecentWrite::from(&write));
        let is_within = borrowed.within(&self.head.bounds) == Some(borrowed);
        if !is_within || !(self.taken_ts..=self.head.last_ts).contains(&ts) {
            return Err(WireError::Invalid("a write is out of order, or out of bounds"));
        }
        self.taken_ts = ts;
        Ok(Some(write))
    }
}
