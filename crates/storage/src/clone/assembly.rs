//! Builds the data of a child from complete clones, in steps.
//!
//! One clone brings its manifest and its history along. Those of several clones are rewritten. The
//! writes of all clones then fill one memtable.

use std::{cmp::Reverse, mem, ops::RangeInclusive, sync::Arc};

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{Span, WireError};

use super::{error::CloneError, incoming::CloneWrites, rewrite::Rewrite};
use crate::{
    compaction::KEY_BYTES,
    config::EngineConfig,
    disk::{Disk, Ticket},
    history::{History, HistoryUnion, Readers},
    manifest::Manifest,
    memtable::{LiveData, Memtable, RecentWrite, WriteRef},
    record::{StoredData, has_room_for_tables},
    sst::Damaged,
};

/// Adding a write to the memtable takes about as long as copying this many bytes, and its own.
const WRITE_BYTES: usize = 3 * KEY_BYTES;

/// The data of a child, and the work that is left in the order of the fields.
#[derive(Debug)]
pub(super) struct Assembly {
    rows: Option<Rewrite>,
    /// The bases, the oldest first, and the segments of a history that is rewritten.
    history: Option<(Vec<Rewrite>, HistoryUnion)>,
    writes: Vec<CloneWrites>,
    data: StoredData,
    watermark_ts: Timestamp,
    last_ts: Timestamp,
    live: LiveData,
    /// The disk's first this many writes include the SSTables of the clones, and all of `data`.
    input_writes: u64,
    output_writes: u64,
    config: EngineConfig,
    ticket: Ticket,
}

impl Assembly {
    /// Begins with clones in the order of their keys, which must be exactly those of `bounds`.
    pub(super) fn new(
        clones: Vec<(StoredData, CloneWrites)>,
        bounds: &Span,
        config: EngineConfig,
        ticket: Ticket,
        disk: &Disk,
    ) -> Result<Self, CloneError> {
        let heads = clones.iter().map(|(_, writes)| &writes.head);
        let begins = heads.clone().map(|it| Some(&it.bounds.begin)).chain([bounds.end.as_ref()]);
        let ends = heads.clone().map(|it| it.bounds.end.as_ref());
        if !begins.eq([Some(&bounds.begin)].into_iter().chain(ends)) {
            return Err(CloneError::Invalid("its keys are not those of the new range"));
        }
        let is_merge = clones.len() > 1;
        let mut assembly = Self {
            rows: is_merge
                .then(|| Rewrite::new(clones.iter().map(rows_of).collect(), config.format)),
            history: is_merge.then(|| merged_history(&clones, config)).flatten(),
            writes: Vec::new(),
            data: StoredData::default(),
            watermark_ts: heads.clone().map(|it| it.watermark_ts).max().unwrap_or_default(),
            last_ts: heads.clone().map(|it| it.last_ts).max().unwrap_or_default(),
            live: heads.map(|it| it.live).fold(LiveData::default(), LiveData::with),
            input_writes: disk.last_write(),
            output_writes: 0,
            config,
            ticket,
        };
        for (data, writes) in clones {
            assembly.writes.push(writes);
            if !is_merge {
                assembly.set_manifest(data.manifest);
                assembly.data.history = data.history;
            }
        }
        Ok(assembly)
    }

    /// Continues while work is left. Returns the data once its SSTables are durable. `readers`
    /// counts the writes that the memtable keeps for them.
    pub(super) fn advance(
        &mut self,
        readers: &mut Readers,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Result<Option<StoredData>, CloneError> {
        if !disk.is_durable(self.input_writes) {
            return Ok(None);
        }
        while !self.writes.is_empty() && work.is_left() {
            let max_bytes = (work.left_bytes() as usize).min(self.config.format.table_bytes);
            let Some(cost) = self.step(max_bytes, readers, disk)? else { break };
            work.keys(0, cost);
            self.output_writes = disk.last_write();
        }
        Ok((self.writes.is_empty() && disk.is_durable(self.output_writes)).then(|| self.finish()))
    }

    /// Returns the cost in bytes that are copied, or `None` if the step waits for the disk.
    fn step(
        &mut self,
        max_bytes: usize,
        readers: &mut Readers,
        disk: &mut Disk,
    ) -> Result<Option<usize>, CloneError> {
        let (ticket, format) = (self.ticket, self.config.format);
        if let Some(rewrite) = self.unfinished_rewrite() {
            let has_room = has_room_for_tables(rewrite.max_value_bytes(), format, disk)?;
            return if has_room { rewrite.advance(max_bytes, ticket, disk) } else { Ok(None) };
        }
        if let Some(manifest) = self.rows.take().as_ref().and_then(Rewrite::output) {
            self.set_manifest(manifest.clone());
        }
        Ok(match self.history.as_mut().map(|(_, union)| union) {
            Some(union) if union.has_full_segment() => {
                let has_room = has_room_for_tables(union.max_segment_bytes(), format, disk)?;
                has_room.then(|| union.write(max_bytes, disk)).transpose()?
            }
            Some(union) if union.has_input() => union.copy_next(ticket, disk)?,
            _ => Some(self.apply_write(readers)?),
        })
    }

    /// Sets the SSTables of the rows, before the first write is applied.
    fn set_manifest(&mut self, manifest: Manifest) {
        if !manifest.is_empty() {
            (self.data.manifest, *self.data.memtable) = (manifest, Memtable::in_tables(self.live));
        }
    }

    fn unfinished_rewrite(&mut self) -> Option<&mut Rewrite> {
        let bases = self.history.iter_mut().flat_map(|(bases, _)| bases);
        self.rows.iter_mut().chain(bases).find(|rewrite| rewrite.output().is_none())
    }

    /// Adds the next write to the memtable, and returns the cost.
    fn apply_write(&mut self, readers: &mut Readers) -> Result<usize, WireError> {
        let clone = self.writes.last_mut().expect("writes are left");
        let Some(write) = clone.take()? else {
            self.writes.pop();
            return Ok(0);
        };
        let write = RecentWrite::from(&write);
        self.data.memtable.inherit(write, clone.head.watermark_ts);
        let write = WriteRef::from(write);
        if let Some((_, union)) = self.history.as_mut().filter(|_| !clone.are_in_history) {
            union.add(write);
        }
        if write.ts > self.watermark_ts {
            readers.count(write);
        }
        Ok(WRITE_BYTES + write.bytes())
    }

    /// Takes in a part that was read, or `None` if the disk can't read it.
    pub(super) fn read(&mut self, table: u32, read: Option<Bytes>) -> Result<(), Damaged> {
        match self.unfinished_rewrite() {
            Some(rewrite) => rewrite.read(table, read),
            None => self.history.as_mut().expect("it has requested the part").1.read(read),
        }
    }

    fn finish(&mut self) -> StoredData {
        let mut data = mem::take(&mut self.data);
        data.memtable.end_inheritance(self.watermark_ts, self.last_ts, self.live);
        if let Some((bases, union)) = self.history.take() {
            let rows = bases.iter().map(|base| base.output().expect("it was rewritten").clone());
            *data.history = History::from_union(union, rows);
        }
        if self.config.history_us == 0 {
            data.history.make_volatile();
        }
        data
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let buffered_bytes: u64 = self.writes.iter().map(CloneWrites::memory_bytes).sum();
        buffered_bytes + self.data.memtable.memory_bytes()
    }

    pub(super) fn into_memtable(self) -> Memtable {
        *self.data.memtable
    }
}

fn rows_of((data, writes): &(StoredData, CloneWrites)) -> (Arc<Manifest>, Span) {
    (Arc::new(data.manifest.clone()), writes.head.bounds.clone())
}

/// Plans a history from the first timestamp that all clones serve, unless none of them has one. The
/// manifest and the writes of a clone without a history become its base and its segments.
fn merged_history(
    clones: &[(StoredData, CloneWrites)],
    config: EngineConfig,
) -> Option<(Vec<Rewrite>, HistoryUnion)> {
    if !clones.iter().any(|(_, writes)| writes.are_in_history) {
        return None;
    }
    let first_ts = clones.iter().map(first_ts_of).max()?;
    let pinned = merged_pin(clones).filter(|pinned| *pinned.start() < first_ts);
    let mut union = HistoryUnion::new(first_ts, pinned, config);
    clones.iter().for_each(|(data, it)| data.history.add_to(&mut union, &it.head.bounds));
    let rewrite = |at_ts| {
        let bases = clones.iter().map(|clone| {
            let (rows, bounds) = rows_of(clone);
            (clone.0.history.base_rows(at_ts).unwrap_or(rows), bounds)
        });
        Rewrite::new(bases.collect(), config.format)
    };
    Some((union.bases().map(|(at_ts, _)| rewrite(at_ts)).collect(), union))
}

/// Returns the timestamp from which on a clone has all versions.
fn first_ts_of((data, writes): &(StoredData, CloneWrites)) -> Timestamp {
    data.history_ts().unwrap_or(writes.head.watermark_ts)
}

/// Returns the timestamps of a pin that all clones serve, by a pin of their own or otherwise. Of
/// several pins, it prefers the latest: only a backup is pinned in place of an older reader.
fn merged_pin(clones: &[(StoredData, CloneWrites)]) -> Option<RangeInclusive<Timestamp>> {
    let served_by = |wanted: RangeInclusive<Timestamp>, clone: &(StoredData, CloneWrites)| {
        let served =
            [first_ts_of(clone)..=Timestamp::MAX].into_iter().chain(clone.0.history.pinned());
        let common = served.map(|it| *it.start().max(wanted.start())..=*it.end().min(wanted.end()));
        common.filter(|it| !it.is_empty()).max_by_key(|it| (*it.end(), Reverse(*it.start())))
    };
    let pins = clones.iter().filter_map(|(data, _)| data.history.pinned());
    pins.filter_map(|pin| clones.iter().try_fold(pin, served_by)).max_by_key(|pin| *pin.end())
}
