//! `palisade recover`, as the manual describes it.

use std::{
    io::Write,
    net::TcpListener,
    time::{Duration, Instant},
};

use palisade_client::{
    Client, ClientError, RangeDescriptor, Rejection,
    upgrade::{ask_at, endpoint_of},
};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_control::{RecoveryCall, RecoveryRequest};
use palisade_wire::{
    AccessRole, ClusterSecret, Encode, FrameKind, NodeId, PeerAddress, Refusal, ShardId,
    write_frame,
};

use crate::support::{add, options, palisade, pause, run, terminal::answer_prompt, text};

/// Runs the command until its output has `expected`, and returns its exit status. A survivor takes
/// a moment to miss a node, or to take part after its start.
async fn recover(cluster: &Cluster, arguments: &[&str], expected: &str) -> Option<i32> {
    let start = Instant::now();
    loop {
        let output = palisade(cluster, &[&["recover", "--lost"], arguments].concat()).await;
        if text(&output).contains(expected) {
            return output.status.code();
        }
        assert!(start.elapsed() < Duration::from_secs(20), "{}", text(&output));
    }
}

/// Returns a key of each range.
fn keys() -> impl Iterator<Item = [u8; 2]> {
    (0..6).map(|range| [range * 43 + 1, 0])
}

async fn assert_rows(client: &Client, value: &str) {
    for key in keys() {
        assert_eq!(client.get(key).await.unwrap().unwrap().value, value);
    }
}

async fn put_rows(client: &Client, value: &'static str) {
    for key in keys() {
        client.put(key, value).await.unwrap();
    }
}

#[test]
fn single_survivor_is_recovered_and_regains_its_replicas() {
    run(async {
        let mut cluster =
            Cluster::start(ClusterOptions { rebuild_after_s: 2, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        // With n2 down, every acknowledged write is on n0.
        cluster.kill(2).unwrap();
        put_rows(&client, "before").await;
        assert_eq!(recover(&cluster, &["1,2", "--yes"], "n1 is named as lost").await, Some(1));
        cluster.kill(1).unwrap();
        assert_eq!(recover(&cluster, &["1"], "n2 does not answer").await, Some(1));
        assert_eq!(recover(&cluster, &["1,9"], "there is no n9").await, Some(2));
        assert_eq!(recover(&cluster, &["1,2"], "continues on n0; writes after").await, Some(1));
        let survivor = cluster.addresses()[0].to_string();
        let answer =
            |line| answer_prompt(&["recover", "--lost", "1,2", "--connect", &survivor], line);
        let declined = answer("yes");
        assert!(text(&declined).contains("Type `recover`"), "{}", text(&declined));
        assert_eq!(declined.status.code(), Some(1));
        let topology = client.fetch_topology().await.unwrap();
        assert!(topology.ranges.nodes().iter().all(|known| !known.is_removed));

        let confirmed = answer("recover");
        assert!(text(&confirmed).contains("is recovered"), "{}", text(&confirmed));
        assert_eq!(confirmed.status.code(), Some(0));
        assert_eq!(recover(&cluster, &["1,2", "--yes"], "nothing to recover").await, Some(0));
        assert_rows(&client, "before").await;
        put_rows(&client, "after").await;

        cluster.kill(0).unwrap();
        (0..3).for_each(|node| cluster.start_node(node).unwrap());
        for node in [1, 2] {
            cluster.wait_until_ended(node).unwrap();
            assert!(cluster.last_words(node).contains("was removed from the cluster"));
        }
        assert_rows(&client, "after").await;

        for copies in [2, 3] {
            let status = palisade(&cluster, &["status"]).await;
            assert!(text(&status).contains("too few copies since a recovery"), "{}", text(&status));
            let new = cluster.start_new_node().unwrap();
            let added = add(&cluster, &new).await;
            assert!(added.status.success(), "{}", text(&added));
            let start = Instant::now();
            let is_whole =
                |it: &RangeDescriptor| it.is_in_place() && it.full_copies().len() == copies;
            while !client.fetch_topology().await.unwrap().ranges.ranges().iter().all(is_whole) {
                assert!(start.elapsed() < Duration::from_secs(60), "{:?}", client.topology().await);
                pause(Duration::from_millis(100)).await;
            }
        }
        cluster.kill(0).unwrap();
        assert_rows(&client, "after").await;
    });
}

#[test]
fn ranges_without_a_survivor_come_back_empty_only_if_accepted() {
    run(async {
        let five = ClusterOptions { nodes: 5, shards: 1, ..options() };
        let mut cluster = Cluster::start(five).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        put_rows(&client, "before").await;
        (0..3).for_each(|node| cluster.kill(node).unwrap());
        assert_eq!(recover(&cluster, &["0,1,2", "--yes"], "Add --accept-empty").await, Some(1));
        let accepted = ["0,1,2", "--yes", "--accept-empty"];
        assert_eq!(recover(&cluster, &accepted, "ALL ROWS ARE LOST").await, Some(0));
        assert_eq!(client.get([1, 0]).await.unwrap(), None);
        put_rows(&client, "after").await;
        assert_rows(&client, "after").await;
    });
}

#[test]
fn recovery_needs_the_key_of_an_administrator() {
    run(async {
        let secret = ClusterSecret::from_bytes([7; ClusterSecret::BYTES]);
        let key = Some(secret.key(AccessRole::Client));
        let one = ClusterOptions { secret: Some(secret), nodes: 1, shards: 1, ..options() };
        let mut cluster = Cluster::start(one).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let options = palisade_client::ClientOptions { key, ..cluster.client_options() };
        let client = Client::connect(&cluster.addresses(), options).await.unwrap();
        let at = PeerAddress { node: NodeId(0), shard: ShardId(0) };
        let endpoint = endpoint_of(&client, at).await.unwrap();
        let inventory = RecoveryCall::new(&RecoveryRequest::Inventory).operation();
        let answer = ask_at(&client, at, &endpoint, inventory).await;
        assert!(matches!(answer, Err(ClientError::Rejected(Rejection::NotPermitted))));
    });
}

#[test]
fn process_without_the_secret_stops_no_node_by_calling_it_removed() {
    let secret = Some(ClusterSecret::from_bytes([7; ClusterSecret::BYTES]));
    let mut cluster = Cluster::start(ClusterOptions { shards: 1, secret, ..options() }).unwrap();
    run(cluster.wait_until_serving()).unwrap();
    cluster.kill(2).unwrap();
    // The kernel may still be closing the node's listener.
    let listener = std::iter::repeat_with(|| TcpListener::bind(cluster.peer_address(2)));
    let listener = listener.flatten().next().unwrap();
    let mut refusal = bytes::BytesMut::new();
    write_frame(&mut refusal, FrameKind::Refusal, |out| Refusal::Removed.encode(out));
    listener.set_nonblocking(true).unwrap();
    let mut refused = Vec::new();
    while refused.len() < 20 {
        cluster.check_running().unwrap();
        match listener.accept() {
            Ok((mut connection, _)) => {
                connection.write_all(&refusal).unwrap();
                refused.push(connection);
            }
            Err(_) => std::thread::sleep(Duration::from_millis(5)),
        }
    }
}
