//! Host names, advertised addresses, and clients behind a forwarded port.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use palisade_client::{Client, ClientError, ClientOptions, Mode, NodeId, Rejection};
use palisade_cluster::{Cluster, ClusterOptions, Proxy};
use palisade_load::Workload;
use palisade_map::Change;
use palisade_wire::{AccessRole, ClusterSecret};

use crate::support::{
    PATIENCE, load, load_while, options, pause, preload::with_own_names, read_all, run, text,
    wait_until_all_serve,
};

/// Gives the name `db-N` the address `127.0.0.LAST`.
fn name(hosts: &Path, node: u16, last: u8) {
    fs::create_dir_all(hosts).unwrap();
    fs::write(hosts.join(format!("db-{node}")), format!("127.0.0.{last}")).unwrap();
}

fn start_node(cluster: &mut Cluster, node: u16, hosts: &Path) {
    let environment = vec![("PALISADE_TEST_HOSTS", hosts.display().to_string())];
    cluster.start_node_with(node, environment).unwrap();
}

/// Starts three nodes that know each other by the names in `hosts`. Returns their true addresses.
fn start_named(options: ClusterOptions, hosts: &Path) -> (Cluster, Vec<SocketAddr>) {
    let mut cluster = Cluster::prepare(options).unwrap();
    let addresses = cluster.addresses();
    for node in 0..3 {
        // The earlier nodes start while this name is unknown.
        name(hosts, node, 1);
        cluster.change_config(node, |config| {
            config.allow_unauthenticated = true;
            config
                .nodes
                .iter_mut()
                .for_each(|it| it.host = format!("db-{}", it.node.0).parse().unwrap());
        });
        start_node(&mut cluster, node, hosts);
    }
    (cluster, addresses)
}

fn succeed(command: &str) -> String {
    let mut program = Command::new(env!("CARGO_BIN_EXE_palisade"));
    let output = program.args(command.split(' ')).output().unwrap();
    assert!(output.status.success(), "{command}: {}", text(&output));
    text(&output)
}

#[test]
fn nodes_and_clients_follow_names_to_new_addresses() {
    with_own_names(|hosts| {
        run(async {
            let (mut cluster, addresses) =
                start_named(ClusterOptions { shards: 1, ..options() }, hosts);
            let address = format!("palisade://db-0:{}", addresses[0].port());
            let builder = palisade::DatabaseBuilder::new().timeout(PATIENCE);
            let client = builder.open(&address).await.unwrap();
            client.put("user/42", "Ada").await.unwrap();
            for node in 0..3 {
                wait_until_all_serve(&client).await;
                cluster.kill(node).unwrap();
                name(hosts, node, 2);
                start_node(&mut cluster, node, hosts);
            }
            wait_until_all_serve(&client).await;
            assert_eq!(client.get("user/42").await.unwrap().unwrap().value, "Ada");
            let listed = client.topology().await.unwrap().nodes[0].client[0];
            assert_eq!(listed.ip(), Ipv4Addr::new(127, 0, 0, 2));

            let new = cluster.start_new_node().unwrap();
            name(hosts, 3, 1);
            let ports = format!("--client-port {} --peer-port {}", new.client_port, new.peer_port);
            succeed(&format!("node add 3 --host db-3 {ports} --connect {listed}"));
            let topology = client.internal().fetch_topology().await.unwrap();
            assert_eq!(topology.nodes[3].client[0].host.to_string(), "db-3");
        });
    });
}

/// Only the nodes can resolve their names, as in a network of containers.
#[test]
fn client_works_through_a_load_balancer_alone_and_leaves_it_when_it_can() {
    with_own_names(|outside| {
        run(async {
            let (inside, secret) = (outside.join("inside"), ClusterSecret::from_bytes([7; _]));
            let key = Some(secret.key(AccessRole::Client));
            let (mut cluster, addresses) =
                start_named(ClusterOptions { secret: Some(secret), ..options() }, &inside);
            let balancer = Proxy::start(addresses.into_iter().step_by(2).collect()).unwrap();
            let options = ClientOptions { key, timeout: PATIENCE, ..ClientOptions::default() };
            let client = Client::connect(&[balancer.address()], options).await.unwrap();
            wait_until_all_serve(&client).await;

            let large = vec![7; palisade_client::MAX_VALUE_BYTES / 2];
            client.put("user/42", large.clone()).await.unwrap();
            assert_eq!(client.get("user/42").await.unwrap().unwrap().value, large);
            let drain = Change::Drain { node: NodeId(2), is_drained: true };
            let refused = client.internal().change_ranges(&drain).await;
            assert_eq!(refused, Err(ClientError::Rejected(Rejection::NotPermitted)));

            let (start, mixed) =
                (Instant::now(), Workload::Mixed { read_percent: 50, by_key: false });
            let load = load(mixed, Duration::from_secs(2));
            let mut history = load_while(&client, Mode::Raft, load, start, async {
                pause(Duration::from_millis(300)).await;
                cluster.kill(0).unwrap();
                start_node(&mut cluster, 0, &inside);
                wait_until_all_serve(&client).await;
                assert!(balancer.connections() > 0);
                (0..3).for_each(|node| name(outside, node, 1));
            })
            .await;
            while balancer.connections() > 0 {
                assert!(start.elapsed() < PATIENCE, "the client keeps its tunnels");
                pause(Duration::from_millis(20)).await;
            }
            read_all(&client, Mode::Raft, start, &mut history).await;
            palisade_history::check(&history).unwrap();
        });
    });
}

/// The advertised ports accept connections and never answer, as behind a firewall.
#[test]
fn commands_reach_all_shards_of_a_node_through_one_forwarded_port() {
    run(async {
        let mut cluster = Cluster::prepare(ClusterOptions { nodes: 1, ..options() }).unwrap();
        let (own, silent) = (cluster.addresses()[0], palisade_cluster::free_ports(2).unwrap());
        let _listeners =
            [silent, silent + 1].map(|it| std::net::TcpListener::bind((own.ip(), it)).unwrap());
        cluster.change_config(0, |config| {
            (config.listen.client_port, config.nodes[0].client_port) = (Some(own.port()), silent);
        });
        cluster.start_node(0).unwrap();
        let proxy = Proxy::start(vec![own]).unwrap();
        let forwarded = proxy.address();
        let options = ClientOptions { timeout: PATIENCE, ..ClientOptions::default() };
        // A seed that stays silent delays no tunnel through another one.
        let seeds = [(own.ip(), silent).into(), forwarded];
        let client = Client::connect(&seeds, options).await.unwrap();
        for first in (0..=u8::MAX).step_by(16) {
            client.put([first], "value").await.unwrap();
        }
        assert_eq!(client.topology().await.unwrap().nodes[0].client[0].port(), silent);
        let status = succeed(&format!("status -v --connect {forwarded}"));
        assert!(status.contains("uses cluster version"), "{status}");
    });
}
