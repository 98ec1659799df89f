//! Commands, logs, metrics and the web page show what is wrong with a cluster, and nothing else.

use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    os::unix::fs::PermissionsExt,
    time::Duration,
};

use palisade_client::{Client, ClientOptions, NodeId, PeerAddress, RangeId};
use palisade_cluster::{Cluster, ClusterOptions, free_ports};
use serde_json::Value;

use crate::support::{eventually, options, palisade, repeat_until, run, text};

fn small(nodes: u16) -> ClusterOptions {
    ClusterOptions { nodes, shards: 1, ranges_per_mode: 1, ..options() }
}

/// Restarts node 0 with an HTTP endpoint, and returns its address.
async fn add_endpoint(cluster: &mut Cluster) -> SocketAddr {
    let address = SocketAddr::from(([127, 0, 0, 1], free_ports(1).unwrap()));
    cluster.stop(0).unwrap();
    cluster.change_config(0, |config| config.metrics_address = Some(address.into()));
    cluster.start_node(0).unwrap();
    cluster.wait_until_serving().await.unwrap();
    address
}

fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}

pub(crate) fn overview(address: SocketAddr) -> Value {
    serde_json::from_str(&get(address, "/cluster.json")).unwrap_or_default()
}

fn log(cluster: &Cluster) -> String {
    fs::read_to_string(cluster.dir().join("node-0.log")).unwrap()
}

/// Waits until the text that `read` returns contains `expected`.
async fn wait_for(expected: &str, read: impl Fn() -> String) {
    eventually(async || match read() {
        text if text.contains(expected) => Ok(()),
        text => Err(format!("{expected:?} is not in {text}")),
    })
    .await;
}

#[test]
fn node_at_its_limit_of_connections_says_so_and_counts_it() {
    run(async {
        let mut cluster = Cluster::start(small(1)).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let limited = cluster.dir().join("limited");
        let program = env!("CARGO_BIN_EXE_palisade");
        fs::write(&limited, format!("#!/bin/sh\nulimit -n 128\nexec '{program}' \"$@\"\n"))
            .unwrap();
        fs::set_permissions(&limited, fs::Permissions::from_mode(0o700)).unwrap();
        cluster.set_program(limited);
        let endpoint = add_endpoint(&mut cluster).await;
        let options = ClientOptions { timeout: Duration::from_secs(3), ..cluster.client_options() };
        let mut clients = Vec::new();
        let error = loop {
            assert!(clients.len() < 100, "the node has no limit");
            match Client::connect(&cluster.addresses(), options).await {
                Ok(client) => clients.push(client),
                Err(error) => break error,
            }
        };
        assert!(error.to_string().contains("32 connections") && error.is_retryable(), "{error}");
        wait_for("ulimit -n", || log(&cluster)).await;
        wait_for("reason=\"too_many_connections\"", || get(endpoint, "/metrics")).await;
        clients.clear();
        Client::connect(&cluster.addresses(), cluster.client_options()).await.unwrap();
    });
}

#[test]
fn connecting_to_another_port_of_a_node_names_the_port() {
    run(async {
        let mut cluster = Cluster::start(small(1)).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let endpoint = add_endpoint(&mut cluster).await;
        for (address, found) in [(endpoint, "metrics"), (cluster.peer_address(0), "peer_port")] {
            let error = Client::connect(&[address], cluster.client_options()).await.unwrap_err();
            assert!(error.to_string().contains(found) && !error.is_retryable(), "{error}");
        }
        wait_for("port=\"peer\",reason=\"other_port\"", || get(endpoint, "/metrics")).await;
    });
}

#[test]
fn transfer_succeeds_for_the_leader_and_fails_for_good_without_a_replica() {
    run(async {
        let mut cluster = Cluster::start(small(1)).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let done = palisade(&cluster, &["range", "transfer", "0", "--to", "0"]).await;
        assert!(done.status.success(), "{}", text(&done));
        let leader = PeerAddress::default();
        client.transfer_leadership(RangeId::CONTROL, leader).await.unwrap();
        let stranger = PeerAddress { node: NodeId(7), ..leader };
        for (range, to) in [(RangeId::CONTROL, stranger), (RangeId(99), leader)] {
            let error = client.transfer_leadership(range, to).await.unwrap_err();
            assert!(!error.is_retryable() && !error.is_outcome_unknown(), "{error}");
        }
        client.put("key", "value").await.unwrap();
    });
}

#[test]
fn refused_change_of_the_map_names_its_cause() {
    run(async {
        let mut cluster = Cluster::start(small(1)).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let refused = text(&palisade(&cluster, &["node", "zone", "0", &"z".repeat(65)]).await);
        assert!(refused.contains("at most 64 bytes"), "{refused}");
    });
}

#[test]
fn status_doctor_and_page_report_a_node_that_is_down() {
    run(async {
        let mut cluster = Cluster::start(small(3)).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let endpoint = add_endpoint(&mut cluster).await;
        cluster.kill(2).unwrap();
        let status = async || palisade(&cluster, &["status", "--json"]).await;
        let nodes = |json: &[u8]| serde_json::from_slice::<Vec<Value>>(json).unwrap().len();
        let status = repeat_until(status, |status| nodes(&status.stdout) == 2).await;
        assert_eq!(status.status.code(), Some(1));
        let doctor = palisade(&cluster, &["doctor", "--json"]).await;
        assert_eq!(doctor.status.code(), Some(1));
        assert!(serde_json::from_slice::<Vec<Value>>(&doctor.stdout).unwrap().len() > 10);
        for output in [status, doctor] {
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(error.contains("n2: does not answer"), "{error}");
        }
        let problems = || overview(endpoint)["problems"].to_string();
        wait_for("3 of 3 ranges serve with fewer replicas", problems).await;
        cluster.kill(1).unwrap();
        wait_for("3 of 3 ranges do not serve", problems).await;
    });
}

#[test]
fn node_without_its_peers_does_not_log_that_it_serves() {
    run(async {
        let mut cluster = Cluster::start(small(3)).unwrap();
        cluster.wait_until_serving().await.unwrap();
        (0..3).for_each(|node| cluster.kill(node).unwrap());
        let before = log(&cluster).len();
        cluster.start_node(0).unwrap();
        wait_for("node 0 does not serve", || log(&cluster).split_off(before)).await;
        let alone = log(&cluster).split_off(before);
        assert!(!alone.contains("node 0 serves") && alone.contains("cannot connect"), "{alone}");
        (1..3).for_each(|node| cluster.start_node(node).unwrap());
        wait_for("node 0 serves", || log(&cluster).split_off(before)).await;
    });
}

#[test]
fn removed_node_leaves_the_page() {
    run(async {
        let mut cluster = Cluster::start(small(4)).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let endpoint = add_endpoint(&mut cluster).await;
        let nodes = || format!("{:?}", overview(endpoint)["nodes"].as_array().map(Vec::len));
        wait_for("Some(4)", nodes).await;
        for command in ["drain", "remove"] {
            let done = palisade(&cluster, &["node", command, "3"]).await;
            assert!(done.status.success(), "{}", text(&done));
        }
        wait_for("Some(3)", nodes).await;
        wait_for("[]", || overview(endpoint)["problems"].to_string()).await;
    });
}

#[test]
fn restart_does_not_log_earlier_decisions() {
    run(async {
        let mut cluster = Cluster::start(small(1)).unwrap();
        for zone in ["first", "second"] {
            cluster.wait_until_serving().await.unwrap();
            assert!(palisade(&cluster, &["node", "zone", "0", zone]).await.status.success());
            wait_for(&format!("in zone {zone}"), || log(&cluster)).await;
            cluster.stop(0).unwrap();
            cluster.start_node(0).unwrap();
        }
        assert_eq!(log(&cluster).matches("in zone first").count(), 1);
    });
}

#[test]
fn duties_that_lag_show_in_the_metrics_and_in_the_health() {
    run(async {
        let mut cluster = Cluster::start(small(1)).unwrap();
        let address = add_endpoint(&mut cluster).await;
        let client = cluster.wait_until_serving().await.unwrap();
        // The reaper can't delete the record of a key while an older transaction has locked it.
        let record = palisade_wire::RecordKey::Expiry(b"session/42").to_bytes();
        let mut ttl = Duration::from_millis(100);
        let older = loop {
            client.put_expiring("session/42", "", ttl).await.unwrap();
            let mut older = client.with_timeout(Duration::from_mins(2)).begin();
            if older.get(&record).await.unwrap().is_some() {
                break older;
            }
            ttl *= 2;
        };
        let options = palisade_client::ChangeFeedOptions::new().max_age(Duration::from_secs(1));
        client.create_change_feed("search", .., options).await.unwrap();
        let metrics = || get(address, "/metrics");
        wait_for("palisade_change_feed_active{feed=\"search\"} 0", metrics).await;
        assert!(metrics().contains("palisade_duty_lapsed{shard=\"0\",duty=\"change_feeds\"} 1"));
        let status = palisade(&cluster, &["status"]).await;
        assert!(!status.status.success() && text(&status).contains("\"search\" has expired"));
        let is_lag = |line: &str| line.starts_with("palisade_expiry_lag") && !line.ends_with(" 0");
        let lags = || metrics().lines().any(is_lag).to_string();
        wait_for("true", lags).await;
        drop(older);
        wait_for("false", lags).await;
    });
}
