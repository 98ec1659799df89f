//! The coordinator of two-phase commit (Spanner, OSDI'12 §4.2.1). Its decision is an entry of its
//! range, so each later leader knows it. It keeps one [`Record`] for each transaction:
//!
//! ```text
//! commit ─▶ Voting ── all for it ─▶ (Evaluating) ── applied ─▶ Committed ── all Done ─▶ Forget
//!             └── a vote against, lost locks, 3 s ─▶ Aborting ── applied
//! ```
//!
//! On the parallel [path](crate::CommitPath), a transaction is committed once all of its parts are
//! prepared. So the client is answered before the decision is logged: see `in_doubt`.
//!
//! Invariants:
//! - No prepared participant learns a decision before its entry is applied, and no client an abort.
//!   The first entry about a transaction counts, so a deposed leader cannot contradict the next.
//! - The transaction keeps its locks in this range until its decision is proposed, or it aborts.
//! - A transaction whose parts are all prepared, whose conditions hold and whose reads have not
//!   expired is aborted only by the leader that has begun it, before that answers the client.
//! - A decision to commit is resent until every participant has applied it.

mod admission;
mod decisions;
mod early_votes;
mod hot_rows;
mod in_doubt;
mod records;
mod unexpected_votes;
mod voting;

use std::mem;

use palisade_wire::{Outcome, RangeId, Rejection, TxnId};

pub use self::admission::Admitted;
use self::{
    early_votes::EarlyVotes,
    records::{Record, Records},
    voting::OwnPart,
};
use crate::{Effect, Host, Settling, TxnFault, View, Vote, participant::Participant};

/// The transactions that this range coordinates.
#[derive(Debug)]
pub(crate) struct Coordinator<C> {
    records: Records<C>,
    early_votes: EarlyVotes,
    /// The queue of votings that an applied entry has completed.
    ready: Vec<TxnId>,
    /// The queue of decisions for the next `Forget`.
    acknowledged: Vec<TxnId>,
    /// True if a prepared part of this coordinator may have neither a voting nor a decision.
    may_be_in_doubt: bool,
}

impl<C> Coordinator<C> {
    pub(crate) fn new() -> Self {
        let (early_votes, ready, acknowledged, may_be_in_doubt) = Default::default();
        Self { records: Records::new(), early_votes, ready, acknowledged, may_be_in_doubt }
    }
}

impl<C: Copy> Coordinator<C> {
    /// Takes over the transactions of earlier leaders: those without a decision, and the decisions
    /// that participants may not know.
    pub(crate) fn begin_term(&mut self, view: View<'_>) {
        for (txn, decided) in view.decided.sorted() {
            self.records
                .insert(txn, Record::Committed(decided.clone(), view.resend_timer().at_once()));
        }
        self.may_be_in_doubt = view.prepared.any(|part| part.prepare.is_coordinators());
    }

    pub(crate) fn end_term(self) -> impl Iterator<Item = (C, Rejection)> {
        self.records.into_values().filter_map(|record| {
            let Record::Voting(voting) = record else { return None };
            let rejection = match voting.own {
                OwnPart::Locked { .. } | OwnPart::Last { .. } => {
                    Rejection::NotServing { hint: None }
                }
                // The next leader may commit it.
                OwnPart::Prepared { .. } => Rejection::Unknown,
            };
            Some((voting.client?, rejection))
        })
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.records.any(|record| matches!(record, Record::Voting(it) if it.client.is_some()))
    }

    pub(crate) fn is_voting(&self, txn: TxnId) -> bool {
        matches!(self.records.get(txn), Some(Record::Voting(_)))
    }

    pub(crate) fn wants_ticks(&self) -> bool {
        self.records.any(|record| matches!(record, Record::Voting(_) | Record::Committed(..)))
            || self.may_be_in_doubt
            || !self.acknowledged.is_empty()
            || !self.early_votes.is_empty()
    }

    pub(crate) fn unlogged_bytes(&self) -> usize {
        self.records.unlogged_bytes()
    }

    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(crate) fn decide_ready(
        &mut self,
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) {
        for txn in mem::take(&mut self.ready) {
            self.decide(txn, participant, host);
        }
    }

    /// Counts a vote, or answers it with the decision.
    pub(crate) fn receive_vote(
        &mut self,
        from: RangeId,
        vote: Vote,
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) {
        let txn = vote.txn;
        let Some(voting) = self.records.voting_mut(txn) else {
            return self.answer_vote(from, vote, participant, host);
        };
        if vote.read_only.is_some_and(|it| { it.ballot } != voting.ballot) {
            // The next request asks for another vote.
            return;
        }
        let (is_inherited, is_this) = (voting.is_inherited(), vote.expires_ts == voting.expires_ts);
        match vote.vote {
            // It may be prepared by another copy of the request.
            Err(_) if is_inherited => return,
            // The hint is about the participant's range. The client asks for this one.
            Err(Rejection::NotServing { .. }) => voting.refusal = Some(Rejection::Aborted),
            Err(rejection) => voting.refusal = Some(rejection),
            // An earlier attempt is still prepared there.
            Ok(_) if !is_this && is_inherited => {
                return self.answer_vote(from, vote, participant, host);
            }
            Ok(_) if !is_this => voting.refusal = Some(Rejection::Aborted),
            // It may wait for a lock of the older one in another range.
            Ok(_) if vote.blocks_older && !is_inherited => {
                voting.refusal = Some(Rejection::Aborted);
            }
            Ok(prepare_ts) => voting.count(from, prepare_ts, vote, host.view().planted),
        }
        if voting.lock_last_part(host) {
            let owner = voting.owner();
            self.last_part_locked(txn, owner, participant, host);
        } else {
            self.decide(txn, participant, host);
        }
    }

    /// Continues a transaction whose own part comes last, and has its locks now.
    pub(crate) fn last_part_locked(
        &mut self,
        txn: TxnId,
        owner: TxnId,
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) {
        let Some(voting) = self.records.voting_mut(txn).filter(|it| it.owner() == owner) else {
            return;
        };
        let OwnPart::Last { ref request, token, has_asked: true } = voting.own else { return };
        let (request, mut voting) = (request.clone(), self.records.end_voting(txn));
        if voting.refusal.is_some() || !host.locks().may_commit(owner, token) {
            voting.refusal.get_or_insert(Rejection::Aborted);
        } else if voting.do_others_hold() || host.view().planted.is(TxnFault::DecideAlone) {
            voting.own = OwnPart::Locked { request, token };
        } else {
            // The client needs the first false condition of all parts, as on the parallel path.
            let ranges = (host.view().range, voting.logging_ranges());
            match participant.propose_prepare(request, voting.priority, ranges, host) {
                Ok(_) => voting.own = OwnPart::Prepared { prepare_ts: None },
                Err(_) => voting.refusal = Some(Rejection::Aborted),
            }
        }
        self.records.insert(txn, Record::Voting(voting));
        self.decide(txn, participant, host);
    }

    /// Aborts a transaction whose own part comes last, and has not got its locks.
    pub(crate) fn last_part_refused(
        &mut self,
        txn: TxnId,
        owner: TxnId,
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) {
        let Some(voting) = self.records.voting_mut(txn).filter(|it| it.owner() == owner) else {
            return;
        };
        if let OwnPart::Last { has_asked: true, .. } = voting.own {
            voting.refusal.get_or_insert(Rejection::Aborted);
            self.decide(txn, participant, host);
        }
    }

    /// Updates a record after an entry was applied. Returns the answer to the entry's client, if
    /// the record has more than the entry: the cause of an abort, or the results of all parts.
    pub(crate) fn applied(
        &mut self,
        settling: &Settling,
        host: &mut impl Host<Client = C>,
    ) -> Option<Outcome> {
        match *settling {
            Settling::Prepared(txn) => {
                let own_ts = host.view().own_part(txn)?.prepare_ts;
                if let Some(voting) = self.records.voting_mut(txn)
                    && let OwnPart::Prepared { prepare_ts } = &mut voting.own
                {
                    *prepare_ts = Some(own_ts);
                    self.ready.extend(voting.highest_prepare_ts().map(|_| txn));
                } else {
                    self.may_be_in_doubt = true;
                }
            }
            // An earlier copy of the request may have committed. The participants ask.
            Settling::Refused { txn, coordinator, .. } if coordinator == host.view().range => {
                if let Record::Voting(_) | Record::Aborting(_) = self.records.get(txn)? {
                    self.end(txn, host);
                }
            }
            Settling::Skipped(txn) => {
                if let Record::Evaluating(_) | Record::Aborting(_) = self.records.get(txn)? {
                    self.records.remove(txn);
                }
            }
            Settling::Decided { txn, expires_ts, commit_ts, ref participants, ref evaluation } => {
                let record = self.end(txn, host);
                self.announce((txn, expires_ts), commit_ts, participants, host);
                return match (record?, commit_ts) {
                    (Record::Aborting(cause), None) => Some(*cause),
                    (Record::Evaluating(it), None) => {
                        let (evaluation, at_ts) = evaluation.as_ref()?;
                        it.failure((host.view().range, evaluation), *at_ts)
                    }
                    (Record::Evaluating(it), Some(commit_ts)) => {
                        Some(it.success((it.unlogged_part()?, &evaluation.as_ref()?.0), commit_ts))
                    }
                    _ => None,
                };
            }
            _ => {}
        }
        None
    }

    /// Removes a record. A client that still waits for votes must ask again.
    fn end(&mut self, txn: TxnId, host: &mut impl Host<Client = C>) -> Option<Record<C>> {
        let record = self.records.remove(txn)?;
        if let Record::Voting(voting) = &record
            && let Some(client) = voting.client
        {
            host.emit(Effect::Reply(client, Outcome::Rejected(Rejection::Unknown)));
        }
        Some(record)
    }

    pub(crate) fn tick(&mut self, participant: &mut Participant, host: &mut impl Host<Client = C>) {
        self.ask_in_doubt(participant, host);
        self.early_votes.expire(host.view().now.monotonic_us);
        for (txn, ()) in self.records.select(|it| matches!(it, Record::Voting(_)).then_some(())) {
            self.records.voting_mut(txn).expect("only its decision ends it").tick(host);
            self.decide(txn, participant, host);
        }
        self.resend_commits(host);
        self.forget_acknowledged(host);
    }
}
