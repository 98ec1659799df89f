//! Transactions that append to lists and read them. Their history shows if they are strictly
//! serializable: see [`palisade_history::append`].

use std::{
    cell::RefCell,
    ops::Range,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;
use palisade_client::{Client, ClientError, Transaction};
use palisade_history::{Completion, Step, Transaction as Recorded};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::{
    error::{Cause, completion},
    keys::Keys,
    palisade_store::PalisadeStore,
};

/// Lists that are in use at a time in each range.
const LISTS_PER_RANGE: u32 = 2;

/// Appends to each list, on average, after which all lists are replaced by new ones. Each append
/// writes the whole list.
const APPENDS_PER_LIST: u64 = 50;

/// The lists of a load. List `n` lies in the same range as key `n`.
#[derive(Debug)]
pub(crate) struct Lists {
    /// Names the tables of this load, because lists of an earlier one may be there.
    load: u64,
    next_element: AtomicU64,
}

impl Lists {
    pub(crate) fn new() -> Self {
        Self { load: rand::random(), next_element: AtomicU64::new(1) }
    }

    /// Returns the lists that are in use.
    fn in_use(&self, keys: &Keys) -> Range<u32> {
        let count = u32::try_from(keys.ranges()).expect("ranges are few") * LISTS_PER_RANGE;
        let number = (self.next_element.load(Relaxed) / APPENDS_PER_LIST) as u32 / count;
        number * count..(number + 1) * count
    }

    fn table(&self, lists: &Range<u32>) -> String {
        format!("list/{:x}/{}/", self.load, lists.start)
    }

    /// Runs a transaction of one to three steps, or reads a snapshot. Returns all tries; the last
    /// one has the outcome of the transaction.
    pub(crate) async fn transact(
        &self,
        store: &PalisadeStore,
        keys: &Keys,
        seed: u64,
        now_ns: impl Fn() -> u64,
    ) -> (Vec<Recorded>, Result<(), Cause>) {
        let tries = RefCell::new(Vec::new());
        let begin = || {
            let (start_ns, outcome) = (now_ns(), Completion::Fail);
            let steps = Vec::new();
            tries.borrow_mut().push(Recorded { process: 0, start_ns, end_ns: 0, steps, outcome });
        };
        let record = |step| {
            tries.borrow_mut().last_mut().expect("a try has begun").steps.push(step);
        };
        let lists = self.in_use(keys);
        let result = if seed.is_multiple_of(4) {
            begin();
            self.read(&store.client, keys, lists, seed, record).await.map_err(Cause::from)
        } else {
            let body = async |tx: &mut Transaction| {
                begin();
                self.append(tx, keys, lists.clone(), seed, record).await
            };
            store.transact(body, &mut 0).await
        };
        let mut tries = tries.into_inner();
        let last = tries.last_mut().expect("the first try begins at once");
        last.end_ns = now_ns();
        last.outcome = completion(&result);
        for at in 1..tries.len() {
            tries[at - 1].end_ns = tries[at].start_ns;
        }
        (tries, result)
    }

    async fn append(
        &self,
        tx: &mut Transaction,
        keys: &Keys,
        lists: Range<u32>,
        seed: u64,
        record: impl Fn(Step),
    ) -> Result<(), ClientError> {
        let table = self.table(&lists);
        let random = &mut SmallRng::seed_from_u64(seed);
        // Half of the transactions use lists of one range.
        let one_range =
            random.random_bool(0.5).then(|| keys.range_of(random.random_range(lists.clone())));
        let is_usable = |list: &u32| one_range.is_none_or(|range| keys.range_of(*list) == range);
        let usable: Vec<_> = lists.clone().filter(is_usable).collect();
        for _ in 0..random.random_range(1..4) {
            let list = usable[random.random_range(0..usable.len())];
            let key = keys.row(&table, list.into());
            match random.random_range(0..6) {
                0 => {
                    let prefix = keys.prefixes(&table).swap_remove(keys.range_of(list));
                    let rows = tx.scan_prefix(prefix).all().await?;
                    let same_range = |other: &u32| keys.range_of(*other) == keys.range_of(list);
                    for list in lists.clone().filter(same_range) {
                        let key = keys.row(&table, list.into());
                        let row = rows.iter().find(|(of, _)| *of == key);
                        record(read_step(list, row.map(|(_, value)| value)));
                    }
                }
                1 | 2 => record(read_step(list, tx.get(key).await?.as_ref())),
                how => {
                    let value = match how {
                        3 => tx.get_for_update(key.clone()).await?,
                        _ => tx.get(key.clone()).await?,
                    };
                    let before = elements(value.as_ref());
                    let element = self.next_element.fetch_add(1, Relaxed);
                    let after = before.iter().chain([&element]);
                    let value = after.flat_map(|element| element.to_le_bytes());
                    tx.put(key, value.collect::<Vec<_>>())?;
                    record(Step::Read { key: list, list: before });
                    record(Step::Append { key: list, element });
                }
            }
        }
        Ok(())
    }

    /// Reads all lists in a snapshot, or the current state of one.
    async fn read(
        &self,
        client: &Client,
        keys: &Keys,
        lists: Range<u32>,
        seed: u64,
        record: impl Fn(Step),
    ) -> Result<(), ClientError> {
        let table = self.table(&lists);
        let mut random = SmallRng::seed_from_u64(seed);
        if random.random_bool(0.3) {
            let list = random.random_range(lists);
            let found = client.get(keys.row(&table, list.into())).await?;
            record(read_step(list, found.as_ref().map(|found| &found.value)));
            return Ok(());
        }
        self.read_together(client, keys, lists, record).await
    }

    /// Reads lists in a snapshot.
    async fn read_together(
        &self,
        client: &Client,
        keys: &Keys,
        lists: Range<u32>,
        record: impl Fn(Step),
    ) -> Result<(), ClientError> {
        let (table, snapshot) = (self.table(&lists), client.snapshot());
        for list in lists {
            let found = snapshot.get(keys.row(&table, list.into())).await?;
            record(read_step(list, found.as_ref().map(|found| &found.value)));
        }
        Ok(())
    }

    /// Reads all lists of the load once more, until a read fails. Only that shows an append which
    /// was lost after the last read of its list.
    pub(crate) async fn read_back(
        &self,
        client: &Client,
        keys: &Keys,
        now_ns: impl Fn() -> u64,
    ) -> Vec<Recorded> {
        let last = self.in_use(keys);
        let count = last.len() as u32;
        let mut reads = Vec::new();
        for first in (0..last.end).step_by(last.len()) {
            let (start_ns, steps) = (now_ns(), RefCell::new(Vec::new()));
            let record = |step| steps.borrow_mut().push(step);
            let read = self.read_together(client, keys, first..first + count, record).await;
            let (steps, outcome) = (steps.into_inner(), completion(&read.map_err(Cause::from)));
            reads.push(Recorded { process: 0, start_ns, end_ns: now_ns(), steps, outcome });
            if outcome != Completion::Ok {
                break;
            }
        }
        reads
    }
}

/// Returns the step that has read a list.
fn read_step(list: u32, value: Option<&Bytes>) -> Step {
    Step::Read { key: list, list: elements(value) }
}

/// Returns the elements of a list, as they are stored. A list that does not exist is empty.
fn elements(value: Option<&Bytes>) -> Vec<u64> {
    let (elements, _) = value.map_or(&[][..], |value| value).as_chunks();
    elements.iter().map(|element| u64::from_le_bytes(*element)).collect()
}
