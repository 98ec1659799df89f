//! Backups from the directories of stopped nodes.

use std::{cell::RefCell, fs, time::Duration};

use palisade::Commit;
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{
    kill_all, options, pause, run,
    stopped::{checksums, extract, program},
};

const WRITERS: u8 = 32;

/// Returns keys in a Raft range and in a chain, which are written together.
fn pair(writer: u8) -> [Vec<u8>; 2] {
    [vec![1, writer], vec![200, writer]]
}

#[test]
fn killed_cluster_yields_all_acknowledged_transactions_whole() {
    run(async {
        let keys = tempfile::tempdir().unwrap();
        assert!(program(keys.path(), "key create --encryption key").0);
        let key_file = keys.path().join("key");
        let key = [fs::read_to_string(&key_file).unwrap().trim().parse().unwrap()];
        let few = ClusterOptions { shards: 1, ranges_per_mode: 1, ..options() };
        let encrypted = ClusterOptions { encryption_key_file: Some(key_file.clone()), ..few };
        let mut cluster = Cluster::start(encrypted).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let acknowledged = RefCell::new([0_u32; WRITERS as usize]);
        let writers = (0..WRITERS).map(async |writer| {
            for version in 1..u32::MAX {
                let ([one, other], value) = (pair(writer), version.to_be_bytes().repeat(500));
                let commit = Commit::new().put(one, value.clone()).put(other, value);
                client.commit(commit).await.unwrap();
                acknowledged.borrow_mut()[usize::from(writer)] = version;
            }
        });
        let mut all: std::pin::Pin<Box<dyn Future<Output = ()>>> = Box::pin(async {
            while acknowledged.borrow().iter().any(|version| *version < 25) {
                pause(Duration::from_millis(1)).await;
            }
            kill_all(&mut cluster, 3);
        });
        for writer in writers {
            all = Box::pin(futures_lite::future::or(writer, all));
        }
        all.await;

        let (dir, before) = (cluster.dir(), checksums(cluster.dir()));
        let of = async |nodes: &str| {
            extract(dir, &format!("{nodes} --encryption-key-file {}", key_file.display()), &key)
                .await
        };
        for nodes in ["node-0 node-1 node-2", "node-0 node-1", "node-2 node-1", "node-0 node-2"] {
            let rows = match of(nodes).await {
                // On a busy machine, the chain may have removed both nodes.
                Err(error) if nodes.len() < 14 && error.contains("needs one of") => continue,
                rows => rows.unwrap(),
            };
            for (writer, acknowledged) in (0..WRITERS).zip(*acknowledged.borrow()) {
                let [one, other] = pair(writer).map(|key| rows[&key[..]].slice(..4));
                assert_eq!(one, other, "{nodes}");
                assert!(one[..] >= acknowledged.to_be_bytes()[..], "{nodes}");
            }
        }
        assert!(of("node-1").await.unwrap_err().contains("r0 needs at least half"));
        assert!(extract(dir, "node-0 node-1", &[]).await.unwrap_err().contains("is encrypted"));
        let repair =
            format!("storage repair node-0 --yes --encryption-key-file {}", key_file.display());
        let (succeeded, text) = program(dir, &repair);
        assert!(!succeeded && text.contains("is a replica of a cluster"), "{text}");
        assert_eq!(checksums(dir), before);
        fs::remove_dir_all(dir.join("node-0/shard-000/log")).unwrap();
        assert!(of("node-0 node-1").await.unwrap_err().contains("node-0 does not count"));
    });
}
