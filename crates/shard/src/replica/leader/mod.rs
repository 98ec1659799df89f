//! The state of a replica while it sequences the writes, as Raft's leader or as a chain's head.
//!
//! ```text
//! Leading ──▶ TwoPhaseCommit ──▶ LeaderHost ──▶ Sequencer ──▶ locks, timestamps, log
//! ```
//!
//! Each of these calls only those to its right.
//!
//! Invariants:
//! - A [`Leader`] lives for one term, so no lock or vote in its memory outlives that.
//! - Lock tokens and commit timestamps keep rising from term to term: see [`TermCounters`].

mod commit_timestamps;
mod commits;
mod expiry_pacing;
mod host;
mod lease_holders;
mod lease_locks;
mod locked_reads;
mod read_leases;
mod sequencer;
mod unapplied;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_txn::{
    Command, HandedOwner, LockTable, PrepareRequest, Settling, TwoPhaseCommit, TxnMessage, Waiter,
};
use palisade_wire::{Outcome, RangeId, Rejection, TxnId};

use super::{
    checkpoint::Checkpoints,
    damage::Repair,
    fetching::Fetches,
    inventory::{commands_after, entries_after, last_proposed_ts},
    member::Member,
    proposals::Proposals,
    range_change::PlanRole,
    reads::{
        Reads,
        pending::{Confirmation, Level, PendingRead, Read},
    },
    restoring::find_unapplied_mark,
};
use crate::{
    TestFault,
    group::Group,
    state::Applied,
    turn::{RequestOrigin, Served, Turn},
};
use commit_timestamps::CommitTimestamps;
use expiry_pacing::ExpiryPacing;
use lease_locks::LeaseLocks;
use sequencer::{Locks, Sequencer};
use unapplied::Unapplied;

/// How long a range that is to retire waits for transactions over several ranges, in microseconds.
/// Six network round trips are added.
const DRAIN_US: u64 = 200_000;

/// The locks, timestamps and distributed transactions of one term.
#[derive(Debug)]
pub(super) struct Leader {
    /// The Raft term, or the chain's epoch.
    term: u64,
    locks: Locks,
    lease_locks: LeaseLocks,
    unapplied: Unapplied,
    commit_timestamps: CommitTimestamps,
    two_phase: TwoPhaseCommit<RequestOrigin>,
    expiry_pacing: ExpiryPacing,
    /// Index of the last mark of a restore that was unapplied during this term, or 0.
    restore_index: u64,
    /// Since when transactions over several ranges are refused, because the range is to retire.
    drains_since_us: Option<u64>,
}

/// The counters that a term passes to the next one at the same replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct TermCounters {
    next_token: u64,
    /// Later commits get timestamps above this one. It may be in no entry.
    last_ts: Timestamp,
}

/// The parts of its replica that a leader uses.
pub(super) struct LeaderContext<'a> {
    pub(super) member: Member<'a>,
    pub(super) proposals: &'a mut Proposals,
    pub(super) reads: &'a mut Reads,
    pub(super) fetches: &'a Fetches,
    pub(super) repair: &'a Repair,
    pub(super) checkpoints: &'a Checkpoints,
    pub(super) plan_role: &'a PlanRole,
}

/// A [`Leader`] that has borrowed its context, and can serve requests.
pub(super) struct Leading<'a> {
    two_phase: &'a mut TwoPhaseCommit<RequestOrigin>,
    lease_locks: &'a mut LeaseLocks,
    sequencer: Sequencer<'a>,
}

impl TermCounters {
    /// Returns the counters for the first term. `first_token` is random: see [`LockTable::new`].
    pub(super) fn new(first_token: u64) -> Self {
        Self { next_token: first_token, last_ts: Timestamp::ZERO }
    }
}

impl Leader {
    /// Begins the group's present term, and takes over the prepared transactions and their locks.
    pub(super) fn begin(
        term_counters: TermCounters,
        cx: LeaderContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Box<Self> {
        let Member { descriptor, config, group, applied, .. } = &cx.member;
        let mut locks = LockTable::new(descriptor.range, term_counters.next_token);
        locks.begin_term(group.term());
        let last_ts = term_counters.last_ts.max(last_logged_ts(applied, group));
        let mut leader = Box::new(Self {
            term: group.term(),
            locks: Locks::new(locks, config.planted.and_then(TestFault::of_txn)),
            lease_locks: LeaseLocks::new(config.planted),
            unapplied: Unapplied::new(group.last_index()),
            commit_timestamps: CommitTimestamps::new(last_ts, group, config),
            two_phase: TwoPhaseCommit::default(),
            expiry_pacing: ExpiryPacing::default(),
            restore_index: find_unapplied_mark(applied, group),
            drains_since_us: None,
        });
        if applied.state.distributed().is_some() {
            let mut commands: Vec<_> = unapplied_commands(applied, group).collect();
            if config.planted.is(TestFault::InheritOneOfBatch) {
                commands.dedup_by_key(|(index, _)| *index);
            }
            commands.iter().for_each(|(index, _)| leader.unapplied.count_step(*index));
            let mut leading = leader.with(cx);
            leading.two_phase.begin_term(commands, &mut leading.sequencer.host(turn));
            leading.restore_read_leases(turn);
        }
        leader
    }

    /// Ends the term: drops all locks, and rejects the requests that wait at this leader.
    pub(super) fn end(self, turn: &mut Turn<'_>) -> TermCounters {
        let (next_token, waiters) = self.locks.end_term();
        let clients = waiters.filter_map(|waiter| match waiter {
            Waiter::Read(read) => Some(read.origin),
            Waiter::Commit(commit) => commit.client(),
        });
        clients.for_each(|client| turn.reject(client, Rejection::NotServing { hint: None }));
        self.lease_locks.end_term(turn);
        self.two_phase.end_term().for_each(|(client, rejection)| turn.reject(client, rejection));
        TermCounters { next_token, last_ts: self.commit_timestamps.last_ts() }
    }

    #[inline]
    pub(super) fn with<'a>(&'a mut self, cx: LeaderContext<'a>) -> Leading<'a> {
        let LeaderContext { member, proposals, reads, fetches, repair, checkpoints, plan_role } =
            cx;
        let Member { descriptor, config, group, applied, .. } = member;
        let sequencer = Sequencer {
            locks: &mut self.locks,
            unapplied: &mut self.unapplied,
            commit_timestamps: &mut self.commit_timestamps,
            expiry_pacing: &mut self.expiry_pacing,
            restore_index: self.restore_index,
            drains_since_us: &mut self.drains_since_us,
            descriptor,
            config,
            group,
            applied,
            proposals,
            reads,
            fetches,
            repair,
            checkpoints,
            plan_role,
        };
        Leading { two_phase: &mut self.two_phase, lease_locks: &mut self.lease_locks, sequencer }
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    pub(super) fn lock_table(&self) -> &LockTable {
        &self.locks.table
    }

    /// Returns the locks of patient transactions, for the next leader.
    pub(super) fn hand_over(&self, now_us: u64) -> Vec<HandedOwner> {
        self.locks.hand_over(now_us)
    }

    /// Sets whether patient transactions are refused, because their locks were handed over.
    pub(super) fn set_frozen(&mut self, is_frozen: bool) {
        self.locks.is_frozen = is_frozen;
    }

    /// Takes over the locks of an owner from an earlier leader.
    pub(super) fn inherit(&mut self, owner: HandedOwner, now_us: u64) {
        self.locks.inherit(owner, now_us);
    }

    /// Returns true if locks may expire, or messages may have to be repeated.
    pub(super) fn wants_ticks(&self) -> bool {
        !self.locks.table.is_empty() || self.two_phase.wants_ticks()
    }

    /// Returns true if no request waits for locks or votes.
    pub(super) fn is_idle(&self) -> bool {
        self.locks.is_idle() && self.two_phase.is_idle()
    }

    /// Returns true if [`Leading::decide_ready`] has work.
    pub(super) fn can_decide(&self) -> bool {
        self.two_phase.can_advance()
    }

    /// Returns the bytes of the commits that were admitted, and are not in the log yet.
    pub(super) fn held_bytes(&self) -> usize {
        self.locks.waiting_bytes() + self.two_phase.unlogged_bytes()
    }

    /// Returns true if an earlier copy of a request waits for its locks, or has an entry.
    pub(super) fn is_preparing(&self, request: &PrepareRequest) -> bool {
        self.two_phase.has_part(request.txn)
            || self.locks.table.is_waiting(request.part.claim.owner)
    }

    /// Returns the locks for the reads, and a function that returns true if the log may have a
    /// prepared part of a transaction.
    pub(super) fn lend_locks(
        &mut self,
        applied_index: u64,
    ) -> (&mut LockTable, impl Fn(TxnId) -> bool) {
        let (two_phase, is_behind) = (&self.two_phase, applied_index < self.unapplied.begun_at());
        (&mut self.locks.table, move |txn| is_behind || two_phase.has_part(txn))
    }

    /// Returns the index of the last entry that a current read of a key must see.
    pub(super) fn proposed_before_key(&self, key: &[u8]) -> u64 {
        self.unapplied.before_key(key)
    }

    /// Returns the index of the last entry that a current scan must see.
    pub(super) fn proposed_before_span(&self) -> u64 {
        self.unapplied.before_span()
    }

    /// Records that the entry at `index` is the mark of a restore.
    pub(super) fn proposed_mark(&mut self, index: u64) {
        self.restore_index = index;
    }

    /// Records that the entries up to `applied_index` are applied.
    pub(super) fn applied(&mut self, applied_index: u64) {
        self.locks.applied(applied_index);
        self.unapplied.applied(applied_index);
    }
}

impl Leading<'_> {
    /// Starts a read of the latest state, which waits for the writes that are proposed before it.
    pub(super) fn read_latest(
        &mut self,
        origin: RequestOrigin,
        read: Read,
    ) -> Result<Served, Rejection> {
        self.sequencer.check_read_room()?;
        let mut after = self.sequencer.unapplied.before(&read);
        if self.sequencer.config.planted.is(TestFault::IgnorePendingWrites) {
            after = 0;
        }
        let read = PendingRead::new(origin, read, Level::Latest);
        self.sequencer.confirm(Confirmation::Read { after, read })
    }

    /// Handles a message of another range.
    #[inline(always)]
    pub(super) fn receive(&mut self, from: RangeId, message: TxnMessage, turn: &mut Turn<'_>) {
        self.two_phase.receive(from, message, &mut self.sequencer.host(turn));
        self.continue_locked(turn);
    }

    /// Does what follows from an entry that was applied. It proposes nothing, because the group's
    /// turn has ended: locks are released with the next tick. Returns the answer to the client, if
    /// this replica knows more than the entry.
    pub(super) fn settle(&mut self, settling: &Settling, turn: &mut Turn<'_>) -> Option<Outcome> {
        match settling {
            Settling::Decided { commit_ts: Some(_), .. } => {
                turn.metrics.transactions_committed += 1;
            }
            Settling::Decided { commit_ts: None, .. } => turn.metrics.transactions_aborted += 1,
            _ => {}
        }
        self.two_phase.applied(settling, &mut self.sequencer.host(turn))
    }

    /// Decides the transactions whose last part was prepared since the last turn, and continues to
    /// install large ones.
    pub(super) fn decide_ready(&mut self, turn: &mut Turn<'_>) {
        self.two_phase.advance(&mut self.sequencer.host(turn));
        self.continue_locked(turn);
    }

    /// Runs the periodic work for transactions over several ranges.
    pub(super) fn tick_distributed(&mut self, turn: &mut Turn<'_>) {
        while self.two_phase.release_refused(&mut self.sequencer.host(turn)) {
            self.continue_locked(turn);
        }
        if self.sequencer.applied.state.distributed().is_some() {
            self.two_phase.tick(&mut self.sequencer.host(turn));
        }
    }

    /// Refuses further transactions over several ranges. Returns true once none is left, or once
    /// the time for them is up: the seal then fails the plan.
    pub(super) fn drain(&mut self, turn: &Turn<'_>) -> bool {
        let Sequencer { applied, group, config, drains_since_us, .. } = &mut self.sequencer;
        let now_us = turn.now.monotonic_us;
        let until_us = *drains_since_us.get_or_insert(now_us) + DRAIN_US + 6 * config.round_trip_us;
        group.close_batch(turn.context());
        let mut commands = unapplied_commands(applied, group).map(|(_, command)| command);
        until_us <= now_us
            || self.two_phase.is_idle()
                && applied.state.distributed().is_none_or(|state| state.is_drained(config.planted))
                && !commands.any(|it| matches!(it, Command::Prepare(_) | Command::Decide(_)))
    }

    /// Seals the log. Returns true if it has: the term must end then.
    ///
    /// The seal has a timestamp above all that was read or voted here, so the next leader needs
    /// to know nothing of that. Prepared transactions and outcomes are part of the state.
    pub(super) fn seal(&mut self, turn: &mut Turn<'_>) -> bool {
        self.two_phase.end_read_only_votes(&mut self.sequencer.host(turn));
        let is_sealed = self.sequencer.next_commit_ts(turn).is_ok_and(|seal_ts| {
            let payload = Bytes::copy_from_slice(&seal_ts.to_bits().to_le_bytes());
            self.sequencer.group.seal(payload, turn.context()).is_ok()
        });
        if !is_sealed {
            self.continue_locked(turn);
        }
        is_sealed
    }
}

/// Returns the commands after the applied state with their indexes, except commits in one range
/// and the open batch.
fn unapplied_commands(applied: &Applied, group: &Group) -> impl Iterator<Item = (u64, Command)> {
    entries_after(group, applied.index)
        .flat_map(|entry| Command::all_distributed(&entry.payload).map(|it| (entry.index, it)))
}

/// Returns a timestamp that is not below that of any commit in the log.
fn last_logged_ts(applied: &Applied, group: &Group) -> Timestamp {
    let applied_ts = applied.engine.last_ts();
    if applied.state.distributed().is_none() {
        return applied_ts;
    }
    let highest_ts = applied_ts.max(last_proposed_ts(entries_after(group, applied.index)));
    // A command that is applied gets at least the next timestamp after that of the one before.
    Timestamp::from_bits(highest_ts.to_bits() + commands_after(group, applied.index) as u64)
}
