//! The shard: its owners, and the order in which a turn calls them.
//!
//! Each owner has private state, and receives the other parts that a call needs. No owner knows
//! the shard.

mod driver;
mod expiry;
mod immediate_reads;
mod inputs;
mod lapses;
mod load;
mod policy;
mod receive;
mod report;
mod requests;
mod topology;

use std::mem;

use palisade_base::Work;
use palisade_clock::{Hlc, Now};
use palisade_map::{MapUpdate, RangeDescriptor, RangeMap};
use palisade_replication::Context;
use palisade_storage::Disk;
use palisade_wire::{ClusterVersion, RangeId};

use crate::{
    Recovered, TestFault,
    budget::Budget,
    clock_health::ClockHealth,
    cluster::{Cluster, controller::Controller},
    config::{ShardConfig, ShardError},
    load::{LoadMeter, Overhead},
    maintenance::{
        Maintenance,
        checkpoints::{advance_checkpoints, release_memory},
    },
    metrics::Metrics,
    outbox::{MAX_IDLE_QUEUE, Outbox},
    protocol::policy_messages::NodePolicy,
    replay::SHARD_RECORD,
    replica::Replica,
    replicas::Replicas,
    requests::Requests,
    room::{allowance::Allowance, warm_up::WarmUp},
    state::Scratch,
    throttle::Throttle,
    turn::{Input, ShardEffects, Turn},
};

/// One core's share of a node: its replicas, its peers and its pending messages.
#[derive(Debug)]
pub struct Shard {
    config: ShardConfig,
    hlc: Hlc,
    clock: ClockHealth,
    random: fastrand::Rng,

    replicas: Replicas,
    outbox: Outbox,
    disk: Disk,
    maintenance: Maintenance,
    throttle: Throttle,
    cluster: Cluster,
    controller: Controller,
    requests: Requests,
    metrics: Metrics,
    meter: LoadMeter,
    /// See [`Shard::policy`].
    node_policy: NodePolicy,

    /// The effects of this turn so far.
    effects: ShardEffects,
    /// The work that this turn may still do.
    work: Work,
    /// See [`Budget::installs`].
    installs: Allowance,
    warm_up: WarmUp,
    inputs: TurnInputs,
    /// See [`Turn::scratch`]; kept for its capacity.
    scratch: Scratch,
}

/// What this turn has received, and what the last one has left.
#[derive(Debug, Default)]
struct TurnInputs {
    /// True if this turn had a tick. Only such turns write checkpoint parts.
    ticked: bool,
    /// True if this turn has found inputs in the inbox.
    were_found: bool,
    /// The last turn has left inputs in the inbox, or reads whose timestamps have passed.
    are_left: bool,
    /// It has left them for lack of time.
    is_busy: bool,
}

/// The parts of a shard that stay usable while the others are lent as a [`Turn`].
struct Parts<'a> {
    clock: &'a mut ClockHealth,
    random: &'a mut fastrand::Rng,
    replicas: &'a mut Replicas,
    outbox: &'a mut Outbox,
    maintenance: &'a mut Maintenance,
    throttle: &'a Throttle,
    cluster: &'a Cluster,
    controller: &'a mut Controller,
    requests: &'a mut Requests,
}

impl Shard {
    /// Creates a shard from what was recovered from its log. `ranges` is the cluster's first range
    /// map.
    ///
    /// # Errors
    ///
    /// [`ShardError::Command`] if the recovered state cannot be decoded, [`ShardError::Table`] if
    /// two checkpoints name an SSTable, [`ShardError::ShapeChanged`] if the log has another cluster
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
        let Recovered { groups, bounds, shard } = recovered;
        let mut random = fastrand::Rng::with_seed(config.random_seed);
        let mut cluster = Cluster::new(&mut config, ranges, shard, &mut random, now)?;
        let mut disk = Disk::new(config.memory_bytes);
        let replicas =
            cluster.recover_replicas(groups, &bounds, &config, &mut disk, &mut random, now)?;
        let throttle = Throttle::new(&config);
        let maintenance =
            Maintenance::new(&config, throttle.memory_limits(), replicas.len(), &mut random, now);
        let mut effects = ShardEffects::default();
        cluster.restore_fence(&mut config, &mut effects);
        Ok(Self {
            hlc: Hlc::new(config.max_offset_us),
            clock: ClockHealth::new(config.max_offset_us),
            random,
            replicas,
            outbox: Outbox::default(),
            disk,
            maintenance,
            throttle,
            controller: Controller::new(&config),
            requests: Requests::new(&config, cluster.registration().session()),
            cluster,
            metrics: Metrics::default(),
            meter: LoadMeter::new(config.thresholds, config.random_seed, now.monotonic_us),
            node_policy: NodePolicy::default(),
            effects,
            work: Work::new(config.turn_work),
            installs: Allowance::default(),
            warm_up: WarmUp::default(),
            inputs: TurnInputs::default(),
            scratch: Scratch::default(),
            config,
        })
    }

    /// Processes one input. Its effects are returned by [`Shard::end_turn`].
    ///
    /// # Panics
    ///
    /// If [`Input::Durable`] reports more writes than were requested.
    pub fn step(&mut self, input: Input, now: Now) {
        match input {
            Input::Request { connection, mut request } => {
                assert!(!connection.is_peer(), "{connection:?} is a number of a peer");
                self.metrics.requests += 1;
                self.client_request(connection, now.monotonic_us, &mut request, now);
            }
            Input::Peer { from, message } => self.receive(from, message, now),
            Input::Durable { appends } => self.durable(appends, now),
            Input::Install(update) => self.install(&update, now),
            Input::Relayed(envelope) if envelope.to.node != self.config.at.node => {
                self.cluster.post(*envelope, &mut self.outbox, &mut self.effects);
            }
            Input::Relayed(envelope) => self.receive_envelope(*envelope, now),
            Input::Tick => self.tick(0, now),
            Input::Drain => {
                if self.requests.start_drain(now) {
                    self.cluster.drain();
                    self.tick(0, now);
                }
            }
        }
    }

    fn durable(&mut self, appends: u64, now: Now) {
        self.outbox.set_durable(appends, now);
        self.cluster.set_durable(appends);
        self.disk.log_durable(appends);
        while let Some((written, range)) = self.outbox.next_durable(appends) {
            if range != SHARD_RECORD {
                self.cluster.group_write_durable(written);
            }
            let (mut turn, Parts { cluster, replicas, .. }) = self.lend(now);
            let Some(replica) = replicas.durable(range, appends, &turn) else { continue };
            if let Some(descriptor) = cluster.early_founder(replica) {
                replica.install(&descriptor, &mut turn);
            }
        }
    }

    fn install(&mut self, update: &MapUpdate, now: Now) {
        let concerned = self.cluster.concerned_by(update, &self.replicas);
        self.cluster.install(update, &mut self.config);
        concerned.into_iter().for_each(|range| self.follow_map(range, now));
    }

    /// Updates, creates or drops the replica of a range, as the map has it now.
    fn follow_map(&mut self, range: RangeId, now: Now) {
        let (mut turn, Parts { cluster, replicas, .. }) = self.lend(now);
        if let Some(descriptor) = cluster.ranges().get(range) {
            if let Some(replica) = replicas.touch(range) {
                replica.install(descriptor, &mut turn);
                replica.stream_to_children(cluster.local_plan(range), &turn);
            }
            if cluster.follow_placement(descriptor, replicas) {
                let descriptor = descriptor.clone();
                self.add_replica(&descriptor, now);
            }
        } else if cluster.ranges().is_retired(range) {
            self.with_replica(range, now, Replica::retire);
            self.cluster.retire(range, self.replicas.remove(range, &mut self.disk));
        } else if let Some((descriptor, parents)) = cluster.wanted_pending_child(range, replicas) {
            self.add_replica(&descriptor, now);
            self.with_replica(range, now, |pending_child, _| {
                pending_child.begin_pending_child(&parents);
            });
        }
    }

    fn add_replica(&mut self, descriptor: &RangeDescriptor, now: Now) {
        let Self { cluster, config, disk, random, .. } = self;
        let replica = cluster.create_replica(descriptor, config, disk, random, now);
        self.replicas.insert(descriptor.range, replica);
    }

    fn tick(&mut self, waiting_messages: usize, now: Now) {
        self.requests.watch_hand_over(&self.replicas, self.cluster.peers(), now);
        if !self.cluster.registration().has_begun() {
            return;
        }
        self.inputs.ticked = true;
        self.clock.record_bound(now);
        if self.clock.is_broken() {
            // The node has no time for seconds, and the next leaders know the outcomes.
            self.requests.give_up_commit_waits();
        }
        self.throttle.watch_memory(&self.replicas, &self.disk, self.config.recent_us(), now);
        self.throttle.watch_sstable_file(&self.replicas, &self.disk, now);
        let disk_waits_since_us = self.throttle.disk_waits_since_us(&self.outbox);
        let has_changed =
            self.cluster.tick(self.inputs.is_busy, disk_waits_since_us, &mut self.effects, now);
        let (mut turn, parts) = self.lend(now);
        let Parts { replicas, outbox, maintenance, throttle, requests, random, .. } = parts;
        requests.tick(outbox, &mut turn);
        if !parts.cluster.is_admitted() {
            return;
        }
        requests.protections_mut().begin_serving(now);
        let (protections, durable_appends) = (requests.protections(), outbox.durable_appends());
        let oldest_ts = protections.oldest_ts(now);
        let wakes_all = has_changed || requests.drain().hands_over();
        replicas.tick(wakes_all, waiting_messages, oldest_ts, &mut turn);
        maintenance.tick(replicas, throttle, protections, durable_appends, random, &mut turn);
        self.serve_restarted_reads(now);
        self.measure_load(now);
        self.tick_control_plane(disk_waits_since_us, now);
    }

    fn tick_control_plane(&mut self, disk_waits_since_us: Option<u64>, now: Now) {
        let (mut turn, Parts { controller, cluster, replicas, clock, .. }) = self.lend(now);
        controller.report_ranges(cluster, replicas, disk_waits_since_us, &mut turn);
        controller.change_ranges(cluster, replicas, clock.wall_us(now), &mut turn);
        controller.advance_plans(cluster, replicas, clock.wall_us(now), &turn);
        if let Some(command) = self.cluster.advance_finalization(&self.replicas) {
            self.with_replica(RangeId::CONTROL, now, |replica, turn| {
                let _ = replica.group.propose(command.to_bytes(), turn.context());
            });
        }
        let transfers =
            self.cluster.next_transfers(&self.replicas, &self.meter, &mut self.random, now);
        for (range, to) in transfers {
            self.with_replica(range, now, |replica, turn| drop(replica.transfer(to, turn)));
        }
    }

    /// Ends the turn and returns the effects of its inputs.
    pub fn end_turn(&mut self, now: Now) -> ShardEffects {
        let ticked = mem::take(&mut self.inputs.ticked);
        self.serve_waiting(now);
        self.write_storage(ticked, now);
        self.cluster.write_record(&mut self.outbox, &mut self.effects);
        self.replicas.write_removals(&mut self.outbox, &mut self.disk, &mut self.effects);
        self.cluster.forget_retired();
        self.send_addressed(now);
        self.end_replica_turns(now);
        if ticked {
            self.share_policy(now);
        }
        self.end_cluster_turn(ticked, now);
        self.maintenance.evict(&mut self.replicas, &self.disk);
        if !self.effects.restarted_reads.is_empty() {
            self.serve_restarted_reads(now);
        }
        self.release_effects(now);

        let Self { replicas, requests, throttle, effects, .. } = self;
        let (next_read_us, is_touched) =
            (requests.next_read_us(now), !replicas.touched().is_empty());
        let waits_us = [
            effects.wake_after_us,
            next_read_us,
            throttle.next_us(now),
            (replicas.is_unfinished() || is_touched).then_some(0),
            self.maintenance.next_us(replicas, &self.disk, throttle, !effects.appends.is_empty()),
        ];
        effects.wake_after_us = waits_us.into_iter().flatten().min();
        self.inputs.are_left |= next_read_us == Some(0);
        self.inputs.is_busy |= next_read_us == Some(0);
        self.work.renew();
        self.meter.count_overhead(Overhead::Turn);
        let is_idle = || {
            !self.inputs.are_left && !is_touched && !throttle.holds_writes() && replicas.is_idle()
        };
        requests.finish_drain(is_idle, self.outbox.appends(), now);
        let mut ended = mem::take(effects);
        if ended.addressed.capacity() <= MAX_IDLE_QUEUE {
            mem::swap(&mut ended.addressed, &mut effects.addressed);
        }
        ended
    }

    /// Writes this turn's share of SSTables, and after a tick that of copies or checkpoints.
    fn write_storage(&mut self, ticked: bool, now: Now) {
        let (planted, has_inputs) = (self.config.planted, mem::take(&mut self.inputs.were_found));
        let (mut turn, Parts { maintenance, replicas, throttle, cluster, requests, outbox, .. }) =
            self.lend(now);
        maintenance.write_sstables(replicas, throttle, has_inputs, &mut turn);
        if ticked && cluster.is_admitted() {
            release_memory(replicas, throttle, &turn);
            if maintenance.copies_mut().advance(replicas, planted, outbox, &mut turn) {
                return;
            }
            advance_checkpoints(
                replicas,
                throttle,
                requests.protections().history_ts(now),
                &mut turn,
            );
        }
    }

    fn end_replica_turns(&mut self, now: Now) {
        let memory_bytes = self.config.memory_bytes;
        for range in self.replicas.take_due() {
            let (used, applied) = (self.work.used(), self.metrics.applied_work);
            let copied = self.metrics.copy_work;
            let (mut turn, Parts { replicas, outbox, requests, maintenance, throttle, .. }) =
                self.lend(now);
            turn.budget.holds_chunks = throttle.lags_behind_leaders(replicas, turn.disk);
            let protections = requests.protections_mut();
            let replica = replicas.end_turn(range, memory_bytes, protections, outbox, &mut turn);
            if replica.engine().jobs().merge.is_running() {
                maintenance.queue_merge(range);
            }
            let (mode, is_pending_child) = (replica.group.mode(), replica.is_pending_child());
            self.cluster.revoke(self.outbox.take_revoked(), mode);
            // A move or a split must not make its own range look busy.
            if !is_pending_child {
                let work = self.work.used() - used - (self.metrics.copy_work - copied);
                self.meter.count_turn(range, work, self.metrics.applied_work - applied);
            }
        }
    }

    /// Adds the shard's own writes and messages to those of its replicas.
    fn end_cluster_turn(&mut self, ticked: bool, now: Now) {
        let Self { cluster, replicas, outbox, effects, .. } = self;
        if self.throttle.accepts_peers() {
            cluster.record_marks(self.requests.drain().rejects(), outbox, effects, now);
        }
        self.controller.remember_decisions(replicas, effects);
        if ticked {
            cluster.drop_replicas(replicas, &mut self.disk, &mut self.work);
        }
        self.send_addressed(now);
        // The entries of the replicas that this has touched are written in the next turn.
        let cx = Context { now_us: now.monotonic_us, peers: self.cluster.peers() };
        self.replicas.for_each_touched(|replica| replica.group.close_batch(cx));
        if ticked {
            let Self { cluster, replicas, outbox, .. } = self;
            outbox.send_deferred();
            cluster.send_heartbeats(replicas, &mut self.throttle, outbox, now);
        }
    }

    /// Completes the effects of the turn with the replies and messages that may leave.
    fn release_effects(&mut self, now: Now) {
        let out = &mut self.effects;
        if let Some(slow) = self.metrics.take_slow() {
            out.notices().slow = slow;
        }
        let responses = self.requests.release_replies(out, &mut self.metrics, now);
        let may_bundle = self.cluster.versions().cluster >= ClusterVersion::BUNDLES
            || self.config.planted.is(TestFault::EarlyBundles);
        self.outbox.end_turn(may_bundle, now, |sends| {
            if !self.clock.is_broken() {
                if !responses.is_empty() {
                    sends.extend(responses);
                }
                self.cluster.stamp(sends, &mut self.hlc, out, now);
            }
        });
        self.metrics.count_sent(out.sends.iter().map(|(_, message)| &message.body));
        self.name_lacking_resources();
        let replies = self.effects.replies.iter().map(|(_, response)| response);
        if let Some(storm) = self.metrics.count_rejections(replies, now.monotonic_us) {
            self.effects.notices().storm = Some(storm);
        }
    }

    /// Calls a method of a replica and marks it as touched. Returns `None` if the range is unknown.
    fn with_replica<T>(
        &mut self,
        range: RangeId,
        now: Now,
        call: impl FnOnce(&mut Replica, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let (mut turn, Parts { replicas, .. }) = self.lend(now);
        Some(call(replicas.touch(range)?, &mut turn))
    }

    /// Divides the shard into the [`Turn`] that replicas need, and the other parts.
    #[inline(always)]
    fn lend(&mut self, now: Now) -> (Turn<'_>, Parts<'_>) {
        let turn = Turn {
            now,
            ceiling_ts: self.requests.ceiling_ts(),
            version: self.cluster.versions().cluster,
            hlc: &mut self.hlc,
            peers: self.cluster.peers(),
            effects: &mut self.effects,
            budget: Budget {
                growth: self.throttle.growth(),
                full_shards: self.throttle.full_shards(),
                log_room: &self.throttle.log().room,
                install_room: self.throttle.install_room(),
                log_reserve: self.throttle.reserve(),
                holds_chunks: false,
                installs: &mut self.installs,
                warm_up: &mut self.warm_up,
                memory_left_bytes: self.maintenance.memory_left_bytes(),
                exceeds_memory: self.maintenance.exceeds_memory(),
            },
            work: &mut self.work,
            disk: &mut self.disk,
            metrics: &mut self.metrics,
            scratch: &mut self.scratch,
        };
        let parts = Parts {
            clock: &mut self.clock,
            random: &mut self.random,
            replicas: &mut self.replicas,
            outbox: &mut self.outbox,
            maintenance: &mut self.maintenance,
            throttle: &self.throttle,
            cluster: &self.cluster,
            controller: &mut self.controller,
            requests: &mut self.requests,
        };
        (turn, parts)
    }
}
