//! Configuration of a shard and of its replicas, and why a shard cannot start.

use palisade_base::Planted;
use palisade_control::Thresholds;
use palisade_map::{NodeAddress, NodeDescriptor, Shape, ShapeChanged};
use palisade_replication::{PeerTiming, chain, raft};
use palisade_storage::{EngineConfig, TableFormat};
use palisade_wal::WalError;
use palisade_wire::{PeerAddress, RangeId, WireError};
use thiserror::Error;

use crate::{TestFault, room::log_room::LogRoom};

/// Fewest entries between two comparisons of a range's replicas in production.
pub const COMPARE_ENTRIES: u64 = 64 * 1024;

/// How long replaced versions stay in memory in production, in microseconds.
pub const MEMORY_RETENTION_US: u64 = 1_000_000;

/// Time without a write after which a range compacts its tables in production, in microseconds.
pub const IDLE_US: u64 = 30_000_000;

/// Returns the [`ShardConfig::history_us`] that keeps versions for `retention_s` seconds.
pub fn history_us_for(retention_s: u64) -> u64 {
    let retention_us = retention_s.saturating_mul(1_000_000);
    if retention_us > MEMORY_RETENTION_US { retention_us } else { 0 }
}

/// Configuration of a shard, fixed at its start.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    /// This shard's address.
    pub at: PeerAddress,
    /// Identifies the cluster in the range map that clients receive.
    pub cluster_id: u64,
    /// The cluster's nodes with one client address for each of their shards.
    pub nodes: Vec<NodeAddress>,
    /// The shape of the cluster; `None` for an embedded database. If the log has recorded one, the
    /// settings must be the same, and its first version counts.
    pub shape: Option<Shape>,
    /// How far ahead a remote clock may be before its messages are dropped, in microseconds. Client
    /// requests are rejected while the error bound of this clock exceeds the same limit.
    pub max_offset_us: u64,
    /// Network round trip between the two most distant nodes, in microseconds. 0 within one data
    /// center.
    pub round_trip_us: u64,
    /// For how long the versions are kept that an open snapshot reads, in microseconds.
    pub max_snapshot_age_us: u64,
    /// How long replaced versions stay in memory, in microseconds, beyond twice `max_offset_us`.
    /// Production uses [`MEMORY_RETENTION_US`], unless there is no file for tables.
    pub memory_retention_us: u64,
    /// How long replaced versions stay in tables, in microseconds. 0 if they go to none.
    pub history_us: u64,
    /// Limit on the histories of all replicas, in bytes. Above it the shard drops its oldest
    /// history, unless an open snapshot or watch needs it. `u64::MAX` for none.
    pub history_limit_bytes: u64,
    /// How long a node may be unavailable before its replicas are rebuilt on others, in
    /// microseconds. Replicas that are uneven for as long move, too. `u64::MAX` for never.
    pub rebuild_after_us: u64,
    /// When ranges split, merge and move, while that is automatic.
    pub thresholds: Thresholds,
    /// Seeds random choices such as election timeouts, and the incarnation of a new log.
    pub random_seed: u64,
    /// Log growth in bytes after which a group's state is written as a checkpoint.
    pub checkpoint_bytes: u64,
    /// Log that is kept for replication's own writes, in bytes. The other limits of the log follow
    /// from it. Production uses [`LOG_RESERVE_BYTES`](crate::LOG_RESERVE_BYTES).
    pub log_reserve_bytes: u64,
    /// Target size of one part of a checkpoint or snapshot, in bytes.
    pub snapshot_part_bytes: usize,
    /// The sizes that decide which rows are in tables. Production uses the default.
    pub tables: TableFormat,
    /// True if the driver encrypts the log and the tables. Only the status shows it.
    pub is_encrypted: bool,
    /// Payload in one Raft message beyond the message's first entry, in bytes.
    pub max_message_bytes: usize,
    /// Memory for rows, in bytes, about. Above it, rows that are in tables leave the memory. Those
    /// that have changed since the last checkpoint stay.
    pub memory_bytes: u64,
    /// Fewest entries between two comparisons of a range's replicas. Production uses
    /// [`COMPARE_ENTRIES`].
    pub compare_entries: u64,
    /// Time within which all tables are read once, to find damage, in microseconds. `u64::MAX` for
    /// never.
    pub scrub_us: u64,
    /// Time without a write after which a range compacts its tables, in microseconds. Production
    /// uses [`IDLE_US`].
    pub idle_us: u64,
    /// Work that a turn may do, in units. Production uses [`TURN_WORK`](crate::TURN_WORK).
    pub turn_work: u32,
    /// True if the driver begins a due sync before a turn that has no input.
    pub overlaps_syncs: bool,
    /// A rule to break, in tests.
    pub planted: Planted<TestFault>,
}

/// Settings that all replicas of a shard share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicaConfig {
    pub(crate) me: PeerAddress,
    /// Network round trip between the two most distant nodes, in microseconds. 0 within one data
    /// center.
    pub(crate) round_trip_us: u64,
    /// Log growth in bytes after which a checkpoint is due.
    pub(crate) checkpoint_bytes: u64,
    /// See [`ShardConfig::history_us`].
    pub(crate) history_us: u64,
    /// See [`ShardConfig::recent_us`].
    pub(crate) recent_us: u64,
    /// See [`ShardConfig::max_snapshot_age_us`].
    pub(crate) max_snapshot_age_us: u64,
    /// See [`ShardConfig::idle_us`].
    pub(crate) idle_us: u64,
    /// Target size of a snapshot part, in bytes.
    pub(crate) part_bytes: usize,
    pub(crate) tables: TableFormat,
    /// Memory for the rows of the shard, in bytes.
    pub(crate) memory_bytes: u64,
    /// Payload in one Raft message beyond the message's first entry, in bytes.
    pub(crate) max_message_bytes: usize,
    /// Fewest entries between two comparisons of the replicas.
    pub(crate) compare_entries: u64,
    pub(crate) planted: Planted<TestFault>,
}

impl ShardConfig {
    /// Returns how long every replaced version stays in memory, in microseconds. The timestamp of a
    /// new snapshot may be behind true time by twice the clocks' error.
    pub(crate) fn recent_us(&self) -> u64 {
        self.memory_retention_us.saturating_add(self.max_offset_us.saturating_mul(2))
    }

    /// Returns the timing of the heartbeats.
    pub(crate) fn peer_timing(&self) -> PeerTiming {
        PeerTiming::for_round_trip(self.round_trip_us)
    }

    /// Returns the number of this node's shards.
    pub(crate) fn own_shards(&self) -> u16 {
        let own = self.nodes.iter().find(|known| known.node == self.at.node);
        own.map_or(1, NodeAddress::shards)
    }

    /// Returns the number of shards with which the cluster was created.
    pub(crate) fn founder_shards(&self) -> u16 {
        self.shape.as_ref().map_or_else(|| self.own_shards(), |shape| shape.bootstrap.shards)
    }

    /// Returns the shards of this number on the other nodes, each with whether it exists.
    pub(crate) fn peers(&self) -> impl Iterator<Item = (PeerAddress, bool)> {
        let (me, nodes) = (self.at, self.nodes.iter());
        let others = nodes.filter(move |known| known.node != me.node);
        others.map(move |it| (PeerAddress { node: it.node, ..me }, me.shard.0 < it.shards()))
    }

    /// Adds the nodes that are not known yet. Replaces addresses that have changed.
    pub(crate) fn add_nodes(&mut self, added: &[NodeDescriptor]) {
        let (own, of_founders) = (self.own_shards(), self.founder_shards());
        for NodeDescriptor { node, location, .. } in added {
            let Some(location) = location else { continue };
            let shards = if *node == self.at.node { own } else { location.shards(of_founders) };
            let address = location.client_addresses(*node, shards);
            match self.nodes.iter_mut().find(|known| known.node == *node) {
                Some(known) => *known = address,
                None => self.nodes.push(address),
            }
        }
    }

    /// Returns the settings that the shard's replicas share.
    pub(crate) fn of_replicas(&self) -> ReplicaConfig {
        ReplicaConfig {
            me: self.at,
            round_trip_us: self.round_trip_us,
            checkpoint_bytes: self.checkpoint_bytes,
            history_us: self.history_us,
            recent_us: self.recent_us(),
            max_snapshot_age_us: self.max_snapshot_age_us,
            idle_us: self.idle_us,
            part_bytes: self.snapshot_part_bytes,
            tables: self.tables,
            memory_bytes: self.memory_bytes,
            max_message_bytes: self.max_message_bytes,
            compare_entries: self.compare_entries,
            planted: self.planted,
        }
    }
}

impl ReplicaConfig {
    /// Returns the settings of a range's engine.
    pub(crate) fn of_engine(&self, range: RangeId) -> EngineConfig {
        EngineConfig {
            format: self.tables,
            flush_bytes: self.checkpoint_bytes,
            history_us: if range == RangeId::CONTROL { 0 } else { self.history_us },
            idle_us: self.idle_us,
            planted: self.planted.and_then(TestFault::of_storage),
        }
    }

    /// Returns the timing of a Raft group.
    pub(crate) fn raft_timing(&self) -> raft::Timing {
        let max_message_bytes = self.max_message_bytes;
        raft::Timing { max_message_bytes, ..raft::Timing::for_round_trip(self.round_trip_us) }
    }

    /// Returns the timing of a chain.
    pub(crate) fn chain_timing(&self) -> chain::Timing {
        chain::Timing::for_round_trip(self.round_trip_us)
    }
}

/// Why a shard cannot start from its recovered log. Not retryable.
#[derive(Debug, Error)]
pub enum ShardError {
    /// A recovered command, snapshot or shard record cannot be decoded by this build.
    #[error("the log holds a command that this build cannot read: {0}")]
    Command(#[from] WireError),
    /// A table that the log names is damaged.
    #[error(
        "{0}. If the right file was only moved, put it back. \
         Otherwise run `palisade storage repair`"
    )]
    Table(#[from] DamagedTable),
    /// The file of the tables can't be read.
    #[error(transparent)]
    TableFile(#[from] WalError),
    /// The log is empty, and the configuration names nodes that were added to the cluster.
    #[error(
        "the log of this node is empty, although `nodes` has others with `joined = true`: it was \
         lost. Mount its disk, or replace this node by one with a new number. For a new cluster, \
         leave the others out"
    )]
    LostLog,
    /// The cluster began with this node and has others, and the configuration names none of them.
    #[error(
        "`nodes` must have another node of the cluster, with `joined = true`: otherwise, this node \
         would not notice the loss of its log"
    )]
    OthersNotNamed,
    /// The cluster was created with another shape than the configured one.
    #[error(transparent)]
    ShapeChanged(#[from] ShapeChanged),
}

/// A table does not hold what was written to it. Not retryable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the table in slot {slot}, which holds rows of {range}, is damaged: {what}")]
pub struct DamagedTable {
    /// The range whose rows it holds.
    pub range: RangeId,
    /// The number of its slot in the file.
    pub slot: u32,
    /// The check that failed.
    pub what: &'static str,
}

/// A committed entry is no command that this build knows. Skipping it could make the replica differ
/// from those that can decode it. Not retryable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("entry {index} of {range} can't be decoded ({cause})")]
pub struct UnreadableEntry {
    /// The range in whose log it is.
    pub range: RangeId,
    /// The index of the entry.
    pub index: u64,
    /// The error of the decoder.
    pub cause: WireError,
}

/// Why a running shard must stop, as if its process had crashed. Not retryable: restart the node.
#[derive(Debug, Error)]
pub enum StopError {
    /// The log or the file of the tables has failed.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// An entry can't be applied, and no other node has the state after it.
    #[error(
        "{0}, and no other node has its range. Use the program that wrote it, or restore a backup"
    )]
    Entry(#[from] UnreadableEntry),
}

/// Counters of the log, set by the driver.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogCounters {
    /// Syncs since the start.
    pub syncs: u64,
    /// Bytes appended since the start.
    pub bytes: u64,
    /// The limit of the log before it was raised for the state, in bytes.
    pub first_limit_bytes: u64,
    /// What can still be appended.
    pub room: LogRoom,
    /// Bytes that commits may write in a tick, while the log waits for new segments.
    pub allowance_bytes: Option<u64>,
}
