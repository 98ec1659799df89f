//! Real nodes under load, while ranges split, merge and change their shard or mode at random, and
//! nodes are killed. Transactions must be strictly serializable, and a watch must miss none.
//!
//! `PALISADE_RESHAPING_S` sets the length of the long run, and `PALISADE_RESHAPING_SEED` its first
//! seed.
#![allow(clippy::print_stdout, reason = "reports its progress")]

use std::{
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    mem,
    ops::Bound,
    pin::pin,
    task::Poll,
    time::{Duration, Instant},
};

use fastrand::Rng;
use palisade_backup::{create, restore};
use palisade_client::{
    Bytes, Client, ClientError, Commit, DataChange, Mode, RangeDescriptor, RangeId, RangeMap,
    ShardId, Timestamp, Watch, WatchEvent,
};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_history::{Completion, Step, Transaction, check_appends};
use palisade_load::{Buckets, Keys, LoadOptions, Moment, Workload};
use tokio::{sync::Notify, time::timeout};

use crate::support::{
    PATIENCE, add, last_words, load, options, palisade, pause, run, setting, text,
};

const BUCKETS: u16 = 6;

/// The list that marks the end of a round. No transaction appends its element, 0.
const END: [u8; 8] = [0; 8];

/// Writes that the watch must return before each change, so that all ranges are under load.
const WRITES_PER_CHANGE: usize = 30;

#[derive(Clone, Copy)]
enum Kind {
    Split,
    Merge,
    Shard,
    Mode,
}

const KINDS: [Kind; 4] = [Kind::Split, Kind::Merge, Kind::Shard, Kind::Mode];

/// A change of the range map.
#[derive(Debug)]
enum Change {
    Split(Bytes),
    /// Merges a range into the one before it, which has this mode.
    Merge(RangeDescriptor, Mode),
    OtherShard(RangeDescriptor),
    OtherMode(RangeDescriptor),
}

impl Change {
    /// Draws a change of a kind. A split is at `key`, and replaces the merge of an only range.
    fn draw(kind: Kind, map: &RangeMap, key: Bytes, random: &mut Rng) -> Self {
        let ranges: Vec<_> =
            map.ranges().iter().filter(|it| it.range != RangeId::CONTROL).collect();
        match (kind, random.choice(ranges.windows(2))) {
            (Kind::Merge, Some(&[left, right])) => Self::Merge(right.clone(), left.mode),
            (Kind::Split | Kind::Merge, _) => Self::Split(key),
            (Kind::Shard, _) => Self::OtherShard(map.find(&key).clone()),
            (Kind::Mode, _) => Self::OtherMode(map.find(&key).clone()),
        }
    }

    /// Repeats the change until it is made: a kill or a stall may cancel it.
    async fn make(&self, admin: &Client) {
        while let Err(error) = self.try_once(admin).await {
            assert!(error.is_retryable(), "{self:?}: {error}");
            println!("a change is repeated: {error}");
            pause(Duration::from_millis(50)).await;
        }
    }

    async fn try_once(&self, admin: &Client) -> Result<(), ClientError> {
        let span = |range: &RangeDescriptor| {
            let end = range.end.clone().map_or(Bound::Unbounded, Bound::Excluded);
            (Bound::Included(range.start.clone()), end)
        };
        match self {
            Self::Split(key) => admin.split_range(key).await,
            Self::Merge(range, mode) => {
                // An earlier try may have succeeded. This then splits the range again.
                admin.set_span_mode(span(range), *mode).await?;
                admin.merge_ranges(range.start.clone()).await
            }
            Self::OtherShard(range) => {
                admin.move_to_shard(span(range), ShardId(1 - range.members[0].shard.0)).await
            }
            Self::OtherMode(range) => admin.set_span_mode(span(range), range.mode.other()).await,
        }
    }
}

/// A copy of all lists, which one watch keeps current.
struct Mirror {
    watch: Watch,
    lists: BTreeMap<Bytes, Bytes>,
    /// The timestamp of each write since the last check, by the last element of its list.
    writes: BTreeMap<u64, Timestamp>,
}

impl Mirror {
    /// Applies the next changes, and returns the keys that they put. May be cancelled.
    async fn advance(&mut self) -> Vec<Bytes> {
        let seen_ts = self.watch.seen_ts();
        let events = timeout(PATIENCE, self.watch.next_changes()).await;
        let events = events.expect("transactions commit").unwrap();
        assert!(events[0].commit_ts > seen_ts && events.is_sorted_by_key(|it| it.commit_ts));
        let mut keys = Vec::new();
        for WatchEvent { change, commit_ts, .. } in events {
            let DataChange::Put { key, value } = change else { panic!("{change:?}") };
            let before = self.lists.insert(key.clone(), value.clone()).unwrap_or_default();
            assert!(value.starts_with(&before), "{key:?} was {before:?}, and is {value:?}");
            let element = u64::from_le_bytes(*value.last_chunk().unwrap());
            assert_eq!(self.writes.insert(element, commit_ts), None, "{key:?} is repeated");
            keys.push(key);
        }
        keys
    }

    async fn advance_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let watching = async {
            loop {
                self.advance().await;
            }
        };
        futures_lite::future::or(work, watching).await
    }

    /// Checks that the watch has returned each commit whole and nothing else, and that the cluster
    /// has the same lists, those of earlier rounds included.
    async fn check(&mut self, client: &Client, transactions: &[Transaction]) {
        let end_ts = client.put("end", END).await.unwrap().commit_ts;
        while self.watch.seen_ts() < end_ts {
            self.advance().await;
        }
        let mut writes = mem::take(&mut self.writes);
        for transaction in transactions.iter().filter(|it| it.outcome == Completion::Ok) {
            let appends = transaction.steps.iter().filter_map(|step| match step {
                Step::Append { key, element } => Some((key, element)),
                Step::Read { .. } => None,
            });
            let last_appends: BTreeMap<_, _> = appends.collect();
            let seen: Vec<_> = last_appends.into_values().map(|it| writes.remove(it)).collect();
            let is_whole = seen.iter().all(|ts| ts.is_some() && *ts == seen[0]);
            assert!(is_whole, "the watch saw {transaction:?} at {seen:?}");
        }
        assert!(writes.keys().eq(&[0]), "no commit has written {writes:?}");
        assert!(rows(client).await == self.lists, "the rows differ from those of the watch");
    }
}

async fn rows(client: &Client) -> BTreeMap<Bytes, Bytes> {
    client.scan(..).all().await.unwrap().into_iter().map(|row| (row.key, row.value)).collect()
}

/// Returns the nodes with a replica of a range that has keys, and is in its place.
async fn nodes_with_keys(admin: &Client) -> BTreeSet<u16> {
    let map = admin.fetch_topology().await.unwrap().ranges;
    let placed = map.ranges().iter().filter(|it| it.range != RangeId::CONTROL && it.is_in_place());
    placed.flat_map(|range| &range.members).map(|member| member.node.0).collect()
}

/// Starts a cluster whose ranges alternate between the modes, and change only on request.
async fn start(nodes: u16, split_keys: Vec<String>) -> (Cluster, Client) {
    let options = ClusterOptions { nodes, split_keys: Some(split_keys), ..options() };
    let mut cluster = Cluster::start(options).unwrap();
    let admin = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
    admin.set_automatic_ranges(false).await.unwrap();
    (cluster, admin)
}

/// Returns another client, which learns of changed ranges only through its own calls.
async fn connect(cluster: &mut Cluster) -> Client {
    cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE)
}

struct Reshaping {
    cluster: Cluster,
    admin: Client,
    mirror: Mirror,
}

impl Reshaping {
    async fn start(nodes: u16) -> Self {
        let split_keys = [2, 4].map(|bucket| Buckets::USER.start(bucket));
        let (mut cluster, admin) = start(nodes, split_keys.into()).await;
        let watch = connect(&mut cluster).await.watch(..).await.unwrap();
        let mirror = Mirror { watch, lists: BTreeMap::new(), writes: BTreeMap::new() };
        Self { cluster, admin, mirror }
    }

    /// Makes `count` changes of each kind and as many kills under load, and checks the history.
    async fn round(&mut self, seed: u64, count: usize) {
        let changes = async |reshaping: &mut Self| {
            let mut random = Rng::with_seed(seed);
            let mut kinds = KINDS.repeat(count);
            random.shuffle(&mut kinds);
            for (at, kind) in kinds.into_iter().enumerate() {
                let kills = at % KINDS.len() == 1;
                reshaping.change(kind, kills, &mut random).await;
            }
        };
        self.check_beside(seed, changes).await;
        self.cluster.check_running().unwrap();
    }

    /// Makes some changes under load, and checks the history.
    async fn check_beside(&mut self, seed: u64, changes: impl AsyncFnOnce(&mut Self)) {
        let client = connect(&mut self.cluster).await;
        let keys = Keys::in_buckets(Buckets::USER, BUCKETS, 1).unwrap();
        let options = LoadOptions { seed, clients: 6, ..load(Workload::Append, Duration::ZERO) };
        // The warm-up is recorded too, and lasts until all changes are made.
        let done = Notify::new();
        let until_done = async |moment| {
            if moment == Moment::MeasuringBegins {
                done.notified().await;
            }
        };
        let load = palisade_load::run(&client, &keys, options, Instant::now(), vec![], until_done);
        let changes = async {
            changes(self).await;
            self.next_writes().await;
            done.notify_one();
        };
        let transactions = tokio::join!(load, changes).0.transactions;
        let in_order = check_appends(&transactions).unwrap_or_else(|violation| {
            panic!("seed {seed}: {violation}\n{}", last_words(&self.cluster))
        });
        let unknown = transactions.iter().find(|it| it.outcome == Completion::Info);
        assert!(unknown.is_none(), "seed {seed}: no outcome for {unknown:?}");
        self.mirror.check(&client, &transactions).await;
        println!("seed {seed}: {in_order} transactions are in order");
    }

    /// Waits for some writes, and returns their keys.
    async fn next_writes(&mut self) -> Vec<Bytes> {
        let mut keys = Vec::new();
        while keys.len() < WRITES_PER_CHANGE {
            keys.extend(self.mirror.advance().await);
        }
        keys
    }

    /// Makes a random change while the watch goes on. If it `kills`, a node restarts meanwhile.
    async fn change(&mut self, kind: Kind, kills: bool, random: &mut Rng) {
        let key = random.choice(self.next_writes().await).unwrap();
        let Self { cluster, admin, mirror } = self;
        let change = Change::draw(kind, &admin.fetch_topology().await.unwrap().ranges, key, random);
        let kill = async {
            if kills {
                let node = random.u16(0..cluster.nodes());
                pause(Duration::from_millis(random.u64(0..150))).await;
                cluster.check_running().unwrap();
                cluster.kill(node).unwrap();
                pause(Duration::from_millis(random.u64(0..500))).await;
                cluster.start_node(node).unwrap();
            }
        };
        let changing = async { tokio::join!(timeout(PATIENCE, change.make(admin)), kill).0 };
        let made = mirror.advance_during(changing).await;
        assert!(made.is_ok(), "{change:?} is stuck\n{}", last_words(cluster));
    }

    /// Adds nodes up to `count`, and waits until the planner has given each a range with keys.
    async fn grow_to(&mut self, count: u16) {
        let Self { cluster, admin, mirror } = self;
        let growing = async {
            while cluster.nodes() < count {
                let node = cluster.start_new_node().unwrap();
                let added = add(cluster, &node).await;
                assert!(added.status.success(), "{}", text(&added));
            }
            while nodes_with_keys(admin).await.len() < count.into() {
                pause(Duration::from_millis(200)).await;
            }
        };
        let grown = mirror.advance_during(timeout(PATIENCE, growing)).await;
        assert!(grown.is_ok(), "only {:?} have keys", nodes_with_keys(admin).await);
    }

    /// Drains and removes the nodes from `count` on.
    async fn shrink_to(&mut self, count: u16) {
        let Self { cluster, admin, mirror } = self;
        for node in (count..cluster.nodes()).map(|node| node.to_string()) {
            for step in ["drain", "remove"] {
                let done = mirror.advance_during(palisade(cluster, &["node", step, &node])).await;
                assert!(done.status.success(), "{step} {node}: {}", text(&done));
            }
        }
        assert!(nodes_with_keys(admin).await.into_iter().eq(0..count));
    }
}

#[test]
fn transactions_and_a_watch_go_on_across_changes_and_a_kill() {
    run(async { Reshaping::start(3).await.round(1, 1).await });
}

#[test]
#[ignore = "nightly"]
fn long_run_of_random_changes_and_kills() {
    let end = Instant::now() + Duration::from_secs(setting("PALISADE_RESHAPING_S", 1_800));
    run(async {
        // With a fourth node, some ranges have to move before they merge.
        let mut reshaping = Reshaping::start(4).await;
        for seed in setting("PALISADE_RESHAPING_SEED", 1).. {
            reshaping.round(seed, 5).await;
            if Instant::now() >= end {
                break;
            }
        }
    });
}

#[test]
#[ignore = "nightly"]
fn transactions_and_a_watch_go_on_while_three_nodes_become_nine_and_three_again() {
    run(async {
        let mut reshaping = Reshaping::start(3).await;
        for bucket in 1..BUCKETS {
            Change::Split(Buckets::USER.start(bucket).into()).make(&reshaping.admin).await;
        }
        reshaping.admin.set_automatic_ranges(true).await.unwrap();
        let resize = async |reshaping: &mut Reshaping| {
            reshaping.grow_to(9).await;
            reshaping.shrink_to(3).await;
        };
        reshaping.check_beside(1, resize).await;
    });
}

/// Splits a Raft range at `key`, or merges the ranges that meet there.
async fn split_or_merge(admin: &Client, key: &'static str) {
    let range = admin.fetch_topology().await.unwrap().ranges.find(key.as_bytes()).clone();
    let change = match range.start == key.as_bytes() {
        true => Change::Merge(range, Mode::Raft),
        false => Change::Split(key.into()),
    };
    timeout(PATIENCE, change.make(admin)).await.unwrap();
}

#[test]
fn log_index_does_not_double_with_each_split_and_merge() {
    const MERGES: u32 = 8;
    run(async {
        let (_cluster, admin) = start(1, Vec::new()).await;
        for _ in 0..2 * MERGES {
            split_or_merge(&admin, "m").await;
        }
        let map = admin.internal().fetch_topology().await.unwrap().ranges;
        let index = map.find(b"m").origin.as_ref().unwrap().index;
        assert!(index < 1 << MERGES, "the range begins at index {index}");
    });
}

/// Runs `work`, and holds it for a split or a merge at `key` when it waits. It gets more and more
/// steps between two changes, because some of its calls need a current map.
async fn amid_changes<T>(admin: &Client, key: &'static str, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let mut changes = 0;
    loop {
        let mut waits = 0..changes / 3;
        let some_steps = poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Pending if waits.next().is_some() => Poll::Pending,
            progress => Poll::Ready(progress),
        });
        if let Poll::Ready(result) = some_steps.await {
            assert!(changes >= 2, "the work saw no split or no merge");
            return result;
        }
        split_or_merge(admin, key).await;
        changes += 1;
    }
}

#[test]
fn backup_and_restore_go_on_across_splits_and_merges() {
    run(async {
        let (mut cluster, admin) = start(1, Vec::new()).await;
        let client = connect(&mut cluster).await;
        // The rows take several pages of a scan, and several commits of a restore.
        for first in 0..10 {
            let keys = (0..250).map(|number| format!("user/{first}{number:03}"));
            let commit = keys.fold(Commit::new(), |all, key| all.put(key.clone(), key.repeat(50)));
            client.commit(commit).await.unwrap();
        }
        let expected = rows(&client).await;
        let paths = [cluster.dir().join("backup")];
        let created = amid_changes(&admin, "user/5", create(&client, &[], &paths[0], &[])).await;
        assert_eq!(created.unwrap().rows, 2_500);

        let damage = Commit::new().clear_span("user/1"..).put("user/0000", "1").put("z", "1");
        client.commit(damage).await.unwrap();
        amid_changes(&admin, "user/5", restore(&client, &paths, &[], true)).await.unwrap();
        assert!(rows(&admin).await == expected, "the rows differ from those of the backup");
    });
}
