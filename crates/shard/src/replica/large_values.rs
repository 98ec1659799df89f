//! Refuses a large value for which there will be no room. Once it has committed, it enters the
//! state at once, and stays in the log if the file is full.

use bytes::Bytes;
use palisade_txn::Prepared;
use palisade_wire::{MAX_VALUE_BYTES, Rejection, StageRequest};

use super::{Replica, checkpoint::with_headers};
use crate::{throttle::usage::StateSize, turn::Turn};

/// The part of the file that flushes leave to compaction, in bytes, about.
const SPARE_BYTES: u64 = 2 * MAX_VALUE_BYTES as u64;

impl Replica {
    /// Checks a piece of a large value. The file or the log must have room for the rest of the
    /// value, beside all chunks of this range that are not installed.
    ///
    /// # Errors
    ///
    /// - [`Rejection::ValueSize`] if even an empty log has no room. Not retryable.
    /// - [`Rejection::LogFull`] while work is in progress that may make room. Retryable.
    /// - [`Rejection::StateTooLarge`] otherwise. Not retryable.
    pub(super) fn check_room_for_value(
        &mut self,
        request: &StageRequest,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        let Some(state) = self.distributed().filter(|_| request.later_bytes > 0) else {
            return Ok(());
        };
        let fits_log = |bytes| turn.log_room.has_room_for(StateSize::of([with_headers(bytes)]));
        let value_bytes = request.later_bytes as usize + request.piece().map_or(0, Bytes::len);
        if !fits_log(value_bytes as u64) {
            return Err(Rejection::value_size(value_bytes));
        }
        let chunks = state.stages.chunks().chain(state.prepared.iter().flat_map(Prepared::chunks));
        let chunk_bytes: u64 = chunks.map(|chunk| u64::from(chunk.written_bytes)).sum();
        let bytes = self.engine().record_bytes() + chunk_bytes + value_bytes as u64;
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
