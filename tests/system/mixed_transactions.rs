//! One-shot, interactive and large transactions on the same lists are strictly serializable, while
//! real nodes are killed and ranges split.
//!
//! `PALISADE_HISTORIES` sets the number of histories.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use fastrand::Rng;
use palisade_client::{Bytes, Client, ClientError, Commit, Expected, Transaction};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_history::{Completion, Step, Transaction as Recorded, check_appends};
use palisade_load::Buckets;
use tokio::time::timeout;

use crate::support::{PATIENCE, last_words, options, pause, run, setting, stopped::rows};

const BUCKETS: u16 = 4;

/// The first rows are lists. A large transaction also writes its element to all other rows.
const LISTS: u32 = 24;
const ROWS: u32 = 3_000;

/// The kinds of clients. All but the reader append one element to two lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    OneShot,
    Interactive,
    Large,
    Reader,
}

fn key(row: u32) -> Bytes {
    format!("{}/{row}", Buckets::USER.start(row as u16 % BUCKETS)).into()
}

fn elements(value: Option<&Bytes>) -> Vec<u64> {
    let (elements, _) = value.map_or(&[][..], |value| value).as_chunks();
    elements.iter().map(|element| u64::from_le_bytes(*element)).collect()
}

/// Records the read of a list and an append to it, and returns its new value.
fn append(steps: &mut Vec<Step>, list: u32, before: Option<&Bytes>, element: u64) -> Vec<u8> {
    steps.push(Step::Read { key: list, list: elements(before) });
    steps.push(Step::Append { key: list, element });
    [before.map_or(&[][..], |value| value), &element.to_le_bytes()].concat()
}

struct Load {
    client: Client,
    start: Instant,
    next_element: Cell<u64>,
    /// The transactions that succeeded. The check refuses an element of any other.
    history: RefCell<Vec<Recorded>>,
    is_stopping: Cell<bool>,
}

impl Load {
    fn new(client: Client) -> Self {
        let (next_element, history, is_stopping) = Default::default();
        Self { client, start: Instant::now(), next_element, history, is_stopping }
    }

    fn element(&self) -> u64 {
        self.next_element.replace(self.next_element.get() + 1)
    }

    async fn repeat(&self, kind: Kind, mut random: Rng) {
        while !self.is_stopping.get() {
            self.transact(kind, &mut random).await;
            pause(Duration::from_millis(random.u64(..10))).await;
        }
    }

    async fn transact(&self, kind: Kind, random: &mut Rng) {
        let now_ns = || u64::try_from(self.start.elapsed().as_nanos()).unwrap();
        let (start_ns, first) = (now_ns(), random.u32(..LISTS));
        let lists = [first, (first + random.u32(1..LISTS)) % LISTS];
        let result = match kind {
            Kind::OneShot => self.one_shot(lists).await,
            Kind::Interactive => self.interactive(lists, LISTS).await,
            Kind::Large => self.interactive(lists, ROWS).await,
            Kind::Reader => Ok(self.read().await),
        };
        let steps = match result {
            Err(ClientError::ConditionFailed { .. }) if kind == Kind::OneShot => return,
            result => result.unwrap_or_else(|error| panic!("{kind:?}: {error}")),
        };
        let (process, end_ns, outcome) = (kind as u32, now_ns(), Completion::Ok);
        self.history.borrow_mut().push(Recorded { process, start_ns, end_ns, steps, outcome });
    }

    async fn one_shot(&self, lists: [u32; 2]) -> Result<Vec<Step>, ClientError> {
        let (mut commit, mut steps, element) = (Commit::new(), Vec::new(), self.element());
        for list in lists {
            let before = self.client.get(key(list)).await?.map(|found| found.value);
            commit = commit
                .put(key(list), append(&mut steps, list, before.as_ref(), element))
                .expect(key(list), before.map_or(Expected::Absent, Expected::Value));
        }
        self.client.commit(commit).await.map(|_| steps)
    }

    /// Also writes the element to the rows from `LISTS` up to `end`.
    async fn interactive(&self, lists: [u32; 2], end: u32) -> Result<Vec<Step>, ClientError> {
        let body = async |tx: &mut Transaction| {
            let (mut steps, element) = (Vec::new(), self.element());
            for list in lists {
                let before = tx.get(key(list)).await?;
                tx.put(key(list), append(&mut steps, list, before.as_ref(), element))?;
            }
            (LISTS..end).try_for_each(|row| tx.put(key(row), element.to_le_bytes()))?;
            Ok(steps)
        };
        self.client.run(body).await
    }

    /// Reads all rows in a snapshot, and checks that it has the last large transaction whole.
    async fn read(&self) -> Vec<Step> {
        let rows = rows(&self.client).await;
        let list = |row| elements(rows.get(&key(row)));
        let last = list(LISTS);
        assert_eq!((LISTS..ROWS).find(|row| list(*row) != last), None, "a row lacks {last:?}");
        let appends = (0..LISTS).flat_map(list).filter(|element| last.contains(element));
        assert_eq!(appends.count(), 2 * last.len(), "a list lacks {last:?}");
        (0..LISTS).map(|key| Step::Read { key, list: list(key) }).collect()
    }

    /// Waits until each kind of client has had another success.
    async fn progress(&self) {
        let known = self.history.borrow().len();
        for process in 0..=Kind::Reader as u32 {
            while self.history.borrow()[known..].iter().all(|it| it.process != process) {
                pause(Duration::from_millis(10)).await;
            }
        }
    }
}

async fn split_and_kill(cluster: &mut Cluster, admin: &Client, random: &mut Rng) {
    let at = key(random.u32(..ROWS));
    let split = async {
        while let Err(error) = admin.split_range(&at).await {
            assert!(error.is_retryable(), "{error}");
            pause(Duration::from_millis(50)).await;
        }
    };
    let kill = async {
        let node = random.u16(..cluster.nodes());
        pause(Duration::from_millis(random.u64(..300))).await;
        cluster.check_running().unwrap();
        cluster.kill(node).unwrap();
        pause(Duration::from_millis(random.u64(..500))).await;
        cluster.start_node(node).unwrap();
    };
    tokio::join!(split, kill);
}

async fn record_and_check(seed: u64) {
    let split_keys = Some(Buckets::USER.split_keys(BUCKETS));
    let mut cluster = Cluster::start(ClusterOptions { split_keys, ..options() }).unwrap();
    let admin = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
    admin.set_automatic_ranges(false).await.unwrap();
    let load = Load::new(cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE));
    let mut random = Rng::with_seed(seed);
    let [one_shot, interactive, large, reader] =
        [Kind::OneShot, Kind::Interactive, Kind::Large, Kind::Reader]
            .map(|kind| load.repeat(kind, random.fork()));
    let disturb = async {
        for _ in 0..8 {
            let round = async {
                split_and_kill(&mut cluster, &admin, &mut random).await;
                load.progress().await;
            };
            let ended = timeout(PATIENCE, round).await;
            assert!(ended.is_ok(), "seed {seed} is stuck\n{}", last_words(&cluster));
        }
        load.is_stopping.set(true);
    };
    tokio::join!(one_shot, interactive, large, reader, disturb);
    load.transact(Kind::Reader, &mut random).await;
    cluster.check_running().unwrap();
    if let Err(violation) = check_appends(&load.history.take()) {
        panic!("seed {seed}: {violation}\n{}", last_words(&cluster));
    }
}

#[test]
#[ignore = "nightly"]
fn all_kinds_of_transactions_stay_in_order_across_kills_and_splits() {
    for seed in 0..setting("PALISADE_HISTORIES", 5) {
        run(Box::pin(record_and_check(seed)));
    }
}
