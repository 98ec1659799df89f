//! What operators see of a shard.

use palisade_clock::{Interval, Now, Timestamp};
use palisade_control::{Decision, RangeMap};
use palisade_replication::InvalidMessage;
use palisade_wire::{
    ControlLease, DecisionStatus, ExecutorStatus, PeerAddress, PeerStatus, RangeId, RangeStatus,
    Response, Role, ShardStatus, StorageStatus,
};

use super::{Shard, lent};
use crate::{clock_health::ClockReport, drain::Drain, view::ReplicaView};

/// Maximum number of decisions that a shard remembers.
const MAX_DECISIONS: usize = 64;

fn decision_status(decision: &Decision) -> DecisionStatus {
    DecisionStatus {
        proposed_us: decision.proposed_us,
        change: decision.change.to_string(),
        reason: decision.reason.to_string(),
    }
}

/// Returns the age of a timestamp, or 0 while the time is unknown.
fn age_us(ts: Timestamp, now: Now) -> u64 {
    let is_known = now.wall != Interval::UNKNOWN;
    if is_known { now.wall.reading_us().saturating_sub(ts.physical_us()) } else { 0 }
}

impl Shard {
    /// Remembers the changes of the range map that were applied in this turn. Only the leader
    /// reports them.
    pub(super) fn remember_decisions(&mut self) {
        if self.effects.decisions.is_empty() {
            return;
        }
        self.decisions.extend(self.effects.decisions.iter().cloned());
        let surplus = self.decisions.len().saturating_sub(MAX_DECISIONS);
        self.decisions.drain(..surplus);
        let control = self.replicas.get(&RangeId::CONTROL);
        if !control.is_some_and(|replica| replica.group.orders_writes()) {
            self.effects.decisions.clear();
        }
    }

    /// Counts and reports a message about the range map that no correct peer sends.
    pub(super) fn report_invalid(&mut self, from: PeerAddress, reason: &'static str, now: Now) {
        lent!(self, now).invalid(RangeId::CONTROL, InvalidMessage { from: Some(from), reason });
    }

    /// Returns the status of the shard and its ranges.
    pub fn status(&self, now: Now) -> ShardStatus {
        let now_us = now.monotonic_us;
        let replicas = self.replicas.values();
        let (me, peers) = (self.config.at, &self.peers);
        let ranges = replicas.clone();
        let ranges = ranges.map(|replica| replica.group.status(&replica.descriptor, me, peers));
        // The replicas of a refused shard keep the state in which they have stopped.
        let is_refused = self.refusal().is_some();
        let ranges = ranges.map(|range| RangeStatus { ready: range.ready && !is_refused, ..range });
        let oldest_us = replicas.clone().filter_map(|replica| replica.oldest_commit_us()).min();
        let prepared = replicas.clone().filter_map(|replica| replica.prepared()).flatten();
        let oldest_ts = prepared.clone().map(|prepared| prepared.floor_ts).min();
        let unapplied = |view: ReplicaView<'_>| view.commit_index() - view.applied_index();
        ShardStatus {
            at: self.config.at,
            admission: self.admission.stage(),
            log_syncs: self.log.syncs,
            log_entries: self.appends,
            log_bytes: self.log.bytes,
            log_left_bytes: self.log.room.left_bytes(),
            state_bytes: self.state_bytes(),
            storage: self.storage_status(now),
            compared_states: self.metrics.compared_states,
            requests: self.requests,
            fastest_sync_us: self.peers.fastest_sync_us(),
            fastest_round_trip_us: self.peers.fastest_round_trip_us(),
            slow_links: self.peers.slow_links(),
            slowness: self.peers.slowness(),
            rejections: self.metrics.rejections(),
            stages: self.metrics.stages(),
            applied_entries: self.metrics.applied,
            unapplied_entries: self.views().map(unapplied).sum(),
            oldest_commit_us: oldest_us.map_or(0, |us| now_us.saturating_sub(us)),
            transactions_committed: self.metrics.transactions_committed,
            transactions_aborted: self.metrics.transactions_aborted,
            prepared_transactions: prepared.count() as u64,
            oldest_prepared_us: oldest_ts.map_or(0, |ts| age_us(ts, now)),
            clock_bound_us: now.wall.bound_us(),
            clock_bound_source: self.clock.released_source(),
            clock_rejections: self.clock.rejections,
            invalid_messages: self.metrics.invalid_messages,
            messages_sent: self.metrics.messages_sent,
            lost_nodes: self.lost_nodes(!is_refused, now),
            decisions: self.decisions.iter().map(decision_status).collect(),
            peers: self.peer_status(now_us),
            ranges: ranges.collect(),
            executor: self.executor.clone(),
            clock: Some(self.clock.status(now)),
        }
    }

    fn storage_status(&self, now: Now) -> StorageStatus {
        let (replicas, metrics) = (self.replicas.values(), &self.metrics);
        let slot_bytes = self.config.tables.table_bytes as u64;
        let runs = replicas.clone().map(|replica| replica.engine().depth()).max();
        let damaged = replicas.clone().filter(|replica| replica.is_damaged());
        let history_tables: usize =
            replicas.clone().map(|replica| replica.engine().history_tables()).sum();
        let history_ts = replicas.clone().filter_map(|replica| replica.engine().history_ts()).max();
        StorageStatus {
            history_bytes: history_tables as u64 * slot_bytes,
            history_us: history_ts.map_or(0, |ts| age_us(ts, now)).min(self.config.history_us),
            shortened_histories: self.disk.counters().shortened_histories,
            data_bytes: replicas.clone().map(|replica| replica.engine().rows_bytes()).sum(),
            tables: u64::from(self.disk.used()),
            table_bytes: u64::from(self.disk.used()) * slot_bytes,
            table_limit_bytes: u64::from(self.disk.max_slots()) * slot_bytes,
            runs: runs.unwrap_or(0) as u64,
            debt_bytes: replicas.clone().map(|replica| replica.engine().debt_bytes()).sum(),
            flushed_bytes: self.disk.counters().flushed_bytes,
            table_written_bytes: self.disk.counters().written_bytes,
            table_reads: self.disk.counters().reads,
            reads: metrics.reads,
            cold_reads: metrics.cold_reads,
            memory_bytes: self.memory_bytes(),
            index_bytes: self.disk.index_bytes(),
            block_cache_bytes: self.disk.cache_bytes(),
            block_cache_hits: self.disk.cache_hits(),
            memory_limit_bytes: self.config.memory_bytes,
            turns: metrics.storage_turns.clone(),
            longest_turn_us: metrics.longest_storage_turn_us,
            scrubbed_tables: self.disk.counters().scrubbed_tables,
            damaged_tables: metrics.damaged_tables,
            damaged_ranges: damaged.map(|replica| replica.descriptor.range).collect(),
            is_encrypted: self.config.is_encrypted,
        }
    }

    /// Returns [`StorageStatus::shortened_histories`].
    pub fn shortened_histories(&self) -> u64 {
        self.disk.counters().shortened_histories
    }

    /// Counts the duration of a turn that [wrote](crate::ShardEffects::has_storage_work) to tables
    /// or a checkpoint. Only [`Shard::status`] uses it.
    pub fn record_storage_turn(&mut self, duration_us: u64) {
        let metrics = &mut self.metrics;
        metrics.storage_turns.record(duration_us);
        metrics.longest_storage_turn_us = metrics.longest_storage_turn_us.max(duration_us);
    }

    /// Returns the number of Raft groups that this shard leads.
    pub fn leaderships(&self) -> usize {
        let roles = self.replicas.values().map(|replica| replica.group.role());
        roles.filter(|role| *role == Role::Leader).count()
    }

    /// Returns a read-only view of a replica, or `None` if the range has none here.
    pub fn view(&self, range: RangeId) -> Option<ReplicaView<'_>> {
        self.replicas.get(&range).map(|replica| ReplicaView::new(replica))
    }

    /// Returns views of all replicas, ordered by range.
    pub fn views(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.replicas.values().map(|replica| ReplicaView::new(replica))
    }

    /// Returns the range map, with all changes that have arrived here.
    pub fn range_map(&self) -> &RangeMap {
        &self.ranges
    }

    fn peer_status(&self, now_us: u64) -> Vec<PeerStatus> {
        let link = |at| {
            let silent_us = self.peers.echo_age_us(at, now_us);
            PeerStatus { at, silent_us, lag_entries: 0, lag_bytes: 0 }
        };
        let mut links: Vec<_> = self.peers.addresses().map(link).collect();
        for replica in self.replicas.values() {
            for (follower, entries, bytes) in replica.group.follower_lags() {
                let link = links.iter_mut().find(|link| link.at == follower);
                if let Some(link) = link
                    && link.lag_entries < entries
                {
                    link.lag_entries = entries;
                    link.lag_bytes = bytes;
                }
            }
        }
        links
    }

    /// Counts a request that the driver rejected with this response.
    pub fn record_rejected(&mut self, response: &Response) {
        self.requests += 1;
        self.metrics.count_rejection(response);
    }

    /// Takes in the state of the clock, which belongs to the next reading.
    pub fn set_clock(&mut self, report: ClockReport) {
        self.clock.report = report;
    }

    /// Holds back the reads and the replies at later timestamps. A new shard has no ceiling. When
    /// `era` changes, the time may have begun again from the last ceiling.
    pub fn set_ceiling(&mut self, ceiling_ts: Timestamp, era: u128) {
        self.early_reads.ceiling_ts = ceiling_ts;
        self.commit_wait.set_ceiling(ceiling_ts, era);
    }

    /// Returns the highest timestamp that the ceiling must cover so far.
    pub fn wanted_ts(&self) -> Timestamp {
        self.commit_wait.wanted_ts()
    }

    /// Returns the lease of range 0, if this shard holds it and has applied all earlier terms.
    pub fn control_lease(&self, now: Now) -> Option<ControlLease> {
        let control = self.replicas.get(&RangeId::CONTROL)?;
        let is_current = control.last_applied() >= control.group.term_begin_index()?;
        let nodes = control.control_state()?.map.nodes().iter();
        (is_current && self.is_leased(RangeId::CONTROL, now)).then(|| ControlLease {
            term: control.group.term(),
            members: nodes.filter(|known| !known.is_removed).map(|known| known.node).collect(),
            voters: control.group.members().0.iter().map(|voter| voter.node).collect(),
        })
    }

    /// Sets the executor that [`Shard::status`] reports. It has no other effect.
    pub fn set_executor(&mut self, executor: ExecutorStatus) {
        self.executor = executor;
    }

    /// Sets how often the executor has entered the kernel, which [`Shard::status`] reports.
    pub fn set_kernel_entries(&mut self, entries: u64) {
        self.executor.kernel_entries = entries;
    }

    /// Returns true if the clock's error exceeds `max_offset_us`, so that requests are rejected.
    pub fn is_fenced(&self, now: Now) -> bool {
        self.clock.problem(now).is_some()
    }

    /// Returns true once a planned stop has begun.
    pub fn is_draining(&self) -> bool {
        self.drain != Drain::Serving
    }
}
