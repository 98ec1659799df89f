//! The present rows of an engine: in the memtable, in SSTables and in staged chunks.

mod program_scan;
mod reads;
mod scan;
mod watches;

use std::{mem, sync::Arc};

use palisade_clock::Timestamp;
use palisade_wire::Span;

use crate::{
    clone::KeySample,
    config::EngineConfig,
    disk::{Disk, Slot, Ticket},
    fault::StorageFault,
    format::SharedItem,
    manifest::{Manifest, ReadableManifests},
    memtable::Memtable,
    record::Export,
    staged::Staged,
    watched::WatchedSpans,
};

/// No flush is requested to free less memory than this part of `flush_bytes`.
const LEAST_RELEASED_PART: u64 = 16;

/// Replaced versions and tombstones that count as few, however small the data is.
const LITTLE_GARBAGE: usize = 100_000;

/// The data on which all parts of an engine work.
#[derive(Debug)]
pub(super) struct Store {
    pub(super) config: EngineConfig,
    pub(super) bounds: Span,
    pub(super) memtable: Box<Memtable>,
    /// As of the last flush.
    pub(super) manifest: Manifest,
    pub(super) readable: ReadableManifests,
    pub(super) staged: Box<Staged>,
    pub(super) watched: WatchedSpans,
    /// Slots of SSTables that the next record does not list.
    pub(super) obsolete: Vec<Arc<Slot>>,
    pub(super) is_flush_requested: bool,
    pub(super) kept_changes: Option<KeptChanges>,
    pub(super) health: Health,
    /// An equal share of the shard's memory for rows, in bytes.
    pub(super) memory_share_bytes: u64,
    /// The slots that the file can have.
    pub(super) max_slots: u32,
    pub(super) last_ticket: Ticket,
}

/// Changed rows or staged chunks that are in the last record because the file was full.
#[derive(Debug)]
pub(super) struct KeptChanges {
    /// Number of slots that were free.
    pub(super) free_slots: u32,
    /// True if compaction was to free some.
    pub(super) compacts: bool,
    /// Bytes of all rows, without those that were deleted.
    pub(super) rows_bytes: u64,
    /// True if there are many chunks among them, although the disk has a file.
    pub(super) has_chunks: bool,
}

/// How much damage restricts the background work, in rising order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Sound,
    /// Only necessary work reads SSTables.
    InRepair,
    /// A flush has needed a damaged row. Later ones leave the changed rows in their records.
    CanNotCompact,
}

impl Store {
    pub(super) fn new(
        memtable: Box<Memtable>,
        manifest: Manifest,
        staged: Box<Staged>,
        bounds: Span,
        config: EngineConfig,
        first_ticket: Ticket,
    ) -> Self {
        Self {
            config,
            bounds,
            memtable,
            readable: ReadableManifests::new(manifest.clone()),
            manifest,
            staged,
            watched: WatchedSpans::default(),
            obsolete: Vec::new(),
            is_flush_requested: false,
            kept_changes: None,
            health: Health::Sound,
            memory_share_bytes: 0,
            max_slots: 0,
            last_ticket: first_ticket,
        }
    }

    /// Changes to other data, and returns the memtable before.
    pub(super) fn replace(
        &mut self,
        memtable: Box<Memtable>,
        manifest: Manifest,
        staged: Box<Staged>,
    ) -> Memtable {
        self.readable = ReadableManifests::new(manifest.clone());
        self.obsolete.extend(mem::replace(&mut self.manifest, manifest).take());
        self.obsolete.extend(mem::replace(&mut self.staged, staged).clear());
        self.health = self.health.min(Health::InRepair);
        self.watched.data_was_replaced(memtable.last_ts());
        *mem::replace(&mut self.memtable, memtable)
    }

    #[inline]
    pub(super) fn last_ts(&self) -> Timestamp {
        self.memtable.last_ts()
    }

    #[inline]
    pub(super) fn watermark_ts(&self) -> Timestamp {
        self.memtable.watermark_ts()
    }

    #[inline]
    pub(super) fn is_in_memory(&self) -> bool {
        self.memtable.is_in_memory()
    }

    #[inline]
    pub(super) fn has_tables(&self) -> bool {
        !self.manifest.is_empty()
    }

    #[inline]
    pub(super) fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    #[inline]
    pub(super) fn has_kept_changes(&self) -> bool {
        self.kept_changes.is_some()
    }

    /// Returns true if the memtable serves reads below the last transaction.
    #[inline]
    pub(super) fn has_old_versions(&self) -> bool {
        self.watermark_ts() < self.last_ts()
    }

    #[inline]
    pub(super) fn can_compact(&self) -> bool {
        self.health == Health::Sound && !self.has_kept_changes()
    }

    pub(super) fn new_ticket(&mut self) -> Ticket {
        self.last_ticket.advance()
    }

    pub(super) fn request_flush(&mut self) {
        self.is_flush_requested = true;
    }

    /// Changes to a later manifest once no read can be below its timestamp.
    pub(super) fn renew_readable_tables(&mut self) {
        let is_early = self.config.planted.is(StorageFault::ReadTablesEarly);
        let watermark_ts =
            if is_early { self.memtable.last_ts() } else { self.memtable.watermark_ts() };
        while let Some(written) = self.readable.advance(watermark_ts) {
            self.memtable.set_written(written);
            if self.readable.current().is_empty() {
                self.memtable.set_tables_empty();
            }
        }
    }

    pub(super) fn key_sample(&self) -> KeySample {
        KeySample::new(&self.memtable, self.readable.current(), &self.bounds)
    }

    pub(super) fn export_staged(&mut self) -> (Export, Vec<SharedItem>) {
        (Export::new(self.new_ticket(), self.staged.tables()), self.staged.to_items())
    }

    #[inline]
    pub(super) fn rows_bytes(&self) -> u64 {
        self.memtable.rows_bytes()
    }

    #[inline]
    pub(super) fn changed_bytes(&self) -> u64 {
        self.memtable.changed_bytes()
    }

    #[inline]
    pub(super) fn unflushed_bytes(&self) -> u64 {
        self.unflushed_rows_bytes() + self.staged.dirty_bytes()
    }

    #[inline]
    fn unflushed_rows_bytes(&self) -> u64 {
        if self.has_rows_in_record() { self.rows_bytes() } else { self.changed_bytes() }
    }

    /// Returns true if no row is in an SSTable, or if the next record takes them all back.
    #[inline]
    pub(super) fn has_rows_in_record(&self) -> bool {
        !self.has_tables()
            || self.rows_bytes() <= self.config.format.inline_bytes && self.is_in_memory()
    }

    /// Returns the size of the dirty chunks, or 0 if they are few enough for a record.
    pub(super) fn flushable_chunk_bytes(&self) -> u64 {
        let bytes = self.staged.dirty_bytes();
        if bytes > self.config.format.inline_bytes { bytes } else { 0 }
    }

    pub(super) fn releasable_bytes(&self, disk: &Disk) -> u64 {
        let has_grown = |kept: &KeptChanges| disk.can_grow() && disk.free_slots() > kept.free_slots;
        let takes_rows = disk.max_slots() > 0 && self.kept_changes.as_ref().is_none_or(has_grown);
        let compacts =
            !self.has_rows_in_record() && disk.can_grow() && self.health != Health::CanNotCompact;
        let inline_bytes = self.config.format.inline_bytes;
        let much = |bytes, can_leave| if can_leave && bytes > inline_bytes { bytes } else { 0 };
        much(self.unflushed_rows_bytes(), takes_rows)
            + much(self.staged.dirty_bytes(), takes_rows)
            + much(self.manifest.spans_bytes(), compacts)
    }

    #[inline]
    pub(super) fn least_released_bytes(&self) -> u64 {
        self.config.flush_bytes / LEAST_RELEASED_PART
    }

    /// Returns the memory of the changes since the last flush began. A key that is written again
    /// adds no row, but a log entry and a version that stay until a flush ends.
    pub(super) fn changes_memory_bytes(&self, logged_bytes: u64) -> u64 {
        let of_rows_bytes = logged_bytes.saturating_sub(self.staged.dirty_bytes());
        self.memtable.changed_memory_bytes().max(2 * of_rows_bytes)
    }

    #[inline]
    pub(super) fn is_mostly_garbage(&self) -> bool {
        self.memtable.garbage() > LITTLE_GARBAGE.max(self.memtable.live().keys as usize)
    }
}
