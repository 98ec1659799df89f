//! Repeats each decision to commit until all participants have applied it, and then forgets it.

use std::collections::BTreeMap;

use palisade_txn::Command;
use palisade_wire::{RangeId, TxnId};

use crate::{
    protocol::range_messages::RangeMessage,
    replica::leader::{repeat::Repeat, sequencer::Sequencer},
    state::Decided,
    turn::Turn,
};

/// Decisions that one entry forgets, at most.
const MAX_FORGOTTEN: usize = 1024;

/// The decisions to commit that the range's state still holds.
#[derive(Debug, Default)]
pub(super) struct Decisions {
    /// Each with the participants that have not acknowledged it.
    unacknowledged: BTreeMap<TxnId, (Decided, Repeat)>,
    /// Those that all participants have applied.
    acknowledged: Vec<TxnId>,
}

impl Decisions {
    pub(super) fn is_empty(&self) -> bool {
        self.unacknowledged.is_empty() && self.acknowledged.is_empty()
    }

    /// Begins to repeat a decision.
    pub(super) fn insert(&mut self, txn: TxnId, decided: &Decided, repeat: Repeat) {
        self.unacknowledged.insert(txn, (decided.clone(), repeat));
    }

    /// Records that a participant has applied a decision.
    pub(super) fn acknowledge(&mut self, from: RangeId, txn: TxnId) {
        if let Some((Decided { participants, .. }, _)) = self.unacknowledged.get_mut(&txn) {
            participants.retain(|range| *range != from);
            if participants.is_empty() {
                self.forget(txn);
            }
        }
    }

    pub(super) fn forget(&mut self, txn: TxnId) {
        self.unacknowledged.remove(&txn);
        self.acknowledged.push(txn);
    }

    /// Repeats the decisions that are due, and orders one `Forget` for the acknowledged ones.
    pub(super) fn tick(&mut self, sequencer: &mut Sequencer<'_>, turn: &mut Turn<'_>) {
        for (&txn, (decided, repeat)) in &mut self.unacknowledged {
            let Some(tries) = repeat.next(turn.now.monotonic_us) else { continue };
            let (expires_ts, commit_ts) = (decided.expires_ts, Some(decided.commit_ts));
            for range in &decided.participants {
                let decision = RangeMessage::Decision { txn, expires_ts, commit_ts };
                sequencer.send_to_range(*range, tries, decision, turn);
            }
        }
        let count = self.acknowledged.len().min(MAX_FORGOTTEN);
        if count > 0 {
            let payload = Command::Forget(self.acknowledged[..count].to_vec()).to_payload();
            if sequencer.group.propose(payload, turn.context()).is_ok() {
                self.acknowledged.drain(..count);
                sequencer.defer_last_entry();
            }
        }
    }
}
