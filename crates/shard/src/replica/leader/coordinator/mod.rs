//! The coordinator of transactions that cover several ranges: two-phase commit (Spanner, OSDI'12
//! §4.2.1), decided in the log of one of the ranges.
//!
//! The problem: a transaction must commit in all of its ranges or in none, although any replica may
//! fail at any time. If a single process decided, its failure would leave the others with locks
//! that no other may release. So the decision is an entry of the coordinator's range. Whichever
//! replica leads that range knows it, or orders the abort of a transaction that has none.
//!
//! There are two protocols. In the *classic* one, the coordinator keeps its own part in memory
//! until all participants have voted. Then one entry holds the part and the decision, and the
//! client waits for it:
//!
//! ```text
//! votes missing ──all yes──▶ Decide(commit) ordered ──▶ applied: client and participants informed
//!       └──a no, a lost lock, 3 s──▶ Decide(abort) ordered ──▶ the same
//! ```
//!
//! In the *parallel* one, which is the default, the coordinator's range prepares its part at the
//! same time as the participants. Once all parts are prepared, the transaction is committed at the
//! highest of their floors. That follows from what the logs of the ranges hold, so the client is
//! answered at once, and the entry of the decision follows. A later leader finds the same: see
//! `in_doubt`. (Parallel commits: Taft et al., CockroachDB, SIGMOD 2020, §3.1.2. The highest floor
//! as the timestamp: the async commit of TiKV.) A part on a contended row comes last instead: see
//! `hot_rows`.
//!
//! Invariants:
//! - No participant that has prepared its part learns a decision before its entry is applied, and
//!   no client an abort. The first entry about a transaction counts, so a leader that is deposed
//!   without knowing it cannot contradict the next one.
//! - Until it has ordered a decision, this replica keeps the transaction's locks in its own range.
//!   If it has lost them, the decision is an abort.
//! - A transaction whose parts are all prepared, whose conditions hold and whose reads have not
//!   expired is aborted only by the leader that has begun it, before that answers the client.
//! - A decision to commit is repeated until every participant has applied it.
//!
//! The client may send the parts to their participants itself, so a vote may come before the
//! commit. It is kept for a while. Later, a vote for a transaction that has not begun here is
//! answered with its abort.

mod decisions;
mod early_votes;
mod hot_rows;
mod in_doubt;
mod unexpected_votes;
mod voting;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use palisade_clock::Timestamp;
use palisade_txn::{Attempt, Prepared, Priority};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, Evaluation, LockClaim, MAX_LIFETIME_US, Outcome,
    Participant, RangeId, Rejection, TxnId,
};

use self::{
    decisions::Decisions,
    early_votes::EarlyVotes,
    hot_rows::HotRows,
    unexpected_votes::Logged,
    voting::{LastPart, OwnPart, Voter, Voting},
};
use super::{
    participant::{Part, Participation},
    promises::{answer_promise, keeps_reads_until},
    repeat::Repeat,
    sequencer::Sequencer,
    transactions::{Claimed, CommitRole, PendingCommit},
};
use crate::{
    TestFault,
    metrics::SlowRequest,
    protocol::range_messages::{Ballot, PrepareRequest, Promise, RangeMessage, Vote},
    state::{Distributed, settled},
    turn::{RequestOrigin, Served, Turn},
    work::TICK_US,
};

/// How long votes may take, in microseconds. Shorter than a transaction keeps its locks without a
/// request.
const VOTING_US: u64 = 3_000_000;

/// Transactions that may wait for votes at one replica.
const MAX_VOTING: usize = 4 * 1024;

/// Bytes of the participants' writes in these transactions, about. More transactions are refused.
const MAX_VOTING_BYTES: usize = 64 * 1024 * 1024;

/// The transactions that this replica coordinates.
#[derive(Debug, Default)]
pub(super) struct Coordinator {
    /// Those that have no decision in the log.
    voting: BTreeMap<TxnId, Box<Voting>>,
    /// Bytes of the writes that they keep for the participants.
    voting_bytes: usize,
    /// Bytes of their own parts that only the decisions will add to the log.
    locked_bytes: usize,
    /// Those that may have their last vote since an entry was applied.
    ready: Vec<TxnId>,
    /// Those whose own part an earlier leader has prepared, and whose votes are not asked for yet.
    in_doubt: BTreeSet<TxnId>,
    /// Aborts that are ordered and not applied, with the reason for the client.
    aborting: BTreeMap<TxnId, Outcome>,
    /// Those whose `Decide` is ordered, and evaluates their own part when it is applied.
    evaluating: BTreeMap<TxnId, Box<Voting>>,
    hot_rows: HotRows,
    decisions: Decisions,
    early: EarlyVotes,
}

/// How far a commit over several ranges has come before its voting.
pub(super) enum Admitted {
    /// It needs no votes: its outcome is known, or it has lost its locks.
    Served(Served),
    /// It waits for locks in this range.
    Waiting,
    /// It holds its locks in this range, or needs none yet.
    Ready(PendingCommit),
}

impl Coordinator {
    /// Takes over the transactions of earlier leaders: those without a decision, and the decisions
    /// that participants may not know.
    pub(super) fn begin_term(&mut self, state: &Distributed, repeat: Repeat) {
        for (txn, decided) in &state.decided {
            self.decisions.insert(*txn, decided, repeat.at_once());
        }
        let own = state.prepared.iter().filter(|known| known.prepare.is_coordinators());
        self.in_doubt.extend(own.map(|known| known.prepare.txn));
    }

    /// Answers the clients whose transactions have no decision.
    pub(super) fn end_term(self, turn: &mut Turn<'_>) {
        for voting in self.voting.into_values() {
            if let Some(origin) = voting.origin {
                turn.reject(origin, voting.left());
            }
        }
    }

    /// Returns true if no client waits for a decision.
    pub(super) fn is_idle(&self) -> bool {
        self.voting.values().all(|voting| voting.origin.is_none())
    }

    /// Returns true if this replica counts the votes for a transaction.
    pub(super) fn is_voting(&self, txn: TxnId) -> bool {
        self.voting.contains_key(&txn)
    }

    /// Returns true if messages may have to be repeated.
    pub(super) fn wants_ticks(&self) -> bool {
        let is_voting = !self.voting.is_empty() || !self.in_doubt.is_empty();
        is_voting || !self.decisions.is_empty() || !self.early.is_empty()
    }

    /// Returns the bytes of this range's parts that only the decisions will add to the log.
    pub(super) fn locked_bytes(&self) -> usize {
        self.locked_bytes
    }

    /// Returns true if an applied entry may have completed the votes of a transaction.
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn take_ready(&mut self) -> Vec<TxnId> {
        mem::take(&mut self.ready)
    }

    /// Checks a commit over several ranges, and requests its locks in this range.
    pub(super) fn admit(
        &mut self,
        origin: RequestOrigin,
        (request, claim): (CommitRequest, LockClaim),
        (mut participants, protocol): (Vec<Participant>, CommitProtocol),
        participation: &Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Admitted, Rejection> {
        let fresh_ts = turn.hlc.tick(turn.now.wall);
        let attempt = Attempt::new(&request);
        if turn.now.wall.beyond_us(attempt.expires_ts) > MAX_LIFETIME_US {
            return Err(Rejection::LifetimeTooLong);
        }
        if let Some(outcome) = settled(sequencer.applied.look_up(&attempt, fresh_ts)) {
            return Ok(Admitted::Served(Served::Done(outcome)));
        }
        sequencer.check_commit_restored(origin, turn)?;
        // An entry of an earlier term may decide the transaction.
        if sequencer.applied.index < sequencer.transactions.begun_at() {
            return Err(Rejection::NotServing { hint: None });
        }
        if sequencer.is_part_of_other(request.txn) {
            return Err(Rejection::WrongRange);
        }
        sequencer.check_room(&request.commit, turn)?;
        let (txn, now_us) = (request.txn, turn.now.monotonic_us);
        let is_in_progress = self.voting.contains_key(&txn)
            || self.aborting.contains_key(&txn)
            || participation.is_in_doubt(txn, sequencer)
            || sequencer.transactions.is_ordered(txn)
            || sequencer.applied.doubts.hide_outcome_of(txn, fresh_ts)
            || sequencer.transactions.is_waiting(claim.owner);
        if is_in_progress {
            return Err(Rejection::Unknown);
        }
        sequencer.check_not_draining()?;
        sequencer.check_outcome_room(txn, self.voting.len(), turn)?;
        let has_room = self.voting_bytes < MAX_VOTING_BYTES;
        if !has_room || self.voting.len() >= MAX_VOTING {
            return Err(Rejection::Overloaded);
        }
        let Ok(footprint) = sequencer.footprint(txn, &request.commit) else {
            // A later leader may have the chunks. The retry finds the abort, if that is applied.
            let request = CommitRequest { commit: Commit::new(), ..request };
            self.order_abort(request, Vec::new(), sequencer, turn);
            return Err(Rejection::Unknown);
        };
        let start_ts = match claim.token {
            None => {
                let entered = sequencer.transactions.enter(claim, fresh_ts, now_us);
                entered.map_err(|_| Rejection::Locked)?.start_ts
            }
            Some(_) => match sequencer.transactions.claim(claim, txn, now_us) {
                Claimed::Held { start_ts } => start_ts,
                Claimed::Ordered => return Err(Rejection::Unknown),
                Claimed::Lost => {
                    self.abort_sent_parts(&request, &participants, sequencer, turn);
                    return sequencer.confirm_abort(origin, attempt).map(Admitted::Served);
                }
            },
        };
        // The transaction must have the same age in all ranges.
        for participant in &mut participants {
            participant.claim.start_ts = Some(start_ts);
        }
        let priority = Priority { start_ts, txn: claim.owner };
        let is_fresh = claim.token.is_none();
        let is_last = self.hot_rows.comes_last(
            (&request.commit, &participants),
            protocol,
            priority,
            sequencer,
        );
        // Otherwise only a `Prepare` entry evaluates a part, or binds its chunks.
        let is_plain =
            request.commit.is_plain() && participants.iter().all(|part| part.commit.is_plain());
        let protocol = if is_plain { protocol } else { CommitProtocol::Parallel };
        let role = CommitRole::Coordinator { participants, protocol, start_ts, is_fresh, is_last };
        let commit =
            PendingCommit { origin: Some(origin), request, owner: Some(claim.owner), role };
        if is_last {
            return Ok(Admitted::Ready(commit));
        }
        let locked = sequencer.transactions.lock_commit(commit, footprint, priority, now_us)?;
        Ok(locked.map_or(Admitted::Waiting, Admitted::Ready))
    }

    /// Orders the abort of a transaction that has lost its locks, if its client has sent parts to
    /// other ranges. They would keep their locks until they ask for the decision.
    fn abort_sent_parts(
        &mut self,
        request: &CommitRequest,
        participants: &[Participant],
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let sent = participants.iter().filter(|part| part.is_sent).map(|part| part.range);
        let sent: Vec<_> = sent.collect();
        if !sent.is_empty() {
            let request = CommitRequest { commit: Commit::new(), ..*request };
            self.order_abort(request, sent, sequencer, turn);
        }
    }

    /// Asks the participants to prepare. The locks in this range are held, unless it comes last.
    pub(super) fn begin_voting(
        &mut self,
        commit: PendingCommit,
        participation: &mut Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let lost = commit.lost();
        let PendingCommit { origin, request, owner, role } = commit;
        let (
            Some(owner),
            CommitRole::Coordinator { participants, protocol, start_ts, is_fresh, is_last },
        ) = (owner, role)
        else {
            unreachable!("a client asked for it")
        };
        let token = sequencer.transactions.token_of(owner).ok_or(lost)?;
        let (txn, expires_ts, now_us) = (request.txn, request.expires_ts, turn.now.monotonic_us);
        // Another copy, with other locks, may have begun while this one waited for its own.
        let is_known = self.voting.contains_key(&txn)
            || sequencer.transactions.is_ordered(txn)
            || participation.is_in_doubt(txn, sequencer);
        if is_known || sequencer.is_part_of_other(txn) {
            sequencer.transactions.end(Some(owner).filter(|_| is_fresh));
            return Err(Rejection::Unknown);
        }
        let own = match protocol {
            _ if is_last => OwnPart::Last(LastPart { request, token, start_ts, has_asked: false }),
            CommitProtocol::Classic => OwnPart::Locked { request, token },
            CommitProtocol::Parallel => {
                let part = Part {
                    owner,
                    start_ts,
                    coordinator: sequencer.descriptor.range,
                    participants: participants.iter().map(|part| part.range).collect(),
                };
                if let Err(rejection) = participation.order_part(request, part, sequencer, turn) {
                    // Others need not wait for the next try. A transaction that has read something
                    // needs its locks for it.
                    sequencer.transactions.end(Some(owner).filter(|_| is_fresh));
                    return Err(rejection);
                }
                OwnPart::Prepared { floor_ts: None }
            }
        };
        let voter = |part: Participant| Voter::new(part.range, Some(Box::new(part)));
        let voting = Voting {
            origin,
            expires_ts,
            ballot: Ballot { term: sequencer.group.term(), begun_ts: turn.hlc.tick(turn.now.wall) },
            owner,
            own,
            participants: participants.into_iter().map(voter).collect(),
            refusal: None,
            since_us: now_us,
            repeat: sequencer.repeat(now_us),
        };
        self.begin(txn, voting);
        self.ask_for_votes(txn, 0, sequencer, turn);
        for (from, vote) in self.early.take(txn) {
            self.receive_vote(from, vote, participation, sequencer, turn);
        }
        Ok(())
    }

    /// Sends the prepares that have no vote yet.
    fn ask_for_votes(
        &self,
        txn: TxnId,
        tries: u32,
        sequencer: &Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Some(voting) = self.voting.get(&txn) else { return };
        let (expires_ts, ballot) = (voting.expires_ts, voting.ballot);
        let is_classic = matches!(voting.own, OwnPart::Locked { .. });
        for voter in voting.participants.iter().filter(|voter| voter.floor_ts.is_none()) {
            let message = match &voter.part {
                // The client has sent it. If that is lost, the next try helps.
                Some(part) if part.is_sent && tries == 0 => continue,
                Some(part) => {
                    let part = Participant::clone(part);
                    let may_promise = is_classic && voter.may_promise();
                    let request = PrepareRequest { txn, expires_ts, part, ballot, may_promise };
                    RangeMessage::Prepare(Box::new(request))
                }
                None => RangeMessage::Prevent { txn, expires_ts },
            };
            sequencer.send_to_range(voter.range, tries, message, turn);
        }
    }

    /// Counts a vote, or answers it with the decision.
    pub(super) fn receive_vote(
        &mut self,
        from: RangeId,
        vote: Vote,
        participation: &mut Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Some(voting) = self.voting.get_mut(&vote.txn) else {
            return self.answer_vote(from, vote, participation, sequencer, turn);
        };
        if vote.promise.is_some_and(|Promise { ballot, .. }| ballot != voting.ballot) {
            // The participant is asked for another vote.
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
                return self.answer_vote(from, vote, participation, sequencer, turn);
            }
            Ok(_) if !is_this => voting.refusal = Some(Rejection::Aborted),
            // It may wait for a lock of the older one in another range.
            Ok(_) if vote.blocks_older && !is_inherited => {
                voting.refusal = Some(Rejection::Aborted);
            }
            Ok(floor_ts) => {
                let voter = voting.participants.iter_mut().find(|voter| voter.range == from);
                if let Some(voter) = voter {
                    let planted = sequencer.config.planted;
                    let is_ignored = planted.is(TestFault::IgnoreFailedParts)
                        && matches!(vote.evaluation, Evaluation::Fails(_));
                    let evaluation = if is_ignored { Evaluation::PLAIN } else { vote.evaluation };
                    let is_ignored = planted.is(TestFault::IgnoreVotedDeadlines);
                    let deadline_ts = if is_ignored { Timestamp::MAX } else { vote.deadline_ts };
                    voter.count(floor_ts, Vote { evaluation, deadline_ts, ..vote });
                }
            }
        }
        if voting.lock_last_part(sequencer.transactions, turn.now.monotonic_us) {
            let owner = voting.owner;
            self.last_part_locked((vote.txn, owner), participation, sequencer, turn);
        } else {
            self.decide(vote.txn, participation, sequencer, turn);
        }
    }

    /// Continues a transaction whose own part comes last, and has its locks now.
    pub(super) fn last_part_locked(
        &mut self,
        (txn, owner): (TxnId, TxnId),
        participation: &mut Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let last = self.voting.get(&txn).and_then(|voting| voting.last_part(owner)).cloned();
        let Some(LastPart { request, token, start_ts, .. }) = last else { return };
        let mut voting = self.end(txn).expect("it has a part");
        if voting.refusal.is_some() || !sequencer.transactions.may_commit(owner, token) {
            voting.refusal.get_or_insert(Rejection::Aborted);
        } else if voting.do_others_hold() || sequencer.config.planted.is(TestFault::DecideAlone) {
            voting.own = OwnPart::Locked { request, token };
        } else {
            // The client needs the first false condition of all parts, as in the parallel protocol.
            let participants = voting.participants.iter().map(|voter| voter.range).collect();
            let part =
                Part { owner, start_ts, coordinator: sequencer.descriptor.range, participants };
            match participation.order_part(request, part, sequencer, turn) {
                Ok(_) => voting.own = OwnPart::Prepared { floor_ts: None },
                Err(_) => voting.refusal = Some(Rejection::Aborted),
            }
        }
        self.begin(txn, *voting);
        self.decide(txn, participation, sequencer, turn);
    }

    /// Answers a participant that asks for the decision about a transaction without votes here. If
    /// there is none, orders an abort: nothing else can come of it.
    fn answer_vote(
        &mut self,
        from: RangeId,
        vote: Vote,
        participation: &Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Vote { txn, expires_ts, promise, .. } = vote;
        if let Some(promise) = promise {
            return answer_promise(from, txn, promise, sequencer, turn);
        }
        match unexpected_votes::look_up(&vote, participation, sequencer, turn) {
            Logged::Decision(commit_ts) => {
                let decision = RangeMessage::Decision { txn, expires_ts, commit_ts };
                return sequencer.send_to_range(from, 0, decision, turn);
            }
            Logged::Nothing if !self.aborting.contains_key(&txn) => {}
            Logged::Nothing | Logged::Pending => return,
        }
        // The client may have sent the part itself, and its commit may be under way.
        let is_against = vote.vote.is_err();
        let may_begin = self.early.keep(from, vote, turn.now.monotonic_us);
        // The abort of an expired transaction is not recorded.
        let has_room = turn.now.wall.has_passed(expires_ts)
            || sequencer.check_outcome_room(txn, self.voting.len(), turn).is_ok();
        if may_begin || is_against || !has_room {
            return;
        }
        let request = CommitRequest { txn, settled_below: 0, expires_ts, commit: Commit::new() };
        self.order_abort(request, vec![from], sequencer, turn);
    }

    /// Orders the abort of a transaction that has not begun here. If that fails, the participants
    /// ask again.
    fn order_abort(
        &mut self,
        request: CommitRequest,
        participants: Vec<RangeId>,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let txn = request.txn;
        let Ok(proposed_ts) = sequencer.next_commit_ts(turn) else { return };
        if sequencer.order_decision(false, participants, request, proposed_ts, turn).is_ok() {
            self.aborting.insert(txn, Outcome::Rejected(Rejection::Aborted));
        }
    }

    /// Orders the decision about a transaction, if it can be decided. If that fails, the next tick
    /// tries again.
    pub(super) fn decide(
        &mut self,
        txn: TxnId,
        participation: &mut Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Some(voting) = self.voting.get_mut(&txn) else { return };
        if let OwnPart::Locked { token, .. } | OwnPart::Last(LastPart { token, .. }) = voting.own
            && voting.refusal.is_none()
            && !sequencer.transactions.may_commit(voting.owner, token)
        {
            voting.refusal = Some(Rejection::Aborted);
        }
        let decision = match (voting.refusal, voting.commit_floor_ts()) {
            (Some(refusal), _) => Err(refusal),
            (None, Some(floor_ts)) => Ok(floor_ts),
            (None, None) => return,
        };
        match &voting.own {
            OwnPart::Locked { request, .. } | OwnPart::Last(LastPart { request, .. }) => {
                let request = request.clone();
                self.decide_classic(request, decision, sequencer, turn);
            }
            OwnPart::Prepared { .. } => {
                self.decide_prepared(txn, decision, participation, sequencer, turn);
            }
        }
    }

    /// Orders the decision, together with the part of this range.
    fn decide_classic(
        &mut self,
        mut request: CommitRequest,
        mut decision: Result<Timestamp, Rejection>,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let txn = request.txn;
        let Ok(next_ts) = sequencer.next_commit_ts(turn) else { return };
        let Some(voting) = self.voting.get_mut(&txn) else { return };
        let commit_ts = next_ts.max(decision.unwrap_or_default());
        if voting.misses_deadline(sequencer.transactions.deadline_ts(voting.owner), commit_ts) {
            decision = decision.and(Err(Rejection::Aborted));
        }
        if decision.is_ok() && voting.drop_short_promises(commit_ts) {
            return self.ask_for_votes(txn, 0, sequencer, turn);
        }
        let has_only_read = decision.is_ok() && voting.has_only_read();
        if has_only_read && keeps_reads_until(commit_ts, sequencer, turn) {
            return self.end_reads(txn, commit_ts, sequencer, turn);
        }
        let Some(voting) = self.voting.get(&txn) else { return };
        let logged = voting.participants.iter().filter(|voter| voter.promised_ts.is_none());
        let ranges = logged.map(|voter| voter.range).collect();
        if decision.is_err() {
            request.commit = Commit::new();
        }
        let ordered = sequencer.order_decision(decision.is_ok(), ranges, request, commit_ts, turn);
        let Ok(at) = ordered else { return };
        let Some(voting) = self.end(txn) else { return };
        // The locks there have served their purpose, whether the entry is committed or not.
        let released_ts = decision.map(|_| commit_ts).unwrap_or_default();
        voting.release_promises(txn, released_ts, sequencer, turn);
        if let Some(origin) = voting.origin {
            sequencer.proposals.push(at, origin, turn);
        }
        match (decision, &voting.own) {
            (Ok(_), OwnPart::Locked { request, .. }) => {
                sequencer.transactions.ordered(at.0, request, Some(voting.owner));
                if !request.commit.is_plain() {
                    self.evaluating.insert(txn, voting);
                }
            }
            (Ok(_), _) => unreachable!("its own part was not prepared"),
            (Err(refusal), _) => {
                self.aborting.insert(txn, Outcome::Rejected(refusal));
                sequencer.transactions.end(Some(voting.owner));
            }
        }
    }

    /// Answers the client of a transaction that has only read. No entry is needed: what it has read
    /// is true in all ranges at `commit_ts`.
    fn end_reads(
        &mut self,
        txn: TxnId,
        commit_ts: Timestamp,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Some(voting) = self.end(txn) else { return };
        sequencer.commit_timestamps.raise(commit_ts);
        voting.release_promises(txn, commit_ts, sequencer, turn);
        sequencer.transactions.end(Some(voting.owner));
        if let Some(origin) = voting.origin {
            turn.reply(origin, Outcome::Committed { commit_ts, waited_us: 0 });
        }
    }

    /// Orders the decision about a transaction whose own part is prepared, and answers the client
    /// if it is committed: that is certain already.
    fn decide_prepared(
        &mut self,
        txn: TxnId,
        decision: Result<Timestamp, Rejection>,
        participation: &mut Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Some(voting) = self.voting.get(&txn) else { return };
        let decision = match (decision, sequencer.prepared_part(txn)) {
            (Err(refusal), _) => Err(Outcome::Rejected(refusal)),
            (Ok(_), None) => return,
            (Ok(commit_ts), Some(own))
                if voting.misses_deadline(own.prepare.deadline_ts, commit_ts) =>
            {
                Err(Outcome::Rejected(Rejection::Aborted))
            }
            (Ok(commit_ts), Some(Prepared { prepare, evaluation, floor_ts, .. })) => match voting
                .failure((prepare.coordinator, evaluation), commit_ts)
            {
                // Its rows may have been readable when an earlier leader answered the client.
                Some(Outcome::Rejected(_)) if voting.is_inherited() => return,
                Some(failure) => Err(failure),
                None if sequencer.config.planted.is(TestFault::AnswerFloor) => {
                    Ok((commit_ts, voting.success((&prepare.writes, evaluation), *floor_ts)))
                }
                None => Ok((commit_ts, voting.success((&prepare.writes, evaluation), commit_ts))),
            },
        };
        let (owner, commit_ts) = (voting.owner, decision.as_ref().ok().map(|(ts, _)| *ts));
        let Some(at) = participation.order_decision(txn, owner, commit_ts, sequencer, turn) else {
            return;
        };
        let Some(voting) = self.end(txn) else { return };
        match (decision, voting.origin) {
            (Ok((_, outcome)), Some(origin)) => {
                turn.metrics.done(SlowRequest::Commit {
                    range: sequencer.descriptor.range,
                    ordered_after_us: voting.since_us.saturating_sub(origin.since_us),
                    done_after_us: turn.now.monotonic_us.saturating_sub(origin.since_us),
                });
                turn.reply(origin, outcome);
            }
            (Ok(_), None) => {}
            (Err(refusal), origin) => {
                sequencer.transactions.aborted(at.0);
                self.aborting.insert(txn, refusal);
                if let Some(origin) = origin {
                    sequencer.proposals.push(at, origin, turn);
                }
            }
        }
    }

    /// Handles a decision that was applied: tells the participants. Returns the answer to the
    /// client, if this replica knows more than the entry: the cause of an abort, or all results.
    pub(super) fn decided_applied(
        &mut self,
        (txn, expires_ts): (TxnId, Timestamp),
        (commit_ts, evaluation): (Option<Timestamp>, Option<&Evaluation>),
        participants: &[RangeId],
        sequencer: &Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Option<Outcome> {
        let refusal = self.aborting.remove(&txn).filter(|_| commit_ts.is_none());
        self.early.take(txn);
        match commit_ts {
            Some(_) => turn.metrics.transactions_committed += 1,
            None => turn.metrics.transactions_aborted += 1,
        }
        for range in participants {
            let decision = RangeMessage::Decision { txn, expires_ts, commit_ts };
            sequencer.send_to_range(*range, 0, decision, turn);
        }
        let decided = sequencer.decided().and_then(|decided| decided.get(&txn));
        if commit_ts.is_some() && sequencer.config.planted.is(TestFault::ForgetDecisions) {
            self.decisions.forget(txn);
        } else if let Some(decided) = decided {
            // A participant may defer both its entry and its acknowledgement until a tick.
            self.decisions.insert(
                txn,
                decided,
                sequencer.repeat(turn.now.monotonic_us + 2 * TICK_US),
            );
        }
        let evaluated = self.evaluating.remove(&txn).zip(evaluation);
        let Some((voting, evaluation)) = evaluated else { return refusal };
        let as_of_ts = sequencer.applied.engine.last_ts();
        match commit_ts {
            Some(commit_ts) => {
                Some(voting.success((voting.unlogged_part()?, evaluation), commit_ts))
            }
            None => voting.failure((sequencer.descriptor.range, evaluation), as_of_ts),
        }
    }

    /// Records that a participant has applied the decision to commit.
    pub(super) fn receive_done(&mut self, from: RangeId, txn: TxnId) {
        self.decisions.acknowledge(from, txn);
    }

    /// Repeats messages without an answer, ends votes that take too long, and forgets what all
    /// participants know.
    pub(super) fn tick(
        &mut self,
        participation: &mut Participation,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let now_us = turn.now.monotonic_us;
        self.ask_in_doubt(participation, sequencer, turn);
        self.early.expire(now_us);
        for txn in self.voting.keys().copied().collect::<Vec<_>>() {
            let Some(voting) = self.voting.get_mut(&txn) else { continue };
            let is_late = voting.since_us + VOTING_US <= now_us;
            let tries = voting.repeat.next(now_us);
            if tries == Some(1) {
                voting.detach();
            }
            // An older transaction that waits for the part here may hold a lock that another part
            // waits for.
            let may_abort = !voting.is_inherited();
            let blocks_older = tries.is_some() && sequencer.transactions.blocks_older(voting.owner);
            if may_abort && (is_late || blocks_older) {
                voting.refusal.get_or_insert(Rejection::Aborted);
            }
            if let Some(tries) = tries {
                self.ask_for_votes(txn, tries, sequencer, turn);
            }
            self.decide(txn, participation, sequencer, turn);
        }
        self.decisions.tick(sequencer, turn);
    }

    /// Handles the part of this range, which is prepared now.
    pub(super) fn own_part_prepared(&mut self, txn: TxnId, floor_ts: Timestamp) {
        let Some(voting) = self.voting.get_mut(&txn) else {
            self.in_doubt.insert(txn);
            return;
        };
        voting.own = OwnPart::Prepared { floor_ts: Some(floor_ts) };
        if voting.commit_floor_ts().is_some() {
            self.ready.push(txn);
        }
    }

    /// Handles the part of this range, which its entry has not prepared.
    pub(super) fn own_part_refused(&mut self, txn: TxnId, turn: &mut Turn<'_>) {
        // An earlier copy of the request may have committed. The participants ask.
        self.aborting.remove(&txn);
        if let Some(origin) = self.end(txn).and_then(|voting| voting.origin) {
            turn.reject(origin, Rejection::Unknown);
        }
    }

    /// Begins to wait for votes.
    fn begin(&mut self, txn: TxnId, voting: Voting) {
        self.voting_bytes += voting.bytes();
        self.locked_bytes += voting.locked_bytes();
        if let OwnPart::Last(last) = &voting.own {
            self.hot_rows.add(&last.request.commit);
        }
        let earlier = self.voting.insert(txn, Box::new(voting));
        assert!(earlier.is_none(), "{txn:?} waits for votes already");
    }

    /// Stops waiting for votes.
    fn end(&mut self, txn: TxnId) -> Option<Box<Voting>> {
        let voting = self.voting.remove(&txn)?;
        self.voting_bytes -= voting.bytes();
        self.locked_bytes -= voting.locked_bytes();
        if let OwnPart::Last(last) = &voting.own {
            self.hot_rows.remove(&last.request.commit);
        }
        Some(voting)
    }
}
