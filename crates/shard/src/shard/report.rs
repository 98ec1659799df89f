//! What operators see of a shard.

use std::collections::BTreeSet;

use palisade_clock::{Interval, Now, Timestamp};
use palisade_control::Decision;
use palisade_map::RangeMap;
use palisade_replication::Context;
use palisade_storage::SlotKind;
use palisade_wire::{
    DecisionStatus, ExecutorStatus, PeerStatus, RangeId, RangeStatus, Response, Role, ShardStatus,
    StorageStatus,
};

use super::Shard;
use crate::view::ReplicaView;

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
    /// Returns the status of the shard and its ranges.
    pub fn status(&self, now: Now) -> ShardStatus {
        let now_us = now.monotonic_us;
        let replicas = self.replicas.values();
        let (me, peers) = (self.config.at, self.cluster.peers());
        let ranges = replicas.clone();
        let ranges = ranges.map(|replica| replica.group.status(&replica.descriptor, me, peers));
        // The replicas of a refused shard keep the state in which they have stopped.
        let is_refused = self.refusal().is_some();
        let ranges = ranges.map(|range| RangeStatus { ready: range.ready && !is_refused, ..range });
        let oldest_us = replicas.clone().filter_map(|replica| replica.oldest_commit_us()).min();
        let prepared = replicas.clone().filter_map(|replica| replica.prepared()).flatten();
        let oldest_ts = prepared.clone().map(|prepared| prepared.prepare_ts).min();
        let oldest_prepared_us = oldest_ts.map_or(0, |ts| age_us(ts, now));
        let unapplied = |view: ReplicaView<'_>| view.commit_index() - view.applied_index();
        let disk_waits_since_us = self.throttle.disk_waits_since_us(&self.outbox);
        ShardStatus {
            at: self.config.at,
            admission: self.cluster.registration().stage(),
            log_syncs: self.throttle.log().syncs,
            log_entries: self.outbox.appends(),
            log_bytes: self.throttle.log().bytes,
            log_left_bytes: self.throttle.log().room.left_bytes(),
            state_bytes: self.state_bytes(),
            storage: self.storage_status(now),
            compared_states: self.metrics.compared_states,
            requests: self.metrics.requests,
            fastest_sync_us: peers.fastest_sync_us(),
            fastest_round_trip_us: peers.fastest_round_trip_us(),
            slow_links: peers.slow_links(),
            slowness: peers.slowness(),
            rejections: self.metrics.rejections(),
            stages: self.metrics.stages(),
            applied_entries: self.metrics.applied,
            unapplied_entries: self.views().map(unapplied).sum(),
            oldest_commit_us: oldest_us.map_or(0, |us| now_us.saturating_sub(us)),
            transactions_committed: self.metrics.transactions_committed,
            transactions_aborted: self.metrics.transactions_aborted,
            prepared_transactions: prepared.count() as u64,
            oldest_prepared_us,
            clock_bound_us: now.wall.bound_us(),
            clock_bound_source: self.clock.released_source(),
            clock_rejections: self.clock.rejections,
            invalid_messages: self.metrics.invalid_messages,
            messages_sent: self.metrics.messages_sent,
            lost_nodes: self.cluster.lost_nodes(!is_refused, disk_waits_since_us, now),
            decisions: self.controller.decisions().map(decision_status).collect(),
            peers: self.peer_status(now_us),
            ranges: ranges.collect(),
            executor: self.metrics.executor.clone(),
            clock: Some(self.clock.status(now)),
            cluster_version: Some(self.cluster.versions().cluster),
            loads: self.meter.status(&self.replicas),
            lapses: self.lapses(oldest_prepared_us, now_us),
            ascending_keys: self.meter.ascending_keys(),
        }
    }

    fn storage_status(&self, now: Now) -> StorageStatus {
        let (replicas, metrics) = (self.replicas.values(), &self.metrics);
        let slot_bytes = self.config.tables.table_bytes as u64;
        let runs = replicas.clone().map(|replica| replica.engine().tables().depth).max();
        // Pending children hold the rows of their parents once more.
        let serving = replicas.clone().filter(|replica| !replica.is_pending_child());
        let damaged = replicas.clone().filter(|replica| replica.is_damaged());
        let history_slots: BTreeSet<_> = replicas
            .clone()
            .flat_map(|replica| replica.engine().slots(SlotKind::History))
            .collect();
        let history_ts =
            replicas.clone().filter_map(|replica| replica.engine().status().history_ts).max();
        StorageStatus {
            history_bytes: history_slots.len() as u64 * slot_bytes,
            history_us: history_ts.map_or(0, |ts| age_us(ts, now)).min(self.config.history_us),
            shortened_histories: self.disk.counters().shortened_histories,
            data_bytes: serving.map(|replica| replica.engine().sizes().rows_bytes).sum(),
            tables: u64::from(self.disk.used()),
            table_bytes: u64::from(self.disk.used()) * slot_bytes,
            table_limit_bytes: u64::from(self.disk.max_slots()) * slot_bytes,
            runs: runs.unwrap_or(0) as u64,
            debt_bytes: replicas.clone().map(|replica| replica.engine().tables().debt_bytes).sum(),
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

    fn peer_status(&self, now_us: u64) -> Vec<PeerStatus> {
        let link = |at| {
            let silent_us = self.cluster.peers().echo_age_us(at, now_us);
            PeerStatus { at, silent_us, lag_entries: 0, lag_bytes: 0 }
        };
        let mut links: Vec<_> = self.cluster.peers().addresses().map(link).collect();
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

    /// Returns how much memory the rows and entries of all replicas take, with the indexes and
    /// cached blocks of their SSTables, in bytes, about.
    pub fn memory_bytes(&self) -> u64 {
        self.replicas.memory_bytes(&self.disk)
    }

    /// Returns [`StorageStatus::shortened_histories`].
    pub fn shortened_histories(&self) -> u64 {
        self.disk.counters().shortened_histories
    }

    /// Returns [`palisade_storage::StorageCounters::abandoned_histories`].
    pub fn abandoned_histories(&self) -> u64 {
        self.disk.counters().abandoned_histories
    }

    /// Returns the number of Raft groups that this shard leads.
    pub fn leaderships(&self) -> usize {
        let roles = self.replicas.values().map(|replica| replica.group.role());
        roles.filter(|role| *role == Role::Leader).count()
    }

    /// Returns true if the replica holds a lease, so that reads need no round to the others: as
    /// Raft's leader, or as a member of a chain. False for unknown ranges.
    pub fn is_leased(&self, range: RangeId, now: Now) -> bool {
        let cx = Context { now_us: now.monotonic_us, peers: self.cluster.peers() };
        let replica = self.replicas.get(range).filter(|_| self.cluster.is_admitted());
        replica.is_some_and(|replica| replica.group.is_leased(cx))
    }

    /// Returns a slot that is in use although no replica lists its SSTable. It has leaked if it
    /// stays so in an idle shard. `None` while a merge of runs has SSTables of its own.
    pub fn unlisted_slot(&self) -> Option<u32> {
        self.disk.held_slots().find(|slot| {
            let mut engines = self.replicas.values().map(|replica| replica.engine());
            engines.all(|it| {
                it.slots(SlotKind::Listed).all(|own| own != *slot) && !it.jobs().merge.is_running()
            })
        })
    }

    /// Returns how many replicas need ticks at present.
    pub fn active_replicas(&self) -> usize {
        self.replicas.count_ticked()
    }

    /// Returns a read-only view of a replica, or `None` if the range has none here.
    pub fn view(&self, range: RangeId) -> Option<ReplicaView<'_>> {
        self.replicas.get(range).map(ReplicaView::new)
    }

    /// Returns views of all replicas, ordered by range.
    pub fn views(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.replicas.values().map(ReplicaView::new)
    }

    /// Returns the range map, with all changes that have arrived here.
    pub fn range_map(&self) -> &RangeMap {
        self.cluster.ranges()
    }

    /// Returns how many commands the replicas have applied since the start.
    pub fn applied_commands(&self) -> u64 {
        self.metrics.applied
    }

    /// Returns how often a replica has ended a turn or was dropped. Idle replicas add nothing.
    pub fn replica_runs(&self) -> u64 {
        self.replicas.runs()
    }

    /// Counts the duration of a turn that [wrote](crate::ShardEffects::has_storage_work) to
    /// SSTables or a checkpoint. Only [`Shard::status`] uses it.
    pub fn record_storage_turn(&mut self, duration_us: u64) {
        self.metrics.record_storage_turn(duration_us);
    }

    /// Counts a request that the driver rejected with this response.
    pub fn record_rejected(&mut self, response: &Response) {
        self.metrics.requests += 1;
        self.metrics.count_rejection(response);
    }

    /// Sets the executor that [`Shard::status`] reports. It has no other effect.
    pub fn set_executor(&mut self, executor: ExecutorStatus) {
        self.metrics.executor = executor;
    }

    /// Sets how often the executor has entered the kernel, which [`Shard::status`] reports.
    pub fn set_kernel_entries(&mut self, entries: u64) {
        self.metrics.executor.kernel_entries = entries;
    }
}
