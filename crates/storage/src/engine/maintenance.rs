//! Runs the background work beside flushes: merges and scrubs.

use bytes::Bytes;

use super::{Engine, Health};
use crate::{
    compaction::{COMPACTION_FACTOR, Merge, NoMerge},
    disk::{Disk, Part},
    sst::{Damaged, Scrub},
};

impl Engine {
    /// Begins a merge if one is due. The SSTables must be durable. While all rows are in memory, no
    /// read looks at them. A full compaction replaces them anyway.
    pub(super) fn begin_merge(&mut self, disk: &mut Disk) {
        self.merge_waits = false;
        let is_useful = !self.memtable.is_in_memory() && !self.space.compaction.is_compacting();
        if is_useful
            && self.merge.is_none()
            && !self.is_relocating()
            && self.health == Health::Sound
        {
            let (format, planted) = (self.config.format, self.config.planted);
            match Merge::begin(&self.manifest, format, disk, planted) {
                Ok(merge) => self.merge = Some((self.new_ticket(), Box::new(merge))),
                Err(reason) => self.merge_waits = reason == NoMerge::FileGrows,
            }
        }
    }

    /// Returns true until all SSTables of a merge are being written.
    pub fn is_merging(&self) -> bool {
        self.merge.as_ref().is_some_and(|(_, merge)| !merge.is_done())
    }

    /// Returns true if a merge waits for no read.
    pub fn can_merge(&self) -> bool {
        self.merge.as_ref().is_some_and(|(_, merge)| merge.can_advance())
    }

    /// Replaces runs by the SSTables of a merge, if it is done. Returns true if it has. A flush
    /// must name the SSTables next, once they are durable.
    pub(super) fn install_merge(&mut self) -> bool {
        let done = self.merge.take_if(|(_, merge)| merge.is_done());
        let obsolete = done.and_then(|(_, merge)| merge.install(&mut self.manifest));
        obsolete.map(|slots| self.obsolete.extend(slots)).is_some()
    }

    /// Returns true if a merge waits until the file has grown.
    pub fn merge_waits(&self) -> bool {
        self.merge_waits
    }

    /// Tries again to begin a merge that waits. No flush on the same disk may be writing SSTables:
    /// it counts on the free slots.
    pub fn begin_waiting_merge(&mut self, disk: &mut Disk) {
        if self.merge_waits && self.flushes.current.is_none() {
            self.begin_merge(disk);
        }
    }

    /// Writes the next rows of the merge. The step costs about as much as copying `max_bytes`
    /// bytes. Returns what it has cost, and the damage that has ended the merge, if any.
    pub fn advance_merge(&mut self, max_bytes: usize, disk: &mut Disk) -> (usize, Option<Damaged>) {
        let Some((_, merge)) = &mut self.merge else { return (0, None) };
        let Ok(bytes) = merge.write(max_bytes, disk) else {
            self.merge = None;
            return (0, None);
        };
        let parts = merge.read_ahead();
        (bytes, self.read_for_merge(parts, disk).err())
    }

    pub(super) fn merge_was_read(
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

    /// Returns about how many bytes flushes and the merge will write for the changes so far.
    pub fn debt_bytes(&self) -> u64 {
        let changed_bytes = self.changed_bytes() + self.taken_bytes();
        let merge_bytes = self.merge.as_ref().map_or(0, |(_, merge)| merge.left_bytes());
        if changed_bytes <= self.config.format.inline_bytes {
            return merge_bytes;
        }
        merge_bytes + ((1 + COMPACTION_FACTOR) * changed_bytes).min(self.rows_bytes())
    }

    /// Returns how many runs may have the row of a key, at most.
    pub fn depth(&self) -> usize {
        self.manifest.depth()
    }

    /// Returns the number of SSTables that can be read as a whole. The file holds all of them.
    pub fn scrubbed_tables(&self) -> usize {
        self.readable.current().len() + self.history.tables().len() + self.staged.tables().len()
    }

    /// Begins to read the SSTable with a number below [`Engine::scrubbed_tables`].
    pub fn begin_scrub(&mut self, number: usize, disk: &mut Disk) {
        let current = self.readable.current();
        let table = match number.checked_sub(current.len()) {
            None => current.tables_after(number).next(),
            Some(number) => self.history.tables().iter().chain(self.staged.tables()).nth(number),
        };
        if let Some(table) = table.cloned() {
            self.scrub = Some((self.new_ticket(), Box::new(Scrub::new(table))));
            self.read_for_scrub(disk);
        }
    }

    /// Returns true if an SSTable is being read as a whole.
    pub fn is_scrubbing(&self) -> bool {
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

    pub(super) fn scrub_was_read(
        &mut self,
        read: Option<Bytes>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        let (_, scrub) = self.scrub.as_mut().expect("it has requested the part");
        scrub.read(read).inspect_err(|_| self.scrub = None)?;
        self.read_for_scrub(disk);
        Ok(())
    }
}
