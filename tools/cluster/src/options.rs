//! The parameters of a cluster.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use palisade_server::{ClockConfig, ExecutorConfig, LogConfig, ModeConfig, TlsMode};
use palisade_wire::ClusterSecret;

/// The parameters of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The program to run as `PROGRAM start --config FILE --stop-with-parent`.
    pub program: PathBuf,
    /// Number of nodes.
    pub nodes: u16,
    /// Number of shards of each node.
    pub shards: u16,
    /// How the ranges are replicated.
    pub mode: ModeConfig,
    /// Number of ranges in each mode, unless there are `split_keys`.
    pub ranges_per_mode: u16,
    /// The keys between the first ranges. With `Some`, ranges split by themselves.
    pub split_keys: Option<Vec<String>>,
    /// How long a node may be down before its replicas are rebuilt on others, in seconds.
    pub rebuild_after_s: u64,
    /// Time within which the nodes read all data on disk, to find damage, in seconds. 0 for never.
    pub scrub_s: u64,
    /// How long replaced versions can be read, in seconds. `None` for the default.
    pub retention_s: Option<u64>,
    /// Parent of the data directories; the system's temporary directory if `None`. The data
    /// directories are removed when the cluster is dropped.
    pub data_dir: Option<PathBuf>,
    /// What runs the tasks of each shard.
    pub executor: ExecutorConfig,
    /// Settings of the log of each shard.
    pub log: LogConfig,
    /// A node whose disk becomes slow, and after how many syncs.
    pub slow_disk: Option<(u16, u64)>,
    /// Settings of the clocks.
    pub clock: ClockConfig,
    /// IP addresses of the nodes; the loopback address for nodes that have none here.
    pub hosts: Vec<IpAddr>,
    /// The secret of the cluster. Clients then have the key of an administrator.
    pub secret: Option<ClusterSecret>,
    /// Whether the nodes use TLS. They then have a random secret, unless `secret` is set.
    pub tls: Option<TlsMode>,
    /// The file with the key that encrypts the data directories.
    pub encryption_key_file: Option<PathBuf>,
    /// True if the nodes reach each other through proxies: see [`crate::Cluster::network`]. No node
    /// can be added then.
    pub shaped_links: bool,
    /// True if the clocks of the nodes can fail: see [`crate::Cluster::machine`].
    pub faulty_clocks: bool,
    /// True if their disks can fail as well. The nodes then use the executor epoll, whose syncs
    /// pass through the C library.
    pub faulty_disks: bool,
    /// The round trip between nodes that they are configured to expect, in milliseconds.
    pub peer_round_trip_ms: u16,
    /// How long [`crate::Cluster::wait_until_serving`] waits. The default is a minute.
    pub start_timeout: Duration,
}

impl ClusterOptions {
    /// Returns options for three nodes with one shard each, and six ranges in each mode.
    pub fn new(program: PathBuf) -> Self {
        Self {
            program,
            nodes: 3,
            shards: 1,
            mode: ModeConfig::Mixed,
            ranges_per_mode: 6,
            split_keys: None,
            rebuild_after_s: 300,
            scrub_s: 0,
            retention_s: None,
            data_dir: None,
            executor: ExecutorConfig::default(),
            log: LogConfig::default(),
            slow_disk: None,
            clock: ClockConfig::default(),
            hosts: Vec::new(),
            secret: None,
            tls: None,
            encryption_key_file: None,
            shaped_links: false,
            faulty_clocks: false,
            faulty_disks: false,
            peer_round_trip_ms: 0,
            start_timeout: Duration::from_mins(1),
        }
    }
}
