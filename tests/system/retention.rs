//! Versions that are kept for long: over restarts, and at replicas that receive snapshots.

use std::{
    io::{self, Read},
    os::fd::OwnedFd,
    thread,
    time::Duration,
};

use palisade::{DatabaseBuilder, EncryptionKey, StorageOptions};
use palisade_client::{Client, ClientError, Commit, DataChange, Timestamp};
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{kill_all, options, pause, run, start_all, status_of_all};

const KEYS: u8 = 100;
const VALUE_BYTES: usize = 4_000;

/// Returns a key. They are spread over all ranges.
fn key(number: u8) -> [u8; 1] {
    [number.wrapping_mul(41)]
}

/// Writes all keys in one transaction for each version. Returns the timestamps.
async fn write(client: &Client, versions: std::ops::Range<u8>) -> Vec<Timestamp> {
    let mut timestamps = Vec::new();
    for version in versions {
        let put = |commit: Commit, number| commit.put(key(number), vec![version; VALUE_BYTES]);
        let commit = (0..KEYS).fold(Commit::new(), put);
        timestamps.push(client.commit(commit).await.unwrap().commit_ts);
    }
    timestamps
}

/// Checks reads at the timestamp of each version, and a watch from the first one on.
async fn check(client: &Client, timestamps: &[Timestamp]) {
    for (version, at_ts) in (0..).zip(timestamps) {
        let snapshot = client.snapshot_at(*at_ts);
        let rows = snapshot.scan(..).all().await.unwrap();
        assert_eq!(rows.len(), usize::from(KEYS), "version {version}");
        assert!(rows.iter().all(|row| row.value[0] == version && row.version_ts == *at_ts));
        assert_eq!(snapshot.get(key(version)).await.unwrap().unwrap().value[0], version);
    }
    let (mut watch, mut events) = (client.watch_after(.., timestamps[0]).unwrap(), Vec::new());
    while events.len() < (timestamps.len() - 1) * usize::from(KEYS) {
        events.extend(watch.next_changes().await.unwrap());
    }
    for (version, events) in (1_u8..).zip(events.chunks(KEYS.into())) {
        for event in events {
            assert_eq!(event.commit_ts, timestamps[usize::from(version)]);
            assert!(matches!(&event.change, DataChange::Put { value, .. } if value[0] == version));
        }
    }
}

#[test]
fn history_survives_restarts_and_reaches_a_replica_with_its_snapshot() {
    run(async {
        let long =
            ClusterOptions { shards: 1, ranges_per_mode: 1, retention_s: Some(3_600), ..options() };
        let mut cluster = Cluster::start(long).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let mut timestamps = write(&client, 0..10).await;
        cluster.kill(1).unwrap();
        timestamps.extend(write(&client, 10..60).await);
        kill_all(&mut cluster, 3);
        start_all(&mut cluster, 3);
        let client = cluster.wait_until_serving().await.unwrap();
        check(&client, &timestamps).await;
        // It has written no checkpoint with that much history itself.
        for _ in 0..600 {
            let nodes = client.status().await.unwrap();
            let mut storages = nodes.iter().map(|node| &node.shards[0].storage);
            assert!(storages.clone().all(|storage| storage.shortened_histories == 0));
            if nodes.len() == 3 && storages.all(|storage| storage.history_bytes > 16 << 20) {
                cluster.kill(0).unwrap();
                return check(&client, &timestamps).await;
            }
            pause(Duration::from_millis(100)).await;
        }
        panic!("{:?}", client.status().await);
    });
}

#[test]
fn embedded_database_keeps_versions_while_its_retention_is_set() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let open = |retention_s| {
            let encryption_keys = vec![EncryptionKey::from_bytes([1; 32])];
            let storage = StorageOptions { retention_s, encryption_keys, ..Default::default() };
            DatabaseBuilder::new().storage(storage).open_directory(dir.path()).unwrap()
        };
        let client = open(86_400);
        // More than lies between two checkpoints.
        let mut timestamps = write(&client, 0..59).await;
        // Without a checkpoint, a start would find all versions in the log.
        wait_for_history(&client).await;
        // This syncs the record of that checkpoint.
        timestamps.extend(write(&client, 59..60).await);
        drop(client);
        check(&open(86_400), &timestamps).await;
        let refused = open(1).snapshot_at(timestamps[0]).get(key(0)).await;
        assert!(matches!(refused, Err(ClientError::SnapshotTooOld { .. })), "{refused:?}");
    });
}

#[test]
fn new_cluster_resumes_a_watch_after_a_restart_without_any_setting() {
    run(async {
        let single = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(single).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let timestamps = write(&client, 0..12).await;
        wait_for_history(&client).await;
        assert!(cluster.stop(0).unwrap());
        cluster.start_node(0).unwrap();
        check(&cluster.wait_until_serving().await.unwrap(), &timestamps).await;
    });
}

/// Stalls a backup of a database whose snapshots expire after a second, and replaces its rows.
async fn check_stalled_backup(client: Client) {
    let replace_rows = async || {
        for number in 0..KEYS {
            let mut value = vec![0; 100_000];
            fastrand::Rng::new().fill(&mut value);
            client.put(key(number), value).await.unwrap();
        }
    };
    replace_rows().await;
    let (mut output, pipe) = io::pipe().unwrap();
    let (reader, pipe) = (client.clone(), OwnedFd::from(pipe).into());
    let backup =
        thread::spawn(move || run(palisade_backup::create_stream(&reader, &[], pipe, &[])));
    output.read_exact(&mut [0; 4096]).unwrap();
    // A snapshot is protected for five seconds beyond its age.
    for _ in 0..5 {
        pause(Duration::from_secs(2)).await;
        replace_rows().await;
    }
    io::copy(&mut output, &mut io::sink()).unwrap();
    assert_eq!(backup.join().unwrap().unwrap().rows, u64::from(KEYS));
}

#[test]
#[ignore = "nightly"]
fn backup_of_a_cluster_outlasts_the_age_of_snapshots() {
    let short = ClusterOptions { nodes: 1, retention_s: Some(1), ..options() };
    let mut cluster = Cluster::prepare(short).unwrap();
    cluster.change_config(0, |config| config.max_snapshot_age_s = Some(1));
    cluster.start_node(0).unwrap();
    run(async { check_stalled_backup(cluster.wait_until_serving().await.unwrap()).await });
}

#[test]
#[ignore = "nightly"]
fn backup_of_a_directory_outlasts_the_age_of_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    let storage = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
    let builder = DatabaseBuilder::new().storage(storage).max_snapshot_age_s(1);
    run(check_stalled_backup(builder.open_directory(&dir).unwrap()));
}

/// Waits until the first shard has earlier versions in tables.
async fn wait_for_history(client: &Client) {
    for _ in 0..600 {
        if status_of_all(client).await[0].shards[0].storage.history_bytes > 0 {
            return;
        }
        pause(Duration::from_millis(100)).await;
    }
    panic!("{:?}", client.status().await);
}
