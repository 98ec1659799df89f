//! Runs the work that returns disk space: samples, full compactions and relocations.

use bytes::Bytes;

use super::Compactor;
use crate::{
    compaction::{GarbageSample, Relocation, ReviewStep, ReviewedEngine},
    disk::{Disk, TableReadId},
    engine::{retention::Retention, store::Store},
    read::Step,
    sst::Damaged,
};

impl Compactor {
    /// Continues the work that frees slots, and requests its flushes.
    pub(in crate::engine) fn reclaim_space(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        is_flushing: bool,
        now_us: u64,
        disk: &mut Disk,
    ) {
        if !self.has_space_work(store, retention) {
            return;
        }
        self.full.tick(now_us, &store.config);
        if let Some((ticket, relocation)) = &mut self.relocation {
            let part = relocation.next_part(disk);
            disk.read(*ticket, part, false);
            store.is_flush_requested |= relocation.is_durable(disk);
        }
        // In a full file, the next flush needs the slots that reads still use.
        let lacks_slots = !disk.can_grow() && store.readable.has_later();
        if !is_flushing && self.sample.is_none() && !lacks_slots {
            self.continue_review(store, retention, disk);
        }
    }

    /// Returns true until the engine has done all that it does without writes.
    pub(in crate::engine) fn has_space_work(&self, store: &Store, retention: &Retention) -> bool {
        let has_slots = store.has_tables() || retention.history_tables() > 0;
        self.merge.is_some()
            || self.is_relocating()
            || self.full.is_reviewing()
            || has_slots && !self.full.is_done()
    }

    fn continue_review(&mut self, store: &mut Store, retention: &Retention, disk: &mut Disk) {
        let (base_tables, later_segments) = retention.history.since_last_base();
        let engine = ReviewedEngine {
            config: &store.config,
            manifest: &store.manifest,
            memtable: &store.memtable,
            base_tables,
            later_segments,
            has_merged: self.merge.is_some() && !self.is_merging(),
            has_dirty_rows: store.releasable_bytes(disk) > 0,
            can_compact: store.can_compact(),
        };
        match self.full.advance(&engine) {
            Some(ReviewStep::Flush) => store.request_flush(),
            Some(ReviewStep::Sample) => {
                let mut sample = Box::new(GarbageSample::new(store.manifest.clone()));
                let step = sample.next_row();
                self.sample = Some((store.new_ticket(), sample));
                self.continue_sample(step, disk);
            }
            None => {}
        }
    }

    fn continue_sample(&mut self, step: Step<u64>, disk: &mut Disk) {
        let &(ticket, _) = self.sample.as_ref().expect("it is in progress");
        match step {
            Step::Read(parts) => disk.read(ticket, parts, false),
            Step::Done(garbage_bytes) => {
                self.sample = None;
                self.full.sampled(garbage_bytes);
            }
        }
    }

    pub(super) fn sample_was_read(
        &mut self,
        store: &Store,
        id: TableReadId,
        read: Option<Bytes>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        self.count_compaction_step(disk);
        let (_, sample) = self.sample.as_mut().expect("it has requested the part");
        let step = sample.read(id.table, read, &store.memtable);
        let step = step.inspect_err(|_| self.sample = None)?;
        self.continue_sample(step, disk);
        Ok(())
    }

    pub(in crate::engine) fn request_compaction(&mut self) {
        self.sample = None;
        self.full.request();
    }

    #[inline]
    pub(in crate::engine) fn is_compaction_requested(&self) -> bool {
        self.full.is_requested()
    }

    /// Counts a step of a flush or of a sample, if a requested compaction waits for it.
    pub(in crate::engine) fn count_compaction_step(&self, disk: &mut Disk) {
        disk.count().compaction_steps += u64::from(self.is_compaction_requested());
    }

    pub(in crate::engine) fn begin_relocation(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        kept_slots: u32,
        disk: &mut Disk,
    ) -> usize {
        if !store.can_compact() || self.is_relocating() {
            return 0;
        }
        let Some(relocation) = Relocation::begin(retention.all_tables(store), kept_slots, disk)
        else {
            return 0;
        };
        let tables = relocation.tables();
        // A merge identifies its inputs by their slots.
        self.merge = None;
        self.relocation = Some((store.new_ticket(), Box::new(relocation)));
        tables
    }

    #[inline]
    pub(in crate::engine) fn is_relocating(&self) -> bool {
        self.relocation.is_some()
    }

    pub(super) fn relocation_was_read(
        &mut self,
        read: Option<Bytes>,
        disk: &mut Disk,
    ) -> Result<(), Damaged> {
        let (_, relocation) = self.relocation.as_mut().expect("it has requested the part");
        relocation.read(read, disk).inspect_err(|_| self.relocation = None)
    }

    /// Replaces SSTables by their copies, if these are durable. A flush must begin next.
    pub(in crate::engine) fn install_relocation(
        &mut self,
        store: &mut Store,
        retention: &mut Retention,
        disk: &mut Disk,
    ) {
        let durable = self.relocation.take_if(|(_, it)| it.is_durable(disk));
        let Some(mut copies) = durable.map(|(_, it)| it.into_copies()) else { return };
        copies.share();
        store.manifest = store.manifest.with_copies(&mut copies);
        store.readable.use_copies(&mut copies);
        retention.history.use_copies(&mut copies);
        store.staged.use_copies(&copies);
        store.obsolete.extend(copies.into_originals());
    }
}
