//! Mergeable data between embedded databases and a real cluster.

use std::{
    io::{self, Read, Write},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Instant,
};

use palisade::{
    BlockingClient, DatabaseBuilder,
    mergeable::{Quorum, Replica, Update},
};
use palisade_cluster::{Cluster, ClusterOptions, LogConfig};

use crate::support::{LOG, PATIENCE, options, setting};

/// A node that clients reach only through a proxy, which counts the bytes of both directions.
struct MeteredNode {
    cluster: Cluster,
    client: BlockingClient,
    wire_bytes: Arc<AtomicU64>,
}

impl MeteredNode {
    fn start() -> Self {
        let log = LogConfig { data_limit_bytes: Some(8 << 30), checkpoint_bytes: 16 << 20, ..LOG };
        let options = ClusterOptions { nodes: 1, shards: 1, log, ..options() };
        let mut cluster = Cluster::prepare(options).unwrap();
        let proxy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let (own, advertised) = (cluster.addresses()[0], proxy.local_addr().unwrap());
        cluster.change_config(0, |config| {
            config.listen.client_port = Some(own.port());
            config.nodes[0].client_port = advertised.port();
        });
        cluster.start_node(0).unwrap();
        let wire_bytes = Arc::new(AtomicU64::new(0));
        let counter = wire_bytes.clone();
        thread::spawn(move || {
            for client in proxy.incoming().flatten() {
                drop(relay(client, own, &counter));
            }
        });
        let builder = DatabaseBuilder::new().timeout(PATIENCE);
        let client = builder.open_blocking(&format!("palisade://{advertised}")).unwrap();
        Self { cluster, client, wire_bytes }
    }
}

fn relay(client: TcpStream, node: SocketAddr, counter: &Arc<AtomicU64>) -> io::Result<()> {
    let node = TcpStream::connect(node)?;
    for (mut from, mut to) in [(client.try_clone()?, node.try_clone()?), (node, client)] {
        to.set_nodelay(true)?;
        let counter = counter.clone();
        thread::spawn(move || {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(bytes @ 1..) = from.read(&mut buffer) {
                counter.fetch_add(bytes as u64, Ordering::Relaxed);
                if to.write_all(&buffer[..bytes]).is_err() {
                    break;
                }
            }
            to.shutdown(Shutdown::Both)
        });
    }
    Ok(())
}

fn embedded_replica(address: &str) -> Replica<BlockingClient> {
    let database = palisade::open_blocking(address).unwrap().with_timeout(PATIENCE);
    Replica::new(&database, "users").unwrap()
}

fn user(number: u64) -> String {
    format!("user/{number}")
}

/// Fills a cluster from a directory, and changes `differing` keys, half of them on each side.
/// Returns the bytes on the wire of the sync that follows.
fn wire_bytes_of_sync(keys: u64, differing: u64) -> u64 {
    let (node, directory) = (MeteredNode::start(), tempfile::tempdir().unwrap());
    let remote = Replica::new(&node.client, "accounts").unwrap();
    let local = embedded_replica(&format!("file:{}", directory.path().display()));
    for first in (0..keys).step_by(200) {
        let numbers = first..keys.min(first + 200);
        local.update_many(numbers.map(|it| (user(it), Update::set([b'a'; 100])))).unwrap();
    }
    assert_eq!(local.sync(&remote).unwrap().sent.keys, keys);

    let changed = Vec::from_iter((0..differing).map(|it| user(it * (keys / differing))));
    for (key, replica) in changed.iter().zip([&local, &remote].into_iter().cycle()) {
        replica.update(key, Update::set([b'b'; 100])).unwrap();
    }
    let before = node.wire_bytes.load(Ordering::Relaxed);
    let report = local.sync(&remote).unwrap();
    let wire_bytes = node.wire_bytes.load(Ordering::Relaxed) - before;

    assert_eq!([report.sent.keys, report.received.keys], [differing / 2; 2]);
    assert!(wire_bytes > report.sent.bytes + report.received.bytes + report.compared_bytes / 2);
    let documents = remote.get_many(&changed).unwrap();
    assert!(documents.iter().all(|it| it.register().unwrap() == [b'b'; 100][..]));
    assert_eq!(local.get_many(&changed).unwrap(), documents);
    let again = local.sync(&remote).unwrap();
    assert_eq!([again.sent.keys, again.received.keys], [0, 0]);
    wire_bytes
}

#[test]
fn sync_of_a_directory_and_a_cluster_moves_only_the_differences() {
    let wire_bytes = wire_bytes_of_sync(2_000, 10);
    assert!(wire_bytes < 50_000, "{wire_bytes} bytes");
}

#[test]
#[ignore = "nightly"]
#[expect(clippy::print_stdout, reason = "reports the figure")]
fn sync_of_a_million_keys_of_which_100_differ_moves_under_a_megabyte() {
    let keys = setting("PALISADE_SYNC_KEYS", 1_000_000);
    let wire_bytes = wire_bytes_of_sync(keys, 100);
    println!("a sync of {keys} keys of which 100 differ moves {wire_bytes} bytes");
    assert!(wire_bytes < 1_000_000);
}

#[test]
fn quorum_does_not_wait_for_a_suspended_cluster_and_repairs_it() {
    let mut node = MeteredNode::start();
    let remote = Replica::new(&node.client, "users").unwrap();
    let replicas = [remote.clone(), embedded_replica("mem:"), embedded_replica("mem:")];
    let quorum = Quorum::new(replicas.clone(), 2, 2).unwrap();
    quorum.update("visits", Update::increment(1)).unwrap();
    quorum.flush().unwrap();

    node.cluster.suspend(0).unwrap();
    let start = Instant::now();
    quorum.update("visits", Update::increment(10)).unwrap();
    assert_eq!(quorum.get("visits").unwrap().counter(), 11);
    assert!(start.elapsed() < PATIENCE);
    replicas[1].update("visits", Update::increment(100)).unwrap();
    node.cluster.resume(0).unwrap();

    quorum.get("visits").unwrap();
    quorum.flush().unwrap();
    assert_eq!(remote.get("visits").unwrap().counter(), 111);
}
