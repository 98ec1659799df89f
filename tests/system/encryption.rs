//! Real nodes whose data is encrypted at rest.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use palisade_client::Client;
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{kill_all, options, palisade, run, start_all, text};

const KEYS: u32 = 1_000;

/// Is in every key and every value.
const MARK: &str = "confidential";

fn key(number: u32) -> Vec<u8> {
    // Spread over all ranges.
    [&[(number % 256) as u8][..], format!("{MARK} {number}").as_bytes()].concat()
}

fn value(number: u32, version: u8) -> Vec<u8> {
    format!("{MARK} {number:04} {version} ").repeat(200).into_bytes()
}

async fn put_all(client: &Client, version: u8) {
    for number in 0..KEYS {
        client.put(key(number), value(number, version)).await.unwrap();
    }
}

async fn check_all(client: &Client, version: u8) {
    let rows = client.get_many((0..KEYS).map(key)).await.unwrap();
    for (number, row) in (0..KEYS).zip(rows) {
        assert!(row.unwrap().value == value(number, version), "key {number}");
    }
}

/// Returns true if a file, or one in a directory, shows a key or a value.
fn shows_data(path: &Path) -> bool {
    let found = Command::new("grep").args(["-rqaF", MARK]).arg(path).status().unwrap();
    assert!(matches!(found.code(), Some(0 | 1)), "{found}");
    found.success()
}

fn program(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_palisade")).args(arguments).output().unwrap()
}

#[test]
fn no_file_shows_the_data_of_an_encrypted_cluster() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["key", "new key", "backup"].map(|name| dir.path().join(name));
        let [old, new, backup] = paths.each_ref().map(|path| path.to_str().unwrap());
        for path in [old, new] {
            assert!(program(&["key", "create", "--encryption", path]).status.success());
        }
        let few = ClusterOptions { shards: 1, ranges_per_mode: 1, ..options() };
        let encrypted = ClusterOptions { encryption_key_file: Some(old.into()), ..few.clone() };
        let mut cluster = Cluster::start(encrypted).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        put_all(&client, 1).await;
        // The node lacks so much afterwards that it receives snapshots.
        cluster.kill(1).unwrap();
        put_all(&client, 2).await;
        put_all(&client, 3).await;
        cluster.start_node(1).unwrap();
        cluster.wait_until_serving().await.unwrap();

        // The key is replaced, and the rows are read from tables.
        kill_all(&mut cluster, 3);
        let both = [new, old].map(|path| fs::read_to_string(path).unwrap()).concat();
        fs::write(old, both).unwrap();
        for node in 0..3 {
            cluster.change_config(node, |config| config.memory_limit_bytes = Some(1 << 20));
        }
        start_all(&mut cluster, 3);
        check_all(&cluster.wait_until_serving().await.unwrap(), 3).await;
        assert!(!cluster.last_words(0).contains("a thread repeats it"), "the ring reads nothing");

        let refused = palisade(&cluster, &["backup", "create", backup]).await;
        assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
        let with_key = ["--encryption-key-file", new];
        let created =
            palisade(&cluster, &[&["backup", "create", backup], &with_key[..]].concat()).await;
        assert!(created.status.success(), "{}", text(&created));
        kill_all(&mut cluster, 3);
        assert!(!shows_data(cluster.dir()) && !shows_data(dir.path()));

        let node = cluster.dir().join("node-1");
        let inspect = ["storage", "inspect", "--verify", "--tables", node.to_str().unwrap()];
        assert!(text(&program(&inspect)).contains("is encrypted"));
        let inspected = program(&[&inspect[..], &with_key].concat());
        assert!(inspected.status.success() && text(&inspected).contains(MARK), "{inspected:?}");

        // Without encryption, the same search finds the data.
        let mut plain = Cluster::start(ClusterOptions { nodes: 1, ..few }).unwrap();
        let client = plain.wait_until_serving().await.unwrap();
        palisade(&plain, &[&["backup", "restore", backup], &with_key[..]].concat()).await;
        check_all(&client, 3).await;
        assert!(shows_data(plain.dir()));
    });
}
