//! The status that a node reports.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;
use palisade_wire::{self as wire, Durations, NodeId, PeerAddress, Stage, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::{
    health::{Admission, BoundSource, NodeProblem},
    range_status::RangeStatus,
    storage_status::StorageStatus,
};

/// The status of a node: the reports of its shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The id of the node.
    pub node: NodeId,
    /// The status of each shard, in the order of their ids.
    pub shards: Vec<ShardStatus>,
}

impl NodeStatus {
    pub(crate) fn of(status: wire::NodeStatus) -> Self {
        let wire::NodeStatus { node, shards } = status;
        Self { node, shards: shards.into_iter().map(ShardStatus::of).collect() }
    }
}

/// The status of one shard. Counters start at zero when the shard starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The address of the shard.
    pub at: PeerAddress,
    /// Whether its replicas take part in replication.
    pub admission: Admission,
    /// Syncs of the log.
    pub log_syncs: u64,
    /// Records appended to the log, of all kinds.
    pub log_entries: u64,
    /// Bytes appended to the log, including record headers.
    pub log_bytes: u64,
    /// Bytes by which the log may still grow.
    pub log_left_bytes: u64,
    /// Bytes of log that a rewrite of what it must hold takes.
    pub state_bytes: u64,
    /// Its tables, and its memory for rows.
    pub storage: StorageStatus,
    /// How often the state of a replica was read since the start, to compare it with the others.
    pub compared_states: u64,
    /// The fastest recent sync of the log, in microseconds. 0 if there was none.
    pub fastest_sync_us: u64,
    /// The fastest recent round trip to another shard, in microseconds. 0 if there was none.
    pub fastest_round_trip_us: u64,
    /// The nodes to which this shard has a much slower link than to others, or had recently.
    pub slow_links: Vec<NodeId>,
    /// `SlowDisk` or `SlowNetwork` if the disk or the network of the shard is much slower than
    /// those of most peers, or was so recently.
    pub slowness: Option<NodeProblem>,
    /// Requests received from clients.
    pub requests: u64,
    /// Rejected requests, by the name of the reason.
    pub rejections: BTreeMap<String, u64>,
    /// How long requests have spent in each stage.
    pub stages: BTreeMap<Stage, Durations>,
    /// Applied entries. A batch counts once for each commit.
    pub applied_entries: u64,
    /// Committed entries that are not applied.
    pub unapplied_entries: u64,
    /// For how long the oldest commit of a client has waited to be applied since it was ordered
    /// here, in microseconds. 0 if there is none.
    pub oldest_commit_us: u64,
    /// Transactions over several ranges that were committed, of which a range that this shard leads
    /// was the coordinator.
    pub transactions_committed: u64,
    /// The same for those that were aborted.
    pub transactions_aborted: u64,
    /// Transactions that are prepared and not decided, in the ranges that this shard leads.
    pub prepared_transactions: u64,
    /// How long ago the oldest of them was prepared, in microseconds. 0 if there is none.
    pub oldest_prepared_us: u64,
    /// Bound on the error of the wall clock, in microseconds.
    pub clock_bound_us: u64,
    /// The source of `clock_bound_us`.
    pub clock_bound_source: BoundSource,
    /// Peer messages dropped because their timestamp was too far ahead of this node's clock.
    pub clock_rejections: u64,
    /// Peer messages and log entries ignored because no correct node sends them. Any such message
    /// is a sign of lost data, of a faulty build or of an attack.
    pub invalid_messages: u64,
    /// Messages sent to other nodes, without heartbeats.
    pub messages_sent: u64,
    /// Nodes from which most shards of this number receive no heartbeats. Includes this node if no
    /// write has become durable for 5 s.
    pub lost_nodes: Vec<NodeId>,
    /// The latest changes of the range map, oldest first. Only the replicas of the control plane's
    /// range know them.
    pub decisions: Vec<DecisionStatus>,
    /// The links to other shards.
    pub peers: Vec<PeerStatus>,
    /// The replicas on this shard.
    pub ranges: Vec<RangeStatus>,
    /// What runs the shard.
    pub executor: ExecutorStatus,
}

impl ShardStatus {
    /// Encodes the status.
    #[expect(clippy::missing_panics_doc, reason = "all fields can be encoded")]
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a status always encodes").into()
    }

    /// Decodes the result of [`ShardStatus::to_bytes`].
    ///
    /// # Errors
    ///
    /// If `bytes` are not a valid status. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }

    pub(crate) fn of(status: wire::ShardStatus) -> Self {
        let wire::ShardStatus {
            at,
            admission,
            log_syncs,
            log_entries,
            log_bytes,
            log_left_bytes,
            state_bytes,
            storage,
            compared_states,
            fastest_sync_us,
            fastest_round_trip_us,
            slow_links,
            slowness,
            requests,
            rejections,
            stages,
            applied_entries,
            unapplied_entries,
            oldest_commit_us,
            transactions_committed,
            transactions_aborted,
            prepared_transactions,
            oldest_prepared_us,
            clock_bound_us,
            clock_bound_source,
            clock_rejections,
            invalid_messages,
            messages_sent,
            lost_nodes,
            decisions,
            peers,
            ranges,
            executor,
            clock: _,
            cluster_version: _,
            loads: _,
            lapses: _,
            ascending_keys: _,
        } = status;
        Self {
            at,
            admission: Admission::of(admission),
            log_syncs,
            log_entries,
            log_bytes,
            log_left_bytes,
            state_bytes,
            storage: StorageStatus::of(storage),
            compared_states,
            fastest_sync_us,
            fastest_round_trip_us,
            slow_links,
            slowness: slowness.map(NodeProblem::of),
            requests,
            rejections,
            stages,
            applied_entries,
            unapplied_entries,
            oldest_commit_us,
            transactions_committed,
            transactions_aborted,
            prepared_transactions,
            oldest_prepared_us,
            clock_bound_us,
            clock_bound_source: BoundSource::of(clock_bound_source),
            clock_rejections,
            invalid_messages,
            messages_sent,
            lost_nodes,
            decisions: decisions.into_iter().map(DecisionStatus::of).collect(),
            peers: peers.into_iter().map(PeerStatus::of).collect(),
            ranges: ranges.iter().map(RangeStatus::of).collect(),
            executor: ExecutorStatus::of(executor),
        }
    }
}

/// The executor of a shard's thread.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutorStatus {
    /// `ring`, `glommio` or `epoll`. Empty in an embedded database, which needs none.
    pub name: String,
    /// Why the node uses it, as part of a sentence.
    pub reason: String,
    /// How often it has entered the kernel to start operations or to wait for them. 0 for
    /// `glommio` and `epoll`, which do not count them.
    pub kernel_entries: u64,
}

impl ExecutorStatus {
    fn of(status: wire::ExecutorStatus) -> Self {
        let wire::ExecutorStatus { name, reason, kernel_entries } = status;
        Self { name, reason, kernel_entries }
    }
}

impl fmt::Display for ExecutorStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, because {}", self.name, self.reason)
    }
}

/// A change of the range map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionStatus {
    /// When it was proposed, in microseconds since the Unix epoch.
    pub proposed_us: u64,
    /// The change, in words.
    pub change: String,
    /// The reason, in words.
    pub reason: String,
}

impl DecisionStatus {
    fn of(status: wire::DecisionStatus) -> Self {
        let wire::DecisionStatus { proposed_us, change, reason } = status;
        Self { proposed_us, change, reason }
    }
}

/// The link to one other shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// The address of the other shard.
    pub at: PeerAddress,
    /// How long ago the latest heartbeat was sent that the peer has echoed, in microseconds. `None`
    /// if it has echoed none.
    pub silent_us: Option<u64>,
    /// The most entries of a range that the peer has not confirmed: to its Raft leader, or to the
    /// member before it in a chain.
    pub lag_entries: u64,
    /// About how many bytes these entries take.
    pub lag_bytes: u64,
}

impl PeerStatus {
    fn of(status: wire::PeerStatus) -> Self {
        let wire::PeerStatus { at, silent_us, lag_entries, lag_bytes } = status;
        Self { at, silent_us, lag_entries, lag_bytes }
    }
}
