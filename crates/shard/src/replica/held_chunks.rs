//! Delays the install of a chunk until the checkpoint in progress has ended.
//!
//! An `Install` entry is tiny, and one message has a thousand. So a replica can't bound its memory
//! or its checkpoint by dropping such entries.
//!
//! A checkpoint reads the rows as of its beginning. The commit timestamp of an install may be
//! older, so these *late rows* can enter a record that was sized without them.

use palisade_txn::Chunk;
use palisade_wire::TxnId;

use super::{Replica, checkpoint::with_headers};
use crate::turn::Turn;

impl Replica {
    /// Returns true if the next entry installs a chunk for which the memory has no room, or with
    /// which the checkpoint would not fit the log.
    pub(super) fn must_hold_chunk(&self, turn: &Turn<'_>) -> bool {
        if !turn.budget.holds_chunks && !self.is_taking_checkpoint() {
            return false;
        }
        let Some((txn, step)) = self.backlog.next_install() else { return false };
        let late_bytes = with_headers(self.late_rows_bytes(txn, step));
        let max_bytes = turn.budget.max_checkpoint_bytes();
        turn.budget.holds_chunks
            || late_bytes > 0 && self.checkpoint_left_bytes() + late_bytes > max_bytes
    }

    /// Returns at most how many bytes of rows a step adds to the checkpoint in progress.
    pub(super) fn late_rows_bytes(&self, txn: TxnId, step: u16) -> u64 {
        let prepared = self.distributed().and_then(|state| state.prepared.get(txn));
        let late =
            prepared.filter(|it| Some(it.prepare_ts) <= self.engine().status().record_rows_ts);
        late.map_or(0, |it| it.written_chunks(step).iter().map(Chunk::rows_bytes).sum())
    }
}
