//! The state of a predecessor: its seeds, and the writes after them.

use std::{mem, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    error::SeedError,
    memtable_reader::Cut,
    outgoing::{OutgoingSeed, SeedTarget},
    part::SeedPart,
};
use crate::{
    disk::{Disk, TableReadId},
    memtable::{AppliedWrite, Memtable, RecentWrite},
    sst::{Damaged, SsTable},
};

/// The feed of an engine. The default is that of an engine without successors.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    stage: Stage,
    cut: Cut,
    /// The SSTables that parts in flight may list, also after a failure.
    shared: Vec<Arc<SsTable>>,
    /// The writes after the cut that the owner has not taken yet.
    writes: Vec<AppliedWrite>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Off,
    Requested(Vec<SeedTarget>),
    /// The flush that began at the cut has no record yet.
    Flushing(Vec<SeedTarget>),
    /// One seed for each target.
    Sending(Vec<OutgoingSeed>),
    Released,
    Failed(SeedError),
}

impl Feed {
    pub(crate) fn new(targets: Vec<SeedTarget>) -> Self {
        Self { stage: Stage::Requested(targets), ..Self::default() }
    }

    pub(crate) fn awaits_cut(&self) -> bool {
        matches!(self.stage, Stage::Requested(_))
    }

    #[inline]
    pub(crate) fn is_cut(&self) -> bool {
        !matches!(self.stage, Stage::Off | Stage::Requested(_))
    }

    /// Cuts the writes at the beginning of a flush, if a cut is awaited.
    pub(crate) fn cut(&mut self, last_ts: Timestamp) {
        if let Stage::Requested(targets) = &mut self.stage {
            (self.stage, self.cut.last_ts) = (Stage::Flushing(mem::take(targets)), last_ts);
        }
    }

    /// Returns the targets and the timestamp of the cut, until its flush has a record.
    pub(crate) fn flushing(&self) -> Option<(&[SeedTarget], Timestamp)> {
        let Stage::Flushing(targets) = &self.stage else { return None };
        Some((targets, self.cut.last_ts))
    }

    pub(crate) fn send(&mut self, seeds: Vec<OutgoingSeed>) {
        self.shared = seeds.iter().flat_map(OutgoingSeed::shared).cloned().collect();
        self.stage = Stage::Sending(seeds);
    }

    /// Returns true while the horizon and the readable manifest must not change.
    #[inline]
    pub(crate) fn reads_memtable(&self) -> bool {
        self.seeds().iter().any(OutgoingSeed::reads_memtable)
    }

    /// Returns the timestamp above which the horizon must not rise.
    #[inline]
    pub(crate) fn protected_ts(&self) -> Timestamp {
        match self.stage {
            Stage::Flushing(_) => self.cut.last_ts,
            _ if self.reads_memtable() => Timestamp::ZERO,
            _ => Timestamp::MAX,
        }
    }

    #[inline]
    fn seeds(&self) -> &[OutgoingSeed] {
        if let Stage::Sending(seeds) = &self.stage { seeds } else { &[] }
    }

    /// Adds a write after the cut.
    pub(crate) fn add_write(&mut self, write: AppliedWrite) {
        if self.flushing().is_some() || self.reads_memtable() {
            self.cut.add_fed(RecentWrite::from(&write).into());
        }
        self.writes.push(write);
    }

    pub(crate) fn take_writes(&mut self) -> Vec<AppliedWrite> {
        mem::take(&mut self.writes)
    }

    pub(crate) fn next_part(
        &mut self,
        target: usize,
        memtable: &Memtable,
        disk: &mut Disk,
    ) -> Result<SeedPart, SeedError> {
        match &mut self.stage {
            Stage::Off => Err(SeedError::NotInProgress),
            Stage::Requested(_) | Stage::Flushing(_) => Ok(SeedPart::Wait),
            Stage::Sending(seeds) => {
                let seed = seeds.get_mut(target).ok_or(SeedError::NotInProgress)?;
                Ok(seed.next_part(memtable, &self.cut, disk))
            }
            Stage::Released => Ok(SeedPart::End),
            Stage::Failed(error) => Err(error.clone()),
        }
    }

    pub(crate) fn has_requested(&self, id: TableReadId) -> bool {
        self.seeds().iter().any(|seed| seed.has_requested(id))
    }

    /// Takes in an SSTable that was read, or `None` if the disk can't read it. Damage fails all
    /// seeds.
    pub(crate) fn read(&mut self, id: TableReadId, read: Option<Bytes>) -> Result<(), Damaged> {
        let Stage::Sending(seeds) = &mut self.stage else { return Ok(()) };
        let Some(seed) = seeds.iter_mut().find(|it| it.has_requested(id)) else { return Ok(()) };
        seed.read(id, read).inspect_err(|damaged| self.fail(SeedError::Damaged(*damaged)))
    }

    pub(crate) fn release(&mut self) {
        self.shared.clear();
        if matches!(self.stage, Stage::Sending(_)) {
            self.stage = Stage::Released;
        }
    }

    /// Drops the seeds. Before the cut, none depends on the data, so the feed goes on.
    pub(crate) fn fail(&mut self, error: SeedError) {
        if matches!(self.stage, Stage::Flushing(_) | Stage::Sending(_) | Stage::Released) {
            self.stage = Stage::Failed(error);
        }
    }
}
