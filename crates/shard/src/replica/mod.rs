//! One replica of a range: its replication group, its state, and its pending requests.
//!
//! A call on the replica starts or continues requests; [`Replica::end_turn`] ends the turn.
//! Requests that wait are in one place each:
//!
//! ```text
//! commit ── locks (transactions) ── entry is applied (proposals) ── reply
//! commit over several ranges ── locks ── votes (coordinator) ── entry ── reply
//! read   ── locks (transactions) ── leadership is confirmed, then an entry ── reply
//!        at a follower: ─────────── a timestamp (all pending_reads) ───────── reply
//! ```

mod checkpoint;
mod checkpoint_schedule;
mod commit_timestamps;
mod commits;
mod comparison;
mod coordinator;
mod damage;
mod dirty_keys;
mod halt;
mod immediate_reads;
mod in_doubt;
mod loading;
mod loads;
mod locked_reads;
mod log_share;
mod memory;
mod mode_switch;
mod participant;
mod participation;
mod pending_reads;
mod pending_writes;
mod promises;
mod proposals;
mod reads;
mod repair;
mod restoring;
mod row_checks;
mod safe_time;
mod snapshot_transfer;
mod state_sums;
mod timestamp_reads;
mod transactions;
mod undecided_reads;
mod voting;

use std::{collections::VecDeque, mem};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::{MapUpdate, RangeDescriptor};
use palisade_replication::{
    After, Append, Effects, Entry, InvalidMessage, MAX_UNCOMMITTED_BYTES, Outgoing, Refusal,
};
use palisade_storage::{Discarded, Disk, Engine};
use palisade_txn::Prepared;
use palisade_wire::{Outcome, PeerAddress, Rejection, Role};

use crate::{
    config::{ReplicaConfig, UnreadableEntry},
    group::Group,
    protocol::messages::PeerBody,
    snapshot::Snapshots,
    state::{Applied, ControlState, Distributed, NotApplied},
    throttle::usage::MemoryUse,
    turn::{RequestOrigin, Served, Turn},
};
use commit_timestamps::CommitTimestamps;
use dirty_keys::DirtyKeys;
use loads::Loads;
use participation::Participation;
use pending_reads::PendingReads;
use proposals::Proposals;
use repair::Repair;
use safe_time::SafeTime;
use state_sums::Comparison;
use transactions::Transactions;
use voting::Coordinator;

pub(crate) use checkpoint_schedule::{CheckpointSchedule, Urgency};

/// Limit of each queue of pending requests at one replica: proposals, and reads of all kinds.
const MAX_WAITING: usize = 64 * 1024;

/// A replica of a range.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) descriptor: RangeDescriptor,
    pub(crate) group: Group,
    config: ReplicaConfig,
    applied: Applied,
    /// Committed entries that are not applied yet.
    committed: VecDeque<Entry>,
    proposals: Proposals,
    reads: PendingReads,
    dirty_keys: DirtyKeys,
    commit_timestamps: CommitTimestamps,
    transactions: Transactions,
    coordinator: Coordinator,
    participation: Participation,
    safe_time: SafeTime,
    snapshots: Snapshots,
    schedule: CheckpointSchedule,
    loads: Loads,
    /// True if the next checkpoint is to free the memory of entries.
    releases_entries: bool,
    comparison: Comparison,
    /// Set while some rows can't be read, and until this replica has caught up after that.
    repair: Option<Repair>,
    /// Index of the last entry that the log held when the replica was made.
    recovered_index: u64,
    /// Index of the last mark of a restore, as far as this replica has ordered or looked for it.
    restore_index: u64,
    /// Bytes of the entries in the log that are not applied, at most.
    unapplied_bytes: u64,
    /// The size of the state that the shard's total counts.
    pub(crate) counted_bytes: u64,
    /// The memory for rows that the shard's total counts.
    pub(crate) counted_memory: MemoryUse,
    /// Messages of this turn that do not come from the group itself.
    outgoing: Vec<Outgoing<PeerBody>>,
    /// Changes of the range map found in a recovered or received snapshot, to be installed.
    map_updates: Vec<MapUpdate>,
    /// The lowest timestamp read at in this turn.
    read_ts: Option<Timestamp>,
    /// Highest commit timestamp that the log held when the replica was made.
    logged_ts: Timestamp,
}

/// Initial values of a [`Replica`].
pub(crate) struct Start {
    pub(crate) descriptor: RangeDescriptor,
    pub(crate) group: Group,
    pub(crate) applied: Applied,
    pub(crate) schedule: CheckpointSchedule,
    pub(crate) unapplied_bytes: u64,
    pub(crate) first_stream: u64,
    pub(crate) first_token: u64,
    pub(crate) logged_ts: Timestamp,
}

impl Replica {
    pub(crate) fn new(start: Start, config: ReplicaConfig) -> Self {
        let Start { descriptor, group, applied, schedule, .. } = start;
        let Start { first_stream, first_token, logged_ts, unapplied_bytes, .. } = start;
        let (range, recovered_index) = (descriptor.range, group.last_index());
        Self {
            snapshots: Snapshots::new(descriptor.range, first_stream, config),
            descriptor,
            group,
            config,
            map_updates: applied.state.map_updates(),
            applied,
            committed: VecDeque::new(),
            proposals: Proposals::default(),
            reads: PendingReads::default(),
            dirty_keys: DirtyKeys::default(),
            commit_timestamps: CommitTimestamps::default(),
            transactions: Transactions::new(range, first_token, config.planted),
            coordinator: Coordinator::default(),
            participation: Participation::default(),
            safe_time: SafeTime::default(),
            schedule,
            loads: Loads::default(),
            releases_entries: false,
            comparison: Comparison::default(),
            repair: None,
            recovered_index,
            restore_index: 0,
            unapplied_bytes,
            counted_bytes: 0,
            counted_memory: MemoryUse::default(),
            outgoing: Vec::new(),
            read_ts: None,
            logged_ts,
        }
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.applied.engine
    }

    /// Returns the engine, for work that changes no row and has no waiter.
    pub(crate) fn engine_mut(&mut self) -> &mut Engine {
        &mut self.applied.engine
    }

    /// Returns the state of the transactions over several ranges.
    pub(crate) fn distributed(&self) -> Option<&Distributed> {
        self.applied.state.distributed()
    }

    /// Returns the state of the control plane, or `None` for a range with keys.
    pub(crate) fn control_state(&self) -> Option<&ControlState> {
        self.applied.state.control()
    }

    /// Returns a digest of all applied entries, in order.
    pub(crate) fn digest(&self) -> u32 {
        self.applied.digest
    }

    /// Returns the index of the last entry that is applied.
    pub(crate) fn last_applied(&self) -> u64 {
        self.applied.index
    }

    /// Returns the transactions that are prepared and not decided. `None` if this replica does not
    /// sequence the writes.
    pub(crate) fn prepared(&self) -> Option<impl Iterator<Item = &Prepared> + Clone> {
        self.transactions.term()?;
        Some(self.applied.state.distributed()?.prepared.iter())
    }

    /// Returns when the oldest request was ordered that is not applied, on the monotonic clock.
    pub(crate) fn oldest_commit_us(&self) -> Option<u64> {
        self.proposals.oldest_us()
    }

    /// Returns the highest commit timestamp that the log held when the replica was made.
    pub(crate) fn logged_ts(&self) -> Timestamp {
        self.logged_ts
    }

    /// Returns the index of the last entry that a checkpoint would cover. `u64::MAX` if it would
    /// replace all entries in the log, because the group has removed those after it.
    pub(crate) fn applied_index(&self) -> u64 {
        if self.group.has_removed_entries() { u64::MAX } else { self.applied.index }
    }

    /// Returns true until the entries are applied that the log held when the replica was made.
    /// Whether they are committed shows only with further messages.
    pub(crate) fn is_recovering(&self) -> bool {
        self.applied.index < self.recovered_index.min(self.group.last_index())
    }

    /// Appends an entry that begins something, such as a commit. Refuses it while the room that is
    /// left is for entries that end something: a decision must not wait behind new writes.
    fn propose_new(&mut self, payload: Bytes, turn: &Turn<'_>) -> Result<(u64, u64), Rejection> {
        const RESERVED_BYTES: usize = 1024 * 1024;
        self.check_not_stopped()?;
        let uncommitted_bytes = self.group.uncommitted_bytes() + payload.len();
        if uncommitted_bytes > MAX_UNCOMMITTED_BYTES - RESERVED_BYTES {
            return Err(Rejection::Overloaded);
        }
        self.group.propose(payload, turn.context()).map_err(refused)
    }

    /// Proposes a payload.
    pub(crate) fn propose(
        &mut self,
        origin: RequestOrigin,
        payload: Bytes,
        turn: &Turn<'_>,
    ) -> Result<Served, Rejection> {
        self.check_not_stopped()?;
        if self.proposals.len() >= MAX_WAITING {
            return Err(Rejection::Overloaded);
        }
        let at = self.group.propose(payload, turn.context()).map_err(refused)?;
        self.proposals.push(at, origin, turn);
        Ok(Served::Pending)
    }

    /// Starts a transfer of the leadership, unless `to` has it.
    pub(crate) fn transfer(
        &mut self,
        to: PeerAddress,
        turn: &Turn<'_>,
    ) -> Result<Served, Rejection> {
        if to != self.config.me || self.group.role() != Role::Leader {
            self.group.transfer(to, turn.context()).map_err(refused)?;
        }
        Ok(Served::Done(Outcome::ControlDone))
    }

    /// Runs periodic work: elections, timeouts, garbage collection, snapshot resends. `oldest_ts`
    /// is the lowest timestamp whose versions the shard keeps.
    pub(crate) fn tick(&mut self, oldest_ts: Timestamp, turn: &mut Turn<'_>) {
        self.group.tick(turn.context());
        self.group.move_on(&self.descriptor, turn.context());
        self.seal_if_due(turn);
        self.tick_distributed(turn);
        self.expire_locks(turn);
        self.tick_timestamp_reads(turn);
        self.tick_comparison(turn);
        self.applied.engine.tick(self.oldest_ts(oldest_ts), turn.work);
        self.applied.engine.compact_if_idle(
            self.wants_checkpoint(),
            turn.now.monotonic_us,
            turn.disk,
        );
        self.fill_memory(turn);
        self.tick_repair(turn);
        self.tick_snapshots(turn);
    }

    /// Runs the periodic work for transactions over several ranges.
    fn tick_distributed(&mut self, turn: &mut Turn<'_>) {
        // A new leader takes over the prepared transactions, also without any request.
        if self.has_undecided() {
            let _ = self.lead(turn);
        }
        self.tick_participant(turn);
        self.tick_promises(turn);
        self.tick_coordinator(turn);
        self.tick_undecided_reads(turn);
    }

    /// Returns true if the state holds prepared transactions, or decisions that some participants
    /// may not know.
    fn has_undecided(&self) -> bool {
        let state = self.applied.state.distributed();
        state.is_some_and(|state| !state.prepared.is_empty() || !state.decided.is_empty())
    }

    /// Returns true if this replica needs ticks.
    pub(crate) fn wants_ticks(&self, turn: &Turn<'_>) -> bool {
        self.wants_checkpoint()
            || self.repair.is_some()
            || self.comparison.wants_ticks()
            || self.snapshots.is_sending()
            || self.snapshots.is_receiving()
            || self.engine().wants_ticks()
            || self.engine().can_fill_memory(turn.memory_left_bytes)
            || self.group.has_surplus_entries()
            || self.transactions.wants_ticks()
            || self.coordinator.wants_ticks()
            || self.participation.wants_ticks()
            || self.reads.wait_for_decision()
            || self.group.orders_writes() && self.has_undecided()
            || self.group.is_changing(&self.descriptor)
            || self.reads.wait_for_safe_time()
            || self.group.wants_ticks(turn.context())
    }

    /// Takes in a later version of the range's descriptor. Ignores earlier ones.
    pub(crate) fn install(&mut self, descriptor: &RangeDescriptor, turn: &mut Turn<'_>) {
        if descriptor.version > self.descriptor.version {
            self.descriptor.clone_from(descriptor);
            if !self.switch_mode(turn) {
                self.group.install(descriptor, turn.context());
            }
        }
    }

    /// Ends the turn: applies committed entries and answers requests, as far as the turn's work
    /// allows. Leaves writes, messages and revocations in `effects`. Versions that a read at
    /// `oldest_ts` or later sees are kept. The writes are the shard's writes from `written + 1` on.
    /// Returns the lowest timestamp read at in this turn.
    pub(crate) fn end_turn(
        &mut self,
        written: u64,
        oldest_ts: Timestamp,
        effects: &mut Effects<PeerBody>,
        turn: &mut Turn<'_>,
    ) -> Option<Timestamp> {
        let range = self.descriptor.range;
        self.decide_ready(turn);
        self.group.end_turn(range, written, turn.context(), effects);
        let Effects { appends, sends, committed, reads, refused_reads, .. } = effects;
        effects.invalid.drain(..).for_each(|message| turn.invalid(range, message));
        // Do this before applying entries of a later leader, which ignored the locks held here.
        self.check_leadership(turn);
        turn.effects.installs.append(&mut self.map_updates);
        self.committed.extend(committed.drain(..));
        self.apply_committed(oldest_ts, turn);
        self.all_confirmed(reads.drain(..).as_slice(), turn);
        self.answer_applied_reads(turn);
        self.answer_safe_reads(turn);
        for token in refused_reads.drain(..) {
            self.not_confirmed(token, turn);
        }
        if !self.group.holds_proposals() {
            self.proposals.lost(turn);
        }
        self.send_snapshots(mem::take(&mut effects.lagging), turn);
        sends.append(&mut self.outgoing);
        if let Some(completed_by) = self.schedule.wrote(appends, written) {
            self.applied.engine.free_obsolete_after(completed_by, turn.disk);
        }
        self.count_unapplied(appends);
        self.read_ts.take()
    }

    /// Applies committed entries, and drops replaced states, as far as the turn's work allows.
    /// Reads that can be answered get a half.
    fn apply_committed(&mut self, oldest_ts: Timestamp, turn: &mut Turn<'_>) {
        let for_reads = if self.owes_reads() { turn.work.left() / 2 } else { 0 };
        let mut prefetched = 0;
        while turn.work.left() > for_reads && !self.is_blocked() {
            if prefetched == 0 {
                prefetched = self.applied.prefetch(&self.committed);
            }
            if !self.has_rows_for_entry(turn) {
                break;
            }
            let Some(entry) = self.committed.pop_front() else { break };
            prefetched -= 1;
            // A snapshot that was installed since may include this entry.
            if entry.index > self.applied.index {
                turn.work.apply(entry.payload.len());
                self.apply(entry, oldest_ts, turn);
            }
        }
        self.transactions.applied(self.applied.index);
        self.applied.engine.drop_replaced(turn.work);
    }

    /// Returns true if work is left over that needs no further input.
    pub(crate) fn is_unfinished(&self) -> bool {
        let can_apply =
            !self.committed.is_empty() && self.loads.for_entry == 0 && !self.is_blocked();
        let has_entries = can_apply || self.applied.engine.has_replaced();
        has_entries || self.owes_reads() || !self.coordinator.ready.is_empty()
    }

    /// Returns the number of committed entries for which the shard takes in fewer messages. None
    /// after a repair, when many may have waited.
    pub(crate) fn backlog(&self) -> usize {
        if self.catches_up() { 0 } else { self.committed.len() }
    }

    /// Returns true if reads can be answered and were not, because the turn's work was used up.
    pub(crate) fn owes_reads(&self) -> bool {
        self.reads.is_any_ready(self.applied.index, self.safe_ts())
    }

    /// Returns true if this replica can be dropped: its range has moved away, and nothing waits for
    /// it.
    pub(crate) fn has_left(&self) -> bool {
        self.is_idle() && !self.snapshots.is_sending() && self.group.has_left(&self.descriptor)
    }

    /// Drops a replica that is no longer needed: see [`Engine::close`].
    pub(crate) fn close(self, disk: &mut Disk, discarded: &mut Discarded) {
        self.applied.engine.close(disk, discarded);
    }

    /// Returns true if no request waits for an answer.
    pub(crate) fn is_idle(&self) -> bool {
        self.proposals.is_empty()
            && self.reads.is_empty()
            && self.loads.requests() == 0
            && self.transactions.is_idle()
            && self.coordinator.is_idle()
    }

    /// Counts the entries of a turn that are not applied yet.
    fn count_unapplied(&mut self, appends: &[Append]) {
        if self.applied.index >= self.group.last_index() {
            self.unapplied_bytes = 0;
            return;
        }
        let entries = appends.iter().filter(|append| matches!(append, Append::Entry(_)));
        self.unapplied_bytes += entries.map(Append::bytes).sum::<u64>();
        // Entries that were replaced are not applied.
        self.unapplied_bytes = self.unapplied_bytes.min(self.group.entries_bytes());
    }

    fn apply(&mut self, entry: Entry, oldest_ts: Timestamp, turn: &mut Turn<'_>) {
        let at = (entry.index, entry.term);
        let oldest_ts = self.oldest_ts(oldest_ts);
        let range = self.descriptor.range;
        let applied = self.applied.apply(range, &entry, oldest_ts, self.config.planted, turn.work);
        let effect = match applied {
            Ok(effect) => effect,
            Err(NotApplied::Contradiction(reason)) => {
                turn.invalid(range, InvalidMessage { from: None, reason });
                None
            }
            Err(NotApplied::Unreadable(cause)) => {
                self.stop_before(UnreadableEntry { range, index: entry.index, cause }, turn);
                return self.committed.push_front(entry);
            }
        };
        self.unapplied_bytes = self.unapplied_bytes.saturating_sub(entry.log_bytes());
        let (mut outcome, mut settling) = (None, None);
        if let Some(effect) = effect {
            if let Some((update, decision)) = effect.changed {
                turn.effects.installs.push(update);
                turn.effects.decisions.push(decision);
            }
            (outcome, settling) = (Some(effect.outcome), effect.settling);
        }
        if let Some(settling) = settling {
            let refusal = self.settle(settling, turn);
            // An earlier try may have committed, and the range may have forgotten that.
            if outcome == Some(Outcome::Rejected(Rejection::Aborted)) {
                outcome = refusal.map(Outcome::Rejected).or(outcome);
            }
        }
        turn.metrics.applied += 1;
        self.compare_if_due(turn.version);
        self.proposals.applied(range, at, outcome.as_ref(), turn);
    }

    /// Returns the lowest timestamp whose versions this replica keeps. `oldest_ts` is the shard's.
    fn oldest_ts(&self, oldest_ts: Timestamp) -> Timestamp {
        let read_ts = self.read_ts.unwrap_or(Timestamp::MAX);
        let read_ts = read_ts.min(self.comparison.protected_ts());
        oldest_ts.min(read_ts).min(self.snapshots.protected_ts())
    }

    fn send(&mut self, to: PeerAddress, message: PeerBody, after: After) {
        self.outgoing.push(Outgoing { to, message, after });
    }
}

fn refused(refusal: Refusal) -> Rejection {
    match refusal {
        Refusal::NotServing { hint } => Rejection::NotServing { hint },
        Refusal::Overloaded => Rejection::Overloaded,
        Refusal::NotNow => Rejection::NotNow,
    }
}
