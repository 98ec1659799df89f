//! A node that starts from an older copy of its directory is refused, and can be replaced.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use palisade_client::Client;
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{add, options, palisade, pause, run, text, wait_until_all_serve};

/// Returns keys that spread over all ranges.
fn keys() -> impl Iterator<Item = Vec<u8>> {
    (0..16_u8).map(|row| vec![row * 16 + 1])
}

async fn write_all(client: &Client, value: &'static str) {
    for key in keys() {
        client.put(key, value).await.unwrap();
    }
}

async fn assert_all(client: &Client, value: &str) {
    for key in keys() {
        assert_eq!(client.get(key).await.unwrap().unwrap().value, value);
    }
}

#[test]
fn node_with_older_copy_is_refused_and_replaced_while_the_others_serve() {
    run(async {
        let mut cluster =
            Cluster::start(ClusterOptions { ranges_per_mode: 2, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let client = client.with_timeout(Duration::from_secs(60));
        write_all(&client, "old").await;
        cluster.stop(1).unwrap();
        let (own, copy) = (cluster.dir().join("node-1"), cluster.dir().join("copy"));
        assert!(Command::new("cp").arg("-a").arg(&own).arg(&copy).status().unwrap().success());
        cluster.start_node(1).unwrap();
        wait_until_all_serve(&client).await;
        write_all(&client, "new").await;

        cluster.kill(1).unwrap();
        fs::remove_dir_all(&own).unwrap();
        fs::rename(&copy, &own).unwrap();
        cluster.start_node(1).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        while !text(&palisade(&cluster, &["status"]).await).contains("is an older copy") {
            assert!(Instant::now() < deadline, "{}", cluster.last_words(1));
            pause(Duration::from_millis(100)).await;
        }
        let words = cluster.last_words(1);
        assert!(words.contains("went back in time") && words.contains("Replace it"), "{words}");
        assert_all(&client, "new").await;
        write_all(&client, "newer").await;

        // The steps of the manual for a lost disk.
        cluster.stop(1).unwrap();
        let new = cluster.start_new_node().unwrap();
        let added = add(&cluster, &new).await;
        assert!(added.status.success(), "{}", text(&added));
        for step in ["drain", "remove"] {
            let output = palisade(&cluster, &["node", step, "1"]).await;
            assert!(output.status.success(), "{}", text(&output));
        }
        // Without the new node, no majority would be left.
        cluster.kill(0).unwrap();
        assert_all(&client, "newer").await;
    });
}
