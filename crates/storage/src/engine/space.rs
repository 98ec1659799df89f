//! Runs the work that returns disk space: samples, full compactions and relocations.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Engine, Health};
use crate::{
    compaction::{GarbageSample, Relocation, ReviewStep, ReviewedEngine},
    disk::{Disk, TableReadId},
    read::Step,
    sst::Damaged,
};

impl Engine {
    /// Continues the work that frees slots, and requests its flushes. Call it after each
    /// [`Engine::tick`], with the time of the monotonic clock.
    pub fn reclaim_space(&mut self, now_us: u64, disk: &mut Disk) {
        if !self.has_space_work() {
            return;
        }
        self.space.compaction.tick(now_us, &self.config);
        if let Some((ticket, relocation)) = &mut self.space.relocation {
            let part = relocation.next_part(disk);
            disk.read(*ticket, part, false);
            self.flushes.is_requested |= relocation.is_durable(disk);
        }
        // In a full file, the next flush needs the slots that reads still use.
        let lacks_slots = !disk.can_grow() && self.readable.has_later();
        if self.flushes.current.is_none() && self.space.sample.is_none() && !lacks_slots {
            self.continue_review(disk);
        }
    }

    /// Returns true until the engine has done all that it does without writes.
    pub(super) fn has_space_work(&self) -> bool {
        let has_slots = self.has_tables() || self.history_tables() > 0;
        self.merge.is_some()
            || self.is_relocating()
            || self.space.compaction.is_reviewing()
            || has_slots && !self.space.compaction.is_done()
    }

    fn continue_review(&mut self, disk: &mut Disk) {
        let (base_tables, later_segments) = self.history.since_last_base();
        let engine = ReviewedEngine {
            config: &self.config,
            manifest: &self.manifest,
            memtable: &self.memtable,
            base_tables,
            later_segments,
            has_merged: self.merge.is_some() && !self.is_merging(),
            has_dirty_rows: self.releasable_bytes(disk) > 0,
            can_compact: self.can_compact(),
        };
        match self.space.compaction.advance(&engine) {
            Some(ReviewStep::Flush) => self.request_flush(),
            Some(ReviewStep::Sample) => {
                let mut sample = Box::new(GarbageSample::new(self.manifest.clone()));
                let step = sample.next_row();
                self.space.sample = Some((self.new_ticket(), sample));
                self.continue_sample(step, disk);
            }
            None => {}
        }
    }

    fn continue_sample(&mut self, step: Step<u64>, disk: &mut Disk) {
        let &(ticket, _) = self.space.sample.as_ref().expect("it is in progress");
        match step {
            Step::Read(parts) => disk.read(ticket, parts, false),
            Step::Done(garbage_bytes) => {
                self.space.sample = None;
                self.space.compaction.sampled(garbage_bytes);
            }
        }
    }

    pub(super) fn sample_was_read(
        &mut self,
        id: TableReadId,
        read: Option<Bytes>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        self.count_compaction_step(disk);
        let (_, sample) = self.space.sample.as_mut().expect("it has requested the part");
        let step = sample.read(id.table, read, &self.memtable);
        let step = step.inspect_err(|_| self.space.sample = None)?;
        self.continue_sample(step, disk);
        Ok(())
    }

    /// Returns false while damage or a full file rules out a full compaction.
    pub fn can_compact(&self) -> bool {
        self.health == Health::Sound && !self.has_kept_changes()
    }

    /// Begins a full compaction, unless the SSTables turn out to have almost no garbage.
    pub fn request_compaction(&mut self) {
        self.space.sample = None;
        self.space.compaction.request();
    }

    /// Returns true until the last flush for [`Engine::request_compaction`] has ended.
    pub fn is_compaction_requested(&self) -> bool {
        self.space.compaction.is_requested()
    }

    /// Counts a step of a flush or of a sample, if a requested compaction waits for it.
    pub(super) fn count_compaction_step(&self, disk: &mut Disk) {
        disk.count().compaction_steps += u64::from(self.is_compaction_requested());
    }

    /// Returns true while reads use the SSTables of an earlier flush, and so keep their slots.
    pub fn reads_earlier_tables(&self) -> bool {
        self.readable.has_later()
    }

    /// Returns how many slots of a disk hold no present rows or chunks of its engines: those of
    /// histories, and obsolete ones.
    pub fn retained_slots<'a>(engines: impl Iterator<Item = &'a Self>, disk: &Disk) -> u64 {
        let tables = engines.flat_map(|it| it.manifest.tables().chain(it.staged.tables()));
        let row_slots: BTreeSet<_> = tables.flat_map(|table| table.slot.numbers()).collect();
        u64::from(disk.used()).saturating_sub(row_slots.len() as u64)
    }

    /// Returns the slots of the SSTables with the present rows. Other engines may share some.
    pub fn row_slots(&self) -> impl Iterator<Item = u32> {
        self.manifest.tables().flat_map(|table| table.slot.numbers())
    }

    /// Begins to move SSTables into the first `kept_slots` slots of the file, and returns how many.
    /// Shared ones that another engine has moved are not copied again, and count as one.
    /// No flush on the same disk may be in progress: it counts on the free slots.
    pub fn begin_relocation(&mut self, kept_slots: u32, disk: &mut Disk) -> usize {
        if !self.can_compact() || self.is_relocating() || self.flushes.current.is_some() {
            return 0;
        }
        let Some(relocation) = Relocation::begin(self.all_tables(), kept_slots, disk) else {
            return 0;
        };
        let tables = relocation.tables();
        // A merge identifies its inputs by their slots.
        self.merge = None;
        self.space.relocation = Some((self.new_ticket(), Box::new(relocation)));
        tables
    }

    /// Returns true until a flush has taken over the SSTables that are being moved.
    pub fn is_relocating(&self) -> bool {
        self.space.relocation.is_some()
    }

    pub(super) fn relocation_was_read(
        &mut self,
        read: Option<Bytes>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        let (_, relocation) = self.space.relocation.as_mut().expect("it has requested the part");
        relocation.read(read, disk).inspect_err(|_| self.space.relocation = None)
    }

    /// Replaces SSTables by their copies, if these are durable. A flush must begin next.
    pub(super) fn install_relocation(&mut self, disk: &mut Disk) {
        let durable = self.space.relocation.take_if(|(_, it)| it.is_durable(disk));
        let Some(mut copies) = durable.map(|(_, it)| it.into_copies()) else { return };
        copies.share();
        self.manifest = self.manifest.with_copies(&mut copies);
        self.readable.use_copies(&mut copies);
        self.history.use_copies(&mut copies);
        self.staged.use_copies(&copies);
        self.obsolete.extend(copies.into_originals());
    }
}
