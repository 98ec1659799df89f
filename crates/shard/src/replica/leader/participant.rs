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

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use palisade_clock::Timestamp;
use palisade_txn::{Command, Installed, Prepare, Prepared, Priority, Settled, Until};
use palisade_wire::{
    CommitRequest, MAX_PREPARE_BYTES, Participant, RangeId, Rejection, Span, TxnId,
};

use super::{
    installs::Installs,
    promises::Promises,
    repeat::Repeat,
    sequencer::Sequencer,
    transactions::{CommitRole, PendingCommit},
};
use crate::{
    TestFault,
    protocol::range_messages::{PrepareRequest, RangeMessage},
    replica::reads::pending::{Confirmation, DecidedVersion},
    state::Settling,
    turn::Turn,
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

/// The transactions in which this replica participates, while it sequences the writes.
#[derive(Debug, Default)]
pub(super) struct Participation {
    /// When the vote for each prepared transaction is repeated.
    asking: BTreeMap<TxnId, Repeat>,
    /// Those whose `Prepare` is ordered and not applied.
    preparing: BTreeSet<TxnId>,
    /// Those whose `Resolve` is ordered and not applied.
    resolving: BTreeMap<TxnId, Resolving>,
    installs: Installs,
    /// The index of the last `Prevent` that was ordered for each transaction, until it is applied.
    preventing: BTreeMap<TxnId, u64>,
    /// The votes for transactions that have only read here, without a log entry.
    promises: Promises,
    /// Owners of locks whose transactions were not prepared after all.
    refused: Vec<TxnId>,
}

/// A decision that is ordered and not applied.
#[derive(Clone, Copy, Debug)]
struct Resolving {
    /// The index of the entry.
    index: u64,
    /// `None` if the transaction is aborted.
    commit_ts: Option<Timestamp>,
}

impl Participation {
    /// Returns true if locks are to be released.
    pub(super) fn wants_ticks(&self) -> bool {
        !self.refused.is_empty()
    }

    pub(super) fn promises(&mut self) -> &mut Promises {
        &mut self.promises
    }

    /// Returns true if the `Prepare` of a transaction is ordered and not applied.
    pub(super) fn is_preparing(&self, txn: TxnId) -> bool {
        self.preparing.contains(&txn)
    }

    /// Returns true if the decision about a prepared transaction is ordered.
    pub(super) fn is_resolving(&self, txn: TxnId) -> bool {
        self.resolving.contains_key(&txn) || self.installs.contains(txn)
    }

    /// Returns true if [`Participation::install`] has work before the next tick.
    pub(super) fn can_install(&self) -> bool {
        self.installs.can_advance()
    }

    /// Returns true if an entry after `applied_index` may prepare a transaction.
    pub(super) fn may_prepare(&self, txn: TxnId, begun_at: u64, applied_index: u64) -> bool {
        applied_index < begun_at || self.is_preparing(txn)
    }

    /// Takes the owners of locks whose transactions were not prepared after all.
    pub(super) fn take_refused(&mut self) -> Vec<TxnId> {
        mem::take(&mut self.refused)
    }

    /// Returns the transactions whose votes are to be repeated now, with their earlier tries.
    pub(super) fn due_votes(&mut self, now_us: u64) -> Vec<(TxnId, u32)> {
        let asking = self.asking.iter_mut();
        let due = asking.filter_map(|(txn, repeat)| Some((*txn, repeat.next(now_us)?)));
        // The decision is known, and a replica may be missing that must confirm its entry.
        due.filter(|(txn, _)| !self.resolving.contains_key(txn) && !self.installs.contains(*txn))
            .collect()
    }

    /// Returns true if this range has prepared its own part of a transaction that it decides, or
    /// has ordered that, and has not applied the decision.
    pub(super) fn is_in_doubt(&self, txn: TxnId, sequencer: &Sequencer<'_>) -> bool {
        let state = sequencer.applied.state.distributed();
        self.preparing.contains(&txn) || state.is_some_and(|state| state.coordinated(txn).is_some())
    }

    /// Prepares a part of a transaction, once its locks are held. An error is a vote against it.
    pub(super) fn prepare(
        &mut self,
        coordinator: RangeId,
        request: PrepareRequest,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let PrepareRequest { txn, expires_ts, ref part, .. } = request;
        let Participant { claim, commit, .. } = part;
        let state = sequencer.applied.state.distributed().ok_or(Rejection::WrongRange)?;
        if let Some(prepared) = state.prepared.get(txn) {
            // No correct client names two.
            if prepared.prepare.coordinator != coordinator {
                return Err(Rejection::Aborted);
            }
            sequencer.vote_for(coordinator, prepared, turn);
            return Ok(());
        }
        match sequencer.applied.state.outcome_of(txn) {
            Some(Settled::Committed(_)) => return Ok(()),
            Some(_) => return Err(Rejection::Aborted),
            None => {}
        }
        // An earlier copy of the request is on its way.
        if self.preparing.contains(&txn) || sequencer.transactions.is_waiting(claim.owner) {
            return Ok(());
        }
        if let Some(promised) = self.promises.get(txn) {
            let ended =
                self.promises.prepare_again(promised, coordinator, &request, sequencer, turn)?;
            let Some(start_ts) = ended else { return Ok(()) };
            return self.prepare_reads(coordinator, request, start_ts, sequencer, turn);
        }
        if !commit.is_empty() {
            commit.check()?;
        }
        if !sequencer.descriptor.holds_all_of(commit) {
            return Err(Rejection::WrongRange);
        }
        // An entry of an earlier term may hold a chunk. The coordinator asks again.
        if commit.is_staged() && sequencer.applied.index < sequencer.transactions.begun_at() {
            return Ok(());
        }
        let footprint = sequencer.footprint(txn, commit)?;
        sequencer.check_room(commit, turn)?;
        let now_us = turn.now.monotonic_us;
        let start_ts =
            sequencer.transactions.enter(*claim, turn.hlc.tick(turn.now.wall), now_us)?.start_ts;
        if commit.is_empty() && claim.token.is_some() {
            return self.prepare_reads(coordinator, request, start_ts, sequencer, turn);
        }
        let Participant { settled_below, claim, commit, .. } = request.part;
        let priority = Priority { start_ts, txn: claim.owner };
        let request = CommitRequest { txn, settled_below, expires_ts, commit };
        let role = CommitRole::Participant { coordinator, start_ts };
        let commit = PendingCommit { origin: None, request, owner: Some(claim.owner), role };
        match sequencer.transactions.lock_commit(commit, footprint, priority, now_us)? {
            Some(commit) => self.order_prepare(commit, sequencer, turn),
            None => Ok(()),
        }
    }

    /// Votes for the part of a transaction that has only read here and holds its locks: with a
    /// promise if possible, else with an entry.
    fn prepare_reads(
        &mut self,
        coordinator: RangeId,
        request: PrepareRequest,
        start_ts: Timestamp,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        if self.promises.try_promise(coordinator, &request, start_ts, sequencer, turn) {
            return Ok(());
        }
        let PrepareRequest { txn, expires_ts, part, .. } = request;
        let (owner, settled_below, commit) = (part.claim.owner, part.settled_below, part.commit);
        let request = CommitRequest { txn, settled_below, expires_ts, commit };
        let role = CommitRole::Participant { coordinator, start_ts };
        let commit = PendingCommit { origin: None, request, owner: Some(owner), role };
        self.order_prepare(commit, sequencer, turn)
    }

    /// Orders the entry that prepares the part of a participant, whose locks are held.
    pub(super) fn order_prepare(
        &mut self,
        commit: PendingCommit,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        let PendingCommit { request, owner, role, .. } = commit;
        let (Some(owner), CommitRole::Participant { coordinator, start_ts }) = (owner, role) else {
            unreachable!("a coordinator asked for it")
        };
        // An older transaction may have taken the locks since they were granted.
        if sequencer.transactions.token_of(owner).is_none() {
            return Err(Rejection::Aborted);
        }
        let (txn, expires_ts) = (request.txn, request.expires_ts);
        // It was prepared meanwhile, under another owner. No correct client requests that.
        if sequencer.prepared_part(txn).is_some() || self.preparing.contains(&txn) {
            sequencer.transactions.end(Some(owner));
            return Ok(());
        }
        let part = Part { owner, start_ts, coordinator, participants: Vec::new() };
        // After a refusal, the coordinator aborts the transaction. Others need not wait for that.
        let ordered = self.order_part(request, part, sequencer, turn);
        let proposed_ts = ordered.inspect_err(|_| sequencer.transactions.resolve(owner))?;
        if sequencer.config.planted.is(TestFault::EagerVotes) {
            sequencer.vote(coordinator, txn, expires_ts, Ok(proposed_ts), turn);
        }
        Ok(())
    }

    /// Orders the entry that prepares a part of a transaction, whose locks are held. Returns a
    /// lower bound of its floor.
    pub(super) fn order_part(
        &mut self,
        request: CommitRequest,
        part: Part,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<Timestamp, Rejection> {
        let Part { owner, start_ts, coordinator, participants } = part;
        let state = sequencer.applied.state.distributed();
        if state.is_some_and(|state| state.prepared.len() >= MAX_PREPARED) {
            return Err(Rejection::Overloaded);
        }
        sequencer.check_not_draining()?;
        sequencer.check_outcome_room(request.txn, 0, turn)?;
        if request.commit.is_staged() {
            sequencer.check_not_retiring()?;
        }
        turn.check_log_room(&request.commit)?;
        let CommitRequest { txn, settled_below, expires_ts, commit: writes } = request;
        let reads = sequencer.read_spans(owner, &writes);
        let bytes = reads.iter().map(Span::bytes).sum::<usize>() + writes.bytes();
        if reads.len() > usize::from(u16::MAX) || bytes > MAX_PREPARE_BYTES {
            // The transaction has read too much to be prepared.
            return Err(Rejection::commit_size(reads.len(), bytes));
        }
        let proposed_ts = if sequencer.config.planted.is(TestFault::FloorsWithoutClock) {
            sequencer.applied.engine.last_ts().next()
        } else {
            sequencer.next_commit_ts(turn)?
        };
        let command = Command::Prepare(Box::new(Prepare {
            proposed_ts,
            txn,
            owner,
            start_ts,
            coordinator,
            is_alone: coordinator == sequencer.descriptor.range && participants.is_empty(),
            participants,
            settled_below,
            expires_ts,
            reads,
            writes,
            deadline_ts: sequencer.transactions.deadline_ts(owner),
        }));
        let payload = command.to_payload();
        let (index, _) = sequencer.propose_new(payload, turn)?;
        sequencer.commit_timestamps.raise(proposed_ts);
        if let Command::Prepare(prepare) = &command {
            sequencer.transactions.prepare(index, &prepare.writes, owner);
        }
        self.preparing.insert(txn);
        Ok(proposed_ts)
    }

    /// Handles the coordinator's decision.
    pub(super) fn receive_decision(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        commit_ts: Option<Timestamp>,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Some(state) = sequencer.applied.state.distributed() else { return };
        let Some(prepared) = state.prepared.get(txn) else {
            match commit_ts {
                Some(_) => self.confirm_done(coordinator, txn, sequencer, turn),
                None => sequencer.transactions.cancel_part((txn, expires_ts)),
            }
            return;
        };
        let owner = prepared.prepare.owner;
        let is_other_attempt = (prepared.prepare.coordinator, prepared.prepare.expires_ts)
            != (coordinator, expires_ts);
        if !is_other_attempt && prepared.installed.is_some() {
            return sequencer.send_to_range(coordinator, 0, RangeMessage::Done { txn }, turn);
        }
        if is_other_attempt || self.is_resolving(txn) {
            return;
        }
        let is_small = prepared.footprint.is_none();
        // If that fails, the decision is sent again.
        if self.order_decision(txn, owner, commit_ts, sequencer, turn).is_some() && is_small {
            // Its locks are released, so only reads may wait for it.
            sequencer.defer_last_entry();
        }
    }

    /// Orders the decision about a prepared part. Returns the index and term of the entry, or
    /// `None` if it is not ordered.
    pub(super) fn order_decision(
        &mut self,
        txn: TxnId,
        owner: TxnId,
        commit_ts: Option<Timestamp>,
        sequencer: &mut Sequencer<'_>,
        turn: &Turn<'_>,
    ) -> Option<(u64, u64)> {
        match commit_ts.zip(sequencer.prepared_part(txn)) {
            Some((commit_ts, prepared)) if !prepared.steps_left(commit_ts).is_empty() => {
                if sequencer.config.planted.is(TestFault::ReleaseBeforeInstall) {
                    sequencer.transactions.resolve(owner);
                }
                self.installs.order((txn, commit_ts), 0, sequencer, turn)
            }
            _ => self.order_resolve(txn, owner, commit_ts, sequencer, turn),
        }
    }

    /// Orders the next steps of large transactions, and the `Resolve` after the last one.
    pub(super) fn install(&mut self, sequencer: &mut Sequencer<'_>, turn: &mut Turn<'_>) {
        for (txn, commit_ts) in self.installs.advance(sequencer, turn) {
            let owner = sequencer.prepared_part(txn).expect("it has steps").prepare.owner;
            if self.order_resolve(txn, owner, Some(commit_ts), sequencer, turn).is_some() {
                self.installs.end(txn);
            }
        }
    }

    /// Orders the end of a prepared part, and releases its locks: the log now defines the order.
    fn order_resolve(
        &mut self,
        txn: TxnId,
        owner: TxnId,
        commit_ts: Option<Timestamp>,
        sequencer: &mut Sequencer<'_>,
        turn: &Turn<'_>,
    ) -> Option<(u64, u64)> {
        let payload = Command::Resolve { txn, commit_ts }.to_payload();
        let at = sequencer.group.propose(payload, turn.context()).ok()?;
        self.resolving.insert(txn, Resolving { index: at.0, commit_ts });
        let state = sequencer.applied.state.distributed();
        let prepared = state.and_then(|state| state.prepared.get(txn));
        let writes = prepared.filter(|_| commit_ts.is_some());
        let writes = writes.map(|prepared| &prepared.prepare.writes);
        sequencer.transactions.resolved(at.0, writes, owner);
        if !sequencer.config.planted.is(TestFault::LowDecisions) {
            sequencer.commit_timestamps.raise(commit_ts.unwrap_or_default());
        }
        Some(at)
    }

    /// Confirms a decision about a transaction that is not prepared here. It may have been applied
    /// long ago, or this replica may not know yet that it is prepared.
    fn confirm_done(
        &mut self,
        coordinator: RangeId,
        txn: TxnId,
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        if sequencer.applied.state.outcome_of(txn).is_some() {
            sequencer.send_to_range(coordinator, 0, RangeMessage::Done { txn }, turn);
        } else if !self.may_prepare(txn, sequencer.transactions.begun_at(), sequencer.applied.index)
            && sequencer.prepared_part(txn).is_none()
            && sequencer.check_read_room().is_ok()
        {
            // If this replica does not lead any more, the decision is sent again.
            let _ = sequencer.confirm(Confirmation::Done { coordinator, txn });
        }
    }

    /// Answers the leader of a coordinator's range if a part is prepared here, or makes sure that
    /// it never will be.
    pub(super) fn receive_prevent(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        let Some(state) = sequencer.applied.state.distributed() else { return };
        if let Some(prepared) = state.prepared.get(txn) {
            return sequencer.vote_for(coordinator, prepared, turn);
        }
        match sequencer.applied.state.outcome_of(txn) {
            // The coordinator's range has lost its decision. That timestamp is the highest floor.
            Some(Settled::Committed(commit_ts)) if sequencer.descriptor.was_recovered() => {
                sequencer.vote(coordinator, txn, expires_ts, Ok(commit_ts), turn);
            }
            Some(Settled::Committed(_)) => {}
            Some(_) => {
                let message = RangeMessage::Prevented { txn, expires_ts };
                sequencer.send_to_range(coordinator, 0, message, turn);
            }
            None => self.order_prevent(coordinator, (txn, expires_ts), sequencer, turn),
        }
    }

    /// Drops the chunks of a transaction and aborts it, unless it is prepared.
    pub(super) fn discard(
        &mut self,
        (txn, expires_ts): (TxnId, Timestamp),
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        if sequencer.prepared_part(txn).is_none() {
            self.order_prevent(sequencer.descriptor.range, (txn, expires_ts), sequencer, turn);
        }
    }

    /// Drops the chunks of transactions that can no longer be prepared.
    pub(super) fn discard_expired(&mut self, sequencer: &mut Sequencer<'_>, turn: &mut Turn<'_>) {
        let state = sequencer.applied.state.distributed();
        let state = state.filter(|_| !sequencer.config.planted.is(TestFault::KeepExpiredStages));
        let stages = state.into_iter().flat_map(|state| state.stages.iter());
        let expired: Vec<_> = stages.filter(|(_, ts)| turn.now.wall.has_passed(*ts)).collect();
        expired.into_iter().for_each(|stage| self.discard(stage, sequencer, turn));
    }

    /// Orders a `Prevent`, unless that or the `Prepare` is ordered already. The caller tries again.
    fn order_prevent(
        &mut self,
        coordinator: RangeId,
        (txn, expires_ts): (TxnId, Timestamp),
        sequencer: &mut Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        self.preventing.retain(|_, index| *index > sequencer.applied.index);
        if self.preparing.contains(&txn) || self.preventing.contains_key(&txn) {
            return;
        }
        let Ok(proposed_ts) = sequencer.next_commit_ts(turn) else { return };
        let prevent = Command::Prevent { proposed_ts, txn, expires_ts, coordinator };
        if let Ok((index, _)) = sequencer.group.propose(prevent.to_payload(), turn.context()) {
            sequencer.commit_timestamps.raise(proposed_ts);
            self.preventing.insert(txn, index);
        }
    }

    /// Returns the version of a key that a decided transaction is certain to write, if the entry of
    /// the decision is the last one that writes the key, and is not applied.
    pub(super) fn decided_version(
        &self,
        key: &[u8],
        sequencer: &Sequencer<'_>,
    ) -> Option<DecidedVersion> {
        let prepared = &sequencer.applied.state.distributed()?.prepared;
        let all = Until { index: u64::MAX, ts: Timestamp::MAX };
        let txn = prepared.writer_of(key, all)?;
        let Resolving { index, commit_ts } = *self.resolving.get(&txn)?;
        let Prepared { floor_ts, prepare, evaluation, .. } = prepared.get(txn)?;
        // Below the floor, it is a late copy, and writes nothing.
        let commit_ts = commit_ts.filter(|commit_ts| commit_ts >= floor_ts)?;
        if sequencer.transactions.last_write_of(key) != index || prepare.writes.is_staged() {
            return None;
        }
        Some(DecidedVersion { commit_ts, value: evaluation.written(&prepare.writes, key)? })
    }

    /// Updates the parts of this range after an entry was applied, and informs their coordinators.
    pub(super) fn entry_applied(
        &mut self,
        settling: &Settling,
        sequencer: &Sequencer<'_>,
        turn: &mut Turn<'_>,
    ) {
        match *settling {
            Settling::Prepared(txn) => {
                self.preparing.remove(&txn);
                if let Some(prepared) = sequencer.prepared_part(txn)
                    && !prepared.prepare.is_coordinators()
                {
                    self.asking.insert(txn, sequencer.repeat(turn.now.monotonic_us));
                    sequencer.vote_for(prepared.prepare.coordinator, prepared, turn);
                }
            }
            Settling::Refused { txn, owner, coordinator } => {
                self.preparing.remove(&txn);
                // An abort that is ordered already has released the locks. Another try may hold
                // some since.
                if self.resolving.remove(&txn).is_none() {
                    self.refused.push(owner);
                }
                if coordinator != sequencer.descriptor.range {
                    let refusal = Err(Rejection::Aborted);
                    sequencer.vote(coordinator, txn, Timestamp::ZERO, refusal, turn);
                }
            }
            Settling::Installed { txn, commit_ts, step, .. } => {
                self.installs.step_applied();
                if let Some(prepared) = sequencer.prepared_part(txn).filter(|_| step == 0) {
                    announce_decision(&prepared.prepare, commit_ts, sequencer, turn);
                }
            }
            Settling::Prevented { coordinator, .. }
                if coordinator == sequencer.descriptor.range => {}
            Settling::Prevented { txn, expires_ts, coordinator } => {
                let message = RangeMessage::Prevented { txn, expires_ts };
                sequencer.send_to_range(coordinator, 0, message, turn);
            }
            Settling::Decided { txn, .. } => {
                self.resolving.remove(&txn);
            }
            Settling::Resolved { txn, coordinator } => {
                self.asking.remove(&txn);
                self.resolving.remove(&txn);
                sequencer.send_to_range(coordinator, 0, RangeMessage::Done { txn }, turn);
            }
        }
    }

    /// Takes the locks of all transactions that are prepared in the applied state or in the entries
    /// after it. Call this when a term begins, before any other lock is granted.
    pub(super) fn restore_prepared(&mut self, now_us: u64, sequencer: &mut Sequencer<'_>) {
        let Some(state) = sequencer.applied.state.distributed() else { return };
        let (mut prepared, mut stages) = (BTreeMap::new(), state.stages.clone());
        for Prepared { prepare, footprint, installed, .. } in state.prepared.iter() {
            prepared.insert(prepare.txn, (prepare.clone(), footprint.clone()));
            if let Some(installed) = *installed {
                self.installs.resume(prepare.txn, installed);
            } else if !prepare.is_coordinators() {
                self.asking.insert(prepare.txn, sequencer.repeat(now_us));
            }
        }
        for index in sequencer.applied.index + 1..=sequencer.group.last_index() {
            let Some(entry) = sequencer.group.entry(index) else { continue };
            match Command::of_distributed(&entry.payload) {
                Some(Command::Stage(request)) => drop(stages.add(index, &request)),
                Some(Command::Prepare(prepare)) => {
                    self.preparing.insert(prepare.txn);
                    let footprint = stages.footprint(prepare.txn, prepare.writes.staged_chunks);
                    prepared.entry(prepare.txn).or_insert((prepare, footprint));
                }
                Some(Command::Install { txn, commit_ts, step }) => {
                    self.installs
                        .resume(txn, Installed { commit_ts, steps: step.saturating_add(1) });
                }
                Some(Command::Resolve { txn, commit_ts }) => {
                    self.resolving.insert(txn, Resolving { index, commit_ts });
                    self.installs.end(txn);
                    prepared.remove(&txn);
                }
                _ => {}
            }
        }
        if sequencer.config.planted.is(TestFault::AbandonInstalls) {
            self.installs = Installs::default();
        }
        for (prepare, footprint) in prepared.into_values() {
            sequencer.transactions.restore(*prepare, footprint);
        }
    }
}

/// Informs the other ranges of a large transaction whose decision is applied here. They need not
/// wait until its chunks are written.
fn announce_decision(
    prepare: &Prepare,
    commit_ts: Timestamp,
    sequencer: &Sequencer<'_>,
    turn: &mut Turn<'_>,
) {
    let Prepare { txn, expires_ts, coordinator, .. } = *prepare;
    if !prepare.is_coordinators() {
        sequencer.send_to_range(coordinator, 0, RangeMessage::Done { txn }, turn);
    }
    for range in &prepare.participants {
        let decision = RangeMessage::Decision { txn, expires_ts, commit_ts: Some(commit_ts) };
        sequencer.send_to_range(*range, 0, decision, turn);
    }
}
