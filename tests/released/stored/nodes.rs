//! The directories and configuration files of nodes.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use palisade::{Client, ClientError, Mode, NodeId, TlsOptions};
use palisade_client::ClientBuilder;
use palisade_wal::NEWEST_FORMAT;

use super::{
    Fixture, TIMEOUT,
    comparison::{compare, compare_and_change_ranges, learn_expiry, learn_outcome, write_more},
    contents::Feature::*,
    feeds, shop, users,
};
use crate::{
    node_process::{NodeProcess, Ports},
    support::{pause, run, text},
};

/// Starts the nodes of a fixture on fresh ports, and waits until all of their replicas serve.
async fn start(fixture: &Fixture, nodes: u16) -> (Vec<NodeProcess>, Client) {
    start_in(fixture.dir.path(), nodes, Ports::reserve(nodes)).await
}

/// Like [`start`], for the configurations in any directory.
pub(super) async fn start_in(dir: &Path, nodes: u16, ports: Ports) -> (Vec<NodeProcess>, Client) {
    let program = Path::new(env!("CARGO_BIN_EXE_palisade"));
    let start = |node| NodeProcess::start(program, &dir.join(format!("node-{node}.toml")), ports);
    let mut processes: Vec<_> = (0..nodes).map(start).collect();
    let addresses: Vec<_> = (0..nodes).map(|node| ports.client_address(node)).collect();
    let mut builder = ClientBuilder::new();
    if let Ok(key) = fs::read_to_string(dir.join("admin-key")) {
        builder = builder.key(key.parse().unwrap());
    }
    if dir.join("ca.crt").exists() {
        builder = builder.tls(TlsOptions::ca_file(dir.join("ca.crt")));
    }
    let (deadline, mut client) = (Instant::now() + TIMEOUT, None);
    loop {
        processes.iter_mut().for_each(NodeProcess::assert_running);
        match &client {
            None => client = builder.connect(&addresses).await.ok(),
            Some(client) if all_serve(client, nodes).await => {
                return (processes, client.with_timeout(TIMEOUT));
            }
            Some(_) => {}
        }
        assert!(Instant::now() < deadline, "the nodes do not serve");
        pause(Duration::from_millis(20)).await;
    }
}

async fn all_serve(client: &Client, nodes: u16) -> bool {
    let status = client.status().await.unwrap_or_default();
    let mut replicas = status.iter().flat_map(|node| &node.shards).flat_map(|shard| &shard.ranges);
    status.len() == usize::from(nodes) && replicas.all(|replica| replica.ready)
}

/// Compares the rows and writes more. Then kills the nodes, starts them, and compares again.
async fn keeps_all_versions(mut fixture: Fixture, nodes: u16, modes: &[Mode], zones: &[&str]) {
    for is_first_start in [true, false] {
        let (_processes, client) = start(&fixture, nodes).await;
        learn_outcome(&client, &mut fixture.acknowledged).await;
        learn_expiry(&client, &mut fixture.acknowledged).await;
        compare(&client, &fixture.acknowledged).await;

        let map = client.fetch_topology().await.unwrap().ranges;
        assert_eq!(Vec::from_iter(map.ranges()[1..].iter().map(|range| range.mode)), modes);
        let zone = |node| &map.node(NodeId(node)).unwrap().zone;
        assert_eq!(Vec::from_iter((0..nodes).map(zone)), zones);
        for shard in client.status().await.unwrap().iter().flat_map(|node| &node.shards) {
            assert_eq!((shard.invalid_messages, shard.storage.damaged_tables), (0, 0));
        }
        if is_first_start {
            write_more(&client, &mut fixture.acknowledged).await;
        }
    }
}

#[test]
fn killed_cluster_keeps_all_versions_and_decides_its_prepared_transaction() {
    let fixture = Fixture::unpack("0dc50e9/cluster");
    fixture.assert_features(
        &["node-0", "node-1", "node-2"],
        &[
            PlainTable,
            HistoryTable,
            RangeTombstone,
            ModeSwitch,
            UndecidedTransaction,
            UndecidedInCheckpoint,
        ],
    );
    // The last two ranges have changed their modes.
    let modes = [Mode::Raft, Mode::Chain, Mode::Chain, Mode::Raft];
    run(keeps_all_versions(fixture, 3, &modes, &["", "east", ""]));
}

/// This cluster has no retention: its change feeds keep the versions.
#[test]
fn killed_cluster_with_splits_installs_its_large_commit() {
    let fixture = Fixture::unpack("9781076/cluster");
    fixture.assert_features(
        &["node-0", "node-1", "node-2"],
        &[
            PlainTable,
            HistoryTable,
            RangeTombstone,
            ModeSwitch,
            UndecidedTransaction,
            UninstalledChunks,
            StagedTable,
        ],
    );
    let modes = [Mode::Raft, Mode::Raft, Mode::Chain, Mode::Chain, Mode::Raft];
    run(keeps_all_versions(fixture, 3, &modes, &[""; 3]));
}

#[test]
fn killed_cluster_with_deadlines_and_batches_keeps_all_versions() {
    let fixture = Fixture::unpack("cede5b48/cluster");
    fixture.assert_features(
        &["node-0", "node-1", "node-2"],
        &[
            PlainTable,
            HistoryTable,
            RangeTombstone,
            ModeSwitch,
            UndecidedTransaction,
            UninstalledChunks,
            StagedTable,
        ],
    );
    let modes = [Mode::Raft, Mode::Raft, Mode::Chain, Mode::Chain, Mode::Raft];
    run(keeps_all_versions(fixture, 3, &modes, &[""; 3]));
}

#[test]
fn cluster_continues_its_users_ranges_feeds_and_recipes() {
    continues("9781076/cluster");
}

#[test]
fn cluster_with_deadlines_continues_its_users_ranges_feeds_and_recipes() {
    continues("cede5b48/cluster");
}

fn continues(name: &str) {
    let mut fixture = Fixture::unpack(name);
    let (_processes, client) = run(start(&fixture, 3));
    run(async {
        learn_expiry(&client, &mut fixture.acknowledged).await;
        users::have_their_rights(&client, &fixture).await;
        compare_and_change_ranges(&client, &["", "large/1", "shop/", "shop/p", "shop0"]).await;
        feeds::resume(&client, &fixture).await;
    });
    shop::continues(&client.into(), &fixture);
}

/// Runs a command of the program against the cluster of a client. Returns its success and output.
async fn command(client: &Client, arguments: &[&str]) -> (bool, String) {
    let address = client.topology().await.unwrap().nodes[0].client[0].to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    let output = command.args(arguments).args(["--connect", &address]).output().unwrap();
    (output.status.success(), text(&output))
}

#[test]
fn cluster_keeps_its_format_until_all_nodes_finalize() {
    let mut fixture = Fixture::unpack("0dc50e9/cluster");
    let identities = [0, 1, 2].map(|node| fixture.path(&format!("node-{node}/identity.toml")));
    let have_format = |format: u32| {
        let line = format!("format_version = {format}\n");
        identities.iter().all(|path| fs::read_to_string(path).unwrap().contains(&line))
    };
    run(async {
        let (mut processes, client) = start(&fixture, 3).await;
        learn_outcome(&client, &mut fixture.acknowledged).await;
        let refused = Err(ClientError::ExpiryUnavailable);
        assert_eq!(client.put_expiring("key", "", TIMEOUT).await.map(drop), refused);
        assert_eq!(client.grant_lease(TIMEOUT).await.map(drop), refused);
        assert_eq!(client.run(async |tx| tx.expire("key", TIMEOUT)).await, refused);
        let (_, status) = command(&client, &["status", "--verbose"]).await;
        assert_eq!(status.matches("version 19; the older program can be put back").count(), 3);
        assert!(status.contains("waits for `palisade upgrade finalize`"), "{status}");
        processes.pop();
        let (succeeds, refusal) = command(&client, &["upgrade", "finalize"]).await;
        assert!(!succeeds && refusal.contains("node 2 does not answer"), "{refusal}");
        drop(processes);

        let (processes, client) = start(&fixture, 3).await;
        assert!(have_format(9));
        let (succeeds, output) = command(&client, &["upgrade", "finalize"]).await;
        assert!(succeeds && have_format(NEWEST_FORMAT), "{output}");
        write_more(&client, &mut fixture.acknowledged).await;
        drop(processes);

        let (_processes, client) = start(&fixture, 3).await;
        compare(&client, &fixture.acknowledged).await;
        let (_, status) = command(&client, &["status", "--verbose"]).await;
        assert!(!status.contains("version 19") && !status.contains("finalize"), "{status}");
    });
}

#[test]
fn encrypted_node_keeps_all_versions_and_accepts_its_access_key() {
    let fixture = Fixture::unpack("0dc50e9/node-encrypted");
    fixture.assert_features(&["node-0"], &[SeveralShards, Encryption, Lz4Table]);
    let modes = [Mode::Raft, Mode::Chain, Mode::Raft, Mode::Chain];
    run(keeps_all_versions(fixture, 1, &modes, &[""]));
}
