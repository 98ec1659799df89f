//! The operations that all roles of a leader share: they lock keys, choose timestamps, append
//! entries and send messages to other ranges.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::RangeDescriptor;
use palisade_replication::MAX_UNCOMMITTED_BYTES;
use palisade_txn::{
    Attempt, BatchBuilder, Command, CommitCommand, Decide, Footprint, MAX_BATCH_WRITES, Prepared,
};
use palisade_wire::{ClusterVersion, Commit, CommitRequest, RangeId, Rejection, Span, TxnId};

use super::{
    commit_timestamps::CommitTimestamps, expiry_pacing::ExpiryPacing, repeat::Repeat,
    transactions::Transactions,
};
use crate::{
    TestFault,
    config::ReplicaConfig,
    group::Group,
    protocol::range_messages::{RangeMessage, Vote},
    replica::{
        checkpoint::Checkpoints,
        damage::Repair,
        loading::Loads,
        proposals::{Proposals, refused},
        reads::{Reads, pending::Confirmation},
        restoring::check_restored,
        succession::PlanRole,
    },
    state::{Applied, Decided},
    throttle::log_room::{Growth, Removal},
    turn::{RequestOrigin, Served, Turn},
};

/// The locks and timestamps of a term, and the parts of the replica that ordering an entry needs.
/// It is borrowed for one call.
pub(super) struct Sequencer<'a> {
    pub(super) transactions: &'a mut Transactions,
    pub(super) commit_timestamps: &'a mut CommitTimestamps,
    pub(super) expiry_pacing: &'a mut ExpiryPacing,
    /// Index of the last mark of a restore.
    pub(super) restore_index: u64,
    pub(super) drains_since_us: &'a mut Option<u64>,
    pub(super) descriptor: &'a RangeDescriptor,
    pub(super) config: &'a ReplicaConfig,
    pub(super) group: &'a mut Group,
    pub(super) applied: &'a mut Applied,
    pub(super) proposals: &'a mut Proposals,
    pub(super) reads: &'a mut Reads,
    pub(super) loads: &'a Loads,
    pub(super) repair: &'a Repair,
    pub(super) checkpoints: &'a Checkpoints,
    pub(super) plan_role: &'a PlanRole,
}

impl Sequencer<'_> {
    /// Returns the timestamp for a commit that is ordered now.
    pub(super) fn next_commit_ts(&self, turn: &mut Turn<'_>) -> Result<Timestamp, Rejection> {
        self.commit_timestamps.next(self.applied.engine.last_ts(), turn)
    }

    /// Appends a commit to the log, and releases its owner's locks: the log now defines the order.
    pub(super) fn order(
        &mut self,
        origin: Option<RequestOrigin>,
        request: &CommitRequest,
        owner: Option<TxnId>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.proposals.check_room()?;
        let can_grow = self.check_room(&request.commit, turn);
        if can_grow == Err(Rejection::StateTooLarge) {
            // The refusal is final, so the transaction needs its locks no more.
            self.transactions.end(owner);
        }
        can_grow?;
        turn.check_log_room(&request.commit)?;
        let proposed_ts = self.next_commit_ts(turn)?;
        if owner.is_some_and(|owner| self.transactions.deadline_ts(owner) <= proposed_ts) {
            self.transactions.end(owner);
            return Err(Rejection::Aborted);
        }
        // The outcomes of a batch go to its proposals in their order, so each commit needs one.
        let at = if origin.is_some() && self.may_batch(&request.commit, turn) {
            let bytes = CommitCommand::payload_bytes(&request.commit);
            self.check_new_entry(bytes)?;
            self.group
                .propose_in_batch(proposed_ts, request, bytes, turn.context())
                .map_err(refused)?
        } else {
            self.propose_new(CommitCommand::payload_of(proposed_ts, request, turn.scratch), turn)?
        };
        if let Some(origin) = origin {
            self.proposals.push(at, origin, turn);
        }
        self.commit_timestamps.raise(proposed_ts);
        self.transactions.ordered(at.0, request, owner);
        Ok(Served::Pending)
    }

    fn may_batch(&self, commit: &Commit, turn: &Turn<'_>) -> bool {
        let is_early = self.config.planted.is(TestFault::EarlyBatches);
        (turn.version >= ClusterVersion::BATCHES || is_early) && BatchBuilder::accepts(commit)
    }

    pub(super) fn order_decision(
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

    /// Appends an entry that begins something, such as a commit.
    pub(super) fn propose_new(
        &mut self,
        payload: Bytes,
        turn: &Turn<'_>,
    ) -> Result<(u64, u64), Rejection> {
        self.check_new_entry(payload.len())?;
        self.group.propose(payload, turn.context()).map_err(refused)
    }

    /// Refuses to begin something while the room that is left is for entries that end something: a
    /// decision must not wait behind new writes.
    fn check_new_entry(&self, bytes: usize) -> Result<(), Rejection> {
        const RESERVED_BYTES: usize = 1024 * 1024;
        self.repair.check_not_stopped()?;
        if self.group.uncommitted_bytes() + bytes > MAX_UNCOMMITTED_BYTES - RESERVED_BYTES {
            return Err(Rejection::Overloaded);
        }
        Ok(())
    }

    /// Lets the entry that was just ordered wait for the next one, unless the range is to retire.
    pub(super) fn defer_last_entry(&mut self) {
        if self.drains_since_us.is_none() {
            self.group.defer_last_entry();
        }
    }

    /// Returns an error if a quorum of the group has no room for a commit, or the state may not
    /// grow by its values or its expiries.
    #[inline]
    pub(super) fn check_room(&mut self, commit: &Commit, turn: &Turn<'_>) -> Result<(), Rejection> {
        self.expiry_pacing.admit(commit, turn.now)?;
        if commit.needs_room() {
            return self.check_growth(turn);
        }
        let first = turn.full_shards.intake_of(self.group, turn.peers).removal;
        (Removal::of(commit) >= first).then_some(()).ok_or(Rejection::LogFull)
    }

    /// Returns an error if the state may not grow, here or in a quorum of the group.
    pub(super) fn check_growth(&self, turn: &Turn<'_>) -> Result<(), Rejection> {
        match turn.growth.max(turn.full_shards.intake_of(self.group, turn.peers).growth) {
            Growth::Accepted => Ok(()),
            Growth::Later => Err(Rejection::LogFull),
            Growth::Refused => Err(Rejection::StateTooLarge),
        }
    }

    /// Returns an error if a commit would be ordered during a restore, and is no part of one.
    pub(super) fn check_commit_restored(
        &self,
        origin: RequestOrigin,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        if self.applied.index < self.restore_index && !origin.is_restore {
            return Err(Rejection::Overloaded);
        }
        check_restored(origin, None, self.applied, self.group, self.config.me, turn)
    }

    /// Refuses a transaction over several ranges while the range waits for the last ones.
    pub(super) fn check_not_draining(&self) -> Result<(), Rejection> {
        self.drains_since_us.map_or(Ok(()), |_| Err(Rejection::NotServing { hint: None }))
    }

    /// Refuses a large transaction shortly before the range retires. It would delay that.
    pub(super) fn check_not_retiring(&self) -> Result<(), Rejection> {
        if self.plan_role.is_seeded() { Err(Rejection::NotServing { hint: None }) } else { Ok(()) }
    }

    /// Returns the staged keys of a part, or `Aborted` if the applied state lacks a chunk.
    pub(super) fn footprint(
        &self,
        txn: TxnId,
        part: &Commit,
    ) -> Result<Option<Footprint>, Rejection> {
        let state = self.applied.state.distributed().filter(|_| part.is_staged());
        state
            .map(|it| it.stages.footprint(txn, part.staged_chunks).ok_or(Rejection::Aborted))
            .transpose()
    }

    /// Returns `TooManyOutcomes` if no room is left for the decision about a transaction, beside
    /// those about `voting` others. Applying a decision can't refuse it.
    pub(super) fn check_outcome_room(
        &self,
        txn: TxnId,
        voting: usize,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        let data = self.applied.state.data().ok_or(Rejection::WrongRange)?;
        let unapplied = self.group.last_index().saturating_sub(self.applied.index) as usize;
        let pending = unapplied + data.distributed.prepared.len() + voting;
        // Each commit in a batch of this term has a proposal.
        let inherited = self.transactions.begun_at().saturating_sub(self.applied.index) as usize;
        let counts = (pending, self.proposals.len() + inherited * MAX_BATCH_WRITES);
        let has_room = data.outcomes.has_room_for_decision(txn.session, counts, turn.hlc.last());
        if has_room { Ok(()) } else { Err(Rejection::TooManyOutcomes) }
    }

    /// Returns `Overloaded` if too many reads wait.
    pub(super) fn check_read_room(&self) -> Result<(), Rejection> {
        self.reads.check_room(self.loads)
    }

    /// Queues a request until the protocol confirms that this replica still leads.
    pub(super) fn confirm(&mut self, confirmation: Confirmation) -> Result<Served, Rejection> {
        self.reads.confirm(confirmation, self.group)
    }

    /// Aborts a transaction whose locks are lost, once its commit certainly took no effect.
    ///
    /// Its commit may have been ordered in an earlier term, or committed by a later leader that
    /// this replica does not know yet. So the abort is final only if all entries of earlier terms
    /// are applied and this replica still leads. A commit that is not applied by then never will
    /// be, because its claim is valid in its own term alone.
    pub(super) fn confirm_abort(
        &mut self,
        origin: RequestOrigin,
        lost: Attempt,
    ) -> Result<Served, Rejection> {
        if self.applied.index < self.transactions.begun_at() {
            return Err(Rejection::NotServing { hint: None });
        }
        if self.config.planted.is(TestFault::UnconfirmedAborts) {
            return Err(Rejection::Aborted);
        }
        self.check_read_room()?;
        self.confirm(Confirmation::Abort { origin, lost })
    }

    /// Returns the spans that a transaction has locked, without those that its part names.
    pub(super) fn read_spans(&self, owner: TxnId, writes: &Commit) -> Vec<Span> {
        if self.config.planted.is(TestFault::ForgetReadLocks) {
            return Vec::new();
        }
        let mut keys: Vec<_> = writes.keys().collect();
        keys.sort_unstable();
        let is_named = |span: &Span| {
            let is_key = span.is_key() && keys.binary_search(&&span.begin).is_ok();
            is_key || writes.deleted_spans().contains(span)
        };
        self.transactions.spans_of(owner).filter(|span| !is_named(span)).cloned().collect()
    }

    /// Returns the part of a transaction that is prepared here.
    pub(super) fn prepared_part(&self, txn: TxnId) -> Option<&Prepared> {
        self.applied.state.distributed()?.prepared.get(txn)
    }

    /// Returns true if a part of a transaction is prepared here about which another range decides.
    pub(super) fn is_part_of_other(&self, txn: TxnId) -> bool {
        self.prepared_part(txn).is_some_and(|prepared| !prepared.prepare.is_coordinators())
    }

    pub(super) fn decided(&self) -> Option<&BTreeMap<TxnId, Decided>> {
        Some(&self.applied.state.distributed()?.decided)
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

    /// Votes for a part that is prepared.
    pub(super) fn vote_for(&self, coordinator: RangeId, part: &Prepared, turn: &mut Turn<'_>) {
        self.send_to_range(coordinator, 0, RangeMessage::Vote(Vote::of(part)), turn);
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
