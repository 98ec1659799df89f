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

use palisade_chaos::{FaultClass, Random};
use palisade_client::{Bytes, Change, Client, NodeId, RangeDescriptor};
use palisade_cluster::{
    Cluster, ClusterOptions,
    nemesis::{Event, EventKind, Nemesis, Timeline},
};
use palisade_history::{Completion, check_appends};
use palisade_load::Keys;

use crate::support::{
    KEYS, append_while, last_words, options, pause, run, setting, until_enough_transactions,
};

const NODES: u16 = 4;

/// The length of a round. Each round has its own lists, and its history is checked alone.
const ROUND: Duration = Duration::from_secs(15);

/// How long the cluster may take to repair itself after a round.
const REPAIR: Duration = Duration::from_secs(120);

/// Injects random faults and changes of ranges for one round. At most one node is down at a time.
async fn disturb(cluster: &mut Cluster, client: &Client, keys: &Keys, seed: u64) {
    // Faults of disks would replace the executor that is tested.
    let (classes, ranges) = (vec![FaultClass::Process, FaultClass::Range], keys.ranges() as u16);
    let random = Random { seed: seed as u32, duration: ROUND, nodes: NODES, ranges, classes };
    let on_event = |event: &Event| assert_ne!(event.kind, EventKind::Crash, "seed {seed}: {event}");
    let (faults, timeline) = (random.faults(Duration::ZERO), Timeline::start(&on_event));
    let nemesis = Nemesis::new(cluster, client, keys.halves(), Duration::from_secs(1), &timeline);
    nemesis.run(&faults).await.unwrap();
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
    let mut seed = setting("PALISADE_SOAK_SEED", 1);
    run(async {
        let few = ClusterOptions { nodes: NODES, rebuild_after_s: 2, ..options() };
        let mut cluster = Cluster::start(few).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let client = client.with_timeout(Duration::from_secs(60));
        let admin = client.with_timeout(Duration::from_secs(3));
        let keys = Keys::new(&client.topology().await.unwrap(), None, KEYS).unwrap();
        let mut kept = BTreeMap::new();
        let mut round = async || {
            let disturbing = disturb(&mut cluster, &admin, &keys, seed);
            let transactions = append_while(&client, None, seed, ROUND, disturbing).await;
            let in_order = check_appends(&transactions).unwrap_or_else(|violation| {
                panic!("seed {seed}: {violation}\n{}", last_words(&cluster))
            });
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
            seed += 1;
            in_order
        };
        loop {
            until_enough_transactions(&mut round).await;
            if begun.elapsed() >= length {
                break;
            }
        }
    });
}
