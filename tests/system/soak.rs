//! Real nodes under load, while nodes fail and an administrator changes ranges, all at random. The
//! history of all transactions over all ranges must be strictly serializable. After each round, the
//! cluster must repair itself and still hold the lists of earlier rounds.
//!
//! `PALISADE_SOAK_S=7200 cargo test --release -p palisade-cli --test system soak -- --ignored
//! --nocapture` does that for two hours. `PALISADE_SOAK_SEED` begins with another seed.
#![allow(clippy::print_stdout, reason = "reports its progress")]

use std::{
    collections::BTreeMap,
    mem,
    time::{Duration, Instant},
};

use fastrand::Rng;
use palisade_client::{Bytes, Change, Client, NodeId, RangeDescriptor};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_history::{Completion, check_appends};

use crate::support::{append_while, last_words, options, pause, run, setting};

const NODES: u16 = 4;

/// The length of a round. Each round has its own lists, and its history is checked alone.
const ROUND: Duration = Duration::from_secs(15);

/// How long the cluster may take to repair itself after a round.
const REPAIR: Duration = Duration::from_secs(120);

/// Applies a random fault or range change. At most one node is down at a time.
async fn disturb(cluster: &mut Cluster, client: &Client, random: &mut Rng) {
    cluster.check_running().unwrap();
    let node = random.u16(0..NODES);
    let a_while = Duration::from_millis(random.u64(0..1_500));
    match random.u8(0..8) {
        0 => {
            cluster.kill(node).unwrap();
            pause(a_while).await;
            cluster.start_node(node).unwrap();
        }
        1 => {
            cluster.suspend(node).unwrap();
            pause(a_while).await;
            cluster.resume(node).unwrap();
        }
        2 => {
            // A node that has just started may end without a drain.
            cluster.stop(node).unwrap();
            cluster.start_node(node).unwrap();
        }
        3 => {
            let drain = |is_drained| Change::Drain { node: NodeId(node), is_drained };
            // The cluster may refuse any change at this moment.
            let _ = client.change_ranges(&drain(true)).await;
            pause(a_while).await;
            let _ = client.change_ranges(&drain(false)).await;
        }
        _ => {
            let Ok(topology) = client.fetch_topology().await else { return };
            let known = random.choice(topology.ranges.ranges()).expect("there are ranges");
            change(client, known, NodeId(node), random).await;
        }
    }
    pause(a_while / 4).await;
}

/// Moves a range, changes its mode or its leader.
async fn change(client: &Client, known: &RangeDescriptor, node: NodeId, random: &mut Rng) {
    let RangeDescriptor { range, version, mode, .. } = *known;
    let member = *random.choice(&known.members).expect("a range has members");
    // The cluster may refuse any change at this moment.
    match random.u8(0..3) {
        0 => drop(client.transfer_leadership(range, member).await),
        1 => {
            let switch = Change::SetMode { range, version, mode: mode.other() };
            let _ = client.change_ranges(&switch).await;
        }
        _ => {
            if let Some(placement) = known.placement.moved(member.node, node) {
                let _ = client.change_ranges(&Change::Place { range, version, placement }).await;
            }
        }
    }
}

/// Waits until each range has all of its replicas where they should be.
async fn wait_until_repaired(cluster: &Cluster, client: &Client) {
    let start = Instant::now();
    let is_whole = |range: &RangeDescriptor| {
        range.is_in_place() && range.members.len() == 3 && !range.is_tail_new
    };
    loop {
        // A change that gave up may have left a node drained.
        let mut is_repaired = true;
        for node in (0..NODES).map(NodeId) {
            let undrain = Change::Drain { node, is_drained: false };
            is_repaired &= client.change_ranges(&undrain).await.is_ok();
        }
        let topology = client.fetch_topology().await;
        is_repaired &= topology.as_ref().is_ok_and(|it| it.ranges.ranges().iter().all(is_whole));
        if is_repaired {
            return;
        }
        assert!(start.elapsed() < REPAIR, "{topology:?}\n{}", last_words(cluster));
        pause(Duration::from_millis(200)).await;
    }
}

/// Checks that no list has lost an element since the last call. `kept` has the lists as they were.
async fn check_kept(kept: &mut BTreeMap<Bytes, Bytes>, client: &Client) {
    let rows = client.snapshot().scan(..).all().await.expect("no node is down");
    let now: BTreeMap<_, _> = rows.into_iter().map(|row| (row.key, row.value)).collect();
    for (key, before) in mem::take(kept) {
        let is_kept = now.get(&key).is_some_and(|list| list.starts_with(&before));
        assert!(is_kept, "{key:?} was {before:?}, and is {:?}", now.get(&key));
    }
    *kept = now;
}

#[test]
#[ignore = "nightly"]
fn history_is_strictly_serializable_under_random_faults() {
    let begun = Instant::now();
    let length = Duration::from_secs(setting("PALISADE_SOAK_S", 1));
    let first_seed = setting("PALISADE_SOAK_SEED", 1);
    run(async {
        let few = ClusterOptions { nodes: NODES, rebuild_after_s: 2, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let client = client.with_timeout(Duration::from_secs(60));
        let admin = client.with_timeout(Duration::from_secs(3));
        let mut kept = BTreeMap::new();
        for seed in first_seed.. {
            let mut random = Rng::with_seed(seed);
            let until = Instant::now() + ROUND;
            let disturbing = async {
                while Instant::now() < until {
                    disturb(&mut cluster, &admin, &mut random).await;
                }
            };
            let transactions = append_while(&client, None, seed, ROUND, disturbing).await;
            let in_order = check_appends(&transactions).unwrap_or_else(|violation| {
                panic!("seed {seed}: {violation}\n{}", last_words(&cluster))
            });
            assert!(
                in_order > 100,
                "seed {seed}: the cluster makes no progress\n{}",
                last_words(&cluster)
            );
            let last_read = transactions.last().map(|read| read.outcome);
            assert_eq!(last_read, Some(Completion::Ok), "seed {seed}: some lists were not read");
            check_kept(&mut kept, &client).await;
            let disturbed = Instant::now();
            wait_until_repaired(&cluster, &admin).await;
            println!(
                "seed {seed}: {in_order} of {} transactions are in order; repaired after {} ms",
                transactions.len(),
                disturbed.elapsed().as_millis(),
            );
            check_kept(&mut kept, &client).await;
            cluster.check_running().unwrap();
            if begun.elapsed() >= length {
                break;
            }
        }
    });
}
