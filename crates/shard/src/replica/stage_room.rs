//! Refuses a chunk for whose rows there will be no room. Once its transaction has committed, they
//! must enter the state, and they stay in the log if the file is full.

use bytes::Bytes;
use palisade_txn::Chunk;
use palisade_wire::{Rejection, StageRequest};

use super::{Replica, checkpoint::with_headers};
use crate::{
    budget::Budget,
    room::{log_room::Growth, usage::StateSize},
    turn::Turn,
};

impl Replica {
    /// Checks that the file or the log has room for a chunk and for the rest of its large value,
    /// beside all chunks of the shard that are not installed.
    ///
    /// # Errors
    ///
    /// - [`Rejection::ValueSize`] if even an empty log has no room for the value. Not retryable.
    /// - [`Rejection::LogFull`] on a full disk, or during work that may make room. Retryable.
    /// - [`Rejection::StateTooLarge`] otherwise. Not retryable.
    pub(super) fn check_room_for_chunk(
        &mut self,
        request: &StageRequest,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let value_bytes = request.later_bytes as usize + request.piece().map_or(0, Bytes::len);
        let value = StateSize::of([with_headers(value_bytes as u64)]);
        if request.later_bytes > 0 && !turn.budget.log_room.has_room_for(value) {
            return Err(Rejection::value_size(value_bytes));
        }
        if turn.budget.growth == Growth::Refused && !request.is_removal() {
            return Err(Rejection::StateTooLarge);
        }
        let rows_bytes = Chunk::rows_bytes_of(&request.writes) + u64::from(request.later_bytes);
        let room =
            turn.budget.install_room.with_chunk(rows_bytes, self.engine().tables().manifest_slots);
        let mut growth = room.growth(turn.budget.log_room, turn.disk);
        if request.is_removal() {
            let Budget { install_room, log_room, log_reserve, .. } = turn.budget;
            growth = growth.min(install_room.growth_by_deletes(rows_bytes, log_room, log_reserve));
        }
        if growth == Growth::Accepted {
            return Ok(());
        }
        // Only a try to grow the file shows that a full disk has room again.
        if !turn.disk.can_grow() {
            turn.disk.request_slots(room.slots(turn.disk));
        }
        self.request_for_kept_changes(turn);
        let may_gain_room = growth == Growth::Later || self.wants_checkpoint();
        Err(if may_gain_room { Rejection::LogFull } else { Rejection::StateTooLarge })
    }
}
