//! Keeps room for the rows of staged chunks: once their transaction has committed, they can't be
//! refused.
//!
//! While a shard stores chunks, it accepts values, chunks and large commits only if all its dirty
//! data and the rows of all chunks fit the SSTable file, or else the log. That room is allocated.
//! Chunks of deletes may also use the room that the log keeps for deletes.
//!
//! Slots may be half empty, so dirty data counts twice in the file. The rows of a chunk in an
//! SSTable count once, because installing it frees its slots. With 100 MiB of chunks in slots of
//! 1 MiB and 6 MiB of dirty data, 100 + 12 slots stay free, and 8 more for compaction.

use palisade_storage::Disk;

use super::{
    log_room::{Growth, LogRoom},
    thresholds::LogReserve,
    usage::{Demand, StateSize},
};

/// The room that the chunks of a shard need, as of the beginning of a turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InstallRoom {
    slot_bytes: u64,
    demand: Demand,
    state: StateSize,
    /// True during an install or a checkpoint, whose end may free room.
    is_busy: bool,
}

impl InstallRoom {
    pub(crate) fn new(slot_bytes: u64) -> Self {
        Self { slot_bytes, demand: Demand::default(), state: StateSize::default(), is_busy: false }
    }

    /// Takes in the totals of the replicas, and has the file allocate the room. Returns whether
    /// that leaves room for other values.
    pub(crate) fn reserve(
        &mut self,
        (demand, state): (Demand, StateSize),
        is_busy: bool,
        log: &LogRoom,
        disk: &mut Disk,
    ) -> Growth {
        *self = Self { demand, state, is_busy, ..*self };
        disk.keep_free(self.slots(disk));
        self.growth(log, disk)
    }

    /// Returns the room with another chunk, in a range whose rows take `row_slots`.
    pub(crate) fn with_chunk(mut self, rows_bytes: u64, row_slots: u64) -> Self {
        self.demand.staging += 1;
        self.demand.row_slots = self.demand.row_slots.max(row_slots);
        self.demand.dirty_bytes += rows_bytes;
        Self { state: self.state.plus(rows_bytes), ..self }
    }

    /// Returns [`Growth::Accepted`] if the file or the log has the room. As for any write, a log
    /// that only lacks disk space causes no final refusal.
    pub(crate) fn growth(&self, log: &LogRoom, disk: &Disk) -> Growth {
        let installed = self.state.plus(self.demand.install_bytes);
        if self.fits_file(disk) || log.can_hold(installed) {
            Growth::Accepted
        } else if self.is_busy || disk.awaits_log() || log.has_room_for(installed) {
            Growth::Later
        } else {
            Growth::Refused
        }
    }

    /// Returns [`Growth::Accepted`] if the log can take a chunk of deletes and install all chunks,
    /// and then still rewrite the whole state.
    pub(crate) fn growth_by_deletes(
        &self,
        rows_bytes: u64,
        log: &LogRoom,
        reserve: LogReserve,
    ) -> Growth {
        if log.accepts_peers_after(self.demand.install_bytes + rows_bytes, reserve) {
            Growth::Accepted
        } else if self.is_busy || log.gains_by_rewrite(reserve) {
            Growth::Later
        } else {
            Growth::Refused
        }
    }

    /// Returns how many slots must be free.
    pub(crate) fn slots(&self, disk: &Disk) -> u32 {
        let Demand { staging: 1.., row_slots, dirty_bytes, install_bytes } = self.demand else {
            return 0;
        };
        let slots = (2 * dirty_bytes + install_bytes).div_ceil(self.slot_bytes);
        u32::try_from(slots + disk.spare_slots(row_slots + slots)).unwrap_or(u32::MAX)
    }

    /// Returns how many bytes the log must allocate for rows that the file has no room for.
    pub(crate) fn log_bytes(&self, disk: &Disk) -> u64 {
        if self.fits_file(disk) {
            0
        } else {
            StateSize::of([self.demand.install_bytes]).held_bytes()
        }
    }

    fn fits_file(&self, disk: &Disk) -> bool {
        self.demand.staging == 0 || self.slots(disk) <= disk.max_slots().saturating_sub(disk.used())
    }
}
