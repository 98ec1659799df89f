//! Ends a part: by the coordinator's decision, or by a `Prevent` before it is prepared.

use palisade_clock::Timestamp;
use palisade_wire::{RangeId, TxnId};

use super::{Participant, record::Record};
use crate::{Command, Effect, EntryId, Host, Settled, TxnFault, TxnMessage, Vote};

impl Participant {
    /// Returns the index and the commit timestamp of an unapplied `Resolve` that commits.
    pub(crate) fn pending_resolve(&self, txn: TxnId) -> Option<(u64, Timestamp)> {
        let Record::Resolving { index, commit_ts } = *self.records.get(txn)? else { return None };
        Some((index, commit_ts?))
    }

    pub(crate) fn receive_decision(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        commit_ts: Option<Timestamp>,
        host: &mut impl Host,
    ) {
        let Some(part) = host.view().prepared.get(txn) else {
            return match commit_ts {
                Some(_) => self.confirm_done(coordinator, txn, host),
                None => host.locks().cancel_part((txn, expires_ts)),
            };
        };
        // The decision is about another attempt.
        if (part.prepare.coordinator, part.prepare.expires_ts) != (coordinator, expires_ts) {
            return;
        }
        if part.installed.is_some() {
            return host.send(coordinator, TxnMessage::Done { txn });
        }
        let (owner, is_small) = (part.prepare.owner, part.footprint.is_none());
        // If the proposal fails, the decision is sent again.
        if self.is_undecided(txn)
            && self.propose_decision(txn, owner, commit_ts, host).is_some()
            && is_small
        {
            // Its locks are released, so only reads may wait for it.
            host.emit(Effect::DeferLastEntry);
        }
    }

    /// Proposes the decision about a part. Returns `None` if the log refuses it.
    pub(crate) fn propose_decision(
        &mut self,
        txn: TxnId,
        owner: TxnId,
        commit_ts: Option<Timestamp>,
        host: &mut impl Host,
    ) -> Option<EntryId> {
        match commit_ts.zip(host.view().prepared.get(txn)) {
            Some((commit_ts, part)) if !part.steps_left(commit_ts).is_empty() => {
                if host.view().planted.is(TxnFault::ReleaseBeforeInstall) {
                    host.locks().table.resolve(owner);
                }
                self.propose_install(txn, commit_ts, 0, host)
            }
            _ => self.propose_resolve(txn, owner, commit_ts, host),
        }
    }

    /// Proposes the end of a part, and releases its locks: the log now defines the order.
    pub(super) fn propose_resolve(
        &mut self,
        txn: TxnId,
        owner: TxnId,
        commit_ts: Option<Timestamp>,
        host: &mut impl Host,
    ) -> Option<EntryId> {
        let entry @ (index, _) = host.propose(&Command::Resolve { txn, commit_ts }).ok()?;
        let before = self.records.insert(txn, Record::Resolving { index, commit_ts });
        debug_assert!(
            matches!(
                (before, commit_ts),
                (Some(Record::Prepared { .. }), _)
                    | (Some(Record::Preparing { .. }), None)
                    | (Some(Record::Installing(_)), Some(_))
            ),
            "{txn:?} is resolved with {commit_ts:?} in the state {before:?}"
        );
        match commit_ts {
            Some(_) => host.locks().table.resolve(owner),
            None => host.locks().table.abort(owner),
        }
        Some(entry)
    }

    /// Acknowledges the commit of a part that is not prepared here. It may have been applied long
    /// ago, or a later leader may have prepared it.
    fn confirm_done(&self, coordinator: RangeId, txn: TxnId, host: &mut impl Host) {
        if host.view().outcomes.outcome_of(txn).is_some() {
            host.send(coordinator, TxnMessage::Done { txn });
        } else if host.view().is_caught_up && !self.has_part(txn) {
            host.emit(Effect::ConfirmDone(coordinator, txn));
        }
    }

    /// Votes if the part is prepared, or ensures that it never will be.
    pub(crate) fn receive_prevent(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        host: &mut impl Host,
    ) {
        let view = host.view();
        let answer = match (view.prepared.get(txn), view.outcomes.outcome_of(txn)) {
            (Some(part), _) => TxnMessage::Vote(Vote::of(part)),
            // The coordinator's range has lost its decision, which is the highest vote.
            (None, Some(Settled::Committed(commit_ts))) if view.was_recovered => {
                TxnMessage::Vote(Vote::new(txn, expires_ts, Ok(commit_ts)))
            }
            (None, Some(Settled::Committed(_))) => return,
            (None, Some(_)) => TxnMessage::Prevented { txn, expires_ts },
            (None, None) => return self.propose_prevent(coordinator, (txn, expires_ts), host),
        };
        host.send(coordinator, answer);
    }

    /// Drops the chunks of a transaction and aborts it, unless it is prepared.
    pub(crate) fn discard(&mut self, attempt: (TxnId, Timestamp), host: &mut impl Host) {
        self.propose_prevent(host.view().range, attempt, host);
    }

    /// Drops the chunks of transactions that have expired before they were prepared.
    pub(crate) fn discard_expired(&mut self, host: &mut impl Host) {
        let view = host.view();
        let stages = view.stages.iter().filter(|_| !view.planted.is(TxnFault::KeepExpiredStages));
        let expired: Vec<_> = stages.filter(|(_, ts)| view.now.wall.has_passed(*ts)).collect();
        expired.into_iter().for_each(|attempt| self.discard(attempt, host));
    }

    /// Proposes a `Prevent`, unless that or the `Prepare` is in the log. The caller tries again.
    fn propose_prevent(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        host: &mut impl Host,
    ) {
        if let Some(Record::ReadOnly(part)) = self.records.get(txn) {
            self.receive_release(txn, part.vote.ballot, Timestamp::MAX, host);
        }
        if self.records.get(txn).is_none()
            && let Ok(proposed_ts) = host.next_commit_ts()
            && let Ok((index, _)) =
                host.propose(&Command::Prevent { proposed_ts, txn, expires_ts, coordinator })
        {
            self.records.insert(txn, Record::Preventing { index });
        }
    }
}
