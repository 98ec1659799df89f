//! Clusters of real processes for the whole-system tests.
#![allow(dead_code, reason = "each test program uses a part of this")]

pub(crate) mod job;
pub(crate) mod killed;
pub(crate) mod operations;
pub(crate) mod preload;
pub(crate) mod raw;
pub(crate) mod secure;
pub(crate) mod shell;
pub(crate) mod stopped;
pub(crate) mod terminal;

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, resume_unwind},
    path::PathBuf,
    process::{Command, Output},
    time::{Duration, Instant},
};

use futures_lite::FutureExt;
use palisade_client::{Client, Mode, NodeStatus, RangeId};
use palisade_cluster::{
    Cluster, ClusterOptions, Compression, ExecutorConfig, LogBackend, LogConfig,
};
use palisade_history::{Operation, Transaction};
use palisade_load::{Keys, LoadOptions, Workload};
use palisade_server::NodeConfig;

/// Small logs, so that many clusters fit on one machine.
pub(crate) const LOG: LogConfig = LogConfig {
    segment_bytes: 8 << 20,
    limit_bytes: 1 << 30,
    checkpoint_bytes: 1 << 20,
    data_limit_bytes: Some(1 << 30),
    history_limit_bytes: None,
    backend: LogBackend::Mapped,
    compression: Compression::None,
    slow_after_syncs: None,
};

/// The time after which a call counts as stuck. Only a test that fails waits this long.
pub(crate) const PATIENCE: Duration = Duration::from_mins(5);

pub(crate) const KEYS: u32 = 200;
pub(crate) const BOTH_MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

/// Returns the executor of the nodes: `PALISADE_EXECUTOR`, or the default.
fn executor() -> ExecutorConfig {
    match std::env::var("PALISADE_EXECUTOR").as_deref() {
        Err(_) => ExecutorConfig::Auto,
        Ok("ring") => ExecutorConfig::Ring,
        Ok("glommio") => ExecutorConfig::Glommio,
        Ok("epoll") => ExecutorConfig::Epoll,
        Ok(other) => panic!("PALISADE_EXECUTOR is ring, glommio or epoll, not {other}"),
    }
}

/// Returns the backend of the nodes' logs: `PALISADE_LOG_BACKEND`, or the default.
fn backend() -> LogBackend {
    match std::env::var("PALISADE_LOG_BACKEND").as_deref() {
        Err(_) | Ok("mapped") => LogBackend::Mapped,
        Ok("direct") => LogBackend::Direct,
        Ok(other) => panic!("PALISADE_LOG_BACKEND is mapped or direct, not {other}"),
    }
}

/// Returns the number in an environment variable, or the default if it is not set.
pub(crate) fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect("it is a number"))
}

pub(crate) fn options() -> ClusterOptions {
    ClusterOptions {
        executor: executor(),
        log: LogConfig { backend: backend(), ..LOG },
        shards: 2,
        ranges_per_mode: 3,
        start_timeout: PATIENCE,
        ..ClusterOptions::new(PathBuf::from(env!("CARGO_BIN_EXE_palisade")))
    }
}

pub(crate) fn options_with(backend: LogBackend) -> ClusterOptions {
    ClusterOptions { log: LogConfig { backend, ..LOG }, ..options() }
}

/// Starts a cluster with a fault planted in every node. Returns the cluster and a client of it.
#[cfg(feature = "planted-faults")]
pub(crate) async fn start_with_fault(fault: palisade_cluster::FaultConfig) -> (Cluster, Client) {
    let mut cluster = Cluster::start(options()).unwrap();
    cluster.wait_until_serving().await.unwrap();
    for node in 0..3 {
        cluster.stop(node).unwrap();
        cluster.set_fault(node, Some(fault));
        cluster.start_node(node).unwrap();
    }
    let client = cluster.wait_until_serving().await.unwrap();
    (cluster, client)
}

pub(crate) fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test)
}

/// Repeats an attempt until it succeeds. After [`PATIENCE`], panics with its last error.
pub(crate) async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match attempt().await {
            Ok(result) => return result,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        pause(Duration::from_millis(50)).await;
    }
}

/// Runs a test that a failover may fail, such as one that holds locks, on three nodes. If it fails
/// and a term has changed, it runs again on one node, whose leaders stay.
#[expect(clippy::print_stderr, reason = "it explains the first panic in the output")]
pub(crate) async fn without_failovers(
    options: ClusterOptions,
    test: impl AsyncFn(&Cluster, Client),
) {
    let mut cluster = Cluster::start(options.clone()).unwrap();
    let client = cluster.wait_until_serving().await.unwrap();
    let before = terms(&client).await;
    let attempt = AssertUnwindSafe(test(&cluster, client.clone()));
    let Err(failure) = attempt.catch_unwind().await else { return };
    cluster.wait_until_serving().await.unwrap();
    if terms(&client).await == before {
        resume_unwind(failure);
    }
    eprintln!("a range has failed over, so the test runs again on one node");
    cluster = Cluster::start(ClusterOptions { nodes: 1, ..options }).unwrap();
    let client = cluster.wait_until_serving().await.unwrap();
    test(&cluster, client).await;
}

/// Waits until a client sees all replicas of three nodes serve.
pub(crate) async fn wait_until_all_serve(client: &Client) {
    eventually(async || {
        let nodes = client.status().await.unwrap();
        let mut replicas =
            nodes.iter().flat_map(|node| &node.shards).flat_map(|shard| &shard.ranges);
        let all_serve = nodes.len() == 3 && replicas.all(|replica| replica.ready);
        if all_serve { Ok(()) } else { Err(format!("{nodes:?}")) }
    })
    .await;
}

/// Returns the status of all nodes. A single call leaves out one that a busy machine has stalled.
pub(crate) async fn status_of_all(client: &Client) -> Vec<NodeStatus> {
    eventually(async || {
        let status = client.cluster_status().await.unwrap();
        match status.unreachable_nodes().next() {
            Some(node) => Err(format!("{node} does not answer")),
            None => Ok(status.nodes().to_vec()),
        }
    })
    .await
}

/// Returns the highest term or epoch of each range. It rises with each election and repair.
pub(crate) async fn terms(client: &Client) -> BTreeMap<RangeId, u64> {
    let mut terms = BTreeMap::new();
    for shard in status_of_all(client).await.iter().flat_map(|node| &node.shards) {
        for replica in &shard.ranges {
            let known = terms.entry(replica.range).or_default();
            *known = replica.term.max(*known);
        }
    }
    terms
}

pub(crate) async fn keys(client: &Client, mode: Mode) -> Keys {
    Keys::new(&client.topology().await.unwrap(), Some(mode), KEYS).unwrap()
}

pub(crate) fn load(workload: Workload, duration: Duration) -> LoadOptions {
    LoadOptions {
        workload,
        clients: 16,
        rate: None,
        timeout: None,
        value_bytes: 256,
        warm_up: Duration::from_millis(100),
        duration,
        seed: 7,
        record: true,
    }
}

/// Writes every key, then runs a load while `disturb` acts on the cluster. Returns the history of
/// all operations.
pub(crate) async fn load_while<F: Future<Output = ()>>(
    client: &Client,
    mode: Mode,
    options: LoadOptions,
    start: Instant,
    disturb: F,
) -> Vec<Operation> {
    let keys = keys(client, mode).await;
    let history = palisade_load::preload(client, &keys, options.value_bytes, start).await.unwrap();
    let load = palisade_load::run(client, &keys, options, start, history, async |_| {});
    let (measured, ()) = tokio::join!(load, disturb);
    assert!(measured.ops > 0, "the load did nothing");
    measured.history
}

/// Runs transactions on the lists of one mode, or of both, while `disturb` acts on the cluster.
/// Returns them all.
pub(crate) async fn append_while<F: Future<Output = ()>>(
    client: &Client,
    mode: Option<Mode>,
    seed: u64,
    duration: Duration,
    disturb: F,
) -> Vec<Transaction> {
    let keys = Keys::new(&client.topology().await.unwrap(), mode, 1).unwrap();
    let options = LoadOptions { seed, ..load(Workload::Append, duration) };
    let load = palisade_load::run(client, &keys, options, Instant::now(), Vec::new(), async |_| {});
    let (measured, ()) = tokio::join!(load, disturb);
    measured.transactions
}

/// Repeats `check_history` until more than 100 transactions took effect: fewer prove little, and a
/// busy machine needs several histories for them. `check_history` returns the count of one.
pub(crate) async fn until_enough_transactions(mut check_history: impl AsyncFnMut() -> usize) {
    let mut count = 0;
    eventually(async || {
        count += check_history().await;
        if count > 100 { Ok(()) } else { Err(format!("only {count} transactions took effect")) }
    })
    .await;
}

/// Reads every key once more, and appends the reads to the history.
pub(crate) async fn read_all(
    client: &Client,
    mode: Mode,
    start: Instant,
    history: &mut Vec<Operation>,
) {
    let keys = keys(client, mode).await;
    palisade_load::read_back(client, &keys, start, history).await.unwrap();
}

/// Returns the end of each node's standard error.
pub(crate) fn last_words(cluster: &Cluster) -> String {
    (0..cluster.nodes())
        .map(|node| format!("node {node}: {}\n", cluster.last_words(node)))
        .collect()
}

/// Runs a command of the program against a cluster.
pub(crate) async fn palisade(cluster: &Cluster, arguments: &[&str]) -> Output {
    let addresses: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    command.args(arguments).arg("--connect").arg(addresses.join(","));
    if cluster.has_tls() {
        command.env("PALISADE_CA_FILE", cluster.certificates().ca_file());
    }
    tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
}

/// Repeats a command until its output fulfils a condition.
pub(crate) async fn repeat_until(
    command: impl AsyncFn() -> Output,
    holds: impl Fn(&Output) -> bool,
) -> Output {
    eventually(async || {
        let output = command().await;
        if holds(&output) { Ok(output) } else { Err(text(&output)) }
    })
    .await
}

/// Returns what `palisade status` prints with a flag, once it finds the cluster healthy.
pub(crate) async fn healthy_status(cluster: &Cluster, flag: &str) -> String {
    let status = async || palisade(cluster, &["status", flag]).await;
    String::from_utf8(repeat_until(status, |done| done.status.success()).await.stdout).unwrap()
}

/// Runs `palisade node add` for a node that was started.
pub(crate) async fn add(cluster: &Cluster, new: &NodeConfig) -> Output {
    let NodeConfig { node, client_port, peer_port, .. } = new;
    let [node, client_port, peer_port] =
        &[node.0, *client_port, *peer_port].map(|number| number.to_string());
    let ports = ["--client-port", client_port, "--peer-port", peer_port];
    palisade(cluster, &[&["node", "add", node, "--host", "127.0.0.1"][..], &ports].concat()).await
}

/// Returns a command that runs the calling test alone, in another process.
pub(crate) fn this_test() -> Command {
    let thread = std::thread::current();
    // A wrong name would select no test, and the command would succeed.
    let name = thread.name().filter(|name| name.contains("::")).expect("the thread of a test");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", name, "--nocapture"]);
    command
}

/// Returns what a command has printed.
pub(crate) fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

pub(crate) async fn pause(duration: Duration) {
    tokio::time::sleep(duration).await;
}

pub(crate) fn kill_all(cluster: &mut Cluster, nodes: u16) {
    for node in 0..nodes {
        cluster.kill(node).unwrap();
    }
}

pub(crate) fn start_all(cluster: &mut Cluster, nodes: u16) {
    for node in 0..nodes {
        cluster.start_node(node).unwrap();
    }
}
