//! Refuses a chunk for whose rows there will be no room. Once its transaction has committed, they
//! must enter the state, and they stay in the log if the file is full.

use bytes::Bytes;
use palisade_txn::Chunk;
use palisade_wire::{MAX_VALUE_BYTES, Rejection, StageRequest};

use super::{Replica, checkpoint::with_headers};
use crate::{throttle::usage::StateSize, turn::Turn};

/// The part of the file that flushes leave to compaction, in bytes, about.
const SPARE_BYTES: u64 = 2 * MAX_VALUE_BYTES as u64;

impl Replica {
    /// Checks that the file or the log has room for a chunk and for the rest of its large value,
    /// beside all chunks of this range that are not installed.
    ///
    /// # Errors
    ///
    /// - [`Rejection::ValueSize`] if even an empty log has no room for the value. Not retryable.
    /// - [`Rejection::LogFull`] while work is in progress that may make room. Retryable.
    /// - [`Rejection::StateTooLarge`] otherwise. Not retryable.
    pub(super) fn check_room_for_chunk(
        &mut self,
        request: &StageRequest,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        let Some(state) = self.distributed() else {
            return Ok(());
        };
        let fits_log = |bytes| turn.log_room.has_room_for(StateSize::of([with_headers(bytes)]));
        let value_bytes = request.later_bytes as usize + request.piece().map_or(0, Bytes::len);
        if request.later_bytes > 0 && !fits_log(value_bytes as u64) {
            return Err(Rejection::value_size(value_bytes));
        }
        let chunk_bytes: u64 = state.stored_chunks().map(Chunk::rows_bytes).sum();
        let bytes = self.engine().record_bytes()
            + chunk_bytes
            + u64::from(request.later_bytes)
            + request.writes.bytes() as u64;
        let free_slots = turn.disk.max_slots().saturating_sub(turn.disk.used());
        let free_bytes = u64::from(free_slots) * self.config.tables.table_bytes as u64;
        // Slots may be half empty.
        if 2 * bytes + SPARE_BYTES <= free_bytes || fits_log(bytes) {
            return Ok(());
        }
        let installs = state.prepared.has_staged();
        self.request_for_kept_changes(turn);
        let may_gain_room = installs || self.wants_checkpoint() || turn.disk.awaits_log();
        Err(if may_gain_room { Rejection::LogFull } else { Rejection::StateTooLarge })
    }
}
