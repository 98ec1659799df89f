//! Backups of a real cluster under load, and their restoration into another one.

use std::{cell::Cell, time::Duration};

use palisade_backup::{create, restore};
use palisade_client::{Client, ClientError, Commit, Rejection};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};

use crate::support::{PATIENCE, kill_all, options, palisade, pause, run, start_all, text};

const PAIRS: u32 = 64;

/// Returns two keys that lie in different ranges. They always have the same value.
fn pair(number: u32) -> [Vec<u8>; 2] {
    let first = (number % 128) as u8;
    [first, first + 128].map(|first| [&[first][..], &number.to_le_bytes()].concat())
}

async fn write_pairs(client: &Client, version: u32) {
    for number in 0..PAIRS {
        let [one, other] = pair(number);
        let value = version.to_le_bytes();
        let commit = Commit::new().put(one, value.to_vec()).put(other, value.to_vec());
        client.commit(commit).await.unwrap();
    }
}

/// Checks that a cluster has the pairs of one moment. Returns the version of the first pair.
async fn check_pairs(client: &Client) -> u32 {
    let mut versions = Vec::new();
    for number in 0..PAIRS {
        let [one, other] = pair(number);
        let values = client.get_many([one, other]).await.unwrap();
        let [Some(one), Some(other)] = &values[..] else { panic!("pair {number}: {values:?}") };
        assert_eq!(one.value, other.value, "pair {number}");
        versions.push(u32::from_le_bytes(one.value[..].try_into().unwrap()));
    }
    // They are written one after the other.
    assert!(versions.is_sorted_by(|one, other| one >= other), "{versions:?}");
    assert!(versions[0] - versions[versions.len() - 1] <= 1, "{versions:?}");
    versions[0]
}

#[test]
fn backup_under_load_is_restored_into_another_cluster() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let (is_done, version) = (Cell::new(false), Cell::new(0));
        let load = async {
            while !is_done.get() {
                version.set(version.get() + 1);
                write_pairs(&client, version.get()).await;
            }
        };
        // All pairs have the next version then.
        let await_version = async |next: u32| {
            while version.get() <= next {
                pause(Duration::from_millis(10)).await;
            }
        };
        let [first, second] = ["first", "second"].map(|name| cluster.dir().join(name));
        let [first, second] = [&first, &second].map(|path| path.to_str().unwrap());
        let back_up = async {
            await_version(1).await;
            let created = palisade(&cluster, &["backup", "create", first]).await;
            assert!(text(&created).contains("128 rows"), "{}", text(&created));
            await_version(version.get() + 1).await;
            let created = palisade(&cluster, &["backup", "create", second, "--after", first]).await;
            assert!(text(&created).contains("128 rows"), "{}", text(&created));
            is_done.set(true);
        };
        tokio::join!(load, back_up);

        let single = ClusterOptions { nodes: 1, mode: ModeConfig::Raft, ..options() };
        let mut other = Cluster::start(single).unwrap();
        let client = other.wait_until_serving().await.unwrap();
        let restored = palisade(&other, &["backup", "restore", first]).await;
        assert!(text(&restored).contains("restored 128 rows"), "{}", text(&restored));
        let version = check_pairs(&client).await;
        let refused = palisade(&other, &["backup", "restore", first, second]).await;
        assert_eq!(refused.status.code(), Some(1), "{}", text(&refused));
        let restored = palisade(&other, &["backup", "restore", first, second, "--replace"]).await;
        assert!(text(&restored).contains("restored 128 rows"), "{}", text(&restored));
        assert!(check_pairs(&client).await > version);
    });
}

#[test]
fn restore_is_completed_after_kills_of_all_nodes() {
    const ROWS: u16 = 4_000;
    run(async {
        let source = palisade::open("mem:").await.unwrap();
        for number in 0..ROWS {
            let value = number.to_le_bytes().repeat(4_000);
            source.put(number.to_le_bytes().to_vec(), value).await.unwrap();
        }
        let mut cluster = Cluster::start(options()).unwrap();
        let paths = [cluster.dir().join("backup")];
        create(&source, &[], &paths[0], &[]).await.unwrap();
        // Rows are written in the order of their keys.
        for key in [[10, 0], [90, 0], [170, 0]] {
            let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
            let unused = client.prepare_restore().await.unwrap();
            let is_restored = async {
                while unused.client().get(key).await.unwrap().is_none() {
                    pause(Duration::from_millis(2)).await;
                }
            };
            tokio::select! {
                restored = restore(&client, &paths, &[], true) => drop(restored.unwrap()),
                () = is_restored => {}
            }
            kill_all(&mut cluster, 3);
            start_all(&mut cluster, 3);
            let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
            match client.scan(..).all().await {
                Ok(rows) => assert_eq!(rows.len(), usize::from(ROWS)),
                Err(error) => assert_eq!(error, ClientError::Rejected(Rejection::Restoring)),
            }
        }
        let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        assert!(restore(&client, &paths, &[], true).await.unwrap().changes < ROWS.into());
        let rows = client.scan(..).all().await.unwrap();
        assert_eq!(rows.len(), usize::from(ROWS));
        assert!(rows.iter().all(|row| row.value == row.key.repeat(4_000)));
    });
}
