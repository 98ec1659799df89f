//! One replica of a range: its replication group, its state, and its pending requests.
//!
//! A call on the replica starts or continues requests; [`Replica::end_turn`] ends the turn.
//! Requests that wait are in one place each:
//!
//! ```text
//! commit ── locks (transactions) ── entry is applied (proposals) ── reply
//! commit over several ranges ── locks ── votes (coordinator) ── entry ── reply
//! read   ── locks (transactions) ── leadership is confirmed, then an entry ── reply
//!        at a follower: ─────────── a timestamp (all in reads) ────────────── reply
//! ```
//!
//! [`Replica`] routes calls and orders a turn. Each component owns its state, borrows the parts
//! that it needs for a call, and never sees the replica.

mod apply;
mod backlog;
mod change_feeds;
mod checkpoint;
mod checkpoint_schedule;
mod comparison;
mod damage;
mod fetching;
mod hand_over;
mod held_chunks;
mod history_poll;
mod immediate_reads;
mod inheritance;
mod inventory;
mod leader;
mod member;
mod moving;
mod pending_hand_over;
mod pending_writes;
mod proposals;
mod range_change;
mod read_many;
mod reads;
mod requests;
mod restoring;
mod row_checks;
mod stage_room;
mod storage_work;
mod transfers;
mod usage;

use std::mem;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::ReplicaInventory;
use palisade_map::{MapUpdate, Plan, RangeDescriptor};
use palisade_replication::{Effects, Outgoing};
use palisade_storage::{Discarded, Disk, Engine, Tick, Ticks};
use palisade_txn::Prepared;
use palisade_wire::{PeerAddress, RangeId, Rejection, ShardId};

use crate::{
    CatchUpMessage,
    config::ReplicaConfig,
    group::Group,
    protections::recent_ts,
    protocol::messages::PeerBody,
    recorded_bounds::{bounds_prefix, prefix_states},
    room::usage::{MemoryUse, Tally},
    state::{Applied, ControlState, Distributed, RangeState},
    turn::Turn,
};
use backlog::Backlog;
use checkpoint::Checkpoints;
use comparison::Comparison;
use damage::Repair;
use fetching::Fetches;
use history_poll::HistoryPoll;
use inheritance::Inheritance;
use inventory::{inventory, logged_control};
use leader::{Leader, LeaderContext, Leading, TermCounters};
use member::Member;
use pending_hand_over::PendingHandOver;
use proposals::Proposals;
use range_change::PlanRole;
use reads::{Reads, answers::ReadContext};
use row_checks::CheckedCommits;
use transfers::Transfers;

pub(crate) use checkpoint_schedule::{CheckpointSchedule, Urgency};
pub(crate) use inventory::last_proposed_ts;

/// A replica of a range.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) descriptor: RangeDescriptor,
    pub(crate) group: Group,
    config: ReplicaConfig,
    applied: Applied,
    backlog: Backlog,
    proposals: Proposals,
    /// Set from the first request of a term in which this replica sequences the writes.
    leader: Option<Box<Leader>>,
    /// The counters with which the last term has ended.
    term_counters: TermCounters,
    inheritance: Inheritance,
    pending_hand_over: Option<Box<PendingHandOver>>,
    reads: Reads,
    fetches: Fetches,
    checked_commits: CheckedCommits,
    checkpoints: Checkpoints,
    transfers: Transfers,
    /// Set while a move may remove a replica with the history of a change feed.
    history_poll: Option<Box<HistoryPoll>>,
    comparison: Comparison,
    repair: Repair,
    plan_role: PlanRole,
    /// What precedes the protocol's state in the log: see [`bounds_prefix`]. Empty for a range of
    /// the first map.
    state_prefix: Bytes,
    recovered: RecoveredLog,
    progress: ApplyProgress,
    pub(crate) counted: Counted,
    /// True only if the shard is going to end its turn. It saves a search for each further call.
    pub(crate) is_touched: bool,
    /// Messages of this turn that do not come from the group itself.
    outgoing: Vec<Outgoing<PeerBody>>,
    /// Changes of the range map found in a recovered or received snapshot, to be installed.
    map_updates: Vec<MapUpdate>,
}

/// How the applied index has moved from tick to tick.
#[derive(Debug, Default)]
struct ApplyProgress {
    /// Index of the last entry that was applied before the last tick.
    ticked_index: u64,
    /// The first tick that has found unapplied entries after `ticked_index`, if it leads.
    stalled_since_us: Option<u64>,
}

/// What the log held when a replica was made.
#[derive(Debug)]
struct RecoveredLog {
    last_index: u64,
    last_commit_ts: Timestamp,
}

/// What the totals of the shard count for a replica.
#[derive(Debug, Default)]
pub(crate) struct Counted {
    pub(crate) state_bytes: u64,
    pub(crate) memory: MemoryUse,
    pub(crate) tally: Tally,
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
    /// False for a range of the first map.
    pub(crate) is_child: bool,
}

/// The components of a replica, borrowed separately, so that one can be lent to another.
struct Parts<'a> {
    member: Member<'a>,
    leader: &'a mut Option<Box<Leader>>,
    backlog: &'a mut Backlog,
    proposals: &'a mut Proposals,
    reads: &'a mut Reads,
    fetches: &'a mut Fetches,
    checkpoints: &'a mut Checkpoints,
    transfers: &'a mut Transfers,
    comparison: &'a mut Comparison,
    repair: &'a mut Repair,
    plan_role: &'a mut PlanRole,
    map_updates: &'a mut Vec<MapUpdate>,
}

impl<'a> Parts<'a> {
    #[inline]
    fn for_leader(self) -> (&'a mut Option<Box<Leader>>, LeaderContext<'a>) {
        let Self {
            member, leader, proposals, reads, fetches, repair, checkpoints, plan_role, ..
        } = self;
        (
            leader,
            LeaderContext { member, proposals, reads, fetches, repair, checkpoints, plan_role },
        )
    }
}

impl Replica {
    pub(crate) fn new(start: Start, config: ReplicaConfig) -> Self {
        let Start { descriptor, group, applied, schedule, .. } = start;
        let Start { first_stream, first_token, logged_ts, unapplied_bytes, .. } = start;
        let (range, recovered_index) = (descriptor.range, group.last_index());
        let state_prefix = start.is_child.then(|| bounds_prefix(&descriptor.bounds()));
        Self {
            descriptor,
            group,
            config,
            map_updates: applied.state.map_updates(),
            applied,
            backlog: Backlog::new(unapplied_bytes),
            proposals: Proposals::default(),
            leader: None,
            term_counters: TermCounters::new(first_token),
            inheritance: Inheritance::default(),
            pending_hand_over: None,
            reads: Reads::default(),
            fetches: Fetches::default(),
            checked_commits: CheckedCommits::default(),
            checkpoints: Checkpoints::new(schedule, config.part_bytes),
            transfers: Transfers::new(range, first_stream, config),
            history_poll: None,
            comparison: Comparison::default(),
            repair: Repair::new(config.planted),
            plan_role: PlanRole::None,
            state_prefix: state_prefix.unwrap_or_default(),
            recovered: RecoveredLog { last_index: recovered_index, last_commit_ts: logged_ts },
            progress: ApplyProgress::default(),
            counted: Counted::default(),
            is_touched: false,
            outgoing: Vec::new(),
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

    /// Returns true in a child that has not applied all that it inherits.
    pub(crate) fn is_pending_child(&self) -> bool {
        self.applied.state.is_pending_child()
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
        self.leader.as_ref()?;
        Some(self.applied.state.distributed()?.prepared.iter())
    }

    /// Returns when the oldest request was proposed that is not applied, on the monotonic clock.
    pub(crate) fn oldest_commit_us(&self) -> Option<u64> {
        self.proposals.oldest_us()
    }

    /// Returns since when a leader or head has applied none of its entries, on the monotonic clock.
    pub(crate) fn stalled_since_us(&self) -> Option<u64> {
        self.progress.stalled_since_us.filter(|_| self.is_waiting_for_entries())
    }

    /// Returns true if it leads, has unapplied entries, and has applied none since its last tick.
    fn is_waiting_for_entries(&self) -> bool {
        self.applied.index == self.progress.ticked_index
            && self.applied.index < self.group.last_index()
            && self.group.holds_proposals()
    }

    /// Returns the highest commit timestamp that the log held when the replica was made.
    pub(crate) fn logged_ts(&self) -> Timestamp {
        self.recovered.last_commit_ts
    }

    /// Returns the index of the last entry that a checkpoint would cover. `u64::MAX` if it would
    /// replace all entries in the log, because the group has removed those after it.
    pub(crate) fn applied_index(&self) -> u64 {
        if self.group.has_removed_entries() { u64::MAX } else { self.applied.index }
    }

    /// Returns true until the entries are applied that the log held when the replica was made.
    /// Whether they are committed shows only with further messages.
    pub(crate) fn is_recovering(&self) -> bool {
        self.applied.index < self.recovered.last_index.min(self.group.last_index())
    }

    /// Runs periodic work: elections, timeouts, garbage collection, snapshot resends. `oldest_ts`
    /// is the lowest timestamp whose versions the shard keeps.
    pub(crate) fn tick(&mut self, oldest_ts: Timestamp, turn: &mut Turn<'_>) {
        let since_us = self.progress.stalled_since_us.unwrap_or(turn.now.monotonic_us);
        self.progress.stalled_since_us = self.is_waiting_for_entries().then_some(since_us);
        self.progress.ticked_index = self.applied.index;
        self.group.tick(turn.context());
        self.move_on(turn);
        self.tick_hand_over(turn);
        self.seal_if_due(turn);
        self.tick_requests(turn);
        self.tick_comparison(turn);
        self.move_hold(turn.now);
        let tick = Tick {
            now_us: turn.now.monotonic_us,
            readers_ts: oldest_ts.min(self.reads.protected_ts()),
            recent_ts: recent_ts(self.config.recent_us, turn.now),
            protected_ts: self.protected_ts(),
        };
        self.applied.engine.tick(tick, turn.disk, turn.work);
        self.fill_memory(turn);
        self.continue_repair(turn);
        self.tick_snapshots(turn);
    }

    /// Repeats the messages of transactions and reads, and ends the waits that take too long.
    fn tick_requests(&mut self, turn: &mut Turn<'_>) {
        self.inheritance.expire(&self.group, self.config.me, turn.now.monotonic_us);
        // A new leader takes over prepared transactions and locks, also without any request.
        if self.has_undecided() || !self.inheritance.is_empty() {
            let _ = self.lead(turn);
        }
        if let Some(mut leading) = self.leading() {
            leading.tick_distributed(turn);
        }
        let (reads, mut cx) = self.reading();
        reads.tick_undecided_reads(&mut cx, turn);
        if let Some(mut leading) = self.leading() {
            leading.expire_locks(turn);
        }
        let (reads, mut cx) = self.reading();
        reads.tick_timestamp_reads(&mut cx, turn);
        reads.end_holds(&mut cx, turn);
    }

    /// Returns true if the state holds staged or prepared transactions, or decisions that some
    /// participants may not know.
    fn has_undecided(&self) -> bool {
        let state = self.applied.state.distributed();
        state.is_some_and(|it| {
            !it.prepared.is_empty() || !it.decided.is_empty() || !it.stages.is_empty()
        })
    }

    /// Returns true if this replica needs each tick.
    pub(crate) fn wants_ticks(&self, turn: &Turn<'_>) -> bool {
        let has_new_writes = self.progress.ticked_index != self.applied.index;
        self.wants_checkpoint()
            || !self.plan_role.is_none()
            || self.repair.is_in_progress()
            || self.backlog.is_held()
            || self.comparison.wants_ticks()
            || self.history_poll.is_some()
            || self.transfers.is_sending()
            || self.transfers.is_receiving()
            || self.engine().ticks() >= if has_new_writes { Ticks::Few } else { Ticks::Each }
            || self
                .engine()
                .sizes()
                .uncached_bytes
                .is_some_and(|it| it <= turn.budget.memory_left_bytes)
            || self.group.has_surplus_entries()
            || self.leader.as_deref().is_some_and(Leader::wants_ticks)
            || !self.inheritance.is_empty()
            || self.awaits_hand_over()
            || self.reads.wants_ticks()
            || self.reads.has_ended_holds(turn)
            || self.group.orders_writes() && self.has_undecided()
            || self.group.is_changing(&self.descriptor)
            || self.group.wants_ticks(turn.context())
    }

    /// Takes in a later version of the range's descriptor. Ignores earlier ones.
    pub(crate) fn install(&mut self, descriptor: &RangeDescriptor, turn: &mut Turn<'_>) {
        if descriptor.version > self.descriptor.version {
            self.descriptor.clone_from(descriptor);
            if !self.switch_mode(turn) {
                self.enter_epoch(turn);
            }
            if let Some(early) = self.plan_role.end_pending_child() {
                // The keys are not served until the group has a leader, so nothing waits for a
                // tick.
                self.group.tick(turn.context());
                early.into_iter().for_each(|(from, body)| self.receive_of_group(from, body, turn));
            }
        }
    }

    /// Handles a message of Raft or of the chain.
    #[inline]
    pub(crate) fn receive_of_group(&mut self, from: PeerAddress, body: PeerBody, turn: &Turn<'_>) {
        match self.plan_role.pass(from, body) {
            Some(PeerBody::Raft { message, .. }) => {
                self.group.receive_raft(from, message, turn.context());
            }
            Some(PeerBody::Chain { message, .. }) => {
                self.group.receive_chain(from, message, turn.context());
            }
            _ => {}
        }
    }

    /// Records that the shard's first `appends` writes are durable. Returns true if something may
    /// follow from that at the end of the turn.
    pub(crate) fn durable(&mut self, appends: u64, turn: &Turn<'_>) -> bool {
        self.group.durable(appends, turn.context()) || !self.plan_role.is_none()
    }

    /// Makes a new replica the pending child of some parents on this node.
    pub(crate) fn begin_pending_child(&mut self, parents: &[(RangeId, ShardId)]) {
        self.plan_role = PlanRole::pending_child(parents, &mut self.applied.engine);
    }

    /// Streams to the children of a plan, or stops streaming.
    pub(crate) fn stream_to_children(&mut self, plan: Option<&Plan>, turn: &Turn<'_>) {
        // After a restart, the log may be ahead of the map.
        let plan = plan.filter(|_| self.group.is_current(self.descriptor.epoch));
        let Parts { mut member, plan_role, .. } = self.parts();
        plan_role.stream_to_children(plan, &mut member, turn.now);
    }

    /// Handles a message of a parent or of a pending child on this node.
    pub(crate) fn receive_catch_up(
        &mut self,
        from: (RangeId, ShardId),
        message: CatchUpMessage,
        turn: &mut Turn<'_>,
    ) {
        let Parts { mut member, plan_role, repair, .. } = self.parts();
        plan_role.receive(from, message, repair, &mut member, turn);
    }

    /// Rejects all requests that wait, because the range has retired. Drop the replica next.
    pub(crate) fn retire(&mut self, turn: &mut Turn<'_>) {
        self.stop_leading(turn);
        self.proposals.lost(turn);
        let (reads, mut cx) = self.reading();
        reads.hand_over_change_waits(&mut cx, turn);
        let waiting = self
            .reads
            .origins()
            .chain(self.fetches.origins())
            .chain(self.checked_commits.origins());
        waiting.for_each(|origin| turn.reject(origin, Rejection::NotHere));
    }

    /// Seals the log if the range is to retire or to switch, and this replica sequences the writes.
    fn seal_if_due(&mut self, turn: &mut Turn<'_>) {
        let drains = self.plan_role.is_parent();
        let is_ready = self.is_due_to_seal()
            && self.lead(turn).is_ok_and(|mut leading| !drains || leading.drain(turn))
            && self.try_hand_over(turn);
        if is_ready && self.leading().expect("it leads").seal(turn) {
            self.stop_leading(turn);
        }
    }

    fn is_due_to_seal(&self) -> bool {
        self.descriptor.is_switching && self.group.is_current(self.descriptor.epoch)
    }

    /// Continues in the other mode if the range has changed it. Returns false if it has not.
    fn switch_mode(&mut self, turn: &mut Turn<'_>) -> bool {
        if !self.group.switch(&self.descriptor, self.config, turn.context()) {
            return false;
        }
        self.end_transfers();
        if let Some(fault) = self.config.planted.get()
            && let RangeState::Data(data) = &mut self.applied.state
        {
            data.forget_at_switch(fault);
        }
        true
    }

    /// Enters the generation of [`RangeDescriptor::halted`], unless it is in that or a later one.
    ///
    /// A halted replica is in a Raft generation without members. It keeps its whole log, also over
    /// a restart, and ignores messages of earlier generations. It resumes as after a mode switch.
    pub(crate) fn halt(&mut self, halted: &RangeDescriptor, turn: &mut Turn<'_>) {
        self.stream_to_children(None, turn);
        self.plan_role.end_pending_child();
        if self.group.switch(halted, self.config, turn.context()) {
            self.end_transfers();
        }
    }

    /// Describes the log for the plan of a recovery.
    pub(crate) fn inventory(&self) -> ReplicaInventory {
        inventory(
            self.descriptor.range,
            &self.applied,
            &self.group,
            self.is_damaged(),
            &self.config,
        )
    }

    /// Returns the state of range 0 after all entries in the log, or `None` for a range with keys.
    pub(crate) fn logged_control(&self) -> Option<ControlState> {
        logged_control(&self.applied, &self.group)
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
        if self.can_decide()
            && let Ok(mut leading) = self.lead(turn)
        {
            leading.decide_ready(turn);
        }
        let Parts { mut member, plan_role, repair, checkpoints, .. } = self.parts();
        plan_role.before_entries((repair, checkpoints), &mut member, turn);
        self.group.end_turn(range, written, turn.context(), effects);
        prefix_states(&self.state_prefix, &mut effects.appends);
        let Effects { appends, sends, committed, reads, refused_reads, .. } = effects;
        effects.invalid.drain(..).for_each(|message| turn.invalid(range, message));
        // Do this before applying entries of a later leader, which ignored the locks held here.
        self.check_leadership(sends, turn);
        turn.effects.installs.append(&mut self.map_updates);
        let had_backlog = !self.backlog.committed().is_empty();
        if !committed.is_empty() {
            self.backlog.extend(committed.drain(..));
        }
        if had_backlog || !self.applies_in_next_turn() {
            let used = turn.work.used();
            self.apply_committed(oldest_ts, turn);
            turn.metrics.applied_work += turn.work.used() - used;
        }
        self.answer_reads(reads.drain(..).as_slice(), refused_reads.drain(..).as_slice(), turn);
        if self.reads.may_need_entries() {
            self.group.send_deferred();
        }
        if !self.group.holds_proposals() {
            self.proposals.lost(turn);
        }
        let Parts { mut member, transfers, repair, plan_role, .. } = self.parts();
        plan_role.after_entries(repair, &mut member, turn);
        if !effects.lagging.is_empty() {
            transfers.send_snapshots(mem::take(&mut effects.lagging), repair, &mut member, turn);
        }
        sends.append(&mut self.outgoing);
        self.checkpoints.wrote(appends, written, &mut self.applied.engine, turn.disk);
        self.backlog.count_unapplied(appends, self.applied.index, &self.group);
        self.reads.end_turn()
    }

    /// Continues the requests whose leadership checks have ended, by their tokens, and answers the
    /// reads that the applied entries allow.
    fn answer_reads(&mut self, confirmed: &[u64], refused: &[u64], turn: &mut Turn<'_>) {
        let Parts { member, leader, reads, repair, fetches, backlog, .. } = self.parts();
        let lent = leader.as_deref_mut().map(|leader| leader.lend_locks(member.applied.index));
        let (locks, may_prepare) = lent.unzip();
        let mut cx = ReadContext { member, repair, fetches, backlog, locks };
        let may_prepare = |txn| may_prepare.as_ref().is_some_and(|may_prepare| may_prepare(txn));
        reads.all_confirmed(confirmed, may_prepare, &mut cx, turn);
        reads.answer_applied_reads(&mut cx, turn);
        reads.answer_safe_reads(&mut cx, turn);
        reads.answer_change_waits(&mut cx, turn);
        for token in refused {
            reads.not_confirmed(*token, turn);
        }
    }

    /// Returns true if work is left over that needs no further input.
    pub(crate) fn is_unfinished(&self) -> bool {
        let can_apply = !self.backlog.committed().is_empty()
            && !self.fetches.is_fetching_for_entry()
            && !self.backlog.is_held()
            && !self.backlog.is_blocked(&self.repair, &self.group);
        let has_entries =
            can_apply || self.applied.engine.jobs().has_replaced || self.group.has_due_writes();
        has_entries || self.owes_reads() || self.can_decide() || self.plan_role.is_unfinished()
    }

    /// Returns the number of committed commands for which the shard takes in fewer messages. None
    /// after a repair or behind a chunk, when many may have waited.
    pub(crate) fn backlog(&self) -> usize {
        if self.repair.catches_up() || self.backlog.is_held() { 0 } else { self.backlog.commands() }
    }

    /// Returns true if reads can be answered and were not, because the turn's work was used up.
    pub(crate) fn owes_reads(&self) -> bool {
        self.reads.is_any_ready(&self.applied)
    }

    /// Returns true if this replica can be dropped: its range has moved away, and nothing waits for
    /// it.
    pub(crate) fn has_left(&self) -> bool {
        self.is_idle()
            && !self.transfers.is_sending()
            && !self.awaits_hand_over()
            && self.group.has_left(&self.descriptor)
    }

    /// Drops a replica that is no longer needed: see [`Engine::close`].
    pub(crate) fn close(self, disk: &mut Disk, discarded: &mut Discarded) {
        self.applied.engine.close(disk, discarded);
    }

    /// Returns true if no request waits for an answer.
    pub(crate) fn is_idle(&self) -> bool {
        self.proposals.is_empty()
            && self.reads.is_empty()
            && self.fetches.requests() == 0
            && self.leader.as_deref().is_none_or(Leader::is_idle)
    }

    /// Returns the lowest timestamp whose versions stay in memory. `oldest_ts` is the shard's.
    fn oldest_ts(&self, oldest_ts: Timestamp) -> Timestamp {
        let readers_ts = oldest_ts.min(self.reads.protected_ts());
        readers_ts.max(self.engine().status().released_ts).min(self.protected_ts())
    }

    /// Returns the lowest timestamp at which a snapshot, checkpoint or comparison reads all rows.
    #[inline]
    fn protected_ts(&self) -> Timestamp {
        let snapshot_ts = self.transfers.protected_ts().min(self.checkpoints.protected_ts());
        snapshot_ts.min(self.comparison.protected_ts())
    }

    /// Returns the leader, unless another replica sequences the writes. Begins its term if that is
    /// new.
    #[inline]
    fn lead(&mut self, turn: &mut Turn<'_>) -> Result<Leading<'_>, Rejection> {
        if !self.group.orders_writes() || self.current_leader().is_none() {
            self.begin_leading(turn)?;
        }
        Ok(self.leading().expect("its term has begun"))
    }

    #[cold]
    fn begin_leading(&mut self, turn: &mut Turn<'_>) -> Result<(), Rejection> {
        if !self.group.orders_writes() {
            return Err(Rejection::NotServing { hint: self.group.leader() });
        }
        if self.is_pending_child() {
            return Err(Rejection::NotServing { hint: None });
        }
        self.stop_leading(turn);
        let term_counters = self.term_counters;
        let (leader, cx) = self.parts().for_leader();
        *leader = Some(Leader::begin(term_counters, cx, turn));
        self.inherit_locks(turn);
        Ok(())
    }

    /// Drops all locks and rejects all waiting requests if leadership has ended. Hands the locks
    /// over if it is about to end.
    fn check_leadership(&mut self, sends: &mut Vec<Outgoing<PeerBody>>, turn: &mut Turn<'_>) {
        if self.current_leader().is_none() || !self.group.holds_proposals() {
            self.stop_leading(turn);
        }
        if self.is_stepping_down() || self.pending_hand_over.is_some() {
            self.follow_hand_over(sends, turn);
        }
    }

    fn stop_leading(&mut self, turn: &mut Turn<'_>) {
        if let Some(leader) = self.leader.take() {
            self.hand_over_last_locks(&leader, turn);
            self.term_counters = leader.end(turn);
        }
    }

    fn can_decide(&self) -> bool {
        self.leader.as_deref().is_some_and(Leader::can_decide)
    }

    /// Returns the leader, unless the group has entered a later term.
    fn current_leader(&self) -> Option<&Leader> {
        self.leader.as_deref().filter(|leader| leader.term() == self.group.term())
    }

    /// Returns the leader with its context. Unlike [`Replica::lead`], it begins no term.
    #[inline]
    fn leading(&mut self) -> Option<Leading<'_>> {
        let (leader, cx) = self.parts().for_leader();
        Some(leader.as_mut()?.with(cx))
    }

    #[inline]
    fn reading(&mut self) -> (&mut Reads, ReadContext<'_>) {
        let Parts { member, leader, reads, repair, fetches, backlog, .. } = self.parts();
        let locks = leader.as_deref_mut().map(|leader| leader.lend_locks(member.applied.index).0);
        (reads, ReadContext { member, repair, fetches, backlog, locks })
    }

    #[inline]
    fn parts(&mut self) -> Parts<'_> {
        let Self { descriptor, config, group, applied, outgoing, .. } = self;
        Parts {
            member: Member { descriptor, config, group, applied, outgoing },
            leader: &mut self.leader,
            backlog: &mut self.backlog,
            proposals: &mut self.proposals,
            reads: &mut self.reads,
            fetches: &mut self.fetches,
            checkpoints: &mut self.checkpoints,
            transfers: &mut self.transfers,
            comparison: &mut self.comparison,
            repair: &mut self.repair,
            plan_role: &mut self.plan_role,
            map_updates: &mut self.map_updates,
        }
    }
}
