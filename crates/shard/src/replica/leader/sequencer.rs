//! The operations that all commits of a leader share: they check the room, choose timestamps and
//! append entries.

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_map::RangeDescriptor;
use palisade_replication::MAX_UNCOMMITTED_BYTES;
use palisade_txn::{
    Attempt, Batchable, Command, CommitCommand, Decide, LockManager, MAX_BATCH_WRITES,
};
use palisade_wire::{ClusterVersion, Commit, CommitRequest, RangeIds, Rejection, TxnId};

use super::{
    commit_timestamps::{CommitTimestamps, VOTE_US},
    expiry_pacing::ExpiryPacing,
    unapplied::Unapplied,
};
use crate::{
    TestFault,
    config::ReplicaConfig,
    group::Group,
    replica::{
        checkpoint::Checkpoints,
        damage::Repair,
        fetching::Fetches,
        proposals::{Proposals, refused},
        range_change::PlanRole,
        reads::{
            Reads,
            pending::{Confirmation, PendingRead},
        },
        restoring::check_restored,
    },
    room::log_room::{Growth, Removal},
    state::Applied,
    turn::{RequestOrigin, Served, Turn},
};

pub(super) type Locks = LockManager<RequestOrigin, PendingRead>;

/// The locks and timestamps of a term, and the parts of the replica that ordering an entry needs.
/// It is borrowed for one call.
pub(super) struct Sequencer<'a> {
    pub(super) locks: &'a mut Locks,
    pub(super) unapplied: &'a mut Unapplied,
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
    pub(super) fetches: &'a Fetches,
    pub(super) repair: &'a Repair,
    pub(super) checkpoints: &'a Checkpoints,
    pub(super) plan_role: &'a PlanRole,
}

impl Sequencer<'_> {
    /// Returns the timestamp for a commit that is proposed now.
    pub(super) fn next_commit_ts(&self, turn: &Turn<'_>) -> Result<Timestamp, Rejection> {
        self.commit_timestamps.next(self.applied.engine.last_ts(), turn)
    }

    /// Returns a timestamp up to which no later leader commits. `None` without a lease, and at the
    /// head of a chain, whose next epoch may begin at once.
    pub(super) fn lease_ts(&self, turn: &Turn<'_>) -> Option<Timestamp> {
        self.group.elected_us()?;
        let is_endless = self.config.planted.is(TestFault::EndlessReadOnlyVotes);
        let until_us = turn.now.wall.earliest_us + if is_endless { 1_000_000_000 } else { VOTE_US };
        self.group.is_leased(turn.context()).then(|| Timestamp::from_physical_us(until_us))
    }

    /// Appends a commit to the log, and releases its owner's locks: the log now defines the order.
    pub(super) fn propose_commit(
        &mut self,
        origin: RequestOrigin,
        request: &CommitRequest,
        owner: Option<TxnId>,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.proposals.check_room()?;
        let can_grow = self.check_room(&request.commit, turn);
        if let (Err(Rejection::StateTooLarge), Some(owner)) = (can_grow, owner) {
            // The refusal is final, so the transaction needs its locks no more.
            self.locks.table.release(owner);
        }
        can_grow?;
        turn.budget.check_commit(&request.commit)?;
        let proposed_ts = self.next_commit_ts(turn)?;
        if let Some(owner) = owner
            && self.locks.deadline_ts(owner) <= proposed_ts
        {
            self.locks.table.abort_unprepared(owner);
            return Err(Rejection::Aborted);
        }
        if request.commit.deadline_ts <= proposed_ts
            && owner.is_none()
            && !self.config.planted.is(TestFault::LateUnlockedCommits)
        {
            return self.propose_abort(origin, request, proposed_ts, turn);
        }
        let at = match Batchable::commit(&request.commit).filter(|_| self.may_batch(turn)) {
            Some(command) => {
                let encode = |out: &mut _| CommitCommand::encode(proposed_ts, request, out);
                self.propose_new_in_batch(command, encode, turn)?
            }
            None => {
                let scratch = &mut turn.scratch.payload;
                self.propose_new(CommitCommand::payload_of(proposed_ts, request, scratch), turn)?
            }
        };
        self.proposals.push(at, origin, turn);
        self.commit_timestamps.raise(proposed_ts);
        self.unapplied.push(at.0, &request.commit);
        if let Some(owner) = owner {
            self.locks.proposed(at.0, request.txn, owner);
        }
        Ok(Served::Pending)
    }

    /// Aborts a commit without locks that has missed its deadline. Only an entry makes that final:
    /// an earlier copy may be in the log, and a later one may reach a leader whose clock is behind.
    #[cold]
    fn propose_abort(
        &mut self,
        origin: RequestOrigin,
        request: &CommitRequest,
        proposed_ts: Timestamp,
        turn: &Turn<'_>,
    ) -> Result<Served, Rejection> {
        if self.config.planted.is(TestFault::UnloggedLateAborts) {
            return Err(Rejection::Aborted);
        }
        self.check_outcome_room(request.txn, 0, turn)?;
        let request = CommitRequest { commit: Commit::new(), ..*request };
        let abort = Decide { proposed_ts, commits: false, participants: RangeIds::new(), request };
        let at = self.propose_new(Command::Decide(Box::new(abort)).to_payload(), turn)?;
        self.proposals.push(at, origin, turn);
        self.commit_timestamps.raise(proposed_ts);
        Ok(Served::Pending)
    }

    pub(super) fn may_batch(&self, turn: &Turn<'_>) -> bool {
        turn.version >= ClusterVersion::BATCHES || self.config.planted.is(TestFault::EarlyBatches)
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

    /// The same for a command that may share its entry. `encode` appends its payload.
    #[inline]
    pub(super) fn propose_new_in_batch(
        &mut self,
        command: Batchable<'_>,
        encode: impl FnOnce(&mut BytesMut),
        turn: &Turn<'_>,
    ) -> Result<(u64, u64), Rejection> {
        self.check_new_entry(command.payload_bytes())?;
        self.group.propose_in_batch(command, encode, turn.context()).map_err(refused)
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

    /// Returns an error if a quorum of the group has no room for a commit, or the state may not
    /// grow by its values or its expiries.
    #[inline]
    pub(super) fn check_room(&mut self, commit: &Commit, turn: &Turn<'_>) -> Result<(), Rejection> {
        self.expiry_pacing.admit(commit, turn.now)?;
        if commit.needs_room() {
            return self.check_growth(turn);
        }
        self.check_removal(Removal::of(commit), turn)
    }

    /// Returns an error if a quorum of the group has no room for a kind of removal.
    #[inline]
    pub(super) fn check_removal(&self, kind: Removal, turn: &Turn<'_>) -> Result<(), Rejection> {
        let first = turn.budget.full_shards.intake_of(self.group, turn.peers).removal;
        (kind >= first).then_some(()).ok_or(Rejection::LogFull)
    }

    /// Returns an error if the state may not grow, here or in a quorum of the group.
    pub(super) fn check_growth(&self, turn: &Turn<'_>) -> Result<(), Rejection> {
        match turn
            .budget
            .growth
            .max(turn.budget.full_shards.intake_of(self.group, turn.peers).growth)
        {
            Growth::Accepted => Ok(()),
            Growth::Later => Err(Rejection::LogFull),
            Growth::OutOfResources => Err(Rejection::OutOfResources),
            Growth::Refused => Err(Rejection::StateTooLarge),
        }
    }

    /// Returns an error if a commit would be proposed during a restore, and is no part of one.
    pub(super) fn check_commit_restored(
        &self,
        origin: RequestOrigin,
        turn: &Turn<'_>,
    ) -> Result<(), Rejection> {
        if self.applied.index < self.restore_index && !origin.restores.is_restore() {
            return Err(Rejection::Overloaded);
        }
        check_restored(origin, None, self.applied, self.group, self.config, turn)
    }

    /// Refuses a large transaction shortly before the range retires. It would delay that.
    pub(super) fn check_not_retiring(&self) -> Result<(), Rejection> {
        if self.plan_role.is_cloned() { Err(Rejection::NotServing { hint: None }) } else { Ok(()) }
    }

    /// Takes the allowance for a chunk of a large transaction, or requests a checkpoint for it.
    pub(super) fn admit_install(
        &mut self,
        bytes: u32,
        makes_room: bool,
        turn: &mut Turn<'_>,
    ) -> Result<(), Rejection> {
        // With poisoned keys, no checkpoint makes room, and their delete waits for these locks.
        if !self.applied.poisoned.is_empty() || turn.budget.take_install(bytes.into(), makes_room) {
            return Ok(());
        }
        self.checkpoints.request_for_kept_changes(&mut self.applied.engine, turn.disk);
        Err(Rejection::LogFull)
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
        let pending =
            unapplied + self.unapplied.further_steps() + data.distributed.prepared.len() + voting;
        // Each commit in a batch of this term has a proposal.
        let inherited = self.unapplied.begun_at().saturating_sub(self.applied.index) as usize;
        let counts = (pending, self.proposals.len() + inherited * MAX_BATCH_WRITES);
        let has_room = data.outcomes.has_room_for_decision(txn.session, counts, turn.hlc.last());
        if has_room { Ok(()) } else { Err(Rejection::TooManyOutcomes) }
    }

    /// Returns `Overloaded` if too many reads wait.
    pub(super) fn check_read_room(&self) -> Result<(), Rejection> {
        self.reads.check_room(self.fetches)
    }

    /// Queues a request until the protocol confirms that this replica still leads.
    pub(super) fn confirm(&mut self, confirmation: Confirmation) -> Result<Served, Rejection> {
        self.reads.confirm(confirmation, self.group)
    }

    /// Aborts a transaction whose locks are lost, once its commit certainly took no effect.
    ///
    /// Its commit may have been proposed in an earlier term, or committed by a later leader that
    /// this replica does not know yet. So the abort is final only if all entries of earlier terms
    /// are applied and this replica still leads. A commit that is not applied by then never will
    /// be, because its claim is valid in its own term alone.
    pub(super) fn confirm_abort(
        &mut self,
        origin: RequestOrigin,
        lost: Attempt,
    ) -> Result<Served, Rejection> {
        if self.applied.index < self.unapplied.begun_at() {
            return Err(Rejection::NotServing { hint: None });
        }
        if self.config.planted.is(TestFault::UnconfirmedAborts) {
            return Err(Rejection::Aborted);
        }
        self.check_read_room()?;
        self.confirm(Confirmation::Abort { origin, lost })
    }
}
