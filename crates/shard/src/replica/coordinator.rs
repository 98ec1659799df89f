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
//! as the timestamp: the async commit of TiKV.)
//!
//! Invariants:
//! - No participant that has prepared its part learns a decision before its entry is applied, and
//!   no client an abort. The first entry about a transaction counts, so a leader that is deposed
//!   without knowing it cannot contradict the next one.
//! - Until it has ordered a decision, this replica keeps the transaction's locks in its own range.
//!   If it has lost them, the decision is an abort.
//! - A transaction whose parts are all prepared is aborted only by the leader that has begun it,
//!   and only if that has not answered the client.
//! - A decision to commit is repeated until every participant has applied it.
//!
//! The client may send the parts to their participants itself, so a vote may come before the
//! commit. It is kept for a while. Later, a vote for a transaction that has not begun here is
//! answered with its abort.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_txn::{Attempt, Command, Decide, Priority, Settled};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, LockClaim, MAX_LIFETIME_US, Outcome, Participant,
    RangeId, Rejection, TxnId,
};

use super::{
    Replica,
    participant::Part,
    refused,
    transactions::{Claimed, CommitRole, PendingCommit},
    voting::{OwnPart, Telling, Voter, Voting},
};
use crate::{
    TestFault,
    metrics::SlowRequest,
    protocol::range_messages::{Ballot, PrepareRequest, RangeMessage, Vote},
    state::{Decided, settled},
    turn::{RequestOrigin, Served, Turn},
};

/// How long votes may take, in microseconds. Shorter than a transaction keeps its locks without a
/// request.
const VOTING_US: u64 = 3_000_000;

/// Transactions that may wait for votes at one replica.
const MAX_VOTING: usize = 4 * 1024;

/// Bytes of the participants' writes in these transactions, about. More transactions are refused.
const MAX_VOTING_BYTES: usize = 64 * 1024 * 1024;

/// Decisions that one entry forgets, at most.
const MAX_FORGOTTEN: usize = 1024;

impl Replica {
    /// Commits a transaction that covers other ranges too, once its locks are held and all
    /// participants have voted for it.
    pub(crate) fn commit_distributed(
        &mut self,
        origin: RequestOrigin,
        request: CommitRequest,
        claim: LockClaim,
        (mut participants, protocol): (Vec<Participant>, CommitProtocol),
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let is_here = self.descriptor.holds_all_of(&request.commit);
        if !is_here || self.applied.state.distributed().is_none() {
            return Err(Rejection::WrongRange);
        }
        self.lead(turn)?;
        let fresh_ts = turn.hlc.tick(turn.now.wall);
        let attempt = Attempt::new(&request);
        if turn.now.wall.beyond_us(attempt.expires_ts) > MAX_LIFETIME_US {
            return Err(Rejection::LifetimeTooLong);
        }
        if let Some(outcome) = settled(self.applied.look_up(&attempt, fresh_ts)) {
            return Ok(Served::Done(outcome));
        }
        self.check_commit_restored(origin, turn)?;
        // An entry of an earlier term may decide the transaction.
        if self.applied.index < self.transactions.begun_at() {
            return Err(Rejection::NotServing { hint: None });
        }
        if self.is_part_of_other(request.txn) {
            return Err(Rejection::WrongRange);
        }
        let grows = request.commit.writes_values();
        self.check_growth(grows, turn)?;
        let (txn, now_us) = (request.txn, turn.now.monotonic_us);
        let is_in_progress = self.coordinator.voting.contains_key(&txn)
            || self.coordinator.aborting.contains_key(&txn)
            || self.is_in_doubt(txn)
            || self.transactions.is_ordered(txn)
            || self.transactions.is_waiting(claim.owner);
        if is_in_progress {
            return Err(Rejection::Unknown);
        }
        let has_room = self.coordinator.voting_bytes < MAX_VOTING_BYTES;
        if !has_room || self.coordinator.voting.len() >= MAX_VOTING {
            return Err(Rejection::Overloaded);
        }
        let start_ts = match claim.token {
            None => {
                let entered = self.transactions.enter(claim, fresh_ts, now_us);
                entered.map_err(|_| Rejection::Locked)?.start_ts
            }
            Some(_) => match self.transactions.claim(claim, txn, now_us) {
                Claimed::Held { start_ts } => start_ts,
                Claimed::Ordered => return Err(Rejection::Unknown),
                Claimed::Lost => {
                    self.abort_sent_parts(&request, &participants, turn);
                    return self.confirm_abort(origin, attempt);
                }
            },
        };
        // The transaction must have the same age in all ranges.
        for participant in &mut participants {
            participant.claim.start_ts = Some(start_ts);
        }
        let priority = Priority { start_ts, txn: claim.owner };
        let is_fresh = claim.token.is_none();
        let role = CommitRole::Coordinator { participants, protocol, start_ts, is_fresh };
        let commit =
            PendingCommit { origin: Some(origin), request, owner: Some(claim.owner), role };
        let begun = match self.transactions.lock_commit(commit, priority, now_us)? {
            Some(commit) => self.begin_voting(commit, turn),
            None => Ok(()),
        };
        self.continue_locked(turn);
        begun.map(|()| Served::Pending)
    }

    /// Orders the abort of a transaction that has lost its locks, if its client has sent parts to
    /// other ranges. They would keep their locks until they ask for the decision.
    fn abort_sent_parts(
        &mut self,
        request: &CommitRequest,
        participants: &[Participant],
        turn: &mut Turn<'_>,
    ) {
        let sent = participants.iter().filter(|part| part.is_sent).map(|part| part.range);
        let sent: Vec<_> = sent.collect();
        if !sent.is_empty() {
            let request = CommitRequest { commit: Commit::new(), ..*request };
            self.order_abort(request, sent, turn);
        }
    }

    /// Asks the participants to prepare, now that the locks in this range are held.
    pub(super) fn begin_voting(
        &mut self,
        commit: PendingCommit,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let lost = commit.lost();
        let PendingCommit { origin, request, owner, role } = commit;
        let (Some(owner), CommitRole::Coordinator { participants, protocol, start_ts, is_fresh }) =
            (owner, role)
        else {
            unreachable!("a client asked for it")
        };
        let token = self.transactions.token_of(owner).ok_or(lost)?;
        let (txn, expires_ts, now_us) = (request.txn, request.expires_ts, turn.now.monotonic_us);
        // Another copy, with other locks, may have begun while this one waited for its own.
        let is_known = self.coordinator.voting.contains_key(&txn) || self.is_in_doubt(txn);
        if is_known || self.is_part_of_other(txn) {
            self.transactions.end(Some(owner).filter(|_| is_fresh));
            return Err(Rejection::Unknown);
        }
        let own = match protocol {
            CommitProtocol::Classic => OwnPart::Locked { request, token },
            CommitProtocol::Parallel => {
                let part = Part {
                    owner,
                    start_ts,
                    coordinator: self.descriptor.range,
                    participants: participants.iter().map(|part| part.range).collect(),
                };
                if let Err(rejection) = self.order_part(request, part, turn) {
                    // Others need not wait for the next try. A transaction that has read something
                    // needs its locks for it.
                    self.transactions.end(Some(owner).filter(|_| is_fresh));
                    return Err(rejection);
                }
                OwnPart::Prepared { floor_ts: None }
            }
        };
        let voter = |part: Participant| Voter::new(part.range, Some(Box::new(part)));
        let voting = Voting {
            origin,
            expires_ts,
            ballot: Ballot { term: self.group.term(), begun_ts: turn.hlc.tick(turn.now.wall) },
            owner,
            own,
            participants: participants.into_iter().map(voter).collect(),
            refusal: None,
            since_us: now_us,
            repeat: self.repeat(now_us),
        };
        self.coordinator.begin(txn, voting);
        self.ask_for_votes(txn, 0, turn);
        for (from, vote) in self.coordinator.take_early(txn) {
            self.receive_vote(from, vote, turn);
        }
        Ok(())
    }

    /// Sends the prepares that have no vote yet.
    pub(super) fn ask_for_votes(&self, txn: TxnId, tries: u32, turn: &mut Turn<'_>) {
        let Some(voting) = self.coordinator.voting.get(&txn) else { return };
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
            self.send_to_range(voter.range, tries, message, turn);
        }
    }

    /// Counts a vote, or answers it with the decision.
    pub(super) fn receive_vote(&mut self, from: RangeId, vote: Vote, turn: &mut Turn<'_>) {
        let Some(voting) = self.coordinator.voting.get_mut(&vote.txn) else {
            return self.answer_vote(from, vote, turn);
        };
        if vote.promise.is_some_and(|promise| promise.ballot != voting.ballot) {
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
            Ok(_) if !is_this && is_inherited => return self.answer_vote(from, vote, turn),
            Ok(_) if !is_this => voting.refusal = Some(Rejection::Aborted),
            // It may wait for a lock of the older one in another range.
            Ok(_) if vote.blocks_older && !is_inherited => {
                voting.refusal = Some(Rejection::Aborted);
            }
            Ok(floor_ts) => {
                let voter = voting.participants.iter_mut().find(|voter| voter.range == from);
                if let Some(voter) = voter {
                    voter.count(floor_ts, vote.promise);
                }
            }
        }
        self.decide(vote.txn, turn);
    }

    /// Answers a participant that asks for the decision about a transaction without votes here. If
    /// there is none, orders an abort: nothing else can come of it.
    fn answer_vote(&mut self, from: RangeId, vote: Vote, turn: &mut Turn<'_>) {
        let Vote { txn, expires_ts, promise, .. } = vote;
        if let Some(promise) = promise {
            return self.answer_promise(from, txn, promise, turn);
        }
        let Some(state) = self.applied.state.distributed() else { return };
        let commit_ts = match self.applied.state.outcome_of(txn) {
            Some(Settled::Committed(commit_ts)) => Some(commit_ts),
            Some(_) => None,
            None => match (state.decided.get(&txn), state.coordinated(txn)) {
                (Some(decided), _) => Some(decided.commit_ts),
                // Only the attempt whose own part is prepared can still commit.
                (None, Some(own)) if own.prepare.expires_ts != expires_ts => None,
                (None, Some(_)) => return,
                (None, None) if self.config.planted.is(TestFault::GuessAborts) => None,
                // No correct client names two coordinators.
                (None, None) if state.prepared.get(txn).is_some() => None,
                (None, None) => return self.abort_orphan(from, vote, turn),
            },
        };
        self.send_to_range(from, 0, RangeMessage::Decision { txn, expires_ts, commit_ts }, turn);
    }

    fn abort_orphan(&mut self, from: RangeId, vote: Vote, turn: &mut Turn<'_>) {
        let Vote { txn, expires_ts, .. } = vote;
        // An entry of an earlier term may decide it. The participant asks again.
        let may_be_decided = self.applied.index < self.transactions.begun_at()
            || self.is_in_doubt(txn)
            || self.transactions.is_ordered(txn)
            || self.participation.preparing.contains(&txn)
            || self.coordinator.aborting.contains_key(&txn);
        if may_be_decided {
            return;
        }
        // The client may have sent the part itself, and its commit may be under way.
        let may_begin = self.coordinator.keep_early(from, vote, turn.now.monotonic_us);
        if may_begin || vote.vote.is_err() {
            return;
        }
        let request = CommitRequest { txn, settled_below: 0, expires_ts, commit: Commit::new() };
        self.order_abort(request, vec![from], turn);
    }

    /// Orders the abort of a transaction that has not begun here. If that fails, the participants
    /// ask again.
    fn order_abort(
        &mut self,
        request: CommitRequest,
        participants: Vec<RangeId>,
        turn: &mut Turn<'_>,
    ) {
        let txn = request.txn;
        let Ok(proposed_ts) = self.next_commit_ts(turn) else { return };
        if self.order_decision(false, participants, request, proposed_ts, turn).is_ok() {
            self.coordinator.aborting.insert(txn, Rejection::Aborted);
        }
    }

    /// Decides the transactions whose last part was prepared since the last turn.
    pub(super) fn decide_ready(&mut self, turn: &mut Turn<'_>) {
        if !self.coordinator.ready.is_empty() && self.lead(turn).is_ok() {
            for txn in std::mem::take(&mut self.coordinator.ready) {
                self.decide(txn, turn);
            }
            self.continue_locked(turn);
        }
    }

    /// Orders the decision about a transaction, if it can be decided. If that fails, the next tick
    /// tries again.
    pub(super) fn decide(&mut self, txn: TxnId, turn: &mut Turn<'_>) {
        let Some(voting) = self.coordinator.voting.get_mut(&txn) else { return };
        if let OwnPart::Locked { token, .. } = voting.own
            && voting.refusal.is_none()
            && !self.transactions.is_held(voting.owner, token)
        {
            voting.refusal = Some(Rejection::Aborted);
        }
        let decision = match (voting.refusal, voting.commit_floor_ts()) {
            (Some(refusal), _) => Err(refusal),
            (None, Some(floor_ts)) => Ok(floor_ts),
            (None, None) => return,
        };
        match &voting.own {
            OwnPart::Locked { request, .. } => {
                let request = request.clone();
                self.decide_classic(request, decision, turn);
            }
            OwnPart::Prepared { .. } => self.decide_prepared(txn, decision, turn),
        }
    }

    /// Orders the decision, together with the part of this range.
    fn decide_classic(
        &mut self,
        mut request: CommitRequest,
        decision: Result<Timestamp, Rejection>,
        turn: &mut Turn<'_>,
    ) {
        let txn = request.txn;
        let Ok(next_ts) = self.next_commit_ts(turn) else { return };
        let Some(voting) = self.coordinator.voting.get_mut(&txn) else { return };
        let commit_ts = next_ts.max(decision.unwrap_or_default());
        if decision.is_ok() && voting.drop_short_promises(commit_ts) {
            return self.ask_for_votes(txn, 0, turn);
        }
        let has_only_read = decision.is_ok() && voting.has_only_read();
        if has_only_read && self.keeps_reads_until(commit_ts, turn) {
            return self.end_reads(txn, commit_ts, turn);
        }
        let Some(voting) = self.coordinator.voting.get(&txn) else { return };
        let logged = voting.participants.iter().filter(|voter| voter.promised_ts.is_none());
        let ranges = logged.map(|voter| voter.range).collect();
        if decision.is_err() {
            request.commit = Commit::new();
        }
        let ordered = self.order_decision(decision.is_ok(), ranges, request, commit_ts, turn);
        let Ok(at) = ordered else { return };
        let Some(voting) = self.coordinator.end(txn) else { return };
        // The locks there have served their purpose, whether the entry is committed or not.
        self.release_promises(txn, &voting, decision.map(|_| commit_ts).unwrap_or_default(), turn);
        if let Some(origin) = voting.origin {
            self.proposals.push(at, origin, turn);
        }
        match (decision, &voting.own) {
            (Ok(_), OwnPart::Locked { request, .. }) => {
                self.transactions.ordered(at.0, request, Some(voting.owner));
            }
            (Ok(_), _) => unreachable!("its own part was not prepared"),
            (Err(refusal), _) => {
                self.coordinator.aborting.insert(txn, refusal);
                self.transactions.end(Some(voting.owner));
            }
        }
    }

    /// Answers the client of a transaction that has only read. No entry is needed: what it has read
    /// is true in all ranges at `commit_ts`.
    fn end_reads(&mut self, txn: TxnId, commit_ts: Timestamp, turn: &mut Turn<'_>) {
        let Some(voting) = self.coordinator.end(txn) else { return };
        self.commit_timestamps.raise(commit_ts);
        self.release_promises(txn, &voting, commit_ts, turn);
        self.transactions.end(Some(voting.owner));
        if let Some(origin) = voting.origin {
            turn.reply(origin, Outcome::Committed { commit_ts, waited_us: 0 });
        }
    }

    /// Lets participants release the locks of a transaction that has only read there.
    fn release_promises(
        &self,
        txn: TxnId,
        voting: &Voting,
        commit_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) {
        let ballot = voting.ballot;
        // A promise may also be under way, or have been too short. Others ignore the release.
        for voter in voting.participants.iter().filter(|voter| voter.has_only_read()) {
            let release = RangeMessage::Release { txn, ballot, commit_ts };
            self.send_to_range(voter.range, 0, release, turn);
        }
    }

    /// Orders the decision about a transaction whose own part is prepared, and answers the client
    /// if it is committed: that is certain already.
    fn decide_prepared(
        &mut self,
        txn: TxnId,
        decision: Result<Timestamp, Rejection>,
        turn: &mut Turn<'_>,
    ) {
        let Some(voting) = self.coordinator.voting.get(&txn) else { return };
        let owner = voting.owner;
        let Some(at) = self.order_resolve(txn, owner, decision.ok(), turn) else { return };
        let Some(voting) = self.coordinator.end(txn) else { return };
        match (decision, voting.origin) {
            (Ok(commit_ts), Some(origin)) => {
                turn.metrics.done(SlowRequest::Commit {
                    range: self.descriptor.range,
                    ordered_after_us: voting.since_us.saturating_sub(origin.since_us),
                    done_after_us: turn.now.monotonic_us.saturating_sub(origin.since_us),
                });
                let answers_floor = self.config.planted.is(TestFault::AnswerFloor);
                let commit_ts = match voting.own {
                    OwnPart::Prepared { floor_ts: Some(floor_ts) } if answers_floor => floor_ts,
                    _ => commit_ts,
                };
                turn.reply(origin, Outcome::Committed { commit_ts, waited_us: 0 });
            }
            (Ok(_), None) => {}
            (Err(refusal), origin) => {
                self.transactions.aborted(at.0);
                self.coordinator.aborting.insert(txn, refusal);
                if let Some(origin) = origin {
                    self.proposals.push(at, origin, turn);
                }
            }
        }
    }

    fn order_decision(
        &mut self,
        commits: bool,
        participants: Vec<RangeId>,
        request: CommitRequest,
        proposed_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> Result<(u64, u64), Rejection> {
        let decide = Decide { proposed_ts, commits, participants, request };
        let payload = Command::Decide(Box::new(decide)).to_payload();
        let at = self.group.propose(payload, turn.context()).map_err(refused)?;
        self.commit_timestamps.raise(proposed_ts);
        Ok(at)
    }

    /// Handles a decision that was applied: tells the participants. Returns why this replica has
    /// ordered an abort.
    pub(super) fn decided_applied(
        &mut self,
        (txn, expires_ts): (TxnId, Timestamp),
        commit_ts: Option<Timestamp>,
        participants: &[RangeId],
        turn: &mut Turn<'_>,
    ) -> Option<Rejection> {
        let refusal = self.coordinator.aborting.remove(&txn);
        self.coordinator.take_early(txn);
        // Only the replica that sequences the writes sends messages.
        self.transactions.term()?;
        match commit_ts {
            Some(_) => turn.metrics.transactions_committed += 1,
            None => turn.metrics.transactions_aborted += 1,
        }
        for range in participants {
            let decision = RangeMessage::Decision { txn, expires_ts, commit_ts };
            self.send_to_range(*range, 0, decision, turn);
        }
        let decided = self.decided().and_then(|decided| decided.get(&txn)).cloned();
        if commit_ts.is_some() && self.config.planted.is(TestFault::ForgetDecisions) {
            self.coordinator.forgotten.push(txn);
        } else if let Some(decided) = decided {
            self.coordinator.tell(txn, &decided, self.repeat(turn.now.monotonic_us));
        }
        refusal
    }

    /// Records that a participant has applied the decision to commit.
    pub(super) fn receive_done(&mut self, from: RangeId, txn: TxnId) {
        if let Some(telling) = self.coordinator.telling.get_mut(&txn) {
            telling.left.retain(|range| *range != from);
            if telling.left.is_empty() {
                self.coordinator.telling.remove(&txn);
                self.coordinator.forgotten.push(txn);
            }
        }
    }

    /// Repeats messages without an answer, ends votes that take too long, and forgets what all
    /// participants know.
    pub(super) fn tick_coordinator(&mut self, turn: &mut Turn<'_>) {
        let now_us = turn.now.monotonic_us;
        self.ask_in_doubt(turn);
        self.coordinator.expire_early(now_us);
        for txn in self.coordinator.voting.keys().copied().collect::<Vec<_>>() {
            let Some(voting) = self.coordinator.voting.get_mut(&txn) else { continue };
            let is_late = voting.since_us + VOTING_US <= now_us;
            let tries = voting.repeat.next(now_us);
            if tries == Some(1) {
                voting.detach();
            }
            // An older transaction that waits for the part here may hold a lock that another part
            // waits for.
            let may_abort = !voting.is_inherited();
            let blocks_older = tries.is_some() && self.transactions.blocks_older(voting.owner);
            if may_abort && (is_late || blocks_older) {
                voting.refusal.get_or_insert(Rejection::Aborted);
            }
            if let Some(tries) = tries {
                self.ask_for_votes(txn, tries, turn);
            }
            self.decide(txn, turn);
        }
        let mut decisions = Vec::new();
        for (txn, telling) in &mut self.coordinator.telling {
            let Telling { commit_ts, expires_ts, left, repeat } = telling;
            if let Some(tries) = repeat.next(now_us) {
                let (txn, expires_ts, commit_ts) = (*txn, *expires_ts, Some(*commit_ts));
                let decision = RangeMessage::Decision { txn, expires_ts, commit_ts };
                decisions.extend(left.iter().map(|range| (*range, tries, decision.clone())));
            }
        }
        for (range, tries, decision) in decisions {
            self.send_to_range(range, tries, decision, turn);
        }
        let count = self.coordinator.forgotten.len().min(MAX_FORGOTTEN);
        if count > 0 {
            let txns = self.coordinator.forgotten[..count].to_vec();
            let payload = Command::Forget(txns).to_payload();
            if self.group.propose(payload, turn.context()).is_ok() {
                self.coordinator.forgotten.drain(..count);
            }
        }
    }

    fn decided(&self) -> Option<&BTreeMap<TxnId, Decided>> {
        Some(&self.applied.state.distributed()?.decided)
    }
}
