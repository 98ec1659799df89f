//! The shard: passes requests and messages to replicas, and their writes to one log.

mod admittance;
mod backpressure;
mod checkpoints;
mod courier;
mod finalization;
mod flush;
mod heartbeats;
mod histories;
mod immediate_reads;
mod inputs;
mod leaderships;
mod log_limits;
mod lost_majority;
mod memory;
mod paced_writes;
mod placement;
mod receive;
mod repair;
mod report;
mod requests;
mod scrub;
mod table_writes;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
};

use bytes::BytesMut;
use palisade_base::Work;
use palisade_clock::{Hlc, Interval, Now, Timestamp};
use palisade_control::{Balance, Decision, MapUpdate, RangeMap, Repairs};
use palisade_replication::{Context, Effects, Peers};
use palisade_storage::{Discarded, Disk};
use palisade_wire::{ExecutorStatus, PeerAddress, RangeId};

use crate::{
    Recovered, TestFault,
    admission::Admission,
    clock_health::ClockHealth,
    commit_wait::CommitWait,
    config::{LogCounters, ShardConfig, ShardError},
    drain::Drain,
    early_reads::EarlyReads,
    forwarding::{Forwarding, is_peer},
    log_room::{Growth, LogReserve, StateSize},
    memory_use::MemoryUse,
    messages::{PeerBody, PeerMessage},
    metrics::Metrics,
    pacing::Pacing,
    protections::Protections,
    recovery::Recovery,
    replay::SHARD_RECORD,
    replica::Replica,
    scrubbing::NextScrub,
    sequencer_search::SequencerSearch,
    spreading::{PeerLoad, Spreading},
    table_work::TableWork,
    turn::{Input, ShardEffects, Turn},
    upgrade::Upgrade,
    work::WAITING_EIGHTHS,
};

/// Elements that an empty queue keeps room for. A queue with more capacity is freed.
const MAX_IDLE_QUEUE: usize = 1024;

/// Returns the [`Turn`] that lends a shard's parts to a replica.
macro_rules! lent {
    ($shard:expr, $now:expr) => {
        $crate::turn::Turn {
            now: $now,
            ceiling_ts: $shard.commit_wait.ceiling_ts(),
            version: $shard.upgrade.own().cluster,
            hlc: &mut $shard.hlc,
            peers: &$shard.peers,
            effects: &mut $shard.effects,
            growth: $shard.growth,
            log_room: &$shard.log.room,
            log_reserve: $shard.log_reserve,
            work: &mut $shard.work,
            disk: &mut $shard.disk,
            memory_left_bytes: $shard.memory_left_bytes,
            exceeds_memory: $shard.exceeds_memory,
            metrics: &mut $shard.metrics,
            scratch: &mut $shard.scratch,
        }
    };
}

use lent;

/// One core's share of a node: its replicas, its peers and its pending messages.
#[derive(Debug)]
pub struct Shard {
    config: ShardConfig,
    /// The range map, with all changes that have arrived here.
    ranges: RangeMap,
    /// The cached [`RangeMap::version`] of `ranges`, which every heartbeat carries.
    ranges_version: u64,
    hlc: Hlc,
    random: fastrand::Rng,
    admission: Admission,
    upgrade: Upgrade,
    peers: Peers,
    /// What each peer said last about itself.
    loads: BTreeMap<PeerAddress, PeerLoad>,
    spreading: Spreading,
    /// Boxed, because nodes of the map are often half empty.
    replicas: BTreeMap<RangeId, Box<Replica>>,
    /// Replicas that were called in this turn; `end_turn` flushes them.
    touched: BTreeSet<RangeId>,
    /// Replicas that need ticks. The others are idle and cost nothing.
    active: BTreeSet<RangeId>,
    was_admitted: bool,
    /// The peer that most recently sent another cluster shape.
    other_shape: Option<PeerAddress>,
    /// True if this turn had a tick. Only such turns write checkpoint parts.
    ticked: bool,
    /// The replica that wrote the last checkpoint part. The next turn starts after it.
    last_checkpoint: RangeId,
    table_work: TableWork,
    /// Writes requested since the start.
    appends: u64,
    /// The first this many writes are durable.
    durable_appends: u64,
    /// Since when writes have waited without any becoming durable, on the monotonic clock.
    unsynced_since_us: Option<u64>,
    /// Writes that are not durable yet: the shard's write count after them, and their group.
    unsynced: VecDeque<(u64, RangeId)>,
    /// Messages, each held until the shard's first `.0` writes are durable. The order is
    /// approximate: a message may wait behind one that is held longer, for one sync at most.
    held: VecDeque<(u64, PeerAddress, PeerBody)>,
    /// Replies that wait for a timestamp to pass.
    commit_wait: CommitWait,
    /// Reads at timestamps that have not passed yet.
    early_reads: EarlyReads,
    /// Timestamps whose versions are kept.
    protections: Protections,
    log: LogCounters,
    log_reserve: LogReserve,
    /// What rewriting the states of all replicas takes.
    state: StateSize,
    /// Groups with entries at the beginning of the log that are not applied.
    stuck: BTreeSet<RangeId>,
    /// Whether commits may write values.
    growth: Growth,
    /// Commits that wait for room in the log.
    pacing: Pacing,
    drain: Drain,
    /// The work that this turn may still do.
    work: Work,
    /// Replicas with work that the last turn left over.
    unfinished: BTreeSet<RangeId>,
    /// Replicas whose ranges have moved away.
    leaving: BTreeSet<RangeId>,
    /// Ranges whose replicas were dropped, and whose log is still to be freed.
    removals: Vec<RangeId>,
    disk: Disk,
    replicas_memory: MemoryUse,
    /// Memory that is free for more rows, in bytes.
    memory_left_bytes: u64,
    exceeds_memory: bool,
    /// The replica whose keys are looked at next to free memory, and at most how many in a turn.
    evicting: RangeId,
    eviction_keys: usize,
    next_scrub: NextScrub,
    /// When the histories are looked at next, on the monotonic clock.
    histories_due_us: u64,
    /// When a file of tables that could not grow is tried again, on the monotonic clock.
    file_retry_us: u64,
    /// States of replicas that were dropped. They are dropped in steps.
    dropped: Discarded,
    /// A replica has reads that can be answered and were not, because the work was used up.
    owes_reads: bool,
    /// Committed entries that are not applied, over all replicas.
    backlog: usize,
    /// The last turn has left inputs in the inbox, or reads whose timestamps have passed.
    inputs_wait: bool,
    /// The replica that used up the work of the last turn. The next turn ends with it.
    last_flushed: RangeId,
    requests: u64,
    forwarding: Forwarding,
    /// The shard that last sent a message of each range: it sequences the writes.
    sequencers: BTreeMap<RangeId, PeerAddress>,
    /// How far the search for the sequencer of each range has come.
    searches: BTreeMap<RangeId, SequencerSearch>,
    /// Reports of replicas, if this shard leads the control plane's range.
    repairs: Repairs,
    /// What is known of nodes that are lost, if this shard leads the control plane's range.
    balance: Balance,
    /// The latest changes of the range map, if this shard has a replica of the control plane's
    /// range.
    decisions: VecDeque<Decision>,
    /// When the next reports are due, and how many were sent.
    next_report: (u64, u32),
    metrics: Metrics,
    clock: ClockHealth,
    executor: ExecutorStatus,
    effects: ShardEffects,
    /// The effects of the replica that is flushed, and the messages of a turn. Empty between turns;
    /// kept for their capacity.
    of_replica: Effects<PeerBody>,
    sends: Vec<(PeerAddress, PeerBody)>,
    /// Messages from the shard itself in this turn: heartbeats and range maps.
    hellos: Vec<(PeerAddress, PeerBody)>,
    /// See [`Turn::scratch`]; kept for its capacity.
    scratch: BytesMut,
}

impl Shard {
    /// Creates a shard from what was recovered from its log. `ranges` is the cluster's first range
    /// map.
    ///
    /// # Errors
    ///
    /// [`ShardError::Command`] if the recovered state cannot be decoded, [`ShardError::SsTable`] if
    /// two checkpoints name a table, [`ShardError::ShapeChanged`] if the log has another cluster
    /// shape. None is retryable.
    pub fn new(
        mut config: ShardConfig,
        ranges: RangeMap,
        mut recovered: Recovered,
        now: Now,
    ) -> Result<Self, ShardError> {
        if let Some(fault) = config.planted.get() {
            recovered.break_promises(fault);
        }
        let Recovered { mut groups, shard } = recovered;
        let mut random = fastrand::Rng::with_seed(config.random_seed);
        let trust_empty_log = config.planted.is(TestFault::TrustEmptyLog);
        let own = ranges.nodes().iter().find(|known| known.node == config.at.node);
        let registrars = own.map(|own| own.registrars.clone());
        let began_alone = own.is_some() && ranges.nodes().len() == 1;
        let names_others = config.nodes.iter().any(|known| known.node != config.at.node);
        if began_alone && shard.is_none() && names_others {
            return Err(ShardError::LostLog);
        }
        let mut admission = Admission::new(
            shard,
            config.shape.clone(),
            random.u64(..),
            registrars,
            trust_empty_log,
        )?;
        let added = admission.added_nodes().to_vec();
        if began_alone && added.iter().any(|known| !known.is_removed) && !names_others {
            return Err(ShardError::OthersNotNamed);
        }
        config.add_nodes(&added);
        admission.set_added_nodes(added, config.at.node);
        let reuses_ids = config.planted.is(TestFault::ReuseForwardIds);
        let id_session = if reuses_ids { 0 } else { admission.session() };
        let forwarding = Forwarding::new(id_session, config.round_trip_us);
        if let Some((configured, recorded)) = config.shape.as_ref().zip(admission.shape()) {
            configured.bootstrap.check_unchanged(&recorded.bootstrap)?;
        }
        let others = config.nodes.iter().map(|node| PeerAddress { node: node.node, ..config.at });
        let others = others.filter(|other| *other != config.at);
        let timing = config.peer_timing();
        let mut peers = Peers::new(timing, admission.session(), others, now.monotonic_us);
        peers.inherit_promises(admission.record_promise(timing.promise_us));
        admission.await_peers(config.at.shard, peers.addresses());
        if config.planted.is(TestFault::TrustOlderLog) {
            admission.lineage_mut().trust_log();
        }
        let (mut replicas, mut state) = (BTreeMap::new(), StateSize::default());
        let mut disk = Disk::new(config.memory_bytes, config.tables.block_bytes);
        let mut removals = Vec::new();
        for descriptor in ranges.ranges() {
            let recovered = groups.remove(&descriptor.range);
            let departure = match admission.departure(descriptor.range) {
                Some((_, false)) => {
                    // The replica was dropped. Its log may have survived that.
                    removals.extend(recovered.map(|_| descriptor.range));
                    continue;
                }
                departure => departure.map(|(departure, _)| departure),
            };
            // Replicas that were added later have written something. Others are created on request.
            let is_first = departure.is_none() && descriptor.members.contains(&config.at);
            if is_first || recovered.is_some() {
                let ranges = &ranges;
                let recovery = Recovery { descriptor, ranges, recovered, departure, is_first };
                let (of_replicas, now_us) = (config.of_replicas(), now.monotonic_us);
                let mut replica = recovery.replica(of_replicas, &mut disk, &mut random, now_us)?;
                replica.counted_bytes = replica.state_bytes();
                state.replace(0, replica.counted_bytes);
                replicas.insert(descriptor.range, replica);
            }
        }
        let next_scrub = NextScrub::random(&mut random, replicas.len(), now);
        let log_reserve = LogReserve(config.log_reserve_bytes);
        let (work, round_trip_us) = (Work::new(config.turn_work), config.round_trip_us);
        Ok(Self {
            early_reads: EarlyReads::new(config.max_offset_us),
            protections: Protections::new(
                config.memory_retention_us,
                config.max_offset_us,
                config.max_snapshot_age_us,
            ),
            hlc: Hlc::new(config.max_offset_us),
            clock: ClockHealth::new(config.max_offset_us),
            config,
            ranges_version: ranges.version(),
            ranges,
            random,
            upgrade: Upgrade::new(admission.version()),
            admission,
            peers,
            loads: BTreeMap::new(),
            spreading: Spreading::default(),
            replicas,
            touched: BTreeSet::new(),
            active: BTreeSet::new(),
            was_admitted: false,
            other_shape: None,
            ticked: false,
            last_checkpoint: RangeId::CONTROL,
            table_work: TableWork::default(),
            appends: 0,
            durable_appends: 0,
            unsynced_since_us: None,
            unsynced: VecDeque::new(),
            held: VecDeque::new(),
            commit_wait: CommitWait::default(),
            log: LogCounters::default(),
            log_reserve,
            state,
            stuck: BTreeSet::new(),
            growth: Growth::Accepted,
            pacing: Pacing::default(),
            drain: Drain::default(),
            work,
            unfinished: BTreeSet::new(),
            leaving: BTreeSet::new(),
            removals,
            disk,
            replicas_memory: MemoryUse::default(),
            memory_left_bytes: 0,
            exceeds_memory: false,
            evicting: RangeId::CONTROL,
            eviction_keys: 0,
            next_scrub,
            histories_due_us: 0,
            file_retry_us: 0,
            dropped: Discarded::default(),
            owes_reads: false,
            backlog: 0,
            inputs_wait: false,
            last_flushed: RangeId::CONTROL,
            requests: 0,
            forwarding,
            sequencers: BTreeMap::new(),
            searches: BTreeMap::new(),
            repairs: Repairs::new(round_trip_us),
            balance: Balance::default(),
            decisions: VecDeque::new(),
            next_report: (0, 0),
            metrics: Metrics::default(),
            executor: ExecutorStatus::default(),
            effects: ShardEffects::default(),
            of_replica: Effects::default(),
            sends: Vec::new(),
            hellos: Vec::new(),
            scratch: BytesMut::new(),
        }
        .with_recorded_fence(now))
    }

    /// Returns the highest commit timestamp that the log held at the start.
    pub fn logged_ts(&self) -> Timestamp {
        self.replicas.values().map(|replica| replica.logged_ts()).max().unwrap_or_default()
    }

    /// Returns true if no request waits for an answer.
    pub fn is_idle(&self) -> bool {
        self.commit_wait.is_empty()
            && self.early_reads.is_empty()
            && self.pacing.is_empty()
            && self.forwarding.is_empty()
            && self.replicas.values().all(|replica| replica.is_idle())
    }

    /// Returns true if the shard has drained: it serves nothing, no request waits for an answer,
    /// and what was answered is durable. Pending requests are given up after some seconds.
    pub fn is_drained(&self) -> bool {
        self.drain.is_done(self.durable_appends)
    }

    /// Returns the peer that most recently sent another shape of the cluster. Its heartbeats are
    /// dropped, so neither shard relies on the other.
    pub fn peer_of_other_shape(&self) -> Option<PeerAddress> {
        self.other_shape
    }

    /// Returns true if the replica holds a lease, so that reads need no round to the others: as
    /// Raft's leader, or as a member of a chain. False for unknown ranges.
    pub fn is_leased(&self, range: RangeId, now: Now) -> bool {
        let cx = Context { now_us: now.monotonic_us, peers: &self.peers };
        let replica = self.replicas.get(&range).filter(|_| self.admission.is_admitted());
        replica.is_some_and(|replica| replica.group.is_leased(cx))
    }

    /// Returns how many replicas need ticks at present.
    pub fn active_replicas(&self) -> usize {
        self.active.len()
    }

    /// Processes one input. Its effects are returned by [`Shard::end_turn`].
    ///
    /// # Panics
    ///
    /// If [`Input::Durable`] reports more writes than were requested.
    pub fn step(&mut self, input: Input, now: Now) {
        match input {
            Input::Request { connection, request } => {
                assert!(!is_peer(connection), "{connection:?} is a number of a peer");
                self.requests += 1;
                self.client_request(connection, now.monotonic_us, request, now);
            }
            Input::Peer { from, message } => self.receive(from, message, now),
            Input::Durable { appends } => self.durable(appends, now),
            Input::Install(update) => {
                self.ranges.install(&update);
                self.ranges_version = self.ranges.version();
                match update {
                    MapUpdate::Node(_) => self.apply_node_changes(),
                    // The replica may lag behind the map: it is checked against what the map has.
                    MapUpdate::Range(descriptor)
                        if self.ranges.get(descriptor.range) == Some(&descriptor) =>
                    {
                        self.with_replica(descriptor.range, now, |replica, turn| {
                            replica.install(&descriptor, turn);
                        });
                        self.follow_placement(descriptor.range, now);
                    }
                    MapUpdate::Range(_) => {}
                }
            }
            Input::Relayed(envelope) => self.receive_envelope(*envelope, now),
            Input::Tick => self.tick(now),
            Input::Drain => {
                if self.drain.start(now) {
                    // Leaders whose shard drains transfer their leadership at each tick.
                    self.peers.drain();
                    self.tick(now);
                }
            }
        }
    }

    /// Calls a method of a replica and marks it as touched. Returns `None` if the range is unknown.
    fn with_replica<T>(
        &mut self,
        range: RangeId,
        now: Now,
        call: impl FnOnce(&mut Replica, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let replica = self.replicas.get_mut(&range)?;
        self.touched.insert(range);
        Some(call(replica, &mut lent!(self, now)))
    }

    fn tick(&mut self, now: Now) {
        let cx = Context { now_us: now.monotonic_us, peers: &self.peers };
        let mut replicas = self.replicas.values();
        self.drain.handed_over(|| replicas.any(|replica| replica.group.hands_over(cx)), now);
        if !self.admission.has_begun() {
            return;
        }
        self.advance_admission(now);
        self.protections.expire(now);
        self.clock.record_bound(now);
        let earlier_slowness = self.peers.slowness();
        if self.inputs_wait {
            self.peers.record_busy(now.monotonic_us);
        }
        self.watch_table_file(now);
        self.peers.watch_speed(self.disk_waits_since_us(), now.monotonic_us);
        let changed = self.peers.tick(now.monotonic_us);
        self.effects.reconnects.extend(self.peers.broken_connections(now.monotonic_us));
        self.tick_forwarded(now);
        self.ticked = true;
        if !self.admission.is_admitted() {
            return;
        }
        let is_as_before = changed.is_empty() && earlier_slowness == self.peers.slowness();
        if is_as_before && self.was_admitted && !self.drain.hands_over() {
            self.touched.extend(&self.active);
        } else {
            // The shard was just admitted or hands over its leaderships, it became slow or
            // recovered, or a peer was suspected or came back. Any group's leader may depend on it.
            self.touched.extend(self.replicas.keys());
        }
        self.was_admitted = true;
        let oldest_ts = self.protections.oldest_ts(now);
        let mut turn = lent!(self, now);
        for range in &self.touched {
            let replica = self.replicas.get_mut(range).expect("only replicas are touched");
            replica.tick(oldest_ts, &mut turn);
        }
        self.advance_scrub(now);
        self.begin_waiting_merges();
        self.shrink_tables(now);
        self.release_histories(now);
        self.retry_full_file(now);
        self.report_ranges(now);
        self.change_ranges(now);
        self.advance_finalization(now);
        self.spread_leaderships(now);
    }

    /// Ends the turn and returns the effects of its inputs.
    pub fn end_turn(&mut self, now: Now) -> ShardEffects {
        while self.work.is_below_eighths(WAITING_EIGHTHS)
            && let Some((origin, operation)) = self.early_reads.next(now)
        {
            self.work.input(0);
            self.request(origin, operation, now);
        }
        self.commit_wait.want(self.early_reads.wanted_ts(now));
        self.admit_waiting(now);
        self.write_tables(now);
        let ticked = mem::take(&mut self.ticked);
        if ticked && self.admission.is_admitted() {
            self.release_memory(now);
            self.advance_checkpoints(now);
        }
        let mut sends = mem::take(&mut self.sends);
        self.write_record();
        self.write_removals();
        self.flush_all(now, &mut sends);
        self.record_marks(now);
        self.remember_decisions();
        if ticked {
            self.drop_replicas();
        }
        self.address_messages();
        if ticked {
            self.send_heartbeats(now);
        }
        sends.append(&mut self.hellos);
        if self.appends > self.durable_appends {
            self.unsynced_since_us.get_or_insert(now.monotonic_us);
        }
        while self.held.front().is_some_and(|(appends, ..)| *appends <= self.durable_appends) {
            let (_, to, body) = self.held.pop_front().expect("it was looked at just now");
            sends.push((to, body));
        }
        // At the start all groups elect at once. The queues never need as much room again.
        if self.held.is_empty() && self.held.capacity() > MAX_IDLE_QUEUE {
            self.held = VecDeque::new();
        }
        if self.unsynced.is_empty() && self.unsynced.capacity() > MAX_IDLE_QUEUE {
            self.unsynced = VecDeque::new();
        }
        self.end_memory_turn();
        let mut out = mem::take(&mut self.effects);
        (out.table_writes, out.table_reads) = (self.disk.take_writes(), self.disk.take_reads());
        out.slow = self.metrics.take_slow();
        if !self.config.planted.is(TestFault::NoCommitWait) {
            let now = self.commit_wait_now(now);
            self.commit_wait.pass(&mut out.replies, &mut self.metrics.commit_wait, now);
            out.wake_after_us = self.commit_wait.next_us(now);
        }
        sends.extend(self.forwarding.responses(&mut out.replies));
        self.drop_unlinked(&mut sends);
        if self.clock.is_broken() {
            sends.clear();
        }
        let responses = out.replies.iter().map(|(_, response)| response);
        out.storm = self.metrics.count_rejections(responses, now.monotonic_us);
        if !sends.is_empty() {
            let is_heartbeat = |(_, body): &(_, PeerBody)| matches!(body, PeerBody::Hello(_));
            let messages = sends.iter().filter(|send| !is_heartbeat(send)).count();
            self.metrics.messages_sent += messages as u64;
            let sent_ts = self.hlc.tick(now.wall);
            let (session, own) = (self.admission.session(), self.upgrade.own());
            let message = |(to, body): (_, PeerBody)| {
                let versions = body.needs_versions().then_some(own);
                (to, PeerMessage { session, sent_ts, versions, body })
            };
            out.sends.extend(sends.drain(..).map(message));
        }
        sends.shrink_to(MAX_IDLE_QUEUE);
        self.sends = sends;
        let unfinished_us = (!self.unfinished.is_empty()).then_some(0);
        let waits_us = [
            self.early_reads.next_us(now),
            self.pacing.next_us(now),
            unfinished_us,
            self.table_writes_due_us(),
        ];
        self.inputs_wait |= self.early_reads.next_us(now) == Some(0);
        self.work.renew();
        let (mut drain, appends) = (self.drain, self.appends);
        drain.answered(|| !self.inputs_wait && self.is_idle(), appends, now);
        self.drain = drain;
        out.wake_after_us = waits_us.into_iter().chain([out.wake_after_us]).flatten().min();
        out
    }

    /// Returns the time for the commit wait: `now`, unless `HalfCommitWait` is injected.
    fn commit_wait_now(&self, now: Now) -> Now {
        if !self.config.planted.is(TestFault::HalfCommitWait) {
            return now;
        }
        let wall = Interval { earliest_us: now.wall.reading_us(), ..now.wall };
        Now { wall, ..now }
    }

    fn durable(&mut self, appends: u64, now: Now) {
        assert!(appends <= self.appends, "more writes are durable than there were");
        self.durable_appends = self.durable_appends.max(appends);
        self.unsynced_since_us = (self.appends > self.durable_appends).then_some(now.monotonic_us);
        self.admission.durable(appends);
        self.disk.log_durable(appends);
        while let Some((written, range)) = self.unsynced.front().copied()
            && written <= appends
        {
            self.unsynced.pop_front();
            if range != SHARD_RECORD {
                self.admission.lineage_mut().group_write_durable(written);
            }
            self.with_replica(range, now, |replica, turn| {
                replica.group.durable(appends, turn.context());
            });
        }
    }
}
