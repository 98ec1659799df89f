//! The state of a replica while it sequences the writes, as Raft's leader or as a chain's head.
//!
//! ```text
//! Leading ──▶ Coordinator ──▶ Participation ──▶ Sequencer ──▶ locks, timestamps, log
//! ```
//!
//! Each of these calls only those to its right.
//!
//! Invariants:
//! - A [`Leader`] lives for one term, so no lock, vote or promise outlives its term.
//! - Lock tokens and commit timestamps keep rising from term to term: see [`Succession`].

mod commit_timestamps;
mod commits;
mod coordinator;
mod expiry_pacing;
mod installs;
mod locked_reads;
mod participant;
mod promises;
mod repeat;
mod sequencer;
mod transactions;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_txn::{Command, LockTable, Prepare};
use palisade_wire::{Outcome, RangeId, Rejection, TxnId};

use super::{
    checkpoint::Checkpoints,
    damage::Repair,
    loading::Loads,
    member::Member,
    proposals::Proposals,
    reads::{
        Reads,
        pending::{Confirmation, Level, PendingRead, Read},
    },
    restoring::find_unapplied_mark,
    succession::PlanRole,
    survey::{commands_after, entries_after, last_proposed_ts},
};
use crate::{
    TestFault,
    group::Group,
    protocol::range_messages::{PrepareRequest, RangeMessage, Vote},
    state::{Applied, Settling},
    turn::{RequestOrigin, Served, Turn},
};
use commit_timestamps::CommitTimestamps;
use coordinator::Coordinator;
use expiry_pacing::ExpiryPacing;
use participant::Participation;
use promises::earlier_promises_end_us;
use sequencer::Sequencer;
use transactions::Transactions;

/// How long a range that is to retire waits for transactions over several ranges, in microseconds.
/// Six network round trips are added.
const DRAIN_US: u64 = 200_000;

/// The locks, timestamps and distributed transactions of one term.
#[derive(Debug)]
pub(super) struct Leader {
    /// The Raft term, or the chain's epoch.
    term: u64,
    transactions: Transactions,
    commit_timestamps: CommitTimestamps,
    coordinator: Coordinator,
    participation: Participation,
    expiry_pacing: ExpiryPacing,
    /// Index of the last mark of a restore that was unapplied during this term, or 0.
    restore_index: u64,
    /// Since when transactions over several ranges are refused, because the range is to retire.
    drains_since_us: Option<u64>,
}

/// The counters that a term passes to the next one at the same replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Succession {
    next_token: u64,
    /// Later commits get timestamps above this one. It may be in no entry.
    last_ts: Timestamp,
}

/// The parts of its replica that a leader uses.
pub(super) struct LeaderContext<'a> {
    pub(super) member: Member<'a>,
    pub(super) proposals: &'a mut Proposals,
    pub(super) reads: &'a mut Reads,
    pub(super) loads: &'a Loads,
    pub(super) repair: &'a Repair,
    pub(super) checkpoints: &'a Checkpoints,
    pub(super) plan_role: &'a PlanRole,
}

/// A [`Leader`] that has borrowed its context, and can serve requests.
pub(super) struct Leading<'a> {
    coordinator: &'a mut Coordinator,
    participation: &'a mut Participation,
    sequencer: Sequencer<'a>,
}

impl Succession {
    /// Returns the counters for the first term. `first_token` is random: see [`LockTable::new`].
    pub(super) fn new(first_token: u64) -> Self {
        Self { next_token: first_token, last_ts: Timestamp::ZERO }
    }
}

impl Leader {
    /// Begins the group's present term, and takes over the prepared transactions and their locks.
    pub(super) fn begin(succession: Succession, cx: LeaderContext<'_>, now_us: u64) -> Box<Self> {
        let Member { descriptor, config, group, applied, .. } = &cx.member;
        let mut locks = LockTable::new(descriptor.range, succession.next_token);
        locks.begin_term(group.term());
        let last_ts = succession.last_ts.max(last_ordered_ts(applied, group));
        let promises_end_us = earlier_promises_end_us(group, config);
        let mut leader = Box::new(Self {
            term: group.term(),
            transactions: Transactions::new(locks, group.last_index(), config.planted),
            commit_timestamps: CommitTimestamps::new(last_ts, promises_end_us),
            coordinator: Coordinator::default(),
            participation: Participation::default(),
            expiry_pacing: ExpiryPacing::default(),
            restore_index: find_unapplied_mark(applied, group),
            drains_since_us: None,
        });
        let Leading { coordinator, participation, mut sequencer } = leader.with(cx);
        if let Some(state) = sequencer.applied.state.distributed() {
            coordinator.begin_term(state, sequencer.repeat(now_us));
        }
        participation.restore_prepared(now_us, &mut sequencer);
        leader
    }

    /// Ends the term: drops all locks, and rejects the requests that wait for locks or votes.
    pub(super) fn end(self, turn: &mut Turn<'_>) -> Succession {
        let next_token = self.transactions.end_term(turn);
        self.coordinator.end_term(turn);
        Succession { next_token, last_ts: self.commit_timestamps.last_ts() }
    }

    #[inline]
    pub(super) fn with<'a>(&'a mut self, cx: LeaderContext<'a>) -> Leading<'a> {
        let LeaderContext { member, proposals, reads, loads, repair, checkpoints, plan_role } = cx;
        let Member { descriptor, config, group, applied, .. } = member;
        let sequencer = Sequencer {
            transactions: &mut self.transactions,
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
            loads,
            repair,
            checkpoints,
            plan_role,
        };
        Leading {
            coordinator: &mut self.coordinator,
            participation: &mut self.participation,
            sequencer,
        }
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// Returns true if locks may expire, or messages may have to be repeated.
    pub(super) fn wants_ticks(&self) -> bool {
        self.transactions.wants_ticks()
            || self.coordinator.wants_ticks()
            || self.participation.wants_ticks()
    }

    /// Returns true if no request waits for locks or votes.
    pub(super) fn is_idle(&self) -> bool {
        self.transactions.is_idle() && self.coordinator.is_idle()
    }

    /// Returns true if [`Leading::decide_ready`] has work.
    pub(super) fn can_decide(&self) -> bool {
        self.coordinator.has_ready() || self.participation.can_install()
    }

    /// Returns the bytes of the commits that were admitted, and are not in the log yet.
    pub(super) fn held_bytes(&self) -> usize {
        self.transactions.waiting_bytes() + self.coordinator.locked_bytes()
    }

    /// Returns true if an earlier copy of a request waits for its locks or for its entry.
    pub(super) fn is_preparing(&self, request: &PrepareRequest) -> bool {
        self.participation.is_preparing(request.txn)
            || self.transactions.is_waiting(request.part.claim.owner)
    }

    /// Returns the locks for the reads, and a function that returns true if an entry after
    /// `applied_index` may prepare a transaction.
    pub(super) fn lend_locks(
        &mut self,
        applied_index: u64,
    ) -> (&mut LockTable, impl Fn(TxnId) -> bool) {
        let (participation, begun_at) = (&self.participation, self.transactions.begun_at());
        let may_prepare = move |txn| participation.may_prepare(txn, begun_at, applied_index);
        (self.transactions.locks_mut(), may_prepare)
    }

    /// Returns the index of the last entry that a current read of a key must see.
    pub(super) fn ordered_before_key(&self, key: &[u8]) -> u64 {
        self.transactions.ordered_before_key(key)
    }

    /// Returns the index of the last entry that a current scan must see.
    pub(super) fn ordered_before_span(&self) -> u64 {
        self.transactions.ordered_before_span()
    }

    /// Records that the entry at `index` is the mark of a restore.
    pub(super) fn ordered_mark(&mut self, index: u64) {
        self.restore_index = index;
    }

    /// Records that the entries up to `applied_index` are applied.
    pub(super) fn applied(&mut self, applied_index: u64) {
        self.transactions.applied(applied_index);
    }
}

impl Leading<'_> {
    /// Starts a read of the latest state, which waits for the writes that are ordered before it.
    pub(super) fn read_latest(
        &mut self,
        origin: RequestOrigin,
        read: Read,
    ) -> Result<Served, Rejection> {
        self.sequencer.check_read_room()?;
        let mut after = self.sequencer.transactions.ordered_before(&read);
        if self.sequencer.config.planted.is(TestFault::IgnorePendingWrites) {
            after = 0;
        }
        let read = PendingRead::new(origin, read, Level::Latest);
        self.sequencer.confirm(Confirmation::Read { after, read })
    }

    /// Handles a message of another range.
    pub(super) fn receive(&mut self, from: RangeId, message: RangeMessage, turn: &mut Turn<'_>) {
        let Self { coordinator, participation, sequencer } = self;
        match message {
            RangeMessage::Prepare(request) => {
                let (txn, expires_ts) = (request.txn, request.expires_ts);
                // No correct client names two coordinators.
                let prepared = if coordinator.is_voting(txn) {
                    Err(Rejection::Aborted)
                } else {
                    participation.prepare(from, *request, sequencer, turn)
                };
                if let Err(rejection) = prepared {
                    sequencer.vote(from, txn, expires_ts, Err(rejection), turn);
                }
            }
            RangeMessage::Vote(vote) => {
                coordinator.receive_vote(from, vote, participation, sequencer, turn);
            }
            RangeMessage::Decision { txn, expires_ts, commit_ts } => {
                participation.receive_decision(from, (txn, expires_ts), commit_ts, sequencer, turn);
            }
            RangeMessage::Release { txn, ballot, commit_ts } => {
                participation.promises().receive_release(txn, ballot, commit_ts, sequencer);
            }
            RangeMessage::Done { txn } => coordinator.receive_done(from, txn),
            RangeMessage::Prevent { txn, expires_ts } => {
                participation.receive_prevent(from, (txn, expires_ts), sequencer, turn);
            }
            RangeMessage::Prevented { txn, expires_ts } => {
                coordinator.receive_prevented((txn, expires_ts), participation, sequencer, turn);
            }
            // The shard takes these.
            RangeMessage::Reports(_)
            | RangeMessage::Feed(_)
            | RangeMessage::Load(_)
            | RangeMessage::Greeting(_)
            | RangeMessage::Policy(_)
            | RangeMessage::Transfer { .. } => {}
        }
        self.continue_locked(turn);
    }

    /// Does what follows from an entry that was applied. It orders nothing, because the group's
    /// turn has ended: locks are released with the next tick. Returns the answer to the client, if
    /// this replica knows more than the entry.
    pub(super) fn settle(&mut self, settling: &Settling, turn: &mut Turn<'_>) -> Option<Outcome> {
        self.participation.entry_applied(settling, &self.sequencer, turn);
        match *settling {
            Settling::Prepared(txn) => {
                let prepared = self.sequencer.prepared_part(txn)?;
                if prepared.prepare.is_coordinators() {
                    self.coordinator.own_part_prepared(txn, prepared.floor_ts);
                }
            }
            Settling::Refused { txn, coordinator, .. }
                if coordinator == self.sequencer.descriptor.range =>
            {
                self.coordinator.own_part_refused(txn, turn);
            }
            Settling::Decided { txn, expires_ts, commit_ts, ref participants, ref evaluation } => {
                return self.coordinator.decided_applied(
                    (txn, expires_ts),
                    (commit_ts, evaluation.as_ref()),
                    participants,
                    &self.sequencer,
                    turn,
                );
            }
            Settling::Refused { .. }
            | Settling::Prevented { .. }
            | Settling::Resolved { .. }
            | Settling::Installed { .. } => {}
        }
        None
    }

    /// Decides the transactions whose last part was prepared since the last turn, and continues to
    /// install large ones.
    pub(super) fn decide_ready(&mut self, turn: &mut Turn<'_>) {
        for txn in self.coordinator.take_ready() {
            self.coordinator.decide(txn, self.participation, &mut self.sequencer, turn);
        }
        self.participation.install(&mut self.sequencer, turn);
        self.continue_locked(turn);
    }

    /// Runs the periodic work for transactions over several ranges.
    pub(super) fn tick_distributed(&mut self, turn: &mut Turn<'_>) {
        self.tick_participant(turn);
        self.participation.promises().tick(&mut self.sequencer, turn);
        self.coordinator.tick(self.participation, &mut self.sequencer, turn);
        self.participation.discard_expired(&mut self.sequencer, turn);
        self.participation.install(&mut self.sequencer, turn);
    }

    /// Releases the locks of transactions that were not prepared after all, and repeats the votes
    /// that have no answer.
    fn tick_participant(&mut self, turn: &mut Turn<'_>) {
        for owner in self.participation.take_refused() {
            self.sequencer.transactions.resolve(owner);
            self.continue_locked(turn);
        }
        for (txn, tries) in self.participation.due_votes(turn.now.monotonic_us) {
            self.repeat_vote(txn, tries, turn);
        }
    }

    /// Repeats the vote for a prepared part.
    fn repeat_vote(&mut self, txn: TxnId, tries: u32, turn: &mut Turn<'_>) {
        let Some(prepared) = self.sequencer.prepared_part(txn) else { return };
        let Prepare { coordinator, owner, .. } = *prepared.prepare;
        let first = Vote::of(prepared);
        let blocks_older = self.sequencer.transactions.blocks_older(owner);
        if blocks_older && self.sequencer.config.planted.is(TestFault::ReleasePrepared) {
            self.sequencer.transactions.resolve(owner);
            self.continue_locked(turn);
        }
        let vote = Vote { blocks_older, is_repeated: true, ..first };
        self.sequencer.send_to_range(coordinator, tries, RangeMessage::Vote(vote), turn);
    }

    /// Refuses further transactions over several ranges. Returns true once none is left, or once
    /// the time for them is up: the seal then fails the plan.
    pub(super) fn drain(&mut self, turn: &Turn<'_>) -> bool {
        let Sequencer { applied, group, config, drains_since_us, .. } = &mut self.sequencer;
        let now_us = turn.now.monotonic_us;
        let until_us = *drains_since_us.get_or_insert(now_us) + DRAIN_US + 6 * config.round_trip_us;
        let unapplied = (applied.index + 1..=group.last_index()).filter_map(|at| group.entry(at));
        let mut commands = unapplied.filter_map(|entry| Command::of_distributed(&entry.payload));
        until_us <= now_us
            || self.coordinator.is_idle()
                && applied.state.distributed().is_none_or(|state| state.is_drained(config.planted))
                && !commands.any(|it| matches!(it, Command::Prepare(_) | Command::Decide(_)))
    }

    /// Seals the log. Returns true if it has: the term must end then.
    ///
    /// The seal has a timestamp above all that was read or promised here, so the next leader needs
    /// to know nothing of that. Prepared transactions and outcomes are part of the state.
    pub(super) fn seal(&mut self, turn: &mut Turn<'_>) -> bool {
        self.participation.promises().end_all(&mut self.sequencer);
        let Ok(seal_ts) = self.sequencer.next_commit_ts(turn) else { return false };
        let payload = Bytes::copy_from_slice(&seal_ts.to_bits().to_le_bytes());
        self.sequencer.group.seal(payload, turn.context()).is_ok()
    }
}

/// Returns a timestamp that is not below that of any commit in the log.
fn last_ordered_ts(applied: &Applied, group: &Group) -> Timestamp {
    let applied_ts = applied.engine.last_ts();
    if applied.state.distributed().is_none() {
        return applied_ts;
    }
    let highest_ts = applied_ts.max(last_proposed_ts(entries_after(group, applied.index)));
    // A command that is applied gets at least the next timestamp after that of the one before.
    Timestamp::from_bits(highest_ts.to_bits() + commands_after(group, applied.index) as u64)
}
