//! The part of a replica in a change of the replication mode.
//!
//! The replica that sequences the writes seals the log. The seal has a timestamp above all that was
//! read or promised here, so the next sequencer needs to know nothing of that. Locks end, as with
//! any change of the sequencer. Prepared transactions and outcomes are part of the state.

use bytes::Bytes;

use super::Replica;
use crate::{state::RangeState, turn::Turn};

impl Replica {
    /// Seals the log if the range is to change its mode, and this replica sequences the writes.
    pub(super) fn seal_if_due(&mut self, turn: &mut Turn<'_>) {
        let is_due = self.descriptor.is_switching && self.group.is_current(self.descriptor.epoch);
        if !is_due || self.lead(turn).is_err() {
            return;
        }
        self.end_promises();
        let Ok(seal_ts) = self.next_commit_ts(turn) else { return };
        let payload = Bytes::copy_from_slice(&seal_ts.to_bits().to_le_bytes());
        if self.group.seal(payload, turn.context()).is_ok() {
            self.stop_leading(turn);
        }
    }

    /// Continues in the other mode if the range has changed it. Returns false if it has not.
    pub(super) fn switch_mode(&mut self, turn: &mut Turn<'_>) -> bool {
        if !self.group.switch(&self.descriptor, self.config, turn.context()) {
            return false;
        }
        // The first part of each snapshot belongs to the protocol.
        self.snapshots.end_transfers();
        if let Some(fault) = self.config.planted.get()
            && let RangeState::Data(data) = &mut self.applied.state
        {
            data.forget_at_switch(fault);
        }
        true
    }
}
