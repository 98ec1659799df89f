//! The calls by which the runtime and the driver exchange state with a shard between its turns.

use bytes::Bytes;
use palisade_clock::{Now, Timestamp};
use palisade_map::{NodeAddress, NodeDescriptor};
use palisade_replication::Append;
use palisade_storage::{ShardTables, TableProgress, TableReadId};
use palisade_wal::{Position, Retained};
use palisade_wire::{
    ClusterVersion, ControlLease, NodeId, NodeVersions, PeerAddress, RangeId, Response, ShardId,
    Stage,
};

use super::{Parts, Shard};
use crate::{
    WrongSize,
    clock_health::ClockReport,
    config::{DamagedTable, LogCounters},
    maintenance::space::{Files, LogOrder},
    outbox::reuse,
    protocol::messages::PeerMessage,
    registration::refusal::RefusalCause,
    replay::SHARD_RECORD,
    requests::drain::Drain,
    room::{
        log_room::{LogRoom, LogSpace},
        thresholds::LogReserve,
        usage::StateSize,
    },
    turn::ConnectionId,
    work::TABLE_READS_EIGHTHS,
};

/// The log.
impl Shard {
    /// Sets the log's counters. `room` decides which writes are accepted.
    pub fn set_log_counters(&mut self, log: LogCounters) {
        self.throttle.set_log_counters(log, &self.replicas, &mut self.disk);
    }

    /// Returns how many bytes the log must allocate for the rows of staged chunks.
    pub(crate) fn install_log_bytes(&self) -> u64 {
        self.throttle.install_room().log_bytes(&self.disk)
    }

    /// Makes the groups that need the beginning of the log rewrite their state, so that it can be
    /// released.
    ///
    /// No checkpoint releases unapplied entries. While a group has some at the beginning of
    /// the log, rewriting would be in vain.
    pub fn compact(&mut self, retained: &[Retained]) {
        let durable_appends = self.outbox.durable_appends();
        if self.throttle.release_head(retained, &mut self.replicas, durable_appends) {
            self.cluster.rewrite_record();
        }
    }

    /// Records that no further [`Shard::compact`] is due.
    pub(crate) fn keep_log_head(&mut self) {
        self.throttle.keep_head();
    }

    /// Requests copies of the unapplied entries that pin the beginning of the log.
    pub(crate) fn copy_entries(&mut self, space: LogSpace, retained: &[Retained], now_us: u64) {
        let first = retained.iter().map(|retained| retained.from).min();
        if first.is_some_and(|first| first < self.copied_before(space)) {
            let pinning = retained.iter().filter(|retained| retained.unapplied == first);
            let max_bytes = self.throttle.log().room.max_checkpoint_bytes(self.log_reserve());
            let Self { maintenance, replicas, outbox, .. } = self;
            maintenance.copies_mut().request(pinning, max_bytes, replicas, outbox, now_us);
        }
    }

    /// Returns the position before which copies can release unapplied entries.
    fn copied_before(&self, space: LogSpace) -> Position {
        let has_copies = self.cluster.versions().cluster >= ClusterVersion::RECORDED_VERSIONS;
        if has_copies { space.active } else { 0 }
    }

    /// Returns true if the groups that pin the beginning of a log with little room should take
    /// checkpoints, although the log is not long.
    pub(crate) fn needs_release(&self, space: LogSpace, room: LogRoom) -> bool {
        self.throttle.needs_release(space, room, &self.replicas, &self.disk)
    }

    /// Returns what can still be appended to a log that is kept for the groups in `retained`.
    pub(crate) fn log_room(
        &self,
        space: LogSpace,
        retained: impl Iterator<Item = Retained>,
    ) -> LogRoom {
        let record_bytes = self.cluster.registration().record_bytes();
        let (before, durable) = (self.copied_before(space), self.outbox.durable_appends());
        self.throttle.log_room(space, retained, &self.replicas, record_bytes, before, durable)
    }

    /// Returns the limits that follow from the reserve of the log.
    pub(crate) fn log_reserve(&self) -> LogReserve {
        self.throttle.reserve()
    }

    /// Returns at most how many bytes of log it takes to rewrite the state of all groups.
    pub fn state_bytes(&self) -> u64 {
        self.state_size().total_bytes
    }

    pub(crate) fn state_size(&self) -> StateSize {
        self.replicas.state_size()
    }

    /// Returns the state that stays in the log even if the SSTable file has room.
    pub(crate) fn resident_state(&self) -> StateSize {
        StateSize::of(self.replicas.values().map(|replica| replica.resident_bytes()))
    }

    /// Finds the largest replica, which may have become smaller.
    pub(crate) fn measure_largest(&mut self) {
        self.replicas.measure_largest();
    }

    /// Returns the index up to which a group has applied its entries. `u64::MAX` for groups that
    /// have no entries here.
    pub(crate) fn applied_index(&self, group: u32) -> u64 {
        self.replicas.get(RangeId(group)).map_or(u64::MAX, |replica| replica.applied_index())
    }

    /// Records a sync of `bytes` of the log that took `took_us` and ended at `now_us` on the
    /// monotonic clock.
    pub fn record_sync(&mut self, bytes: u64, took_us: u64, now_us: u64) {
        self.metrics.stage(Stage::LogSync).record(took_us);
        self.meter.record_sync(bytes, took_us);
        self.cluster.record_sync(bytes, took_us, now_us);
    }
}

/// The SSTable file.
impl Shard {
    /// Checks that the file has all SSTables that the log names: see `Replicas::check_tables`.
    pub(crate) fn check_tables(
        &mut self,
        file: TableProgress,
        now: Now,
    ) -> Result<(), DamagedTable> {
        let (mut turn, Parts { replicas, .. }) = self.lend(now);
        replicas.check_tables(file, &mut turn)
    }

    /// Takes in what the SSTable file has done.
    pub fn set_table_progress(&mut self, file: TableProgress) {
        self.disk.set_file(file);
    }

    /// Returns true once after a checkpoint has begun to wait until its SSTables are durable.
    pub fn wants_table_sync(&mut self) -> bool {
        self.disk.take_sync()
    }

    /// Returns how many slots the SSTable file should have, by the requests of this turn.
    pub fn needed_table_slots(&mut self) -> u32 {
        self.disk.take_needed()
    }

    /// Returns once how many slots the SSTable file should keep, if it has too many.
    pub(crate) fn kept_table_slots(&mut self) -> Option<u32> {
        self.disk.take_shrink()
    }

    /// Returns true if the turn may take in more parts of SSTables that were read.
    pub(crate) fn takes_table_reads(&self) -> bool {
        self.work.is_below_eighths(TABLE_READS_EIGHTHS)
    }

    /// Takes in a part of an SSTable that was read, or `None` if the disk can't read it.
    pub(crate) fn table_was_read(&mut self, id: TableReadId, read: Option<Bytes>, now: Now) {
        self.work.keys(0, read.as_ref().map_or(0, Bytes::len));
        let Some((id, read)) = self.disk.end_read(id, read) else { return };
        self.with_replica(RangeId(id.engine()), now, |replica, turn| {
            replica.table_was_read(id, read, turn);
        });
    }
}

/// Disk space.
impl Shard {
    /// Takes the next steps towards smaller files. Returns what the log must do.
    pub(crate) fn reclaim_space(&mut self, files: &Files, now_us: u64) -> LogOrder {
        let Self { maintenance, replicas, disk, effects, cluster, .. } = self;
        if !cluster.is_admitted() {
            return LogOrder::default();
        }
        maintenance.space_mut().advance(files, replicas, disk, effects, now_us)
    }

    /// Returns true if [`Shard::reclaim_space`] is due at each tick.
    pub(crate) fn is_reclaiming_space(&self) -> bool {
        self.maintenance.space().is_working()
    }

    /// Requests the checkpoints that release the log before a position, or before the first group
    /// that holds it back. Checkpoints beyond that would be repeated until they had filled the log.
    pub(crate) fn release_log_before(&mut self, position: Position, retained: &[Retained]) {
        let held_from = |it: &Retained| match self.replicas.get(RangeId(it.group)) {
            Some(replica) if !replica.can_take_checkpoint() || replica.wants_checkpoint() => {
                Some(it.from)
            }
            _ => it.unapplied,
        };
        let position = retained.iter().filter_map(held_from).fold(position, Position::min);
        let gains = |it: &&Retained| it.from < position;
        for range in retained.iter().filter(gains).map(|retained| RangeId(retained.group)) {
            if range == SHARD_RECORD {
                self.cluster.rewrite_record();
            } else if let Some(replica) = self.replicas.activate(range) {
                replica.compact(self.outbox.durable_appends());
            }
        }
    }
}

/// The node and the cluster.
impl Shard {
    /// Returns true if the shard's replicas take part in their groups.
    pub fn is_admitted(&self) -> bool {
        self.cluster.is_admitted()
    }

    /// Returns why the shard will never take part, or `None` if it may.
    ///
    /// A refused shard does not answer its pending requests, so the driver must close the
    /// connections of clients once. It must also call [`Shard::follow_refusal`] on the other shards
    /// of the node.
    pub fn refusal(&self) -> Option<RefusalCause> {
        self.cluster.registration().refusal()
    }

    /// Stops taking part until the next start, because another shard of the node is refused.
    pub fn follow_refusal(&mut self, sibling: ShardId) {
        self.cluster.follow_refusal(sibling);
    }

    /// Returns true once this start has compared its log with the marks of its peers, and lacks
    /// none. The driver must then call [`Shard::sibling_checked`] on the other shards of the node.
    pub fn is_log_checked(&self) -> bool {
        self.cluster.registration().rollback_detector().is_log_checked()
    }

    /// Records that another shard of the node has checked its log. A restart waits for all of them.
    pub fn sibling_checked(&mut self, sibling: ShardId) {
        self.cluster.sibling_checked(sibling);
    }

    /// Returns the error if the node was added with another number of shards than it has.
    pub fn wrong_size(&self) -> Option<WrongSize> {
        self.cluster.registration().wrong_size()
    }

    /// Returns the number of shards with which the cluster was created.
    pub fn founder_shards(&self) -> u16 {
        self.config.founder_shards()
    }

    /// Returns the peer that most recently sent another shape of the cluster. Its heartbeats are
    /// dropped, so neither shard relies on the other.
    pub fn peer_of_other_shape(&self) -> Option<PeerAddress> {
        self.cluster.peer_of_other_shape()
    }

    /// Returns true if a node was removed from the cluster. If it is this one, it must stop.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.cluster.is_removed(node)
    }

    /// Returns the advertised client addresses of the nodes that were not removed.
    pub fn client_addresses(&self) -> &[NodeAddress] {
        &self.config.nodes
    }

    /// Returns the nodes that were added to the running cluster, as far as this shard knows, and
    /// those that were removed.
    pub fn added_nodes(&self) -> &[NodeDescriptor] {
        self.cluster.registration().added_nodes()
    }

    /// Returns the versions of this shard.
    pub fn versions(&self) -> NodeVersions {
        self.cluster.versions()
    }

    /// Returns the version to which the driver should raise the data directory.
    pub fn wanted_directory(&self) -> ClusterVersion {
        self.cluster.wanted_directory()
    }

    /// Takes in the versions of the node: its data directory durably refuses programs below
    /// `directory`, and one of its shards uses `cluster`. Call it before each turn.
    pub fn set_node_versions(&mut self, directory: ClusterVersion, cluster: ClusterVersion) {
        self.cluster.set_node_versions(directory, cluster);
    }

    /// Records that so much data is queued for a peer that heartbeats may be late.
    pub fn record_busy_link(&mut self, now_us: u64) {
        self.cluster.record_busy_link(now_us);
    }
}

/// The clock.
impl Shard {
    /// Takes in the state of the clock, which belongs to the next reading.
    pub fn set_clock(&mut self, report: ClockReport) {
        self.clock.report = report;
    }

    /// Returns true if the clock's error exceeds `max_offset_us`, so that requests are rejected.
    pub fn is_fenced(&self, now: Now) -> bool {
        self.clock.problem(now).is_some()
    }

    /// Holds back the reads and the replies at later timestamps. A new shard has no ceiling. When
    /// `era` changes, the time may have begun again from the last ceiling.
    pub fn set_ceiling(&mut self, ceiling_ts: Timestamp, era: u128) {
        self.requests.set_ceiling(ceiling_ts, era);
    }

    /// Takes in that the time has advanced by `length_us` while the monotonic time stood still.
    /// Open snapshots and watches do not age by that.
    pub fn exclude_suspension(&mut self, length_us: u64, now: Now) {
        self.requests.protections_mut().exclude_suspension(length_us, now);
    }

    /// Returns the highest timestamp that the ceiling must cover so far.
    pub fn wanted_ts(&self) -> Timestamp {
        self.requests.wanted_ts()
    }

    /// Returns the highest commit timestamp that the log held at the start.
    pub fn logged_ts(&self) -> Timestamp {
        self.replicas.values().map(|replica| replica.logged_ts()).max().unwrap_or_default()
    }

    /// Returns the voters of range 0 as the range map has them, and those to which it moves. Its
    /// leader leaves out the latter while most of them are silent, so that Raft can't begin it.
    pub fn control_voters(&self) -> [Vec<NodeId>; 2] {
        let Some(control) = self.range_map().get(RangeId::CONTROL) else {
            return Default::default();
        };
        let nodes = |voters: &[PeerAddress]| voters.iter().map(|voter| voter.node).collect();
        let (placed, peers) = (&control.placement.replicas, self.cluster.peers());
        let live = placed.iter().filter(|at| **at == self.config.at || peers.is_heard(**at));
        match self.replicas.get(RangeId::CONTROL) {
            Some(replica) if self.leads_control_plane() && 2 * live.count() <= placed.len() => {
                let electorates = replica.group.electorates();
                [electorates.first(), electorates.last()]
                    .map(|it| it.map_or(Vec::new(), |it| nodes(it)))
            }
            _ => [nodes(&control.members), nodes(placed)],
        }
    }

    /// Returns the lease of range 0, if this shard holds it and has applied all earlier terms.
    pub fn control_lease(&self, now: Now) -> Option<ControlLease> {
        let control = self.replicas.get(RangeId::CONTROL)?;
        let is_current = control.last_applied() >= control.group.term_begin_index()?;
        let nodes = control.control_state()?.map.nodes().iter();
        (is_current && self.is_leased(RangeId::CONTROL, now)).then(|| ControlLease {
            term: control.group.term(),
            members: nodes.filter(|known| !known.is_removed).map(|known| known.node).collect(),
            voters: control.group.members().0.iter().map(|voter| voter.node).collect(),
        })
    }
}

/// Turns and the planned stop.
impl Shard {
    /// Takes back lists of [`ShardEffects`](crate::ShardEffects) that were carried out, so that the
    /// next turn allocates none. A driver may drop them instead.
    pub fn reuse_lists(
        &mut self,
        sends: Vec<(PeerAddress, PeerMessage)>,
        replies: Vec<(ConnectionId, Response)>,
    ) {
        reuse(sends, &mut self.effects.sends);
        reuse(replies, &mut self.effects.replies);
    }

    /// Passes the reads and writes of SSTables that a turn has queued to their file.
    #[inline]
    pub(crate) fn pass_table_io(&mut self, tables: &mut impl ShardTables) {
        if self.disk.has_queued() {
            self.disk.take_reads().into_iter().for_each(|read| tables.read(read));
            // Nothing waits for these writes but the next checkpoint.
            self.disk.take_writes().into_iter().for_each(|write| tables.write(write));
        }
    }

    /// Takes back the list of a turn's writes.
    pub(crate) fn reuse_appends(&mut self, appends: Vec<(RangeId, Append)>) {
        reuse(appends, &mut self.effects.appends);
    }

    /// Returns true if no request waits for an answer.
    pub fn is_idle(&self) -> bool {
        self.requests.is_idle() && !self.throttle.holds_writes() && self.replicas.is_idle()
    }

    /// Returns true once a planned stop has begun.
    pub fn is_draining(&self) -> bool {
        self.requests.drain() != Drain::Serving
    }

    /// Returns true if the shard has drained: it serves nothing, no request waits for an answer,
    /// and what was answered is durable. Pending requests are given up after some seconds.
    pub fn is_drained(&self) -> bool {
        self.requests.drain().is_done(self.outbox.durable_appends())
    }
}
