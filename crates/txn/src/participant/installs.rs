//! Proposes the entries that write the chunks of large transactions, once these have committed.
//!
//! Few of these entries are unapplied at a time, so that other commits get in between. The log
//! shows how far a transaction has come, so a later leader continues without its coordinator.

use palisade_clock::Timestamp;
use palisade_wire::TxnId;

use super::{Participant, record::Record};
use crate::{Admission, Command, EntryId, Host, Installed, Prepare, TxnMessage};

/// Unapplied steps of a transaction, at most. Each [`STEP_US`] of the network's round trip adds
/// one. A round of replication installs so many chunks, and stages four. Other entries wait behind
/// them, so the window is no larger.
const LEAST_WINDOW: u64 = 8;
const MAX_WINDOW: u64 = 32;
const STEP_US: u64 = 2_000;

impl Participant {
    /// Returns true if [`Participant::install`] has work before the next tick.
    #[inline]
    pub(crate) fn can_install(&self) -> bool {
        self.can_install
    }

    /// Proposes the next steps of each large transaction, and the `Resolve` after its last one.
    pub(crate) fn install(&mut self, host: &mut impl Host) {
        self.can_install = false;
        if !host.view().prepared.has_staged() {
            return;
        }
        let installing = self.records.select(|record| match record {
            Record::Installing(proposed) => Some(*proposed),
            _ => None,
        });
        let mut all: Vec<_> = installing.collect();
        // The oldest gets a scarce allowance.
        all.sort_by_key(|(_, proposed)| proposed.commit_ts);
        all.retain(|(txn, proposed)| self.propose_steps(*txn, *proposed, host).is_some());
        for (txn, Installed { commit_ts, .. }) in all {
            let owner = host.view().prepared.get(txn).expect("it has steps").prepare.owner;
            self.propose_resolve(txn, owner, Some(commit_ts), host);
        }
    }

    /// Returns `None` if some steps must wait.
    fn propose_steps(
        &mut self,
        txn: TxnId,
        proposed: Installed,
        host: &mut impl Host,
    ) -> Option<()> {
        let part = host.view().prepared.get(txn)?;
        let unapplied = part.steps_left(proposed.commit_ts);
        let makes_room = part.prepare.writes.makes_room;
        let window = MAX_WINDOW.min(LEAST_WINDOW + host.view().round_trip_us / STEP_US);
        for step in proposed.steps..unapplied.end {
            let bytes = host.view().prepared.get(txn)?.chunk_of(step)?.written_bytes;
            if u64::from(step) >= u64::from(unapplied.start) + window {
                return None;
            }
            host.admit(Admission::Install { bytes, makes_room }).ok()?;
            self.propose_install(txn, proposed.commit_ts, step, host)?;
        }
        Some(())
    }

    /// Proposes a step. Returns `None` if the log refuses it.
    pub(super) fn propose_install(
        &mut self,
        txn: TxnId,
        commit_ts: Timestamp,
        step: u16,
        host: &mut impl Host,
    ) -> Option<EntryId> {
        let entry = host.propose(&Command::Install { txn, commit_ts, step }).ok()?;
        self.records.insert(txn, Record::Installing(Installed { commit_ts, steps: step + 1 }));
        Some(entry)
    }

    /// Handles an applied step. The first one records the decision, so the other ranges need not
    /// wait until the chunks are written.
    pub(super) fn installed(
        &mut self,
        txn: TxnId,
        commit_ts: Timestamp,
        step: u16,
        host: &mut impl Host,
    ) {
        self.can_install = true;
        let Some(part) = host.view().prepared.get(txn).filter(|_| step == 0) else { return };
        let Prepare { expires_ts, coordinator, ref participants, .. } = *part.prepare;
        if !part.prepare.is_coordinators() {
            return host.send(coordinator, TxnMessage::Done { txn });
        }
        for range in participants.clone() {
            host.send(range, TxnMessage::Decision { txn, expires_ts, commit_ts: Some(commit_ts) });
        }
    }
}
