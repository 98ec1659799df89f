//! Proposes a decision, sends it until all participants have applied it, and then forgets it.

use palisade_clock::Timestamp;
use palisade_wire::{Commit, CommitRequest, Outcome, RangeId, RangeIds, Rejection, TxnId};

use super::{Coordinator, records::Record, voting::OwnPart};
use crate::{
    Command, Decide, Effect, Host, MAX_DEFERRAL_US, TxnFault, TxnMessage, participant::Participant,
    resend_timer::ResendTimer,
};

/// Decisions that one entry forgets, at most.
const MAX_FORGOTTEN: usize = 1024;

impl<C: Copy> Coordinator<C> {
    /// Proposes the decision about a transaction, if its votes allow one. If that fails, the next
    /// tick tries again.
    pub(super) fn decide(
        &mut self,
        txn: TxnId,
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) {
        let Some(voting) = self.records.voting_mut(txn) else { return };
        if let OwnPart::Locked { token, .. } | OwnPart::Last { token, .. } = voting.own
            && !host.locks().may_commit(voting.owner(), token)
        {
            voting.refusal.get_or_insert(Rejection::Aborted);
        }
        let votes = match (voting.refusal, voting.highest_prepare_ts()) {
            (Some(refusal), _) => Err(refusal),
            (None, Some(prepare_ts)) => Ok(prepare_ts),
            (None, None) => return,
        };
        if let OwnPart::Locked { request, .. } | OwnPart::Last { request, .. } = &voting.own {
            let request = request.clone();
            return self.decide_classic(request, votes, host);
        }
        let Some((commit_ts, outcome)) = voting.conclude(votes, host.view()) else { return };
        debug_assert!(
            commit_ts.is_none_or(|ts| votes.is_ok_and(|prepare_ts| prepare_ts <= ts))
                || host.view().planted.get().is_some(),
            "a commit has all votes, and lies at or above their prepare timestamps"
        );
        let proposed = participant.propose_decision(txn, voting.owner(), commit_ts, host);
        let Some(entry @ (index, _)) = proposed else { return };
        let voting = self.records.end_voting(txn);
        if commit_ts.is_none() {
            // If the entry is lost, a later leader may still commit the transaction.
            host.emit(Effect::HoldReads(index));
            self.records.insert(txn, Record::Aborting(Box::new(outcome)));
            voting.reply_when_applied(entry, host);
        } else if let Some(client) = voting.client {
            host.emit(Effect::ReplyCommitted { client, outcome, since_us: voting.since_us });
        }
    }

    /// Proposes the decision together with the part of this range.
    fn decide_classic(
        &mut self,
        mut request: CommitRequest,
        mut votes: Result<Timestamp, Rejection>,
        host: &mut impl Host<Client = C>,
    ) {
        let txn = request.txn;
        let voting = self.records.voting_mut(txn).expect("it has votes");
        let Ok(next_ts) = host.next_commit_ts() else { return };
        let (owner, commit_ts) = (voting.owner(), next_ts.max(votes.unwrap_or_default()));
        if voting.misses_deadline(host.locks().deadline_ts(owner), commit_ts) {
            votes = votes.and(Err(Rejection::Aborted));
        }
        if votes.is_err() {
            request.commit = Commit::new();
        } else if voting.drop_short_votes(commit_ts) {
            return voting.ask(0, host);
        } else if voting.has_only_read() && Some(commit_ts) <= host.lease_ts() {
            return self.commit_reads(txn, commit_ts, host);
        }
        let (is_plain, participants) = (request.commit.is_plain(), voting.logging_ranges());
        let decide =
            Decide { proposed_ts: commit_ts, commits: votes.is_ok(), participants, request };
        let Ok(entry @ (index, _)) = host.propose(&Command::Decide(Box::new(decide))) else {
            return;
        };
        let voting = self.records.end_voting(txn);
        // The locks there have served their purpose, whether the entry is committed or not.
        voting.release_readers(votes.map_or(Timestamp::ZERO, |_| commit_ts), host);
        voting.reply_when_applied(entry, host);
        if let Err(refusal) = votes {
            self.records.insert(txn, Record::Aborting(Box::new(Outcome::Rejected(refusal))));
            return host.locks().table.abort_unprepared(owner);
        }
        host.locks().proposed(index, txn, owner);
        if !is_plain {
            self.records.insert(txn, Record::Evaluating(voting));
        }
    }

    /// Commits a transaction without an entry: its reads are true in all ranges at `commit_ts`.
    fn commit_reads(&mut self, txn: TxnId, commit_ts: Timestamp, host: &mut impl Host<Client = C>) {
        let voting = self.records.end_voting(txn);
        host.emit(Effect::RaiseTimestamps(commit_ts));
        voting.release_readers(commit_ts, host);
        host.locks().table.release(voting.owner());
        if let Some(client) = voting.client {
            host.emit(Effect::Reply(client, Outcome::Committed { commit_ts, waited_us: 0 }));
        }
    }

    /// Proposes the abort of a transaction that is not in progress. If that fails, the participants
    /// ask again.
    pub(super) fn propose_abort(
        &mut self,
        request: &CommitRequest,
        participants: RangeIds,
        host: &mut impl Host,
    ) {
        let Ok(proposed_ts) = host.next_commit_ts() else { return };
        let (txn, request) = (request.txn, CommitRequest { commit: Commit::new(), ..*request });
        let decide = Decide { proposed_ts, commits: false, participants, request };
        if host.propose(&Command::Decide(Box::new(decide))).is_ok() {
            self.records
                .insert(txn, Record::Aborting(Box::new(Outcome::Rejected(Rejection::Aborted))));
        }
    }

    /// Sends an applied decision to the participants. The transaction has no record.
    pub(super) fn announce(
        &mut self,
        (txn, expires_ts): (TxnId, Timestamp),
        commit_ts: Option<Timestamp>,
        participants: &[RangeId],
        host: &mut impl Host,
    ) {
        self.early_votes.take(txn);
        for range in participants {
            host.send(*range, TxnMessage::Decision { txn, expires_ts, commit_ts });
        }
        let view = host.view();
        if commit_ts.is_some() && view.planted.is(TxnFault::ForgetDecisions) {
            self.acknowledged.push(txn);
        } else if let Some(decided) = view.decided.get(txn) {
            // A participant may defer both its entry and its acknowledgement.
            let timer =
                ResendTimer::new(view.now.monotonic_us + 2 * MAX_DEFERRAL_US, view.round_trip_us);
            self.records.insert(txn, Record::Committed(decided.clone(), timer));
        }
    }

    /// Records that a participant has applied the decision to commit.
    pub(crate) fn receive_done(&mut self, from: RangeId, txn: TxnId) {
        if let Some(Record::Committed(decided, _)) = self.records.get_mut(txn) {
            decided.participants.retain(|range| *range != from);
            if decided.participants.is_empty() {
                self.records.remove(txn);
                self.acknowledged.push(txn);
            }
        }
    }

    pub(super) fn resend_commits(&mut self, host: &mut impl Host) {
        let now_us = host.view().now.monotonic_us;
        let due = self.records.select(|record| {
            let Record::Committed(decided, timer) = record else { return None };
            timer.next(now_us).map(|tries| (decided.clone(), tries))
        });
        for (txn, (decided, tries)) in due {
            let (expires_ts, commit_ts) = (decided.expires_ts, Some(decided.commit_ts));
            for &to in &decided.participants {
                let message = TxnMessage::Decision { txn, expires_ts, commit_ts };
                host.emit(Effect::Send { to, tries, message });
            }
        }
    }

    pub(super) fn forget_acknowledged(&mut self, host: &mut impl Host) {
        let count = self.acknowledged.len().min(MAX_FORGOTTEN);
        if count > 0 && host.propose(&Command::Forget(self.acknowledged[..count].to_vec())).is_ok()
        {
            self.acknowledged.drain(..count);
            host.emit(Effect::DeferLastEntry);
        }
    }
}
