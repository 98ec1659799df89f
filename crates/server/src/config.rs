//! The configuration file of a node.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use palisade_control::{Bootstrap, MAX_RANGES, NodeAddress, Shape};
use palisade_shard::{Compression, LOG_AHEAD_BYTES, MEMORY_RETENTION_US};
use palisade_wal::{Backend, LogOptions};
use palisade_wire::{ClusterVersion, MAX_SNAPSHOT_AGE_US, Mode, NodeId, PeerAddress, ShardId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{clock_config::ClockConfig, memory::available_bytes, reactor::ExecutorConfig};

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Id of the cluster. The same on all of its nodes, and unique among clusters.
    pub cluster_id: u64,
    /// Number of this node in `nodes`.
    pub node: NodeId,
    /// Directory of the node's data.
    pub data_dir: PathBuf,
    /// Number of shards of each node, from 1 to 256. Each runs on its own executor thread. Fixed at
    /// the first start.
    pub shards: u16,
    /// Half the number of ranges: in mode `mixed`, the number of ranges of each mode. Fixed at the
    /// first start. `None` means the cluster's recorded value, and 6 for a new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranges_per_mode: Option<u16>,
    /// Replication mode of the ranges. Fixed at the first start. `None` means the cluster's
    /// recorded value, and `mixed` for a new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeConfig>,
    /// Network round trip between the two most distant nodes, in milliseconds, at most 500. 0
    /// within one data center. Larger values delay failure detection, and so failovers.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub peer_round_trip_ms: u16,
    /// How long a node may be unavailable before its replicas are rebuilt on others, in seconds.
    /// Replicas that have been uneven over the nodes for as long move, too. 0 for never.
    #[serde(default = "default_rebuild_after_s")]
    pub rebuild_after_s: u64,
    /// How long a snapshot stays readable, in seconds. A backup must read all data within this
    /// time. Replaced versions that a snapshot reads stay in memory.
    #[serde(default = "default_max_snapshot_age_s")]
    pub max_snapshot_age_s: u64,
    /// How long replaced versions can be read and watched, in seconds. Beyond the default of 1,
    /// they are kept in tables, which takes up to four times the bytes written in that time. It may
    /// change at any start, and should be the same on all nodes.
    #[serde(default = "default_retention_s")]
    pub retention_s: u64,
    /// Time within which all data on disk is read and compared with its checksums, in seconds. 0
    /// for never.
    #[serde(default = "default_scrub_s")]
    pub scrub_s: u64,
    /// What runs the tasks of each shard. It may change at any start.
    #[serde(default)]
    pub executor: ExecutorConfig,
    /// Memory for the rows of all shards, in bytes. By default, half of what the machine has, or of
    /// the limit of the container or service. Rows beyond it are read from disk. Those that have
    /// changed since the last checkpoint stay in memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit_bytes: Option<u64>,
    /// Settings of the log of each shard.
    #[serde(default)]
    pub log: LogConfig,
    /// Settings of the clock.
    #[serde(default)]
    pub clock: ClockConfig,
    /// File with the secret of the cluster, from `palisade key create`. Needed unless all nodes are
    /// on loopback addresses. With a second secret on another line, the keys of both are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<PathBuf>,
    /// File with the key that encrypts the data directory, from `palisade key create --encryption`.
    /// It must be set at the first start. The key on the first line replaces one on another line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key_file: Option<PathBuf>,
    /// Serve without a secret beyond loopback addresses: anyone who reaches a port may read, write
    /// and change the cluster. For networks in which that is wanted.
    #[serde(default, skip_serializing_if = "is_false")]
    pub allow_unauthenticated: bool,
    /// Address of the HTTP endpoint with the web page, `/metrics`, `/healthz` and `/readyz`. `None`
    /// for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_address: Option<SocketAddr>,
    /// A fault to plant, in tests of the checks.
    #[cfg(feature = "planted-faults")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planted_fault: Option<crate::FaultConfig>,
    /// All nodes of the cluster, in the same order on each node.
    pub nodes: Vec<NodeConfig>,
}

/// Number and addresses of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// Number of the node.
    pub node: NodeId,
    /// IP address of the node.
    pub host: IpAddr,
    /// Clients of shard `s` connect to this port plus `s`.
    pub client_port: u16,
    /// Peers of shard `s` connect to this port plus `s`.
    pub peer_port: u16,
    /// True if the node was added to the running cluster, by `palisade node add`. Its own
    /// configuration must list it. Those of the others may, at their next start.
    #[serde(default, skip_serializing_if = "is_false")]
    pub joined: bool,
}

/// The replication modes of a new cluster's ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ModeConfig {
    /// All ranges use Raft.
    Raft,
    /// All ranges use chains.
    Chain,
    /// Half of the ranges use Raft, half use chains.
    #[default]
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
    /// takes what it can.
    pub data_limit_bytes: u64,
    /// A range writes a checkpoint to the log once its entries since the last checkpoint take this
    /// many bytes, and at least as many as the last checkpoint took. Older entries then leave
    /// memory. With a larger value, that memory is no longer in the CPU caches when it is reused.
    pub checkpoint_bytes: u64,
    /// How appended bytes reach the disk. It may change at any start.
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
            data_limit_bytes: 64 << 30,
            checkpoint_bytes: 8 << 20,
            backend: LogBackend::default(),
            compression: Compression::default(),
            slow_after_syncs: None,
        }
    }
}

/// How appended bytes reach the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogBackend {
    /// The log is mapped from the page cache, which is synced.
    #[default]
    Mapped,
    /// Pages are written past the page cache.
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

/// Why a configuration cannot be used. Not retryable: the message names the value to change.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read the config file {path}: {source}", path = path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The kernel's error.
        source: std::io::Error,
    },
    /// The file is not valid TOML, or not a configuration.
    #[error("the config file {path} is not valid: {source}", path = path.display())]
    Syntax {
        /// Path of the file.
        path: PathBuf,
        /// The parser's error, with the position and the expected value.
        source: Box<toml::de::Error>,
    },
    /// The values contradict each other or a limit.
    #[error("the config is not usable: {0}")]
    Invalid(String),
}

/// The values of the keys of the shape that a configuration omits.
#[derive(Clone, Copy)]
struct ShapeDefaults {
    ranges_per_mode: u16,
    only: Option<Mode>,
    first_version: ClusterVersion,
}

/// The defaults of a cluster that this build creates.
const NEW_CLUSTER: ShapeDefaults =
    ShapeDefaults { ranges_per_mode: 6, only: None, first_version: ClusterVersion::NEWEST };

/// The defaults of programs of version 19, which can't send their shape. They never change.
const OLDEST_PROGRAM: ShapeDefaults =
    ShapeDefaults { ranges_per_mode: 6, only: None, first_version: ClusterVersion::OLDEST };

/// Returns a time in microseconds.
fn never_if_zero(seconds: u64) -> u64 {
    if seconds == 0 { u64::MAX } else { seconds.saturating_mul(1_000_000) }
}

fn default_max_snapshot_age_s() -> u64 {
    MAX_SNAPSHOT_AGE_US / 1_000_000
}

fn default_retention_s() -> u64 {
    MEMORY_RETENTION_US / 1_000_000
}

fn default_scrub_s() -> u64 {
    14 * 24 * 60 * 60
}

fn default_rebuild_after_s() -> u64 {
    300
}

fn is_zero(value: &u16) -> bool {
    *value == 0
}

fn is_false(value: &bool) -> bool {
    !value
}

/// Limit on `peer_round_trip_ms`.
const MAX_ROUND_TRIP_MS: u16 = 500;

/// Limit on the shards of a node.
const MAX_SHARDS: u16 = 256;

impl Config {
    /// Reads and checks a configuration file.
    ///
    /// # Errors
    ///
    /// [`ConfigError`]. Not retryable.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        let config: Self = toml::from_str(&text).map_err(|source| ConfigError::Syntax {
            path: path.to_owned(),
            source: Box::new(source),
        })?;
        config.check().map_err(ConfigError::Invalid)?;
        Ok(config)
    }

    /// Checks the values against each other and their limits.
    ///
    /// # Errors
    ///
    /// A message that names the value to change.
    pub fn check(&self) -> Result<(), String> {
        if self.nodes.iter().filter(|node| node.node == self.node).count() != 1 {
            return Err(format!("nodes must list node {} exactly once", self.node.0));
        }
        let mut numbers: Vec<_> = self.nodes.iter().map(|node| node.node).collect();
        numbers.sort();
        numbers.dedup();
        if numbers.len() != self.nodes.len() {
            return Err("nodes must have different numbers".to_owned());
        }
        if self.nodes.iter().all(|node| node.joined) {
            return Err("nodes must list those with which the cluster was created, which are not \
                        `joined`"
                .to_owned());
        }
        if !(1..=MAX_SHARDS).contains(&self.shards) {
            return Err(format!("shards must be between 1 and {MAX_SHARDS}"));
        }
        if self.ranges_per_mode.is_some_and(|n| n == 0 || usize::from(n) > MAX_RANGES / 2) {
            return Err(format!("ranges_per_mode must be between 1 and {}", MAX_RANGES / 2));
        }
        for node in &self.nodes {
            for (name, port) in [("client_port", node.client_port), ("peer_port", node.peer_port)] {
                if port == 0 || port.checked_add(self.shards - 1).is_none() {
                    return Err(format!(
                        "node {}: {name} {port} leaves no ports for {} shards",
                        node.node.0, self.shards
                    ));
                }
            }
        }
        if self.peer_round_trip_ms > MAX_ROUND_TRIP_MS {
            return Err(format!("peer_round_trip_ms must not be above {MAX_ROUND_TRIP_MS}"));
        }
        let exposed = self.nodes.iter().find(|node| !node.host.is_loopback());
        if let (Some(node), None, false) = (exposed, &self.secret_file, self.allow_unauthenticated)
        {
            return Err(format!(
                "{} is not a loopback address, so secret_file is needed: make one with `palisade key \
                 create FILE` and copy it to all nodes, or set allow_unauthenticated = true",
                node.host
            ));
        }
        self.clock.check(self.peer_round_trip_ms)?;
        self.log_options(ShardId(0)).check()
    }

    /// Returns this node's entry in `nodes`.
    pub(crate) fn own(&self) -> &NodeConfig {
        self.nodes.iter().find(|node| node.node == self.node).expect("checked when it was read")
    }

    pub(crate) fn rebuild_after_us(&self) -> u64 {
        never_if_zero(self.rebuild_after_s)
    }

    pub(crate) fn scrub_us(&self) -> u64 {
        never_if_zero(self.scrub_s)
    }

    /// Returns the configured shape. Omitted keys have the `recorded` values, or without those the
    /// defaults of a new cluster.
    pub fn shape(&self, recorded: Option<&Shape>) -> Shape {
        self.shape_with(recorded.map_or(NEW_CLUSTER, |Shape { bootstrap, first_version }| {
            let Bootstrap { ranges_per_mode, only, .. } = *bootstrap;
            ShapeDefaults { ranges_per_mode, only, first_version: *first_version }
        }))
    }

    /// Returns the shape that a program of version 19 derives from this configuration.
    pub(crate) fn shape_of_oldest_program(&self) -> Shape {
        self.shape_with(OLDEST_PROGRAM)
    }

    fn shape_with(&self, defaults: ShapeDefaults) -> Shape {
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
        Shape { bootstrap, first_version: defaults.first_version }
    }

    /// Returns the memory for the rows of one shard, in bytes.
    pub(crate) fn shard_memory_bytes(&self) -> u64 {
        let limit_bytes = self.memory_limit_bytes.unwrap_or_else(|| available_bytes() / 2);
        limit_bytes / u64::from(self.shards)
    }

    pub(crate) fn log_options(&self, shard: ShardId) -> LogOptions {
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

    /// Returns the client addresses of every shard of every node.
    pub fn client_addresses(&self) -> Vec<NodeAddress> {
        let addresses = |node: &NodeConfig| {
            let address = |shard| SocketAddr::new(node.host, node.client_port + shard);
            NodeAddress { node: node.node, client: (0..self.shards).map(address).collect() }
        };
        self.nodes.iter().map(addresses).collect()
    }

    pub(crate) fn peer_address(&self, at: PeerAddress) -> Option<SocketAddr> {
        let node = self.nodes.iter().find(|node| node.node == at.node)?;
        Some(SocketAddr::new(node.host, node.peer_port.checked_add(at.shard.0)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
        cluster_id = 1
        node = 0
        data_dir = "/tmp/p"
        shards = 2
        [[nodes]]
        node = 0
        host = "127.0.0.1"
        client_port = 7000
        peer_port = 7100
    "#;

    fn parse(text: &str) -> Result<(), String> {
        toml::from_str::<Config>(text).map_err(|error| error.to_string())?.check()
    }

    #[test]
    fn config_with_required_fields_only_is_valid() {
        parse(GOOD).unwrap();
    }

    #[test]
    fn secret_is_needed_beyond_loopback() {
        let exposed = GOOD.replace("127.0.0.1", "10.0.0.1");
        parse(&exposed.replace("shards = 2", "shards = 2\nallow_unauthenticated = true")).unwrap();
        parse(&exposed.replace("shards = 2", "shards = 2\nsecret_file = \"/s\"")).unwrap();
        parse(&GOOD.replace("127.0.0.1", "::1")).unwrap();
    }

    #[test]
    fn config_error_names_invalid_setting() {
        let table = [
            ("node = 0\n        data_dir", "node = 4\n        data_dir", "node 4 exactly once"),
            ("shards = 2", "shards = 0", "shards must be between"),
            ("shards = 2", "shards = 2\n        shrads = 2", "shrads"),
            #[cfg(not(feature = "planted-faults"))]
            (
                "shards = 2",
                "shards = 2\n        planted_fault = \"stale-reads\"",
                "unknown field `planted_fault`",
            ),
            ("client_port = 7000", "client_port = 65535", "leaves no ports"),
            ("shards = 2", "shards = 2\n        ranges_per_mode = 0", "ranges_per_mode"),
            ("shards = 2", "shards = 2\n        log = { segment_bytes = 100 }", "4 KiB"),
            ("shards = 2", "shards = 2\n        mode = \"paxos\"", "paxos"),
            ("shards = 2", "shards = 2\n        clock = { bound_us = 900000 }", "max_offset_us"),
            ("127.0.0.1", "10.0.0.1", "secret_file"),
        ];
        for (from, to, expected) in table {
            assert!(GOOD.contains(from), "{from}");
            let error = parse(&GOOD.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
