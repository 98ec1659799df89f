//! A cluster of the released program is upgraded while it serves.
//!
//! `PALISADE_RELEASE` names the program of a release from `0dc50e9` on, which `.ci/nightly` builds
//! from the history. If it has the newest cluster version, the finalization changes nothing.
//! Each cluster version adds the use of its new messages and records to this test.
#![allow(clippy::print_stdout, reason = "reports its progress")]

mod descriptors;
mod sql_clients;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use palisade_client::{
    Admission, Arithmetic, Change, ChangeFeedError, Client, ClientError, Commit, MAX_COMMIT_PARTS,
    MAX_VALUE_BYTES, Mode, NodeLocation, NodeStatus, PeerAddress, Rejection, ShardId, Snapshot,
    Timestamp,
};
use palisade_cluster::{ClockConfig, ClockSourceConfig, Cluster, ClusterOptions};
use palisade_history::{Operation, check};
use palisade_load::{Keys, LoadOptions, Workload};
use palisade_server::NodeConfig;
use palisade_wal::NEWEST_FORMAT;
use palisade_wire::ClusterVersion;
use serde_json::Value;
use sql_clients::SqlClients;

use crate::support::{KEYS, add, last_words, load, options, palisade, pause, run, start_all, text};

/// The version of `0dc50e9`. It has no users, large commits, expiries, feeds or splits.
const OLDEST: u8 = ClusterVersion::OLDEST.0;
const NEW: u8 = ClusterVersion::NEWEST.0;

fn released_program() -> PathBuf {
    env::var_os("PALISADE_RELEASE").expect("PALISADE_RELEASE names the released program").into()
}

/// Returns the newest cluster version of the released program. `0dc50e9` prints none.
fn released_version() -> u8 {
    let printed = text(&Command::new(released_program()).arg("--version").output().unwrap());
    let versions = printed.lines().find_map(|line| line.strip_prefix("cluster versions: "));
    versions.map_or(OLDEST, |it| it.rsplit(' ').next().unwrap().parse().unwrap())
}

fn present_program() -> PathBuf {
    env!("CARGO_BIN_EXE_palisade").into()
}

/// A checked load from a present client, from a released one, and from clients of SQL.
struct Load {
    client: Client,
    keys: Keys,
    addresses: String,
    start: Instant,
    history: Vec<Operation>,
    rounds: u64,
    /// `None` if the release has no SQL.
    sql: Option<SqlClients>,
}

impl Load {
    /// Starts the nodes of a prepared cluster.
    fn start(cluster: &mut Cluster) -> Self {
        let has_sql = released_version() >= ClusterVersion::SQL.0;
        let listeners = has_sql.then(|| SqlClients::configure(cluster));
        start_all(cluster, 3);
        let load = run(async {
            let client = cluster.wait_until_serving().await.unwrap();
            let keys = Keys::new(&client.topology().await.unwrap(), None, KEYS).unwrap();
            let addresses: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
            let (addresses, start) = (addresses.join(","), Instant::now());
            let history = palisade_load::preload(&client, &keys, 256, start).await.unwrap();
            Self { client, keys, addresses, start, history, rounds: 0, sql: None }
        });
        Self { sql: listeners.map(SqlClients::start), ..load }
    }

    /// Runs rounds of the load until a step has ended. The step begins a second after the first.
    fn during(&mut self, name: &str, step: impl AsyncFnOnce() + Send) {
        thread::scope(|scope| {
            let step = scope.spawn(|| {
                thread::sleep(Duration::from_secs(1));
                run(step());
            });
            while !step.is_finished() {
                self.round(name);
            }
        });
        if let Some(sql) = &self.sql {
            run(sql.assert_all_nodes_serve());
        }
    }

    fn round(&mut self, name: &str) {
        const LENGTH: Duration = Duration::from_secs(4);
        self.rounds += 1;
        let (addresses, seed) = (&self.addresses, self.rounds);
        let options = LoadOptions {
            seed,
            rate: Some(1_000),
            ..load(Workload::Mixed { read_percent: 50, by_key: false }, LENGTH)
        };
        let history = std::mem::take(&mut self.history);
        let load = palisade_load::run(
            &self.client,
            &self.keys,
            options,
            self.start,
            history,
            async |_| {},
        );
        let (measured, transactions) = thread::scope(|scope| {
            let released = scope.spawn(|| released_transactions(addresses, seed, LENGTH));
            (run(load), released.join().unwrap())
        });
        let pause = measured.longest_gap.expect("the load has puts");
        println!(
            "{name}: {} operations, {transactions} transactions, pause {pause:?}",
            measured.ops
        );
        assert!(measured.ops > 0 && transactions > 0, "{name}: the load did nothing");
        assert_eq!(measured.errors, 0, "{name}");
        self.history = measured.history;
    }

    fn check(mut self) {
        let Self { client, keys, start, history, .. } = &mut self;
        run(palisade_load::read_back(client, keys, *start, history)).unwrap();
        // The released program writes key 0 before each of its runs.
        history.retain(|operation| operation.key != 0);
        check(history).unwrap();
        if let Some(sql) = self.sql {
            run(sql.check());
        }
    }
}

/// Runs transactions over all ranges with the released program, which checks their history. Returns
/// their number.
fn released_transactions(addresses: &str, seed: u64, length: Duration) -> u64 {
    let json = tempfile::NamedTempFile::new().unwrap();
    let mut bench = Command::new(released_program());
    bench.args(["bench", "--workload", "append", "--mode", "mixed", "--clients", "4"]);
    bench.args(["--connect", addresses, "--keys", "1", "--seed", &seed.to_string()]);
    bench.args(["--seconds", &length.as_secs().to_string(), "--json"]).arg(json.path());
    let output = bench.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let results: Value = serde_json::from_slice(&fs::read(json.path()).unwrap()).unwrap();
    assert_eq!(results["runs"][0]["errors"], 0, "{}", text(&output));
    results["runs"][0]["ops"].as_u64().unwrap()
}

async fn replace(cluster: &mut Cluster, node: u16, program: &Path) {
    assert!(cluster.stop(node).unwrap(), "{}", cluster.last_words(node));
    cluster.set_program(program.to_owned());
    cluster.start_node(node).unwrap();
    cluster.wait_until_serving().await.unwrap();
}

/// Returns the versions of each node's program and of its cluster, as `status` prints them.
async fn versions(cluster: &Cluster) -> Vec<(u8, u8)> {
    let status = palisade(cluster, &["status", "--json"]).await;
    let nodes: Vec<Value> = serde_json::from_slice(&status.stdout).unwrap();
    let field = |node: &Value, name| node["versions"][name].as_u64().unwrap().try_into().unwrap();
    nodes.iter().map(|node| (field(node, "program"), field(node, "cluster"))).collect()
}

fn start_released() -> Cluster {
    Cluster::start(released_options()).unwrap()
}

fn released_options() -> ClusterOptions {
    // The default source of `0dc50e9` takes half a second for each commit.
    let clock = if released_version() == OLDEST { ClockConfig::fixed(50) } else { options().clock };
    ClusterOptions { program: released_program(), clock, ..options() }
}

#[test]
#[ignore = "needs the released program"]
fn nodes_are_replaced_put_back_replaced_and_finalized_under_load() {
    let (released, present, old) = (released_program(), present_program(), released_version());
    let mut cluster = Cluster::prepare(released_options()).unwrap();
    let mut load = Load::start(&mut cluster);
    let mut expected = [(old, old); 3];
    for (program, version) in [(&present, NEW), (&released, old), (&present, NEW)] {
        for node in 0..3 {
            let name = format!("node {node} gets version {version}");
            load.during(&name, async || replace(&mut cluster, node, program).await);
            expected[usize::from(node)].0 = version;
            assert_eq!(run(versions(&cluster)), expected, "{name}");
            if let Some(node) = expected.iter().position(|(program, _)| *program < NEW) {
                let refused = run(palisade(&cluster, &["upgrade", "finalize"]));
                let reason = format!("node {node} runs a program of version {old}");
                assert!(!refused.status.success() && text(&refused).contains(&reason), "{name}");
            }
        }
    }
    load.during("finalization", async || {
        let early = palisade(&cluster, &["user", "add", "early"]).await;
        let is_refused = text(&early).contains("upgrade finalize");
        assert!(
            if old == OLDEST { is_refused } else { early.status.success() },
            "{}",
            text(&early)
        );
        let finalized = palisade(&cluster, &["upgrade", "finalize"]).await;
        assert!(finalized.status.success(), "{}", text(&finalized));
        let added = palisade(&cluster, &["user", "add", "ada"]).await;
        assert!(added.status.success(), "{}", text(&added));
    });
    assert_eq!(run(versions(&cluster)), [(NEW, NEW); 3]);
    if old < NEW {
        load.during("the released program is refused", async || {
            assert!(cluster.stop(0).unwrap());
            cluster.set_program(released.clone());
            cluster.start_node(0).unwrap();
            assert!(!cluster.wait_until_ended(0).unwrap());
            let refusal = cluster.last_words(0);
            assert!(refusal.contains(&format!("format {NEWEST_FORMAT}")), "{refusal}");
            replace(&mut cluster, 0, &present).await;
        });
    }
    for node in 0..3 {
        load.during(&format!("node {node} gets the source \"cluster\""), async || {
            cluster.change_config(node, |it| it.clock.source = Some(ClockSourceConfig::Cluster));
            replace(&mut cluster, node, &present).await;
        });
    }
    assert!(text(&run(palisade(&cluster, &["user", "list"]))).contains("ada"));
    let status = text(&run(palisade(&cluster, &["status", "--verbose"])));
    assert_eq!(status.matches("by the cluster's own time").count(), 3, "{status}");
    load.check();
    for status in run(async { cluster.wait_until_serving().await.unwrap().status().await }).unwrap()
    {
        let invalid: u64 = status.shards.iter().map(|shard| shard.invalid_messages).sum();
        assert_eq!(invalid, 0, "{}", last_words(&cluster));
    }
}

/// First bytes of keys: in one Raft range, in one chain, and in both.
const FIRST_BYTES: [[u8; 2]; 3] = [[1, 2], [200, 201], [3, 202]];

/// Checks that a transfer returns its balances, and that its bound refuses a second one.
async fn assert_bounded_transfers(client: &Client) {
    for [from, to] in FIRST_BYTES.map(|pair| pair.map(|first| [first])) {
        client.commit(Commit::new().put(from, 100_i64.to_be_bytes()).delete(to)).await.unwrap();
        let transfer = Commit::new().add_bounded(from, -70, 0).compute(to, Arithmetic::Add(70));
        let results = client.commit_returning(transfer.clone()).await.unwrap();
        assert_eq!([from, to].map(|key| results.get(key)), [Some(30), Some(70)]);
        let overdrawn = client.commit(transfer).await;
        assert_eq!(overdrawn, Err(ClientError::ConditionFailed { condition: 0 }));
        assert_eq!(client.get(to).await.unwrap().unwrap().value[..], 70_i64.to_be_bytes());
    }
}

/// Checks that commits of many rows or bytes are refused at the oldest version, and work later.
async fn assert_large_commits(client: &Client, version: u8) {
    for firsts in FIRST_BYTES {
        for (rows, value_bytes) in [(3 * MAX_COMMIT_PARTS, 8), (4, 1 << 20), (1, MAX_VALUE_BYTES)] {
            let key =
                |row: usize| [&[firsts[row % 2]][..], format!("{row}/{rows}").as_bytes()].concat();
            let keys: Vec<_> = (0..rows).map(key).collect();
            let commit = keys
                .iter()
                .fold(Commit::new(), |all, key| all.put(key.clone(), vec![7; value_bytes]));
            let expected = match (version, client.commit(commit).await) {
                (OLDEST, Err(ClientError::Rejected(Rejection::CommitSize { .. }))) if rows > 1 => 0,
                (OLDEST, Err(ClientError::Rejected(Rejection::ValueSize { .. }))) if rows == 1 => 0,
                (_, Ok(_)) if version > OLDEST => rows,
                (_, result) => panic!("{rows} rows in {firsts:?} at version {version}: {result:?}"),
            };
            let found = client.snapshot().get_many(keys).await.unwrap();
            assert_eq!(found.iter().flatten().count(), expected);
        }
    }
}

/// At the oldest version, a watch polls and a change feed is refused.
async fn assert_watch_and_feed(client: &Client, version: u8) {
    let feed =
        client.create_change_feed(&fastrand::u64(..).to_string(), .., Default::default()).await;
    assert_eq!(feed.err(), (version == OLDEST).then_some(ChangeFeedError::NotFinalized));
    let mut watch = client.watch("watched"..="watched").await.unwrap();
    for _ in 0..3 {
        let (changes, put) = tokio::join!(watch.next_changes(), client.put("watched", ""));
        assert_eq!(changes.unwrap()[0].commit_ts, put.unwrap().commit_ts);
    }
}

/// Commits under a busy key work with and without read leases.
async fn assert_leased_commits(client: &Client) {
    client.put([1, 0], "format").await.unwrap();
    for _ in 0..300 {
        client.commit_leased([1, 0], "format", Commit::new().put([200, 0], "")).await.unwrap();
    }
}

/// One client lives through the whole upgrade, so it has to learn the new version by itself.
#[test]
#[ignore = "needs the released program"]
fn large_commits_need_version_20_and_bounded_transfers_do_not() {
    run(async {
        let mut cluster = start_released();
        let client = cluster.wait_until_serving().await.unwrap();
        let assert_commits = async |version| {
            assert_large_commits(&client, version).await;
            assert_bounded_transfers(&client).await;
            assert_leased_commits(&client).await;
            let expiring = client.put_expiring("expiring", "", Duration::from_secs(60)).await;
            assert_eq!(
                expiring.err(),
                (version == OLDEST).then_some(ClientError::ExpiryUnavailable)
            );
            assert_watch_and_feed(&client, version).await;
        };
        assert_commits(released_version()).await;
        for node in 0..3 {
            replace(&mut cluster, node, &present_program()).await;
            assert_commits(released_version()).await;
        }
        let finalized = palisade(&cluster, &["upgrade", "finalize"]).await;
        assert!(finalized.status.success(), "{}", text(&finalized));
        assert_commits(NEW).await;
        cluster.check_running().unwrap();
    });
}

/// Returns a snapshot at a timestamp that has passed.
async fn snapshot_once_passed(client: &Client, at_ts: Timestamp) -> Snapshot {
    while client.put("clock", "").await.unwrap().commit_ts < at_ts {
        pause(Duration::from_millis(100)).await;
    }
    client.snapshot_at(at_ts)
}

#[test]
#[ignore = "needs the released program"]
fn released_expiries_become_exact_and_can_be_kept_after_the_finalization() {
    const TTL: Duration = Duration::from_secs(60);
    // Version 19 has no expiries, and those of version 21 are exact.
    if released_version() != ClusterVersion::RECORDED_VERSIONS.0 {
        return;
    }
    run(async {
        let mut cluster = start_released();
        let client = cluster.wait_until_serving().await.unwrap();
        let keep = || Commit::new().put("kept", "later").keep_expiry("kept");
        let mut written = Commit::new();
        for key in ["kept", "left", "persisted"] {
            written = written.put_expiring(key, "first", TTL);
        }
        let put_ts = client.commit(written).await.unwrap().commit_ts;
        for node in 0..3 {
            replace(&mut cluster, node, &present_program()).await;
            assert_eq!(client.commit(keep()).await, Err(ClientError::ExpiryUnavailable));
        }
        let finalized = palisade(&cluster, &["upgrade", "finalize"]).await;
        assert!(finalized.status.success(), "{}", text(&finalized));
        client.commit(keep().persist("persisted")).await.unwrap();

        let deadline_ts = put_ts.saturating_add_us(TTL.as_micros() as u64);
        for (at_ts, rows) in [(deadline_ts.previous(), 3), (deadline_ts, 1)] {
            let snapshot = snapshot_once_passed(&client, at_ts).await;
            let found = snapshot.get_many(["kept", "left", "persisted"]).await.unwrap();
            assert!(found.iter().flatten().count() == rows && found[2].is_some(), "{found:?}");
        }
        cluster.check_running().unwrap();
    });
}

/// Release `0dc50e9` closes a connection at an unknown request, so a put would be sent again.
#[test]
#[ignore = "needs the released program"]
fn protection_of_a_backup_does_not_disturb_a_released_node() {
    run(async {
        let mut cluster =
            Cluster::start(ClusterOptions { nodes: 1, ..released_options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let at_ts = client.put("key", "value").await.unwrap().commit_ts;
        let _protected = client.internal().protect_backup(at_ts);
        let retries = client.stats().retries;
        // Three renewals.
        while client.session_token() < at_ts.saturating_add_us(3_000_000) {
            client.put("key", "value").await.unwrap();
        }
        assert_eq!(client.stats().retries, retries, "{}", cluster.last_words(0));
    });
}

/// A replica whose checksum differs from that of two others stops its node.
#[test]
#[ignore = "needs the released program"]
fn replicas_of_both_programs_have_the_same_checksum() {
    run(async {
        let one_range = ClusterOptions { shards: 1, ranges_per_mode: 1, ..released_options() };
        let mut cluster = Cluster::start(one_range).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        replace(&mut cluster, 0, &present_program()).await;
        let keys = Keys::new(&client.topology().await.unwrap(), Some(Mode::Raft), KEYS).unwrap();
        // A comparison needs 65,536 entries. Many clients would share each of them.
        let puts = LoadOptions { clients: 4, ..load(Workload::Put, Duration::from_secs(2)) };
        let write = async || {
            palisade_load::run(&client, &keys, puts, Instant::now(), Vec::new(), async |_| {}).await
        };
        let has_compared = |node: &NodeStatus| node.shards[0].compared_states > 0;
        while !client.status().await.unwrap().iter().all(has_compared) {
            assert!(write().await.ops > 0);
        }
        write().await;
        cluster.check_running().unwrap();
    });
}

#[test]
#[ignore = "needs the released program"]
fn present_node_joins_released_ones_and_can_be_put_back() {
    run(async {
        let mut cluster = start_released();
        cluster.wait_until_serving().await.unwrap();
        cluster.set_program(present_program());
        let new = cluster.start_new_node().unwrap();
        let added = add(&cluster, &new).await;
        assert!(added.status.success(), "{}{}", text(&added), cluster.last_words(3));
        let old = released_version();
        assert_eq!(versions(&cluster).await, [(old, old), (old, old), (old, old), (NEW, old)]);
        replace(&mut cluster, 3, &released_program()).await;
    });
}

/// The other nodes list the spare one, so they are connected to it before it is added.
#[test]
#[ignore = "needs the released program"]
fn released_spare_node_neither_delays_a_finalization_nor_joins_after_it() {
    let old = released_version();
    if old == NEW {
        return;
    }
    run(async {
        let mut cluster = start_released();
        let client = cluster.wait_until_serving().await.unwrap();
        let spare = cluster.start_new_node().unwrap();
        for node in 0..3 {
            cluster.change_config(node, |config| config.nodes.push(spare.clone()));
            replace(&mut cluster, node, &present_program()).await;
        }
        let finalized = palisade(&cluster, &["upgrade", "finalize"]).await;
        assert!(finalized.status.success(), "{}", text(&finalized));
        let NodeConfig { node, host, client_port, peer_port, .. } = spare;
        let location = NodeLocation { host: host.ip().unwrap(), client_port, peer_port };
        client.change_ranges(&Change::AddNode { node, location }).await.unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let refusal = format!("protocol version {NEW}, and this is version {old}");
        while !cluster.last_words(3).contains(&refusal) {
            assert!(Instant::now() < deadline, "it is not refused: {}", cluster.last_words(3));
            pause(Duration::from_millis(100)).await;
        }
        let status = loop {
            // The client learns of the node with the topology, and then connects to it.
            client.fetch_topology().await.unwrap();
            match client.shard_status(PeerAddress { node, shard: ShardId(0) }).await {
                Ok(status) => break status,
                Err(error) => assert!(Instant::now() < deadline, "no status: {error}"),
            }
            pause(Duration::from_millis(100)).await;
        };
        assert_eq!(status.admission, Admission::Joining);
    });
}

#[test]
#[ignore = "needs the released program"]
fn released_client_follows_settings_of_replicas_and_from_version_20_on_a_split() {
    run(async {
        let six = ClusterOptions { nodes: 6, shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(six).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let address = cluster.addresses()[0].to_string();
        let seed = address.clone();
        let load = thread::spawn(move || released_transactions(&seed, 1, Duration::from_secs(8)));
        while !load.is_finished() {
            for replicas in [5, 1, 3] {
                client.set_replicas(replicas).await.unwrap();
            }
        }
        assert!(load.join().unwrap() > 0);
        if released_version() > OLDEST {
            client.set_span_replicas("a".."b", 5).await.unwrap();
            return assert!(released_transactions(&address, 2, Duration::from_secs(1)) > 0);
        }
        let expect = |arguments: &str, expected: &str| {
            let mut command = Command::new(released_program());
            command.args(arguments.split(' ')).args(["--connect", &address]);
            let printed = text(&command.output().unwrap());
            assert!(printed.contains(expected), "{arguments}: {printed}");
        };
        expect("node drain 4", "is drained");
        // It does not know that range 0 shrinks.
        expect("node drain 3", "no live node is free");
        client.set_span_replicas("a".."b", 5).await.unwrap();
        expect("node list", "protocol version 20");
    });
}
