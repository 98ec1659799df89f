//! Disk space returns after deletes: on request, and by itself.

use std::{fs, path::Path, time::Duration};

use futures_lite::future::zip;
use palisade::{Client, Commit, DatabaseBuilder};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_server::LogConfig;
use serde_json::{Value, json};

use crate::support::{PATIENCE, options, palisade, run, stopped::program, text};

const ROW_BYTES: u64 = 1_000;

/// The keys have this many prefixes, one in each range of a node with the default settings.
const PREFIXES: u64 = 12;

/// How the oldest rows are deleted.
#[derive(Clone, Copy, Debug)]
enum Delete {
    BySpan,
    ByKey,
}

fn key(prefix: u64, number: u64) -> Vec<u8> {
    [&[(prefix * 256 / PREFIXES + 1) as u8][..], &number.to_be_bytes()].concat()
}

/// Writes about `bytes`, and deletes the oldest nine tenths. Returns the number of the other rows.
async fn load_and_delete(client: &Client, bytes: u64, delete: Delete) -> u64 {
    let (client, rows) =
        (client.with_timeout(Duration::from_secs(60)), bytes / ROW_BYTES / PREFIXES);
    let value = vec![7; ROW_BYTES as usize - key(0, 0).len()];
    for first in (0..rows).step_by(500) {
        for prefix in 0..PREFIXES {
            let put = |commit: Commit, number| commit.put(key(prefix, number), value.clone());
            client.commit((first..rows.min(first + 500)).fold(Commit::new(), put)).await.unwrap();
        }
    }
    let end = rows - rows / 10;
    for prefix in 0..PREFIXES {
        if let Delete::BySpan = delete {
            client.clear_span(key(prefix, 0)..key(prefix, end)).await.unwrap();
            continue;
        }
        for first in (0..end).step_by(500) {
            let delete = |commit: Commit, number| commit.delete(key(prefix, number));
            client.commit((first..end.min(first + 500)).fold(Commit::new(), delete)).await.unwrap();
        }
    }
    rows / 10 * PREFIXES
}

fn size_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| size_bytes(&entry.unwrap().path())).sum(),
        // A running database may have removed it.
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

#[test]
fn command_shrinks_a_directory_and_reports_its_size() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let open = || DatabaseBuilder::new().open_directory(dir.path().join("db")).unwrap();
        let rows = load_and_delete(&open(), 30_000_000, Delete::BySpan).await;
        let (is_done, output) = program(dir.path(), "storage compact --connect file:db --json");
        assert!(is_done, "{output}");
        let report: Value = serde_json::from_str(&output).unwrap();
        let after_bytes = size_bytes(&dir.path().join("db/shard-000"));
        // Three spare segments of 8 MiB, one or two in use, and about 12 slots.
        assert!(report["after_bytes"] == after_bytes && after_bytes < 56 << 20, "{report}");
        assert_eq!(open().scan(..).all().await.unwrap().len() as u64, rows);
    });
}

#[test]
fn command_compacts_the_live_nodes_and_names_the_others() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        cluster.wait_until_serving().await.unwrap();
        cluster.kill(2).unwrap();
        let output = palisade(&cluster, &["storage", "compact", "--json"]).await;
        assert_eq!(output.status.code(), Some(1), "{}", text(&output));
        assert!(text(&output).contains("does not answer"), "{}", text(&output));
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(report["unreachable_nodes"], json!([2]));
        assert!((0..2).all(|node| report["nodes"][node]["is_complete"] == true), "{report}");
    });
}

/// Checks that a directory shrinks to `extra_bytes` above twice the live data, beside one put a
/// second. That is due a minute after the retention of the deletes, which the shard's tests check
/// in virtual time. Here a busy machine may take longer.
#[expect(clippy::print_stdout, reason = "reports the measurement")]
async fn check_size(
    name: &str,
    client: &Client,
    dir: &Path,
    (bytes, delete): (u64, Delete),
    retention_s: u64,
    extra_bytes: u64,
) {
    let client = &client.with_timeout(PATIENCE);
    let live_bytes = load_and_delete(client, bytes, delete).await * ROW_BYTES;
    let before_bytes = size_bytes(dir);
    let case = format!("{name}, {bytes} bytes, {delete:?}, {live_bytes} live");
    let mut seconds = tokio::time::interval(Duration::from_secs(1));
    for second in 0..=retention_s + PATIENCE.as_secs() {
        seconds.tick().await;
        client.put(key(second % PREFIXES, u64::MAX - second), "trickle").await.unwrap();
        if second < retention_s + 60 {
            continue;
        }
        let after_bytes = size_bytes(dir);
        if after_bytes <= 2 * live_bytes + extra_bytes {
            println!("{case}: {before_bytes} to {after_bytes} after {second} s");
            return;
        }
    }
    panic!("{case}: {} bytes remain", size_bytes(dir));
}

#[test]
#[ignore = "nightly"]
fn embedded_database_returns_space() {
    let check = async |load| {
        let dir = tempfile::tempdir().unwrap();
        let client = DatabaseBuilder::new().open_directory(dir.path()).unwrap();
        check_size("embedded", &client, dir.path(), load, 1, 64 << 20).await;
    };
    let both = |bytes| zip(check((bytes, Delete::BySpan)), check((bytes, Delete::ByKey)));
    run(zip(both(40_000_000), both(400_000_000)));
}

/// Two segments take 64 MiB. With little data, the 16 free slots and one for each range add 30 MiB.
#[test]
#[ignore = "nightly"]
fn node_returns_space_after_its_retention() {
    let check = async |load, extra_bytes| {
        let (log, retention_s) = (LogConfig::default(), 300);
        let single = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 6, ..options() };
        let mut cluster =
            Cluster::start(ClusterOptions { log, retention_s: Some(retention_s), ..single })
                .unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let dir = cluster.dir().join("node-0");
        check_size("node", &client, &dir, load, retention_s, extra_bytes).await;
    };
    let both = |bytes, extra_bytes| {
        zip(check((bytes, Delete::BySpan), extra_bytes), check((bytes, Delete::ByKey), extra_bytes))
    };
    run(zip(both(40_000_000, 96 << 20), both(400_000_000, 64 << 20)));
}
