//! Operators split and merge the ranges of real nodes, and let the cluster do so.

use std::time::Duration;

use palisade_client::{Client, ClientError, Mode, NodeId, ShardId};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};

use crate::support::{eventually, options, palisade, run, text};

/// Runs `palisade range`, and checks its exit status and a part of its output.
async fn expect(cluster: &Cluster, line: &str, code: i32, part: &str) {
    let arguments: Vec<_> = ["range"].into_iter().chain(line.split(' ')).collect();
    let done = palisade(cluster, &arguments).await;
    assert!(
        done.status.code() == Some(code) && text(&done).contains(part),
        "{line}: {}",
        text(&done)
    );
}

async fn range_of(client: &Client, key: &str) -> palisade_client::RangeDescriptor {
    client.fetch_topology().await.unwrap().ranges.find(key.as_bytes()).clone()
}

fn two_ranges(nodes: u16) -> ClusterOptions {
    ClusterOptions { nodes, mode: ModeConfig::Raft, ranges_per_mode: 1, ..options() }
}

#[test]
fn commands_change_ranges_and_name_their_obstacles() {
    run(async {
        let mut cluster = Cluster::start(two_ranges(3)).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let keys = ["a", "log/1", "user/1"];
        for key in keys {
            client.put(key, key).await.unwrap();
        }
        expect(&cluster, "split user/\x1b", 0, r#"begins at "user/\x1b""#).await;
        expect(&cluster, "set-span-mode chain --prefix log/", 0, ": chain mode").await;
        expect(&cluster, "set-shard 1 1", 1, "r1 is retired").await;
        expect(&cluster, "merge log/", 1, "give them the same mode first").await;
        expect(&cluster, "merge log/1", 2, "no range begins at").await;
        expect(&cluster, r"split -e \x00", 1, "no key lies below").await;
        expect(&cluster, "set-span-mode chain", 2, "--prefix").await;
        expect(&cluster, "list", 0, "splits at \"log0\", because an administrator").await;
        expect(&cluster, "split z\"ë", 0, r#"begins at "z\"\xc3\xab""#).await;
        expect(&cluster, r#"merge -e z\"\xc3\xab!"#, 2, r#"at "z\"\xc3\xab!""#).await;

        // This call also waits until the client's own map shows the chain.
        client.set_span_mode("log/".."log0", Mode::Chain).await.unwrap();
        let chain = range_of(&client, "log/1").await;
        let (id, tail) = (chain.range, chain.members[2]);
        expect(&cluster, &format!("set-head {id} {tail}"), 0, "is the head").await;
        expect(&cluster, &format!("set-shard {id} 2"), 1, "has no shard 2").await;
        let other = ShardId(1 - tail.shard.0);
        client.move_to_shard("log/".."log0", other).await.unwrap();
        assert_eq!(range_of(&client, "log/1").await.members[0].shard, other);
        expect(&cluster, r"merge -e user/\x1b", 0, "on both sides").await;
        for key in keys {
            assert_eq!(client.get(key).await.unwrap().unwrap().value, key);
        }
        expect(&cluster, "list", 0, r#" z\"\xc3\xab "#).await;
        expect(&cluster, "auto on", 0, "are on").await;
        expect(&cluster, "auto off --json", 0, r#"{"automatic":false}"#).await;

        cluster.kill(2).unwrap();
        let impatient = client.with_timeout(Duration::from_millis(300));
        let error = loop {
            match impatient.split_range("b").await.unwrap_err() {
                ClientError::Deadline { .. } => {}
                error => break error,
            }
        };
        assert!(error.is_retryable() && error.to_string().contains("does not answer"), "{error}");
        cluster.kill(1).unwrap();
        expect(&cluster, "auto", 0, "moves by load are").await;
    });
}

#[test]
fn embedded_database_with_one_shard_refuses_a_split() {
    run(async {
        let error = palisade::open("mem:").await.unwrap().split_range("m").await.unwrap_err();
        assert!(!error.is_retryable() && error.to_string().contains("embedded"), "{error}");
    });
}

/// Waits until `is_reached` returns true.
async fn wait_until(client: &Client, is_reached: impl AsyncFn() -> bool) {
    eventually(async || {
        if is_reached().await { Ok(()) } else { Err(format!("{:?}", client.topology().await)) }
    })
    .await;
}

#[test]
#[ignore = "nightly"]
fn ranges_split_spread_and_merge_by_themselves() {
    run(async {
        let mut cluster = Cluster::prepare(two_ranges(4)).unwrap();
        for node in 0..4 {
            cluster.change_config(node, |config| {
                (config.split_bytes, config.merge_after_s) = (Some(16 << 20), Some(5));
            });
            cluster.start_node(node).unwrap();
        }
        let client = cluster.wait_until_serving().await.unwrap();
        for row in 0..1_000 {
            client.put(format!("user/{row:03}"), vec![7; 12_000]).await.unwrap();
        }
        client.set_automatic_ranges(true).await.unwrap();
        let ranges = async || client.fetch_topology().await.unwrap().ranges.ranges()[1..].to_vec();
        wait_until(&client, async || {
            let ranges = ranges().await;
            let held = |node| ranges.iter().filter(|range| range.is_on(NodeId(node))).count();
            ranges.len() >= 8 && (0..4).all(|node| held(node) >= 4)
        })
        .await;
        wait_until(&client, async || {
            for _ in 0..2_000 {
                assert!(client.get("user/500").await.unwrap().is_some());
            }
            text(&palisade(&cluster, &["status"]).await).contains("the hot key \"user/500\"")
        })
        .await;
        client.clear_span("user/010"..).await.unwrap();
        wait_until(&client, async || ranges().await.len() == 1).await;
        assert!(client.get("user/009").await.unwrap().is_some());
    });
}

#[test]
fn replicas_are_set_for_the_cluster_and_for_a_span() {
    run(async {
        let mut cluster = Cluster::start(ClusterOptions { shards: 1, ..two_ranges(5) }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("ledger/1", "kept").await.unwrap();
        expect(&cluster, "replicas --json", 0, r#""range_map_replicas":5"#).await;
        expect(&cluster, "replicas 4", 2, "1, 3, 5 or 7").await;
        expect(&cluster, "replicas 7", 1, "need 7 nodes").await;
        expect(&cluster, "replicas 1 --prefix=", 2, "--prefix is empty").await;
        expect(&cluster, "replicas --reset --prefix=", 2, "--prefix is empty").await;
        expect(&cluster, "replicas 5 --prefix ledger/", 0, r#"to "ledger0": 5"#).await;
        expect(&cluster, "merge ledger/", 1, "different settings of replicas").await;
        expect(&cluster, "replicas 1", 0, "warning: a range with one replica").await;
        client.set_replicas(1).await.unwrap();
        for (key, replicas) in [("a", 1), ("ledger/1", 5)] {
            assert_eq!(range_of(&client, key).await.members.len(), replicas);
        }
        let drained = palisade(&cluster, &["node", "drain", "4"]).await;
        assert!(drained.status.success(), "{}", text(&drained));
        let status = text(&palisade(&cluster, &["status", "--verbose"]).await);
        assert!(status.contains("more replicas than there are nodes"), "{status}");
        expect(&cluster, "replicas --reset --from a --json", 0, r#""spans":[]"#).await;
        // Range 0 can't grow to five while a node is down, and the command does not wait for that.
        cluster.kill(4).unwrap();
        let undrained = palisade(&cluster, &["node", "undrain", "4"]).await;
        assert!(undrained.status.success(), "{}", text(&undrained));
        client.set_replicas(1).await.unwrap();
        assert_eq!(client.get("ledger/1").await.unwrap().unwrap().value, "kept");
    });
}
