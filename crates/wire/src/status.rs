//! The status that a node reports. It is requested rarely: encoded with postcard, shown as JSON.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;
use palisade_clock::BoundSource;
use serde::{Deserialize, Serialize};

use crate::{
    AscendingKeys, ClockProblem, ClockStatus, ClusterVersion, Durations, Lapse, LoadStatus, Mode,
    NodeId, NodeProblem, PeerAddress, RangeId, StorageStatus, WireError, codec::decode_cold,
};

/// The status of a node: the reports of its shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The id of the node.
    pub node: NodeId,
    /// The status of each shard, in the order of their ids.
    pub shards: Vec<ShardStatus>,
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
    /// The source of `clock_bound_us` for released programs, which know `Cluster` as `Config`.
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
    /// `None` from a program of version 19. It is encoded after the other fields.
    #[serde(skip)]
    pub clock: Option<ClockStatus>,
    /// The cluster version that the shard uses. It is encoded only together with `clock`.
    #[serde(skip)]
    pub cluster_version: Option<ClusterVersion>,
    /// The size and load of each replica with keys. They are encoded only together with `clock`.
    #[serde(skip)]
    pub loads: Vec<LoadStatus>,
    /// From version 21 on. They are encoded after `loads`, if there are any.
    #[serde(skip)]
    pub lapses: Vec<Lapse>,
    /// From version 22 on. It is encoded after `lapses`, if there is one.
    #[serde(skip)]
    pub ascending_keys: Option<AscendingKeys>,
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

impl fmt::Display for ExecutorStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, because {}", self.name, self.reason)
    }
}

/// A stage of a request, or of the work behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Stage {
    /// From the first turn that finds the request until a turn takes it. While a turn is late, the
    /// request waits before that, in the socket.
    Queue,
    /// Until the locks that others hold are free.
    LockWait,
    /// A sync of the log, which covers the entries of many requests.
    LogSync,
    /// From the moment that an entry has its place in the log until it is applied.
    Replicate,
    /// From the arrival of a read until it is answered.
    Read,
    /// Until the timestamp of an answer has passed.
    CommitWait,
}

impl Stage {
    /// Returns the name in metrics, in `snake_case`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::LockWait => "lock_wait",
            Self::LogSync => "log_sync",
            Self::Replicate => "replicate",
            Self::Read => "read",
            Self::CommitWait => "commit_wait",
        }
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

/// Whether a shard's replicas take part in replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Admission {
    /// Not yet: the shard is starting, or too few peers have registered it.
    Joining,
    /// The replicas take part.
    Admitted,
    /// Never: peers know an earlier log at this address, so that log was lost.
    Refused,
}

/// The status of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeStatus {
    /// The id of the range.
    pub range: RangeId,
    /// How the range is replicated.
    pub mode: Mode,
    /// The role of the replica.
    pub role: Role,
    /// The Raft term, or the chain epoch.
    pub term: u64,
    /// The latest epoch of the range's membership that this replica knows.
    pub epoch: u64,
    /// Index of the last entry in the log.
    pub last_index: u64,
    /// Index of the last entry known to be committed.
    pub commit_index: u64,
    /// Raft: true if a leader is known and heard. Chain: true if the replica's links are up and all
    /// members are heard.
    pub ready: bool,
}

/// The role of a replica in its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Raft: replicates the leader's log, or waits for a leader.
    Follower,
    /// Receives the entries, and does not count: has no vote in Raft, or is no member of the chain
    /// yet.
    Learner,
    /// Raft: requests votes.
    Candidate,
    /// Raft: sequences the writes and serves current reads.
    Leader,
    /// Chain: sequences the writes and serves strictly serializable reads.
    Head,
    /// Chain: forwards the writes to the next member.
    Middle,
    /// Chain: commits the writes and serves reads that are linearizable for one key.
    Tail,
    /// Chain: both head and tail, the only member.
    Single,
    /// Raft: not a member, because it was removed or not added yet.
    Removed,
}

impl ShardStatus {
    /// Returns the encoding of [`Outcome::Status`](crate::Outcome::Status).
    pub fn to_bytes(&self) -> Bytes {
        let of_version_20 = |clock| (self, clock, self.cluster_version, &self.loads);
        // About the size of the histograms.
        let mut out = Vec::with_capacity(2048);
        let encoded = match &self.clock {
            Some(clock) if let Some(keys) = &self.ascending_keys => {
                postcard::to_extend(&(of_version_20(clock), &self.lapses, keys), &mut out)
            }
            Some(clock) if self.lapses.is_empty() => {
                postcard::to_extend(&of_version_20(clock), &mut out)
            }
            Some(clock) => postcard::to_extend(&(of_version_20(clock), &self.lapses), &mut out),
            None => postcard::to_extend(self, &mut out),
        };
        encoded.expect("a status always encodes");
        out.into()
    }

    /// Returns the source of the clock's bound.
    pub fn clock_source(&self) -> BoundSource {
        self.clock.as_ref().map_or(self.clock_bound_source, |clock| clock.source)
    }

    /// Returns why the shard serves nothing, if its clock is the cause.
    pub fn clock_problem(&self) -> Option<ClockProblem> {
        self.clock.as_ref()?.state.problem
    }

    /// Decodes the result of [`ShardStatus::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError::Cold`] if `bytes` are not a valid status. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let (status, rest) = postcard::take_from_bytes(bytes)?;
        if rest.is_empty() {
            return Ok(status);
        }
        let ((clock, cluster_version, loads), rest) = postcard::take_from_bytes(rest)?;
        let status = Self { clock: Some(clock), cluster_version, loads, ..status };
        if rest.is_empty() {
            return Ok(status);
        }
        let (lapses, rest): (Vec<_>, _) = postcard::take_from_bytes(rest)?;
        if lapses.is_empty() && rest.is_empty() {
            return Err(WireError::Invalid("a status ends with an empty list of lapses"));
        }
        let ascending_keys = (!rest.is_empty()).then(|| decode_cold(rest)).transpose()?;
        Ok(Self { lapses, ascending_keys, ..status })
    }
}
