//! Runs the background work beside flushes: merges and scrubs.

mod space;

use bytes::Bytes;

use super::{
    retention::Retention,
    store::{Health, Store},
};
use crate::{
    compaction::{COMPACTION_FACTOR, FullCompaction, GarbageSample, Merge, NoMerge, Relocation},
    disk::{Disk, Part, TableReadId, Ticket},
    sst::{Damaged, Scrub},
};

/// The work on SSTables that no request waits for.
#[derive(Debug, Default)]
pub(super) struct Compactor {
    /// The merge whose SSTables no flush has taken yet.
    merge: Option<(Ticket, Box<Merge>)>,
    /// True if a merge waits until the file has grown.
    merge_waits: bool,
    scrub: Option<(Ticket, Box<Scrub>)>,
    pub(super) full: FullCompaction,
    sample: Option<(Ticket, Box<GarbageSample>)>,
    /// The relocation whose copies no flush has taken yet. There is no merge meanwhile.
    relocation: Option<(Ticket, Box<Relocation>)>,
}

impl Compactor {
    /// Ends all work on SSTables that were replaced.
    pub(super) fn reset(&mut self) {
        (self.merge, self.sample, self.relocation) = (None, None, None);
        self.full.reset();
    }

    /// Ends the merge and the relocation.
    pub(super) fn release_slots(&mut self) {
        (self.merge, self.relocation) = (None, None);
    }

    pub(super) fn has_requested(&self, id: TableReadId) -> bool {
        has_ticket(&self.scrub, id)
            || has_ticket(&self.merge, id)
            || has_ticket(&self.sample, id)
            || has_ticket(&self.relocation, id)
    }

    /// Takes in a part of an SSTable, if background work [has requested](Self::has_requested) it.
    pub(super) fn complete_read(
        &mut self,
        store: &Store,
        id: TableReadId,
        content: Option<Bytes>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        if has_ticket(&self.scrub, id) {
            self.scrub_was_read(content, disk)
        } else if has_ticket(&self.merge, id) {
            self.merge_was_read(id.table, content, disk)
        } else if has_ticket(&self.sample, id) {
            self.sample_was_read(store, id, content, disk)
        } else {
            self.relocation_was_read(content, disk)
        }
    }

    /// Begins a merge if one is due. The SSTables must be durable. While all rows are in memory, no
    /// read looks at them. A full compaction replaces them anyway.
    pub(super) fn begin_merge(&mut self, store: &mut Store, disk: &mut Disk) {
        self.merge_waits = false;
        let is_useful = !store.memtable.is_in_memory() && !self.full.is_compacting();
        if is_useful
            && self.merge.is_none()
            && !self.is_relocating()
            && store.health == Health::Sound
        {
            let (format, planted) = (store.config.format, store.config.planted);
            match Merge::begin(&store.manifest, format, disk, planted) {
                Ok(merge) => self.merge = Some((store.new_ticket(), Box::new(merge))),
                Err(reason) => self.merge_waits = reason == NoMerge::FileGrows,
            }
        }
    }

    /// Returns true until a flush has taken over the SSTables of a merge.
    pub(super) fn has_merge(&self) -> bool {
        self.merge.is_some()
    }

    pub(super) fn cancel_merge(&mut self) {
        self.merge = None;
    }

    /// Returns true until all SSTables of a merge are being written.
    #[inline]
    pub(super) fn is_merging(&self) -> bool {
        self.merge.as_ref().is_some_and(|(_, merge)| !merge.is_done())
    }

    /// Returns true if a merge waits for no read.
    #[inline]
    pub(super) fn can_merge(&self) -> bool {
        self.merge.as_ref().is_some_and(|(_, merge)| merge.can_advance())
    }

    /// Replaces runs by the SSTables of a merge, if it is done. Returns true if it has. A flush
    /// must name the SSTables next, once they are durable.
    pub(super) fn install_merge(&mut self, store: &mut Store) -> bool {
        let done = self.merge.take_if(|(_, merge)| merge.is_done());
        let obsolete = done.and_then(|(_, merge)| merge.install(&mut store.manifest));
        obsolete.map(|slots| store.obsolete.extend(slots)).is_some()
    }

    #[inline]
    pub(super) fn merge_waits(&self) -> bool {
        self.merge_waits
    }

    pub(super) fn begin_waiting_merge(&mut self, store: &mut Store, disk: &mut Disk) {
        if self.merge_waits {
            self.begin_merge(store, disk);
        }
    }

    pub(super) fn advance_merge(
        &mut self,
        max_bytes: usize,
        disk: &mut Disk,
    ) -> (usize, Option<Damaged>) {
        let Some((_, merge)) = &mut self.merge else { return (0, None) };
        let Ok(bytes) = merge.write(max_bytes, disk) else {
            self.merge = None;
            return (0, None);
        };
        let parts = merge.read_ahead();
        (bytes, self.read_for_merge(parts, disk).err())
    }

    fn merge_was_read(
        &mut self,
        table: u32,
        read: Option<Bytes>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        let (_, merge) = self.merge.as_mut().expect("it has requested the part");
        let parts = merge.read(table, read);
        self.read_for_merge(parts, disk)
    }

    fn read_for_merge(
        &mut self,
        parts: Result<Vec<Part>, Damaged>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        let &(ticket, _) = self.merge.as_ref().expect("it is in progress");
        disk.read(ticket, parts.inspect_err(|_| self.merge = None)?, false);
        Ok(())
    }

    pub(super) fn debt_bytes(&self, store: &Store, flushing_bytes: u64) -> u64 {
        let changed_bytes = store.changed_bytes() + flushing_bytes;
        let merge_bytes = self.merge.as_ref().map_or(0, |(_, merge)| merge.left_bytes());
        if changed_bytes <= store.config.format.inline_bytes {
            return merge_bytes;
        }
        merge_bytes + ((1 + COMPACTION_FACTOR) * changed_bytes).min(store.rows_bytes())
    }

    pub(super) fn begin_scrub(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        number: usize,
        disk: &mut Disk,
    ) {
        let current = store.readable.current();
        let table = match number.checked_sub(current.len()) {
            None => current.tables_after(number).next(),
            Some(number) => {
                retention.history.tables().iter().chain(store.staged.tables()).nth(number)
            }
        };
        if let Some(table) = table.cloned() {
            self.scrub = Some((store.new_ticket(), Box::new(Scrub::new(table))));
            self.read_for_scrub(disk);
        }
    }

    #[inline]
    pub(super) fn is_scrubbing(&self) -> bool {
        self.scrub.is_some()
    }

    fn read_for_scrub(&mut self, disk: &mut Disk) {
        let (ticket, scrub) = self.scrub.as_mut().expect("it is in progress");
        match scrub.next_part() {
            Some(part) => disk.read(*ticket, [part], false),
            None => {
                disk.count().scrubbed_tables += 1;
                self.scrub = None;
            }
        }
    }

    fn scrub_was_read(&mut self, read: Option<Bytes>, disk: &mut Disk) -> Result<(), Damaged> {
        let (_, scrub) = self.scrub.as_mut().expect("it has requested the part");
        scrub.read(read).inspect_err(|_| self.scrub = None)?;
        self.read_for_scrub(disk);
        Ok(())
    }
}

fn has_ticket<T>(job: &Option<(Ticket, T)>, id: TableReadId) -> bool {
    job.as_ref().is_some_and(|(ticket, _)| *ticket == id.ticket)
}
