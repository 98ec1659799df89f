//! The settings of a node, and their defaults.

use std::path::PathBuf;

use palisade_control::Thresholds;

use super::sql::SqlConfig;
pub use palisade_map::MAX_SHARDS;
use palisade_map::{Bootstrap, Endpoint, Host, NodeAddress, NodeLocation, ReplicaCount, Shape};
use palisade_shard::{Compression, LOG_AHEAD_BYTES, MEMORY_RETENTION_US, history_us_for};
use palisade_wal::{Backend, LogOptions, data_limit_of_disk};
use palisade_wire::{
    ClusterVersion, DEFAULT_SNAPSHOT_AGE_S, MAX_SNAPSHOT_AGE_US, Mode, NodeId, PeerAddress, ShardId,
};
use serde::{Deserialize, Serialize};

use super::{
    clock::ClockConfig,
    tls::{HttpConfig, TlsConfig, TlsMode},
};
use crate::{
    config::access::{AuditConfig, LimitsConfig},
    memory::default_row_memory_bytes,
    reactor::ExecutorConfig,
};

/// The port for clients of a node's first shard, unless it is configured.
pub const DEFAULT_CLIENT_PORT: u16 = 7000;

/// Distance from the default port for clients to that for peers. It leaves room for all shards.
pub const PORT_DISTANCE: u16 = 300;

const _: () = assert!(PORT_DISTANCE >= MAX_SHARDS);

/// The configuration of a node. The default is a single node on the loopback address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Id of the cluster. The same on all of its nodes, and unique among clusters.
    pub cluster_id: u64,
    /// Number of this node in `nodes`.
    pub node: NodeId,
    /// Directory of the node's data.
    pub data_dir: PathBuf,
    /// Number of shards of this node, from 1 to 256. Each runs on its own executor thread. Fixed at
    /// the first start, and the same on all nodes that have not `joined`.
    pub shards: u16,
    /// The keys between the first ranges, in ascending order. No automatic merge crosses them.
    /// Fixed at the first start. `None` means the cluster's recorded keys, and one range for a new
    /// cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub split_keys: Option<Vec<String>>,
    /// Begins with twice as many ranges instead, cut evenly by the first two bytes, and without
    /// automatic splits. Fixed at the first start. `None` means the cluster's recorded value, and 6
    /// for a new cluster in mode `mixed` without `split_keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ranges_per_mode: Option<u16>,
    /// Replication mode of the ranges. Fixed at the first start. `None` means the cluster's
    /// recorded value, and `raft` for a new cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeConfig>,
    /// Replicas of each of the first ranges: 1, 3, 5 or 7. Fixed at the first start, after which
    /// `palisade range replicas` changes the number. `None` means the cluster's recorded value, and
    /// 3 for a new cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
    /// Network round trip between the two most distant nodes, in milliseconds, at most 500. 0
    /// within one data center. Larger values delay failure detection, and so failovers.
    #[serde(skip_serializing_if = "is_zero")]
    pub peer_round_trip_ms: u16,
    /// How long a node may be unavailable before its replicas are rebuilt on others, in seconds.
    /// Replicas that have been uneven over the nodes for as long move, too. 0 for never.
    pub rebuild_after_s: u64,
    /// The size above which a range splits, while that is automatic, in bytes. `None` means 1 GiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub split_bytes: Option<u64>,
    /// How long two small neighbours must have had little load before they merge, while that is
    /// automatic, in seconds. 0 for never. `None` means ten minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub merge_after_s: Option<u64>,
    /// How long an open snapshot stays readable, in seconds. `None` means an hour, and 60 in a
    /// cluster that began at version 19.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_snapshot_age_s: Option<u64>,
    /// How long replaced versions can be read and watched, in seconds. Beyond 1, they are kept in
    /// SSTables, which takes up to four times the bytes written in that time. It may change at any
    /// start, and should be the same on all nodes. `None` means 300, and 1 in a cluster that began
    /// at version 19.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_s: Option<u64>,
    /// Time within which all data on disk is read and compared with its checksums, in seconds. 0
    /// for never.
    pub scrub_s: u64,
    /// What runs the tasks of each shard. It may change at any start.
    pub executor: ExecutorConfig,
    /// Memory for the rows of all shards, in bytes. By default, half of what the machine has, or of
    /// the limit of the container or service. Rows beyond it are read from disk. Those that have
    /// changed since the last checkpoint stay in memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_limit_bytes: Option<u64>,
    /// Settings of the log of each shard.
    pub log: LogConfig,
    /// Settings of the clock.
    pub clock: ClockConfig,
    /// File with the secret of the cluster, from `palisade key create`. Needed unless all nodes are
    /// on loopback addresses. With a second secret on another line, the keys of both are accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<PathBuf>,
    /// File with the key that encrypts the data directory, from `palisade key create --encryption`.
    /// It must be set at the first start. The key on the first line replaces one on another line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption_key_file: Option<PathBuf>,
    /// Serve without a secret beyond loopback addresses: anyone who reaches a port may read, write
    /// and change the cluster. For networks in which that is wanted.
    #[serde(skip_serializing_if = "is_false")]
    pub allow_unauthenticated: bool,
    /// Address of the HTTP endpoint with the web page, `/metrics`, `/healthz` and `/readyz`. `None`
    /// for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics_address: Option<Endpoint>,
    /// Settings of that endpoint.
    #[serde(skip_serializing_if = "HttpConfig::is_default")]
    pub http: HttpConfig,
    /// The listener for SQL. `None` for a node without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlConfig>,
    /// The certificates of the node. `None` for a node without TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsConfig>,
    /// Where the node listens, if that differs from its entry in `nodes`.
    #[serde(skip_serializing_if = "ListenConfig::is_empty")]
    pub listen: ListenConfig,
    /// Limits for each user and each source address.
    #[serde(skip_serializing_if = "is_default")]
    pub limits: LimitsConfig,
    /// Settings of the audit log.
    #[serde(skip_serializing_if = "is_default")]
    pub audit: AuditConfig,
    /// A fault to plant, in tests of the checks.
    #[cfg(feature = "planted-faults")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub planted_fault: Option<crate::FaultConfig>,
    /// All nodes of the cluster, in the same order on each node.
    pub nodes: Vec<NodeConfig>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            cluster_id: 0,
            node: NodeId(0),
            data_dir: PathBuf::new(),
            shards: 1,
            split_keys: None,
            ranges_per_mode: None,
            mode: None,
            replicas: None,
            peer_round_trip_ms: 0,
            rebuild_after_s: 300,
            split_bytes: None,
            merge_after_s: None,
            max_snapshot_age_s: None,
            retention_s: None,
            scrub_s: 14 * 24 * 60 * 60,
            executor: ExecutorConfig::default(),
            memory_limit_bytes: None,
            log: LogConfig::default(),
            clock: ClockConfig::default(),
            secret_file: None,
            encryption_key_file: None,
            allow_unauthenticated: false,
            metrics_address: None,
            http: HttpConfig::default(),
            sql: None,
            tls: None,
            listen: ListenConfig::default(),
            limits: LimitsConfig::default(),
            audit: AuditConfig::default(),
            #[cfg(feature = "planted-faults")]
            planted_fault: None,
            nodes: vec![NodeConfig::default()],
        }
    }
}

/// The addresses at which a node listens. An omitted key has the advertised value, from `nodes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ListenConfig {
    /// The interface. `0.0.0.0` or `::` for all.
    pub host: Option<Host>,
    /// Shard `s` listens for clients on this port plus `s`.
    pub client_port: Option<u16>,
    /// Shard `s` listens for peers on this port plus `s`.
    pub peer_port: Option<u16>,
}

impl ListenConfig {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

fn is_default<T: Default + PartialEq>(table: &T) -> bool {
    *table == T::default()
}

/// Number and advertised addresses of a node: those that its peers and clients dial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeConfig {
    /// Number of the node.
    pub node: NodeId,
    /// Name or IP address of the node. A name is resolved again for each reconnection.
    pub host: Host,
    /// Clients of shard `s` connect to this port plus `s`.
    pub client_port: u16,
    /// Peers of shard `s` connect to this port plus `s`.
    pub peer_port: u16,
    /// True if the node was added to the running cluster, by `palisade node add`. Its own
    /// configuration must list it. Those of the others may, at their next start.
    #[serde(skip_serializing_if = "is_false")]
    pub joined: bool,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            node: NodeId(0),
            host: Host::LOOPBACK,
            client_port: DEFAULT_CLIENT_PORT,
            peer_port: DEFAULT_CLIENT_PORT + PORT_DISTANCE,
            joined: false,
        }
    }
}

impl NodeConfig {
    /// Returns the host and the ports.
    pub fn location(&self) -> NodeLocation {
        let Self { client_port, peer_port, .. } = *self;
        NodeLocation { host: self.host.clone(), client_port, peer_port, size: None }
    }
}

/// The replication modes of a new cluster's ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ModeConfig {
    /// All ranges use Raft.
    #[default]
    Raft,
    /// All ranges use chains.
    Chain,
    /// Half of the ranges use Raft, half use chains.
    Mixed,
}

/// Settings of the log of each shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogConfig {
    /// Size of a segment, in bytes.
    pub segment_bytes: u64,
    /// Limit on the log of one shard, in bytes. Writes are refused at this size. The log is
    /// released from a quarter of it on, or earlier when little must stay in it. A shard raises
    /// a limit that is too low for its ranges, or for the list of its SSTables.
    pub limit_bytes: u64,
    /// Limit on the file that holds the data of one shard, in bytes. Once it is reached, the log
    /// takes what it can. `None` means that the shards share 7/8 of the disk, or 64 GiB in a
    /// cluster that began before version 21.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_limit_bytes: Option<u64>,
    /// Limit on the replaced versions in that file, in bytes. Above it the oldest are dropped,
    /// unless an open snapshot or watch needs them. `None` means 1 GiB and at most an eighth of
    /// `data_limit_bytes`, or no limit if `retention_s` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_limit_bytes: Option<u64>,
    /// A range writes a checkpoint to the log once its entries since the last checkpoint take this
    /// many bytes, and at least as many as the last checkpoint took. Older entries then leave
    /// memory. A range with more rows waits for up to eight times as much, if it has the memory.
    pub checkpoint_bytes: u64,
    /// How appends reach the disk. It may change at any start.
    pub backend: LogBackend,
    /// How rows are compressed on the disk, once they have left the log. It may change at any
    /// start.
    pub compression: Compression,
    /// For tests and comparisons: every sync after this many takes 20 ms longer, as on a failing
    /// disk.
    pub slow_after_syncs: Option<u64>,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 32 << 20,
            limit_bytes: 8 << 30,
            data_limit_bytes: None,
            history_limit_bytes: None,
            checkpoint_bytes: 8 << 20,
            backend: LogBackend::default(),
            compression: Compression::default(),
            slow_after_syncs: None,
        }
    }
}

/// How appends reach the disk: see [`Backend`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogBackend {
    /// They are stores into a shared mapping of the file.
    #[default]
    Mapped,
    /// Their pages are written with `O_DIRECT`.
    Direct,
}

impl From<LogBackend> for Backend {
    fn from(backend: LogBackend) -> Self {
        match backend {
            LogBackend::Mapped => Self::Mapped,
            LogBackend::Direct => Self::Direct,
        }
    }
}

/// The values of the keys of the shape that a configuration omits.
#[derive(Clone, Copy)]
struct ShapeDefaults<'a> {
    split_keys: &'a [Vec<u8>],
    ranges_per_mode: u16,
    only: Option<Mode>,
    replicas: Option<ReplicaCount>,
    first_version: ClusterVersion,
}

/// The defaults of a cluster that this build creates.
const NEW_CLUSTER: ShapeDefaults<'_> = ShapeDefaults {
    split_keys: &[],
    ranges_per_mode: 0,
    only: Some(Mode::Raft),
    replicas: Some(ReplicaCount::DEFAULT),
    first_version: ClusterVersion::NEWEST,
};

/// The defaults of programs of version 19, which can't send their shape. They never change.
const OLDEST_PROGRAM: ShapeDefaults<'_> = ShapeDefaults {
    split_keys: &[],
    ranges_per_mode: 6,
    only: None,
    replicas: None,
    first_version: ClusterVersion::OLDEST,
};

/// The values of the keys about replaced versions that a configuration omits.
struct RetentionDefaults {
    max_snapshot_age_s: u64,
    retention_s: u64,
}

impl RetentionDefaults {
    /// Returns the defaults of the version at which a cluster began, so that an upgrade changes
    /// none, and a node that joins has those of its peers.
    fn of(shape: &Shape) -> Self {
        if shape.first_version == ClusterVersion::OLDEST {
            Self {
                max_snapshot_age_s: MAX_SNAPSHOT_AGE_US / 1_000_000,
                retention_s: MEMORY_RETENTION_US / 1_000_000,
            }
        } else {
            Self { max_snapshot_age_s: DEFAULT_SNAPSHOT_AGE_S, retention_s: 5 * 60 }
        }
    }
}

/// Returns a time in microseconds.
fn never_if_zero(seconds: u64) -> u64 {
    if seconds == 0 { u64::MAX } else { seconds.saturating_mul(1_000_000) }
}

fn is_zero(value: &u16) -> bool {
    *value == 0
}

fn is_false(value: &bool) -> bool {
    !value
}

impl Config {
    /// Returns this node's entry in `nodes`.
    pub fn own(&self) -> &NodeConfig {
        self.nodes.iter().find(|node| node.node == self.node).expect("checked when it was read")
    }

    /// Returns true if an advertised host, or the one at which this node listens, is not loopback.
    pub fn is_beyond_loopback(&self) -> bool {
        let advertised = self.nodes.iter().map(|node| &node.host);
        advertised.chain(&self.listen.host).any(|host| !host.is_loopback())
    }

    /// Returns how the HTTP endpoint uses TLS, or `None` if it does not.
    pub fn http_tls(&self) -> Option<TlsMode> {
        let mode = self.tls.as_ref()?.mode;
        match self.http {
            HttpConfig { tls: Some(false), .. } => None,
            HttpConfig { tls: None, require_token: false } => Some(mode),
            _ => Some(TlsMode::Required),
        }
    }

    pub(crate) fn rebuild_after_us(&self) -> u64 {
        never_if_zero(self.rebuild_after_s)
    }

    pub(crate) fn thresholds(&self) -> Thresholds {
        let default = Thresholds::default();
        Thresholds {
            split_bytes: self.split_bytes.unwrap_or(default.split_bytes),
            merge_after_us: self.merge_after_s.map_or(default.merge_after_us, never_if_zero),
            ..default
        }
    }

    pub(crate) fn scrub_us(&self) -> u64 {
        never_if_zero(self.scrub_s)
    }

    pub(crate) fn max_snapshot_age_us(&self, shape: &Shape) -> u64 {
        let default_s = RetentionDefaults::of(shape).max_snapshot_age_s;
        self.max_snapshot_age_s.unwrap_or(default_s).saturating_mul(1_000_000)
    }

    pub(crate) fn history_us(&self, shape: &Shape) -> u64 {
        history_us_for(self.retention_s.unwrap_or(RetentionDefaults::of(shape).retention_s))
    }

    /// Returns the limit on the SSTables of each shard. The data directory must exist.
    pub(crate) fn data_limit_bytes(&self, shape: &Shape) -> u64 {
        self.log.data_limit_bytes.unwrap_or_else(|| {
            if shape.first_version <= ClusterVersion::RECORDED_VERSIONS {
                return 64 << 30;
            }
            data_limit_of_disk(&self.data_dir) / u64::from(self.shards)
        })
    }

    pub(crate) fn history_limit_bytes(&self, shape: &Shape) -> u64 {
        self.log.history_limit_bytes.unwrap_or(match self.retention_s {
            // A default does not shorten a retention that the operator has set.
            Some(_) => u64::MAX,
            None => (self.data_limit_bytes(shape) / 8).min(1 << 30),
        })
    }

    /// Returns the configured shape. Omitted keys have the `recorded` values, or without those the
    /// defaults of a new cluster. The shards of a node that has joined are no part of it.
    pub fn shape(&self, recorded: Option<&Shape>) -> Shape {
        let mut new = NEW_CLUSTER;
        if self.mode == Some(ModeConfig::Mixed) && self.split_keys.is_none() {
            // One range can't have both modes.
            new.ranges_per_mode = OLDEST_PROGRAM.ranges_per_mode;
        }
        let mut shape = self.shape_with(recorded.map_or(
            new,
            |&Shape { ref bootstrap, ref split_keys, replicas, first_version }| {
                let Bootstrap { ranges_per_mode, only, .. } = *bootstrap;
                ShapeDefaults { split_keys, ranges_per_mode, only, replicas, first_version }
            },
        ));
        if let Some(recorded) = recorded.filter(|_| self.own().joined) {
            shape.bootstrap.shards = recorded.bootstrap.shards;
        }
        shape
    }

    /// Returns the shape that a program of version 19 derives from this configuration.
    pub(crate) fn shape_of_oldest_program(&self) -> Shape {
        self.shape_with(OLDEST_PROGRAM)
    }

    fn shape_with(&self, defaults: ShapeDefaults<'_>) -> Shape {
        let first = self.nodes.iter().filter(|node| !node.joined);
        let bootstrap = Bootstrap {
            nodes: first.map(|node| node.node).collect(),
            shards: self.shards,
            ranges_per_mode: self.ranges_per_mode.unwrap_or(defaults.ranges_per_mode),
            only: match self.mode {
                Some(ModeConfig::Raft) => Some(Mode::Raft),
                Some(ModeConfig::Chain) => Some(Mode::Chain),
                Some(ModeConfig::Mixed) => None,
                None => defaults.only,
            },
        };
        let split_keys = match &self.split_keys {
            Some(keys) => keys.iter().cloned().map(String::into_bytes).collect(),
            None => defaults.split_keys.to_vec(),
        };
        let replicas = self.replicas.and_then(|it| it.try_into().ok()).or(defaults.replicas);
        Shape { bootstrap, split_keys, replicas, first_version: defaults.first_version }
    }

    /// Returns the memory for the rows of one shard, in bytes.
    pub(crate) fn shard_memory_bytes(&self) -> u64 {
        let limit_bytes = self.memory_limit_bytes.unwrap_or_else(default_row_memory_bytes);
        limit_bytes / u64::from(self.shards)
    }

    /// Returns the options of a shard's log.
    pub fn log_options(&self, shard: ShardId) -> LogOptions {
        LogOptions {
            cluster_id: self.cluster_id,
            node: self.node.0,
            shard: shard.0,
            segment_bytes: self.log.segment_bytes,
            limit_bytes: self.log.limit_bytes,
            ahead_bytes: LOG_AHEAD_BYTES,
            waits_for_ahead: true,
            backend: self.log.backend.into(),
        }
    }

    /// Returns the advertised client addresses of all nodes, if they have this node's shards.
    pub fn client_addresses(&self) -> Vec<NodeAddress> {
        self.client_addresses_with(self.shards)
    }

    /// Returns those addresses if the other nodes have `other_shards` shards each.
    pub(crate) fn client_addresses_with(&self, other_shards: u16) -> Vec<NodeAddress> {
        let shards = |node| if node == self.node { self.shards } else { other_shards };
        self.nodes
            .iter()
            .map(|it| it.location().client_addresses(it.node, shards(it.node)))
            .collect()
    }

    pub(crate) fn peer_address(&self, at: PeerAddress) -> Option<Endpoint> {
        let node = self.nodes.iter().find(|node| node.node == at.node)?;
        Some(node.location().peer_address(at.shard))
    }

    /// Returns where this node listens.
    pub(crate) fn listen_location(&self) -> NodeLocation {
        let (listen, own) = (&self.listen, self.own());
        NodeLocation {
            host: listen.host.as_ref().unwrap_or(&own.host).clone(),
            client_port: listen.client_port.unwrap_or(own.client_port),
            peer_port: listen.peer_port.unwrap_or(own.peer_port),
            size: None,
        }
    }
}
