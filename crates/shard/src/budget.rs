//! What the replicas of a shard may take of its log and its memory in a turn.

use palisade_wire::{Commit, Rejection};

use crate::{
    full_shards::FullShards,
    room::{
        allowance::Allowance,
        install_room::InstallRoom,
        log_room::{Growth, LogRoom, Removal},
        thresholds::LogReserve,
        warm_up::WarmUp,
    },
};

/// The room in the log and in memory, as of the beginning of the turn.
#[derive(Debug)]
pub(crate) struct Budget<'a> {
    pub(crate) log_room: &'a LogRoom,
    pub(crate) log_reserve: LogReserve,
    /// Whether the state of the shard may grow, such that its log can hold it.
    pub(crate) growth: Growth,
    pub(crate) full_shards: &'a FullShards,
    pub(crate) install_room: &'a InstallRoom,
    /// The bytes of large transactions that leaders may install in this interval.
    pub(crate) installs: &'a mut Allowance,
    /// True if no chunk is applied, because dirty rows outrun the checkpoint in progress.
    pub(crate) holds_chunks: bool,
    pub(crate) warm_up: &'a mut WarmUp,
    /// Memory that is free for more rows, in bytes.
    pub(crate) memory_left_bytes: u64,
    /// True if the rows take much more memory than they should.
    pub(crate) exceeds_memory: bool,
}

impl Budget<'_> {
    /// Checks that the log still has room for a commit, which may have waited for rows or locks
    /// since it was admitted.
    pub(crate) fn check_commit(&self, commit: &Commit) -> Result<(), Rejection> {
        self.log_room.accepts_part(commit, self.log_reserve).then_some(()).ok_or(Rejection::LogFull)
    }

    pub(crate) fn accepts_deletes_of_keys(&self) -> bool {
        self.log_room.first_removal(self.log_reserve) <= Removal::Keys
    }

    pub(crate) fn accepts_failover(&self) -> bool {
        self.log_room.accepts_failover(self.log_reserve)
    }

    /// Returns true if the entries of peers fit after `written_bytes` of this turn.
    pub(crate) fn accepts_peers(&self, written_bytes: u64) -> bool {
        self.log_room.without(written_bytes).accepts_peers(self.log_reserve)
    }

    /// Returns true if a checkpoint of `bytes` fits after `written_bytes` of this turn.
    pub(crate) fn accepts_checkpoint(&self, bytes: u64, written_bytes: u64) -> bool {
        self.log_room.without(written_bytes).accepts_checkpoint(bytes, self.log_reserve)
    }

    pub(crate) fn max_checkpoint_bytes(&self) -> u64 {
        self.log_room.max_checkpoint_bytes(self.log_reserve)
    }

    /// Takes the bytes for installing a chunk. Returns false if the chunk must wait.
    pub(crate) fn take_install(&mut self, bytes: i64, makes_room: bool) -> bool {
        let (room, reserve) = (self.log_room, self.log_reserve);
        let has_room = room.accepts_values(reserve);
        // A full shard grants no allowance, and may stay full until these deletes are installed.
        if makes_room && !(has_room && self.growth == Growth::Accepted) {
            return room.accepts_peers(reserve) || room.accepts_full_group(reserve);
        }
        has_room && self.installs.take(bytes)
    }
}
