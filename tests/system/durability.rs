//! Acknowledged writes survive kills, restarts and failed syncs.

use std::time::{Duration, Instant};

use palisade_client::{Client, Mode};
use palisade_cluster::{Cluster, ClusterOptions, LogBackend, LogConfig};
use palisade_load::Workload;

use crate::support::{
    BOTH_MODES, LOG, PATIENCE, keys, kill_all, last_words, load, load_while, options, options_with,
    pause, read_all, run, start_all, status_of_all,
};

#[test]
fn durability_mapped_puts_survive_kill_of_all_nodes() {
    kill_all_under_load(LogBackend::Mapped);
}

#[test]
fn durability_direct_puts_survive_kill_of_all_nodes() {
    kill_all_under_load(LogBackend::Direct);
}

fn kill_all_under_load(backend: LogBackend) {
    run(async {
        let mut cluster = Cluster::start(options_with(backend)).unwrap();
        cluster.wait_until_serving().await.unwrap();
        for mode in BOTH_MODES {
            // A slow machine needs longer for enough puts.
            let mut delay = Duration::from_millis(700);
            while kill_all_after(delay, &mut cluster, mode).await <= 500 {
                delay *= 2;
                assert!(delay < Duration::from_secs(30), "{mode}: the load makes no progress");
            }
        }
    });
}

/// Kills all nodes under load, restarts them and checks the history. Returns the number of puts
/// that were acknowledged.
async fn kill_all_after(delay: Duration, cluster: &mut Cluster, mode: Mode) -> usize {
    let start = Instant::now();
    // Calls that the kill interrupts end by this timeout, with an unknown outcome.
    let client = Client::connect(&cluster.addresses(), cluster.client_options())
        .await
        .unwrap()
        .with_timeout(Duration::from_secs(5));
    let options = load(Workload::Put, delay + Duration::from_millis(300));
    let mut history = load_while(&client, mode, options, start, async {
        pause(delay).await;
        kill_all(cluster, 3);
    })
    .await;
    let acknowledged =
        history.iter().filter(|o| o.outcome == palisade_history::Completion::Ok).count();
    start_all(cluster, 3);
    let client = cluster.wait_until_serving().await.unwrap();
    read_all(&client, mode, start, &mut history).await;
    let checked = palisade_history::check(&history);
    assert!(checked.is_ok(), "{mode}: {}", checked.unwrap_err());
    acknowledged
}

/// Waits until all shards have written tables.
async fn wait_for_tables(client: &Client) {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let status = status_of_all(client).await;
        let mut shards = status.iter().flat_map(|node| &node.shards);
        if shards.all(|shard| shard.storage.table_bytes > 0) {
            return;
        }
        assert!(Instant::now() < deadline, "a shard writes no tables");
        pause(Duration::from_millis(20)).await;
    }
}

/// Ranges of a few megabytes are stored in tables. All nodes are killed at any point of their
/// checkpoints.
#[test]
fn durability_tables_survive_repeated_kills_of_all_nodes() {
    const KEYS: u32 = 600;
    run(async {
        let cluster = ClusterOptions { shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(cluster).unwrap();
        let mut client = cluster.wait_until_serving().await.unwrap();
        let mut newest = vec![[None; 2]; KEYS as usize];
        for round in 0..4_u8 {
            for (at, mode) in BOTH_MODES.into_iter().enumerate() {
                let keys = keys(&client, mode).await;
                let mut writers = tokio::task::JoinSet::new();
                for key in (0..KEYS).filter(|key| (key + u32::from(round)) % 3 != 0) {
                    let (client, name) =
                        (client.with_timeout(Duration::from_secs(60)), keys.key(key));
                    let value = (key % 7 != u32::from(round)).then_some(round);
                    newest[key as usize][at] = value;
                    writers.spawn(async move {
                        match value {
                            Some(byte) => client.put(name, vec![byte; 10_000]).await,
                            None => client.delete(name).await,
                        }
                    });
                }
                while let Some(written) = writers.join_next().await {
                    written.unwrap().unwrap();
                }
            }
            pause(Duration::from_millis(u64::from(round) * 30)).await;
            if round == 2 {
                wait_for_tables(&client).await;
            }
            kill_all(&mut cluster, 3);
            start_all(&mut cluster, 3);
            client = cluster.wait_until_serving().await.unwrap();
            for (at, mode) in BOTH_MODES.into_iter().enumerate() {
                let keys = keys(&client, mode).await;
                for key in 0..KEYS {
                    let found = client.get(keys.key(key)).await.unwrap();
                    let found = found.map(|found| (found.value[0], found.value.len()));
                    let expected = newest[key as usize][at].map(|byte| (byte, 10_000));
                    assert_eq!(found, expected, "{mode}: key {key} after round {round}");
                }
            }
        }
    });
}

#[test]
fn durability_drained_node_rejoins_without_data_loss() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        for mode in BOTH_MODES {
            let start = Instant::now();
            let options =
                load(Workload::Mixed { read_percent: 30, by_key: false }, Duration::from_secs(2));
            let mut history = load_while(&client, mode, options, start, async {
                pause(Duration::from_millis(500)).await;
                let ended_well = cluster.stop(1).unwrap();
                assert!(ended_well, "the node did not drain: {}", cluster.last_words(1));
                cluster.start_node(1).unwrap();
            })
            .await;
            cluster.wait_until_serving().await.unwrap();
            read_all(&client, mode, start, &mut history).await;
            let checked = palisade_history::check(&history);
            assert!(checked.is_ok(), "{mode}: {}", checked.unwrap_err());
        }
    });
}

/// The clock needs the connections of shard 0 for as long as another shard answers requests.
#[test]
fn first_shard_runs_until_the_others_have_drained() {
    let outlasts_its_drain = async || {
        let mut cluster = Cluster::start(ClusterOptions { nodes: 1, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let ranges = client.internal().fetch_topology().await.unwrap().ranges;
        let keys = (1..=u8::MAX).map(|byte| [byte]);
        let key = keys.into_iter().find(|key| ranges.find(key).members[0].shard.0 == 1).unwrap();
        let mut holder = client.begin();
        holder.get_for_update(key).await.unwrap();
        let waiter = tokio::spawn(async move { client.put(key, "waits for the lock").await });
        pause(Duration::from_millis(100)).await;
        cluster.signal(0, rustix::process::Signal::TERM).unwrap();
        while !std::fs::read_to_string(cluster.log_path(0)).unwrap().contains("shut down, leads") {
            pause(Duration::from_millis(10)).await;
        }
        pause(Duration::from_millis(200)).await;
        waiter.abort();
        std::net::TcpStream::connect(cluster.addresses()[0]).is_ok()
    };
    // On a busy machine, the whole drain may end before the look.
    assert!((0..10).any(|_| run(outlasts_its_drain())));
}

/// Turns with many large writes need segments faster than they are prepared. The shard must wait
/// for segments between turns, never within one.
#[test]
fn log_largest_writes_succeed_when_segment_preallocation_lags() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        for mode in BOTH_MODES {
            let keys = keys(&client, mode).await;
            let mut writers = tokio::task::JoinSet::new();
            for writer in 0..64 {
                let (client, key) = (client.clone(), keys.key(writer));
                writers.spawn(async move {
                    let value = vec![writer as u8; palisade_wire::MAX_PIECE_BYTES];
                    client.put(key, value).await
                });
            }
            while let Some(written) = writers.join_next().await {
                let written = written.unwrap();
                assert!(written.is_ok(), "{mode}: {written:?}\n{}", last_words(&cluster));
            }
            for writer in 0..64 {
                let found = client.get(keys.key(writer)).await.unwrap().unwrap();
                assert_eq!(found.value[0], writer as u8);
            }
        }
    });
}

/// Writes 400 MiB to each node, whose logs are limited to 128 MiB per shard. All nodes are
/// restarted after each round.
#[test]
#[ignore = "nightly"]
fn log_compaction_sustains_writes_beyond_limit_bytes() {
    const WRITERS: u32 = 8;
    const WRITES: usize = 400;
    const VALUE_BYTES: usize = 32 * 1024;
    run(async {
        let log = LogConfig { limit_bytes: 128 << 20, ..LOG };
        let mut cluster = Cluster::start(ClusterOptions { log, ..options() }).unwrap();
        let mut client = cluster.wait_until_serving().await.unwrap();
        for (round, mode) in [BOTH_MODES, BOTH_MODES].concat().into_iter().enumerate() {
            let keys = keys(&client, mode).await;
            let mut writers = tokio::task::JoinSet::new();
            for writer in 0..WRITERS {
                let client = client.with_timeout(Duration::from_secs(60));
                let key = keys.key(writer);
                writers.spawn(async move {
                    for write in 0..WRITES {
                        client.put(key.clone(), vec![(round + write) as u8; VALUE_BYTES]).await?;
                        // The versions of the last second are part of the state, which must fit
                        // into the log.
                        pause(Duration::from_millis(15)).await;
                    }
                    Ok::<_, palisade_client::ClientError>(())
                });
            }
            while let Some(written) = writers.join_next().await {
                let written = written.unwrap();
                assert!(written.is_ok(), "{mode}: {written:?}\n{}", last_words(&cluster));
            }
            kill_all(&mut cluster, 3);
            start_all(&mut cluster, 3);
            client = cluster.wait_until_serving().await.unwrap();
            for writer in 0..WRITERS {
                let found = client.get(keys.key(writer)).await.unwrap().unwrap();
                assert_eq!(found.value[0], (round + WRITES - 1) as u8);
            }
        }
    });
}
