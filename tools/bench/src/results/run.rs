//! The record of one run.

use palisade_clock::BoundSource;
use palisade_load::{CoreWorkload, Measured, Tuning};
use serde::{Deserialize, Serialize};

use super::{
    figures::{Bucket, Check, Kill, KindFigures, Large, Latency, Split, Switch, TpccFigures},
    phase::Phase,
};
use crate::clock::ClockSeen;

/// One load on one mode: its parameters, its figures, and the check of its history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    /// Name of the run, e.g. `closed loop 1`.
    pub name: String,
    /// The database: `Palisade`, or the name of another.
    #[serde(default = "palisade")]
    pub system: String,
    /// The kind of load.
    pub phase: Phase,
    /// Replication mode of the ranges under load: `raft`, `chain`, or `mixed` for all ranges, and
    /// for ranges that change it.
    /// `raft 2PC` if transactions commit by classic two-phase commit, and `chain CRAQ` if all
    /// members serve the gets. `embedded` without a cluster, and empty for another database.
    pub mode: String,
    /// Name of the workload.
    pub workload: String,
    /// Departures from the definition of the workload.
    #[serde(default)]
    pub tuning: Tuning,
    /// The definition of the workload `ycsb`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ycsb: Option<CoreWorkload>,
    /// Servers in the cluster, a count.
    pub nodes: u32,
    /// Replicas of each range under load, a count; 0 if not recorded.
    #[serde(default)]
    pub replicas: u8,
    /// Shards per server, a count.
    pub shards: u32,
    /// True if the clients used TLS. In a cluster that was started for the run, the nodes did too.
    #[serde(default)]
    pub tls: bool,
    /// Concurrent clients, a count.
    pub clients: u32,
    /// Threads that ran the clients, a count; 0 if not recorded.
    #[serde(default)]
    pub threads: u32,
    /// Other machines that ran a share of the clients, a count.
    #[serde(default)]
    pub agents: u32,
    /// Watches beside the load, a count.
    #[serde(default)]
    pub watches: u32,
    /// Operations per second due; `None` in a closed loop.
    pub rate: Option<u64>,
    /// Size of a written value, in bytes.
    pub value_bytes: usize,
    /// Size of a key, in bytes; 0 if not recorded.
    #[serde(default)]
    pub key_bytes: usize,
    /// Distinct keys, a count.
    pub keys: u32,
    /// Ranges for the keys before the load, a count.
    #[serde(default)]
    pub ranges_at_start: usize,
    /// Ranges for the keys after the load, a count.
    #[serde(default)]
    pub ranges_at_end: usize,
    /// Length of the warm-up, in seconds; 0 if not recorded.
    #[serde(default)]
    pub warm_up_s: f64,
    /// Length of the measured part, in seconds.
    pub seconds: f64,
    /// Operations that succeeded, a count.
    pub ops: u64,
    /// Operations that succeeded, per second.
    pub ops_per_s: f64,
    /// Operations that failed or whose outcome is unknown, a count.
    pub errors: u64,
    /// The kind and the cause of the first error.
    pub first_error: Option<String>,
    /// Operations that were due but not sent when measuring ended, a count; 0 in a closed loop.
    #[serde(default)]
    pub unsent: u64,
    /// Operations that were sent but not answered when measuring ended, a count; a closed loop has
    /// one per client.
    #[serde(default)]
    pub unanswered: u64,
    /// Transactions aborted by a conflict, a count.
    pub aborts: u64,
    /// Requests sent again, a count.
    pub retries: u64,
    /// Latency of all operations, in microseconds.
    pub latency_us: Latency,
    /// The figures of each kind of operation.
    #[serde(default)]
    pub kinds: Vec<KindFigures>,
    /// The events of the watches, each timed from the call of its put.
    pub deliveries: Option<KindFigures>,
    /// Latency of puts alone, in microseconds.
    pub put_latency_us: Latency,
    /// The part of the commit wait of puts that remained after replication, in microseconds.
    pub commit_wait_us: Latency,
    /// The clocks of the nodes; `None` if no node has reported its own.
    pub clock: Option<ClockSeen>,
    /// Latency of gets alone, in microseconds; `None` if no get succeeded.
    pub get_latency_us: Option<Latency>,
    /// Longest time without a successful put on any one range, in milliseconds; 0 if no put
    /// succeeded.
    pub unavailable_ms: f64,
    /// The kill of a node, if there was one.
    pub killed: Option<Kill>,
    /// The split that was requested under load, if there was one.
    pub split: Option<Split>,
    /// The changes of the mode under load.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub switches: Vec<Switch>,
    /// In a run with a slow disk, its slow syncs before the measured part, a count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_syncs_at_start: Option<u64>,
    /// In a run with a lost node or a slow disk, the ranges under load that this node led or headed
    /// when measuring began, a count. `None` if the node did not report its status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranges_led_by_faulty_node: Option<usize>,
    /// The transactions of the workload `large`. All other figures count only its puts as
    /// operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub large: Option<Large>,
    /// The result of the workload `tpcc`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tpcc: Option<TpccFigures>,
    /// Processor time (user and system) of all servers per operation, in microseconds; `None` if
    /// the servers were not started for the run.
    pub server_cpu_us_per_op: Option<f64>,
    /// Processor time (user and system) of the busiest server, divided by the operations of all, in
    /// microseconds; `None` if the servers were not started for the run. It limits a cluster whose
    /// servers have a machine each.
    #[serde(default)]
    pub busiest_server_cpu_us_per_op: Option<f64>,
    /// Processor time (user and system) of the clients per operation, in microseconds. It includes
    /// an embedded database.
    pub client_cpu_us_per_op: f64,
    /// Bytes that the busiest node sent to others, divided by the operations of all; `None` unless
    /// a proxy counted them.
    pub busiest_node_sent_bytes_per_op: Option<f64>,
    /// Log syncs by all servers together in the measured part, a count.
    pub log_syncs: u64,
    /// Their mean duration, in microseconds.
    #[serde(default)]
    pub sync_us: f64,
    /// Bytes written to the logs by all servers together in the measured part.
    pub log_bytes: u64,
    /// Entries written to the logs by all servers together in the measured part, a count.
    #[serde(default)]
    pub log_entries: u64,
    /// Entries written for each sync, on average. A batch counts once for each commit.
    #[serde(default)]
    pub entries_per_sync: f64,
    /// Messages between the servers in the measured part, without heartbeats, a count.
    #[serde(default)]
    pub messages: u64,
    /// How often the executors of all servers together have entered the kernel in the measured
    /// part, a count; 0 if they do not count it.
    #[serde(default)]
    pub kernel_entries: u64,
    /// The executor of the servers, and why they use it.
    #[serde(default)]
    pub executor: String,
    /// The result of the check of the recorded history.
    pub check: Check,
    /// The figures over time, in buckets of 100 ms.
    pub series: Vec<Bucket>,
    /// File name of the recorded history, if it was written.
    pub history: Option<String>,
}

impl Run {
    /// The mode of a run without a cluster.
    pub(crate) const EMBEDDED: &str = "embedded";

    /// Returns true if Palisade ran in the process of its clients.
    pub fn is_embedded(&self) -> bool {
        self.mode == Self::EMBEDDED
    }

    /// Returns the names and values of the parameters, except for the amount of load. The names are
    /// the same for all runs, and a value is empty if it is unknown or does not apply.
    pub(crate) fn parameters(&self) -> Vec<(&'static str, String)> {
        let known = |count: usize| if count == 0 { String::new() } else { count.to_string() };
        let tpcc = |value: fn(TpccFigures) -> String| self.tpcc.map(value).unwrap_or_default();
        // The name of the executor precedes the reason for it.
        let executor = self.executor.split(',').next().unwrap_or_default();
        let fixed_clock = self.clock.filter(|clock| clock.source == BoundSource::Config);
        let fixed_bound = fixed_clock.map(|clock| format!("{} µs", clock.mean_bound_us));
        vec![
            ("mode", self.mode.clone()),
            ("nodes", self.nodes.to_string()),
            ("shards", self.shards.to_string()),
            ("TLS", if self.tls { "yes" } else { "no" }.to_owned()),
            ("executor", executor.to_owned()),
            ("fixed clock bound", fixed_bound.unwrap_or_default()),
            ("ranges", known(self.ranges_at_start)),
            ("keys", known(self.keys as usize)),
            ("key bytes", known(self.key_bytes)),
            ("value bytes", known(self.value_bytes)),
            ("warehouses", tpcc(|tpcc| tpcc.warehouses.to_string())),
            ("think times", tpcc(|tpcc| tpcc.think_times.to_string())),
            ("operations", self.tuning.to_string()),
            ("YCSB", self.ycsb.map(|it| serde_json::json!(it).to_string()).unwrap_or_default()),
            ("agents", self.agents.to_string()),
            ("watches", self.watches.to_string()),
            ("threads", known(self.threads as usize)),
            ("lost node", self.killed.map_or("none".to_owned(), |lost| lost.node.to_string())),
        ]
    }
}

fn palisade() -> String {
    "Palisade".to_owned()
}

impl From<&Measured> for Run {
    /// Returns a run that has only the figures of its clients.
    fn from(measured: &Measured) -> Self {
        Self {
            system: palisade(),
            seconds: measured.seconds,
            ops: measured.ops,
            ops_per_s: measured.ops as f64 / measured.seconds,
            errors: measured.errors,
            unsent: measured.backlog.unsent,
            unanswered: measured.backlog.unanswered,
            aborts: measured.aborts,
            latency_us: measured.latency_us.into(),
            put_latency_us: measured.put_latency_us.into(),
            commit_wait_us: measured.commit_wait_us.into(),
            get_latency_us: measured.get_latency_us.map(Latency::from),
            unavailable_ms: measured.longest_gap.map_or(0.0, |gap| gap.as_secs_f64() * 1_000.0),
            first_error: measured.first_error.clone(),
            kinds: measured.kinds.iter().map(KindFigures::from).collect(),
            deliveries: measured.watches.as_ref().map(KindFigures::from),
            check: measured.audit.as_ref().map_or_else(Check::default, |audit| {
                Check::new("total of balances", audit.violation.clone())
            }),
            series: measured.series.iter().map(Bucket::from).collect(),
            ..Self::default()
        }
    }
}
