//! Loads rows from SSTables, and passes each finished disk read to the operation that wants it.

use bytes::Bytes;
use palisade_base::Work;

use super::{Engine, Health, Loader};
use crate::{
    disk::{Disk, TableReadId, Ticket},
    fault::StorageFault,
    read::{Answer, KEPT_READS, Load, Loaded, LoadedRows, Step, Wanted},
    sst::Damaged,
};

/// Parts of SSTables that a shard reads ahead of need, at most.
const READS_AHEAD: usize = 16;

/// The state of an operation after the call that began it.
#[derive(Debug)]
#[must_use]
pub enum Started<T> {
    /// It has ended without a disk read.
    Done(Result<T, Damaged>),
    /// [`Engine::complete_read`] returns this ticket once, with the result.
    Pending(Ticket),
}

/// What a finished disk read has brought about.
#[derive(Debug)]
pub enum Completion {
    /// An [`Engine::load`] has ended.
    Rows(Ticket, Result<LoadedRows, Damaged>),
    /// An [`Engine::read_history`] has ended.
    History(Ticket, Result<Answer, Damaged>),
    /// A flush needs a damaged row. Call [`Engine::stop_compacting`].
    FlushDamaged(Damaged),
    /// Background work has found damage, and has ended.
    Damaged(Damaged),
}

impl Engine {
    /// Returns a ticket that no other operation has.
    pub fn new_ticket(&mut self) -> Ticket {
        self.last_ticket.advance()
    }

    /// Begins to load rows. The disk prefers urgent loads.
    pub fn load(
        &mut self,
        wanted: Wanted,
        is_urgent: bool,
        disk: &mut Disk,
    ) -> Started<LoadedRows> {
        if let Wanted::Staged(id) = wanted {
            return self.load_chunk(id, is_urgent, disk);
        }
        self.continue_load(self.new_load(wanted), Loader::Owner { ticket: None, is_urgent }, disk)
    }

    pub(super) fn new_load(&self, wanted: Wanted) -> Load {
        Load::new(self.readable.current().clone(), wanted, self.config.planted)
    }

    fn continue_load(
        &mut self,
        mut load: Load,
        mut loader: Loader,
        disk: &mut Disk,
    ) -> Started<LoadedRows> {
        let parts = match load.advance() {
            Ok(Step::Read(parts)) => parts,
            Ok(Step::Done(loaded)) => {
                return Started::Done(Ok(LoadedRows::new(loaded, self.readable.current().clone())));
            }
            Err(damaged) => return Started::Done(Err(damaged)),
        };
        let step = self.new_ticket();
        let (ticket, is_urgent) = match &mut loader {
            Loader::Owner { ticket, is_urgent } => (*ticket.get_or_insert(step), *is_urgent),
            Loader::Flush => (step, false),
        };
        disk.read(step, parts, is_urgent);
        self.loads.insert(step, (load, loader));
        Started::Pending(ticket)
    }

    /// Loads rows for the flush in progress.
    pub(super) fn load_for_flush(
        &mut self,
        wanted: Wanted,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        self.flushes.loads += 1;
        match self.continue_load(self.new_load(wanted), Loader::Flush, disk) {
            Started::Done(rows) => self.end_load_for_flush(rows),
            Started::Pending(_) => Ok(()),
        }
    }

    fn end_load_for_flush(&mut self, rows: Result<LoadedRows, Damaged>) -> Result<(), Damaged> {
        self.flushes.loads -= 1;
        let rows = rows?;
        if let Some(flush) = self.flushes.current.as_mut().and_then(|it| it.rows.as_mut()) {
            flush.take_in(rows);
        }
        Ok(())
    }

    /// Takes in a part of an SSTable that was read, or `None` if the disk can't read it. Ignores
    /// the reads of operations that have ended.
    pub fn complete_read(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Completion> {
        if self.scrub.as_ref().is_some_and(|(ticket, _)| *ticket == id.ticket) {
            return self.scrub_was_read(content, disk).err().map(Completion::Damaged);
        }
        if self.merge.as_ref().is_some_and(|(ticket, _)| *ticket == id.ticket) {
            return self.merge_was_read(id.table, content, disk).err().map(Completion::Damaged);
        }
        if self.space.sample.as_ref().is_some_and(|(ticket, _)| *ticket == id.ticket) {
            return self.sample_was_read(id, content, disk).err().map(Completion::Damaged);
        }
        if self.space.relocation.as_ref().is_some_and(|(ticket, _)| *ticket == id.ticket) {
            return self.relocation_was_read(content, disk).err().map(Completion::Damaged);
        }
        if self.chunk_loads.contains_key(&id.ticket) {
            return self.chunk_was_read(id.ticket, content, disk);
        }
        if self.feed.has_requested(id) {
            return self.feed.read(id, content).err().map(Completion::Damaged);
        }
        if let Some(seeding) = self.seeding.as_mut().filter(|it| it.has_requested(id)) {
            seeding.read(id, content);
            return None;
        }
        let Some((load, _)) = self.loads.get_mut(&id.ticket) else {
            return Some(Completion::History(
                id.ticket,
                self.history_was_read(id, content, disk, work)?,
            ));
        };
        let has_all = load.read(id.table, content);
        if has_all == Ok(false) {
            return None;
        }
        let (load, loader) = self.loads.remove(&id.ticket).expect("it was found above");
        let is_current = load.reads(self.readable.current())
            || self.config.planted.is(StorageFault::UseReplacedTables);
        let started = match has_all {
            // Rows may have changed since, and have left the memory.
            _ if !is_current => self.continue_load(self.new_load(load.into_wanted()), loader, disk),
            Ok(_) => self.continue_load(load, loader, disk),
            Err(damaged) => Started::Done(Err(damaged)),
        };
        let Started::Done(rows) = started else { return None };
        match loader {
            Loader::Owner { ticket, .. } => {
                Some(Completion::Rows(ticket.expect("it has waited"), rows))
            }
            Loader::Flush => self.end_load_for_flush(rows).err().map(Completion::FlushDamaged),
        }
    }

    /// Adds loaded rows to the memtable, unless they may have changed since. Keeps loaded chunks.
    pub fn keep(&mut self, rows: &LoadedRows) {
        rows.chunks().iter().for_each(|(id, chunk)| self.staged.keep(*id, chunk));
        for loaded in rows.of(self.readable.current()) {
            match loaded {
                Loaded::Key { key, row } => self.memtable.load_key(key, row.clone()),
                Loaded::Span { begin, end, rows } => {
                    self.memtable.load_span((begin, end.as_deref()), rows);
                }
            }
        }
    }

    /// Returns true if the rows of a scan may replace others in a full memory: see [`KEPT_READS`].
    pub fn admits(&self, rows: &LoadedRows) -> bool {
        self.last_ticket.number.is_multiple_of(KEPT_READS) && rows.are_few()
    }

    /// Returns true if some rows are only in SSTables, and all of them fit into `free_bytes`.
    pub fn can_fill_memory(&self, free_bytes: u64) -> bool {
        // If far fewer SSTables come next, most rows in the present ones were deleted.
        let will_shrink = || 2 * self.manifest.len() < self.readable.current().len();
        !self.is_in_memory()
            && self.memtable.missing_bytes() <= free_bytes
            && self.health == Health::Sound
            && !will_shrink()
    }

    /// Returns the next rows that [fill the memory](Engine::can_fill_memory), unless the disk is
    /// busy.
    pub fn rows_for_memory(&self, free_bytes: u64, disk: &Disk) -> Option<Wanted> {
        (disk.pending_reads() < READS_AHEAD && self.can_fill_memory(free_bytes)).then(|| {
            Wanted::from(Bytes::copy_from_slice(self.memtable.first_gap().unwrap_or_default()))
        })
    }
}
