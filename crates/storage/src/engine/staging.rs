//! Keeps [staged chunks](crate::staged) for the owner of the engine.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Completion, Engine, Started};
use crate::{
    disk::{Disk, SPARE_SLOTS, SlotRoom, Ticket},
    format::{MAX_CHUNK_BYTES, SharedItem},
    read::{LoadedRows, ReadTable},
    record::Export,
    sst::Damaged,
    staged::{ChunkLoad, ChunkWriter},
};

/// Where the dirty chunks of a flush go.
#[derive(Debug)]
pub(super) enum ChunksPlan {
    /// To the record: they are few, or the file is full.
    Record,
    /// To the slots that this writer has reserved.
    Tables(Box<ChunkWriter>),
}

impl Engine {
    /// Keeps opaque bytes until [`Engine::unstage`], in place of any others with this id. They are
    /// as durable as a write and are part of an export, but no read sees them and no seed has them.
    ///
    /// ```
    /// # use palisade_storage::{Engine, EngineConfig, StoredData, Ticket};
    /// # use palisade_wire::Span;
    /// # let (config, all_keys) = (EngineConfig::default(), Span { begin: "".into(), end: None });
    /// # let data = StoredData::empty(&config);
    /// # let mut engine = Engine::open(data, all_keys, config, Ticket::first(1, 0));
    /// engine.stage(7, "encoded writes".into());
    /// assert_eq!(engine.staged(7).unwrap(), "encoded writes");
    /// engine.unstage(7);
    /// assert!(!engine.has_staged());
    /// ```
    ///
    /// # Panics
    ///
    /// If the chunk is empty, or exceeds [`MAX_CHUNK_BYTES`].
    pub fn stage(&mut self, id: u64, chunk: Bytes) {
        let bytes = chunk.len();
        assert!((1..=MAX_CHUNK_BYTES).contains(&bytes), "a staged chunk has {bytes} bytes");
        self.staged.remove(id);
        self.staged.add(id, chunk);
    }

    /// Returns a staged chunk if it is in memory. Otherwise it is unknown, or must be loaded as
    /// [`Wanted::Staged`](crate::Wanted::Staged). A loaded one stays until [`Engine::unstage`].
    pub fn staged(&self, id: u64) -> Option<Bytes> {
        self.staged.get(id).cloned()
    }

    /// Drops a chunk, if it is staged. Requests a flush once that frees most slots of the chunks.
    pub fn unstage(&mut self, id: u64) {
        self.staged.remove(id);
        self.request_release_of_chunks();
    }

    /// Returns true if a chunk is staged, in memory or in SSTables.
    pub fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    /// Returns the part of [`Engine::record_bytes`] that is chunks which are in no SSTable.
    pub fn dirty_chunk_bytes(&self) -> u64 {
        self.staged.dirty_bytes() + self.staged.flushing_bytes()
    }

    /// Returns the SSTables and then the items with all chunks that are staged now. An
    /// [`Import`](crate::Import) takes them beside rows.
    pub fn export_staged(&mut self) -> (Export, Vec<SharedItem>) {
        (Export::new(self.new_ticket(), self.staged.tables()), self.staged.to_items())
    }

    /// Loads a staged chunk into memory, on the caller's thread.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if an SSTable with a part of it is.
    pub fn load_staged_now(&mut self, id: u64, read: &ReadTable) -> Result<(), Damaged> {
        if let Some(chunk) = self.read_chunk(id, read)? {
            self.staged.keep(id, &chunk);
        }
        Ok(())
    }

    /// Returns the ids of all staged chunks.
    pub fn staged_ids(&self) -> BTreeSet<u64> {
        self.staged.ids().collect()
    }

    /// Returns a staged chunk, which it reads on the caller's thread. `None` for an unknown id.
    ///
    /// # Errors
    ///
    /// As for [`Engine::load_staged_now`].
    pub fn read_chunk(&self, id: u64, read: &ReadTable) -> Result<Option<Bytes>, Damaged> {
        let mut load = self.staged.begin_load(id);
        while let Some(part) = load.next_part() {
            load.read(part.read_now(&**read))?;
        }
        Ok(load.into_chunk())
    }

    pub(super) fn load_chunk(
        &mut self,
        id: u64,
        is_urgent: bool,
        disk: &mut Disk,
    ) -> Started<LoadedRows> {
        let (ticket, load) = (self.new_ticket(), self.staged.begin_load(id));
        let loaded = self.continue_chunk_load(ticket, load, is_urgent, disk);
        loaded.map_or(Started::Pending(ticket), |rows| Started::Done(Ok(rows)))
    }

    fn continue_chunk_load(
        &mut self,
        ticket: Ticket,
        mut load: ChunkLoad,
        is_urgent: bool,
        disk: &mut Disk,
    ) -> Option<LoadedRows> {
        let Some(part) = load.next_part() else {
            return Some(LoadedRows::of_chunk(load.id(), load.into_chunk()));
        };
        disk.read(ticket, [part], is_urgent);
        self.chunk_loads.insert(ticket, (load, is_urgent));
        None
    }

    pub(super) fn chunk_was_read(
        &mut self,
        ticket: Ticket,
        content: Option<Bytes>,
        disk: &mut Disk,
    ) -> Option<Completion> {
        let (mut load, is_urgent) = self.chunk_loads.remove(&ticket)?;
        if let Err(damaged) = load.read(content) {
            if self.staged.tables_of(load.id()).any(|it| it.slot.number() == damaged.slot) {
                return Some(Completion::Rows(ticket, Err(damaged)));
            }
            // The chunk was dropped, relocated or repaired meanwhile.
            load = self.staged.begin_load(load.id());
        }
        Some(Completion::Rows(ticket, Ok(self.continue_chunk_load(ticket, load, is_urgent, disk)?)))
    }

    /// Returns the size of the dirty chunks, or 0 if they are few enough for a record.
    pub(super) fn flushable_chunk_bytes(&self) -> u64 {
        let bytes = self.staged.dirty_bytes();
        if bytes > self.config.format.inline_bytes { bytes } else { 0 }
    }

    /// Decides where the dirty chunks go, or returns `None` if the file must grow first. They
    /// leave the spare slots to compaction.
    pub(super) fn plan_chunks(&self, disk: &mut Disk) -> Option<ChunksPlan> {
        if self.flushable_chunk_bytes() == 0 {
            return Some(ChunksPlan::Record);
        }
        let slots = self.staged.needed_slots(self.config.format);
        match disk.room_for(slots.saturating_add(SPARE_SLOTS + disk.overflow_slots())) {
            SlotRoom::Ready => {
                let mut writer = Box::new(ChunkWriter::new(self.config.format));
                writer.reserve(slots, disk);
                Some(ChunksPlan::Tables(writer))
            }
            SlotRoom::Growing => None,
            SlotRoom::Full => Some(ChunksPlan::Record),
        }
    }

    /// Requests a flush if dropped chunks still take many slots, or much of the last record.
    pub(super) fn request_release_of_chunks(&mut self) {
        let were_kept = self.flushes.kept_changes.as_ref().is_some_and(|kept| kept.has_chunks);
        let is_due =
            self.staged.is_mostly_released() || were_kept && self.flushable_chunk_bytes() == 0;
        self.flushes.is_requested |= is_due && self.flushes.current.is_none();
    }
}

impl ChunksPlan {
    pub(super) fn into_writer(self) -> Option<ChunkWriter> {
        if let Self::Tables(writer) = self { Some(*writer) } else { None }
    }
}
