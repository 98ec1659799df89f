//! Orders the entries that write the chunks of large transactions, once these have committed.
//!
//! Few of these entries are unapplied at a time, so that other commits get in between. The log
//! shows how far a transaction has come, so a later leader continues without its coordinator.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_txn::{Command, Installed};
use palisade_wire::TxnId;

use super::sequencer::Sequencer;
use crate::turn::Turn;

/// Unapplied steps of a transaction, at most. Each [`STEP_US`] of the network's round trip adds
/// one.
const LEAST_WINDOW: u64 = 2;
const MAX_WINDOW: u64 = 32;
const STEP_US: u64 = 2_000;

/// The large transactions whose decision is ordered, and whose `Resolve` is not.
#[derive(Debug, Default)]
pub(super) struct Installs {
    /// How much of each is ordered.
    ordered: BTreeMap<TxnId, Installed>,
    /// True if a step was applied since the last [`Installs::advance`].
    has_applied: bool,
}

impl Installs {
    pub(super) fn contains(&self, txn: TxnId) -> bool {
        self.ordered.contains_key(&txn)
    }

    /// Records how much of a transaction the log holds.
    pub(super) fn resume(&mut self, txn: TxnId, ordered: Installed) {
        self.ordered.insert(txn, ordered);
    }

    /// Removes a transaction whose `Resolve` is ordered.
    pub(super) fn end(&mut self, txn: TxnId) {
        self.ordered.remove(&txn);
    }

    pub(super) fn step_applied(&mut self) {
        self.has_applied = true;
    }

    /// Returns true if further steps may be ordered before the next tick.
    pub(super) fn can_advance(&self) -> bool {
        self.has_applied
    }

    /// Orders a step. Returns the index and term of its entry, or `None` if it is not ordered.
    pub(super) fn order(
        &mut self,
        (txn, commit_ts): (TxnId, Timestamp),
        step: u16,
        sequencer: &mut Sequencer<'_>,
        turn: &Turn<'_>,
    ) -> Option<(u64, u64)> {
        let payload = Command::Install { txn, commit_ts, step }.to_payload();
        let at = sequencer.group.propose(payload, turn.context()).ok()?;
        sequencer.commit_timestamps.raise(commit_ts);
        self.ordered.insert(txn, Installed { commit_ts, steps: step + 1 });
        Some(at)
    }

    /// Orders the next steps of each transaction. Returns those whose steps are all ordered, with
    /// their timestamps.
    pub(super) fn advance(
        &mut self,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Vec<(TxnId, Timestamp)> {
        self.has_applied = false;
        let mut all: Vec<_> = self.ordered.iter().map(|(txn, it)| (*txn, it.commit_ts)).collect();
        // The oldest gets a scarce allowance.
        all.sort_by_key(|(_, commit_ts)| *commit_ts);
        all.retain(|(txn, _)| self.order_rest(*txn, sequencer, turn).is_some());
        all
    }

    /// Returns `None` if some steps must wait.
    fn order_rest(
        &mut self,
        txn: TxnId,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<()> {
        let Installed { commit_ts, steps } = self.ordered[&txn];
        let unapplied = sequencer.prepared_part(txn)?.steps_left(commit_ts);
        let window = MAX_WINDOW.min(LEAST_WINDOW + sequencer.config.round_trip_us / STEP_US);
        for step in steps..unapplied.end {
            let bytes = sequencer.prepared_part(txn)?.chunk_of(step)?.written_bytes;
            if u64::from(step) >= u64::from(unapplied.start) + window {
                return None;
            }
            // With keys in doubt, no checkpoint makes room, and their delete waits for these locks.
            let may_write = !sequencer.applied.doubts.is_empty()
                || turn.log_room.accepts_values(turn.log_reserve)
                    && turn.installs.take(bytes.into());
            if !may_write {
                sequencer
                    .checkpoints
                    .request_for_kept_changes(&mut sequencer.applied.engine, turn.disk);
                return None;
            }
            self.order((txn, commit_ts), step, sequencer, turn)?;
        }
        Some(())
    }
}
