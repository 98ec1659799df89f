//! The participants of transactions that cover several ranges.
//!
//! A participant locks what its part writes and orders a `Prepare` entry, which also names the
//! spans that the transaction has read. Once that is applied, it votes. From then on, only the
//! coordinator's range decides, and each later leader of this range keeps the locks: it takes them
//! from the applied state and from the end of its log before it grants any others.
//!
//! The vote is repeated until the decision arrives. So a coordinator that has forgotten the
//! transaction, or never knew it, is asked again and again, and has to order an abort.
//!
//! A range in which the transaction has only read can vote without an entry: see `promises`.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_txn::{Command, Prepare, Prepared, Priority, Settled, Strength};
use palisade_wire::{
    Commit, CommitRequest, MAX_LIFETIME_US, MAX_PREPARE_BYTES, Outcome, Participant, RangeId,
    Rejection, Span, TxnId,
};

use super::{
    Replica,
    participation::Resolving,
    pending_reads::Confirmation,
    transactions::{CommitRole, PendingCommit, written_spans},
    voting::Repeat,
};
use crate::{
    TestFault,
    protocol::range_messages::{Ballot, PrepareRequest, RangeMessage, Vote},
    state::Settling,
    turn::{Served, Turn},
};

/// Transactions that may be prepared in a range. More are refused.
const MAX_PREPARED: usize = 4 * 1024;

/// The part of a transaction in a range, besides its writes.
pub(super) struct Part {
    /// The owner of its locks.
    pub(super) owner: TxnId,
    /// The start of the transaction's first try.
    pub(super) start_ts: Timestamp,
    pub(super) coordinator: RangeId,
    /// The other ranges, if this one is the coordinator.
    pub(super) participants: Vec<RangeId>,
}

impl Replica {
    /// Handles a message of another range.
    pub(crate) fn receive_txn(
        &mut self,
        from: RangeId,
        message: RangeMessage,
        turn: &mut Turn<'_>,
    ) {
        let is_control = self.applied.state.distributed().is_none() || from == RangeId::CONTROL;
        if is_control || self.lead(turn).is_err() {
            return;
        }
        match message {
            RangeMessage::Prepare(request) => {
                let (txn, expires_ts) = (request.txn, request.expires_ts);
                if let Err(rejection) = self.prepare(from, *request, turn) {
                    self.vote(from, txn, expires_ts, Err(rejection), turn);
                }
            }
            RangeMessage::Vote(vote) => self.receive_vote(from, vote, turn),
            RangeMessage::Decision { txn, expires_ts, commit_ts } => {
                self.receive_decision(from, (txn, expires_ts), commit_ts, turn);
            }
            RangeMessage::Release { txn, ballot, commit_ts } => {
                self.receive_release(txn, ballot, commit_ts);
            }
            RangeMessage::Done { txn } => self.receive_done(from, txn),
            RangeMessage::Prevent { txn, expires_ts } => {
                self.receive_prevent(from, (txn, expires_ts), turn);
            }
            RangeMessage::Prevented { txn, expires_ts } => {
                self.receive_prevented((txn, expires_ts), turn);
            }
            // The shard takes these.
            RangeMessage::Reports(_) => {}
        }
        self.continue_locked(turn);
    }

    /// Handles a part that the client sends itself. The vote goes to the coordinator.
    pub(crate) fn prepare_for_client(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        part: Participant,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.lead(turn)?;
        if turn.now.wall.beyond_us(expires_ts) > MAX_LIFETIME_US {
            return Err(Rejection::LifetimeTooLong);
        }
        if turn.hlc.tick(turn.now.wall) >= expires_ts {
            return Err(Rejection::Expired);
        }
        let ballot = Ballot::default();
        let request = PrepareRequest { txn, expires_ts, part, ballot, may_promise: false };
        self.receive_txn(coordinator, RangeMessage::Prepare(Box::new(request)), turn);
        Ok(Served::Done(Outcome::Kept))
    }

    /// Prepares a part of a transaction, once its locks are held. An error is a vote against it.
    fn prepare(
        &mut self,
        coordinator: RangeId,
        request: PrepareRequest,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let PrepareRequest { txn, expires_ts, ref part, .. } = request;
        let Participant { claim, commit, .. } = part;
        let state = self.applied.state.distributed().ok_or(Rejection::WrongRange)?;
        if let Some(prepared) = state.prepared.get(txn) {
            // No correct client names two.
            if prepared.prepare.coordinator != coordinator {
                return Err(Rejection::Aborted);
            }
            let (expires_ts, floor_ts) = (prepared.prepare.expires_ts, prepared.floor_ts);
            self.vote(coordinator, txn, expires_ts, Ok(floor_ts), turn);
            return Ok(());
        }
        match self.applied.state.outcome_of(txn) {
            Some(Settled::Committed(_)) => return Ok(()),
            Some(_) => return Err(Rejection::Aborted),
            None => {}
        }
        // An earlier copy of the request is on its way.
        if self.participation.preparing.contains(&txn) || self.transactions.is_waiting(claim.owner)
        {
            return Ok(());
        }
        if let Some(promised) = self.participation.promises.get(&txn) {
            return self.prepare_again(*promised, coordinator, request, turn);
        }
        if !commit.is_empty() {
            commit.check()?;
        }
        if !self.descriptor.holds_all_of(commit) || commit.depends_on_state() {
            return Err(Rejection::WrongRange);
        }
        let grows = commit.writes_values();
        self.check_growth(grows, turn)?;
        let now_us = turn.now.monotonic_us;
        let start_ts =
            self.transactions.enter(*claim, turn.hlc.tick(turn.now.wall), now_us)?.start_ts;
        if commit.is_empty() && claim.token.is_some() {
            return self.prepare_reads(coordinator, request, start_ts, turn);
        }
        let Participant { settled_below, claim, commit, .. } = request.part;
        let priority = Priority { start_ts, txn: claim.owner };
        let request = CommitRequest { txn, settled_below, expires_ts, commit };
        let role = CommitRole::Participant { coordinator, start_ts };
        let commit = PendingCommit { origin: None, request, owner: Some(claim.owner), role };
        match self.transactions.lock_commit(commit, priority, now_us)? {
            Some(commit) => self.order_prepare(commit, turn),
            None => Ok(()),
        }
    }

    /// Orders the entry that prepares the part of a participant, whose locks are held.
    pub(super) fn order_prepare(
        &mut self,
        commit: PendingCommit,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let PendingCommit { request, owner, role, .. } = commit;
        let (Some(owner), CommitRole::Participant { coordinator, start_ts }) = (owner, role) else {
            unreachable!("a coordinator asked for it")
        };
        // An older transaction may have taken the locks since they were granted.
        if self.transactions.token_of(owner).is_none() {
            return Err(Rejection::Aborted);
        }
        let (txn, expires_ts) = (request.txn, request.expires_ts);
        // It was prepared meanwhile, under another owner. No correct client requests that.
        if self.prepared_part(txn).is_some() || self.participation.preparing.contains(&txn) {
            self.transactions.end(Some(owner));
            return Ok(());
        }
        let part = Part { owner, start_ts, coordinator, participants: Vec::new() };
        // After a refusal, the coordinator aborts the transaction. Others need not wait for that.
        let ordered = self.order_part(request, part, turn);
        let proposed_ts = ordered.inspect_err(|_| self.transactions.resolve(owner))?;
        if self.config.planted.is(TestFault::EagerVotes) {
            self.vote(coordinator, txn, expires_ts, Ok(proposed_ts), turn);
        }
        Ok(())
    }

    /// Orders the entry that prepares a part of a transaction, whose locks are held. Returns a
    /// lower bound of its floor.
    pub(super) fn order_part(
        &mut self,
        request: CommitRequest,
        part: Part,
        turn: &mut Turn<'_>,
    ) -> Result<Timestamp, Rejection> {
        let Part { owner, start_ts, coordinator, participants } = part;
        let state = self.applied.state.distributed();
        if state.is_some_and(|state| state.prepared.len() >= MAX_PREPARED) {
            return Err(Rejection::Overloaded);
        }
        turn.check_log_room(&request.commit)?;
        let CommitRequest { txn, settled_below, expires_ts, commit: writes } = request;
        let reads = self.read_spans(owner, &writes);
        let bytes = reads.iter().map(Span::bytes).sum::<usize>() + writes.bytes();
        if reads.len() > usize::from(u16::MAX) || bytes > MAX_PREPARE_BYTES {
            // The transaction has read too much to be prepared.
            let count = |n| u32::try_from(n).unwrap_or(u32::MAX);
            return Err(Rejection::CommitSize { parts: count(reads.len()), bytes: count(bytes) });
        }
        let proposed_ts = if self.config.planted.is(TestFault::FloorsWithoutClock) {
            self.applied.engine.last_ts().next()
        } else {
            self.next_commit_ts(turn)?
        };
        let command = Command::Prepare(Box::new(Prepare {
            proposed_ts,
            txn,
            owner,
            start_ts,
            coordinator,
            participants,
            settled_below,
            expires_ts,
            reads,
            writes,
        }));
        let payload = command.to_payload();
        let (index, _) = self.propose_new(payload, turn)?;
        self.commit_timestamps.raise(proposed_ts);
        if let Command::Prepare(prepare) = &command {
            self.transactions.prepare(index, &prepare.writes, owner);
        }
        self.participation.preparing.insert(txn);
        Ok(proposed_ts)
    }

    /// Returns the spans that a transaction has locked, without those that it writes.
    fn read_spans(&self, owner: TxnId, writes: &Commit) -> Vec<Span> {
        if self.config.planted.is(TestFault::ForgetReadLocks) {
            return Vec::new();
        }
        let written = writes.written_keys();
        let is_written = |span: &Span| {
            let is_key = span.is_key() && written.binary_search(&&span.begin).is_ok();
            is_key || writes.deleted_spans().contains(span)
        };
        let spans = self.transactions.spans_of(owner).iter();
        spans.filter(|span| !is_written(span)).cloned().collect()
    }

    /// Returns true if an earlier copy of a request has arrived, so that this one adds no entry.
    pub(crate) fn has_part(&self, request: &PrepareRequest) -> bool {
        self.prepared_part(request.txn).is_some()
            || self.applied.state.outcome_of(request.txn).is_some()
            || self.participation.preparing.contains(&request.txn)
            || self.transactions.is_waiting(request.part.claim.owner)
    }

    /// Returns the part of a transaction that is prepared here.
    fn prepared_part(&self, txn: TxnId) -> Option<&Prepared> {
        self.applied.state.distributed()?.prepared.get(txn)
    }

    /// Returns true if a part of a transaction is prepared here about which another range decides.
    pub(super) fn is_part_of_other(&self, txn: TxnId) -> bool {
        self.prepared_part(txn).is_some_and(|prepared| !prepared.prepare.is_coordinators())
    }

    pub(super) fn vote(
        &self,
        coordinator: RangeId,
        txn: TxnId,
        expires_ts: Timestamp,
        vote: Result<Timestamp, Rejection>,
        turn: &mut Turn<'_>,
    ) {
        let vote = Vote::new(txn, expires_ts, vote);
        self.send_to_range(coordinator, 0, RangeMessage::Vote(vote), turn);
    }

    /// Handles the coordinator's decision.
    fn receive_decision(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        commit_ts: Option<Timestamp>,
        turn: &mut Turn<'_>,
    ) {
        let Some(state) = self.applied.state.distributed() else { return };
        let Some(prepared) = state.prepared.get(txn) else {
            match commit_ts {
                Some(_) => self.confirm_done(coordinator, txn, turn),
                None => self.transactions.cancel_part((txn, expires_ts)),
            }
            return;
        };
        let owner = prepared.prepare.owner;
        let is_other_attempt = (prepared.prepare.coordinator, prepared.prepare.expires_ts)
            != (coordinator, expires_ts);
        if is_other_attempt || self.participation.resolving.contains_key(&txn) {
            return;
        }
        // If that fails, the decision is sent again.
        self.order_resolve(txn, owner, commit_ts, turn);
    }

    /// Orders the decision about a prepared part, and releases its locks: the log now defines the
    /// order. Returns the index and term of the entry, or `None` if it is not ordered.
    pub(super) fn order_resolve(
        &mut self,
        txn: TxnId,
        owner: TxnId,
        commit_ts: Option<Timestamp>,
        turn: &Turn<'_>,
    ) -> Option<(u64, u64)> {
        let payload = Command::Resolve { txn, commit_ts }.to_payload();
        let at = self.group.propose(payload, turn.context()).ok()?;
        self.participation.resolving.insert(txn, Resolving { index: at.0, commit_ts });
        let state = self.applied.state.distributed();
        let prepared = state.and_then(|state| state.prepared.get(txn));
        let writes = prepared.filter(|_| commit_ts.is_some());
        let writes = writes.map(|prepared| &prepared.prepare.writes);
        self.transactions.resolved(at.0, writes, owner);
        if !self.config.planted.is(TestFault::LowDecisions) {
            self.commit_timestamps.raise(commit_ts.unwrap_or_default());
        }
        Some(at)
    }

    /// Confirms a decision about a transaction that is not prepared here. It may have been applied
    /// long ago, or this replica may not know yet that it is prepared.
    fn confirm_done(&mut self, coordinator: RangeId, txn: TxnId, turn: &mut Turn<'_>) {
        if self.applied.state.outcome_of(txn).is_some() {
            self.send_to_range(coordinator, 0, RangeMessage::Done { txn }, turn);
        } else if self.is_settled_here(txn) && self.check_room().is_ok() {
            // If this replica does not lead any more, the decision is sent again.
            let _ = self.confirm(Confirmation::Done { coordinator, txn });
        }
    }

    /// Answers the coordinator, now that this replica certainly led when it was asked.
    pub(super) fn answer_done(&self, coordinator: RangeId, txn: TxnId, turn: &mut Turn<'_>) {
        if self.is_settled_here(txn) {
            self.send_to_range(coordinator, 0, RangeMessage::Done { txn }, turn);
        }
    }

    /// Returns true if the log up to now does not leave the transaction prepared.
    fn is_settled_here(&self, txn: TxnId) -> bool {
        let state = self.applied.state.distributed();
        self.applied.index >= self.transactions.begun_at()
            && !self.participation.preparing.contains(&txn)
            && state.is_some_and(|state| state.prepared.get(txn).is_none())
    }

    /// Does what follows from an entry that was applied. It orders nothing, because the group's
    /// turn has ended: locks are released with the next tick. Returns why a transaction was
    /// aborted, if this replica knows it.
    pub(super) fn settle(&mut self, settling: Settling, turn: &mut Turn<'_>) -> Option<Rejection> {
        let leads = self.transactions.term().is_some();
        match settling {
            Settling::Prepared(txn) => {
                self.participation.preparing.remove(&txn);
                let prepared = self.prepared_part(txn)?;
                let Prepare { coordinator, expires_ts, .. } = *prepared.prepare;
                let floor_ts = prepared.floor_ts;
                if leads && prepared.prepare.is_coordinators() {
                    self.own_part_prepared(txn, floor_ts);
                } else if leads {
                    self.participation.asking.insert(txn, self.repeat(turn.now.monotonic_us));
                    self.vote(coordinator, txn, expires_ts, Ok(floor_ts), turn);
                }
            }
            Settling::Refused { txn, owner, coordinator } => {
                self.participation.preparing.remove(&txn);
                // An abort that is ordered already has released the locks. Another try may hold
                // some since.
                let is_released = self.participation.resolving.remove(&txn).is_some();
                if leads && !is_released {
                    self.participation.refused.push(owner);
                }
                if coordinator == self.descriptor.range {
                    // An earlier copy of the request may have committed. The participants ask.
                    self.coordinator.aborting.remove(&txn);
                    let voting = self.coordinator.end(txn);
                    if let Some(origin) = voting.and_then(|voting| voting.origin) {
                        turn.reject(origin, Rejection::Unknown);
                    }
                } else if leads {
                    let refusal = Err(Rejection::Aborted);
                    self.vote(coordinator, txn, Timestamp::ZERO, refusal, turn);
                }
            }
            Settling::Prevented { txn, expires_ts, coordinator } => {
                if leads {
                    let message = RangeMessage::Prevented { txn, expires_ts };
                    self.send_to_range(coordinator, 0, message, turn);
                }
            }
            Settling::Decided { txn, expires_ts, commit_ts, participants } => {
                self.participation.resolving.remove(&txn);
                self.answer_reads_behind(txn, turn);
                return self.decided_applied((txn, expires_ts), commit_ts, &participants, turn);
            }
            Settling::Resolved { txn, coordinator } => {
                self.participation.asking.remove(&txn);
                self.participation.resolving.remove(&txn);
                if leads {
                    self.send_to_range(coordinator, 0, RangeMessage::Done { txn }, turn);
                }
                self.answer_reads_behind(txn, turn);
            }
        }
        None
    }

    /// Releases the locks of transactions that were not prepared after all, and repeats the votes
    /// that have no answer.
    pub(super) fn tick_participant(&mut self, turn: &mut Turn<'_>) {
        for owner in std::mem::take(&mut self.participation.refused) {
            self.transactions.resolve(owner);
            self.continue_locked(turn);
        }
        let now_us = turn.now.monotonic_us;
        let asking = self.participation.asking.iter_mut();
        let due: Vec<_> =
            asking.filter_map(|(txn, repeat)| Some((*txn, repeat.next(now_us)?))).collect();
        for (txn, tries) in due {
            // The decision is known, and a replica may be missing that must confirm its entry.
            if self.participation.resolving.contains_key(&txn) {
                continue;
            }
            let Some(prepared) = self.prepared_part(txn) else { continue };
            let Prepare { coordinator, expires_ts, owner, .. } = *prepared.prepare;
            let first = Vote::new(txn, expires_ts, Ok(prepared.floor_ts));
            let blocks_older = self.transactions.blocks_older(owner);
            if blocks_older && self.config.planted.is(TestFault::ReleasePrepared) {
                self.transactions.resolve(owner);
                self.continue_locked(turn);
            }
            let vote = Vote { blocks_older, is_repeated: true, ..first };
            self.send_to_range(coordinator, tries, RangeMessage::Vote(vote), turn);
        }
    }

    /// Takes the locks of all transactions that are prepared in the applied state or in the entries
    /// after it. Call this when a term begins, before any other lock is granted.
    pub(super) fn restore_prepared(&mut self, now_us: u64) {
        let Some(state) = self.applied.state.distributed() else { return };
        self.coordinator.begin_term(&state.decided, self.repeat(now_us));
        let mut prepared: BTreeMap<_, _> =
            state.prepared.iter().map(|known| (known.prepare.txn, known.prepare.clone())).collect();
        for (txn, prepare) in &prepared {
            if prepare.is_coordinators() {
                self.coordinator.in_doubt.insert(*txn);
            } else {
                self.participation.asking.insert(*txn, self.repeat(now_us));
            }
        }
        for index in self.applied.index + 1..=self.group.last_index() {
            let Some(entry) = self.group.entry(index) else { continue };
            match Command::of_distributed(&entry.payload) {
                Some(Command::Prepare(prepare)) => {
                    self.participation.preparing.insert(prepare.txn);
                    prepared.entry(prepare.txn).or_insert(prepare);
                }
                Some(Command::Resolve { txn, commit_ts }) => {
                    self.participation.resolving.insert(txn, Resolving { index, commit_ts });
                    prepared.remove(&txn);
                }
                _ => {}
            }
        }
        for prepare in prepared.into_values() {
            let reads = prepare.reads.into_iter().map(|span| (span, Strength::Shared));
            let writes = written_spans(&prepare.writes);
            let writes = writes.map(|span| (span, Strength::Exclusive));
            let born = Priority { start_ts: prepare.start_ts, txn: prepare.owner };
            self.transactions.restore(born, reads.chain(writes).collect());
        }
    }

    /// Returns the resend timer of a message that is sent to another range now.
    pub(super) fn repeat(&self, now_us: u64) -> Repeat {
        Repeat::new(now_us, self.config.round_trip_us)
    }

    /// Sends a message to another range.
    pub(super) fn send_to_range(
        &self,
        to_range: RangeId,
        tries: u32,
        message: RangeMessage,
        turn: &mut Turn<'_>,
    ) {
        turn.send_to_range(self.descriptor.range, to_range, tries, message);
    }
}
