//! The state of a parent: its clones, and the writes after them.

use std::{mem, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    error::CloneError,
    memtable_reader::Cut,
    outgoing::{CloneTarget, OutgoingClone},
    part::ClonePart,
};
use crate::{
    disk::{Disk, TableReadId},
    memtable::{AppliedWrite, Memtable, RecentWrite},
    sst::{Damaged, SsTable},
};

/// The catch-up stream of an engine. The default is that of an engine without children.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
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
    Requested(Vec<CloneTarget>),
    /// The flush that began at the cut has no record yet.
    Flushing(Vec<CloneTarget>),
    /// One clone for each target.
    Sending(Vec<OutgoingClone>),
    Released,
    Failed(CloneError),
}

impl CatchUp {
    pub(crate) fn new(targets: Vec<CloneTarget>) -> Self {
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
    pub(crate) fn flushing(&self) -> Option<(&[CloneTarget], Timestamp)> {
        let Stage::Flushing(targets) = &self.stage else { return None };
        Some((targets, self.cut.last_ts))
    }

    pub(crate) fn send(&mut self, clones: Vec<OutgoingClone>) {
        self.shared = clones.iter().flat_map(OutgoingClone::shared).cloned().collect();
        self.stage = Stage::Sending(clones);
    }

    /// Returns true while the GC watermark and the readable manifest must not change.
    #[inline]
    pub(crate) fn reads_memtable(&self) -> bool {
        self.clones().iter().any(OutgoingClone::reads_memtable)
    }

    /// Returns the timestamp above which the GC watermark must not rise.
    #[inline]
    pub(crate) fn protected_ts(&self) -> Timestamp {
        match self.stage {
            Stage::Flushing(_) => self.cut.last_ts,
            _ if self.reads_memtable() => Timestamp::ZERO,
            _ => Timestamp::MAX,
        }
    }

    #[inline]
    fn clones(&self) -> &[OutgoingClone] {
        if let Stage::Sending(clones) = &self.stage { clones } else { &[] }
    }

    /// Adds a write after the cut.
    pub(crate) fn add_write(&mut self, write: AppliedWrite) {
        if self.flushing().is_some() || self.reads_memtable() {
            self.cut.add_streamed(RecentWrite::from(&write).into());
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
    ) -> Result<ClonePart, CloneError> {
        match &mut self.stage {
            Stage::Off => Err(CloneError::NotInProgress),
            Stage::Requested(_) | Stage::Flushing(_) => Ok(ClonePart::Wait),
            Stage::Sending(clones) => {
                let clone = clones.get_mut(target).ok_or(CloneError::NotInProgress)?;
                Ok(clone.next_part(memtable, &self.cut, disk))
            }
            Stage::Released => Ok(ClonePart::End),
            Stage::Failed(error) => Err(error.clone()),
        }
    }

    pub(crate) fn has_requested(&self, id: TableReadId) -> bool {
        self.clones().iter().any(|clone| clone.has_requested(id))
    }

    /// Takes in an SSTable that was read, or `None` if the disk can't read it. Damage fails all
    /// clones.
    pub(crate) fn read(&mut self, id: TableReadId, read: Option<Bytes>) -> Result<(), Damaged> {
        let Stage::Sending(clones) = &mut self.stage else { return Ok(()) };
        let Some(clone) = clones.iter_mut().find(|it| it.has_requested(id)) else { return Ok(()) };
        clone.read(id, read).inspect_err(|damaged| self.fail(CloneError::Damaged(*damaged)))
    }

    pub(crate) fn release(&mut self) {
        self.shared.clear();
        if matches!(self.stage, Stage::Sending(_)) {
            self.stage = Stage::Released;
        }
    }

    /// Drops the clones. Before the cut, none depends on the data, so the catch-up stream goes on.
    pub(crate) fn fail(&mut self, error: CloneError) {
        if matches!(self.stage, Stage::Flushing(_) | Stage::Sending(_) | Stage::Released) {
            self.stage = Stage::Failed(error);
        }
    }
}
