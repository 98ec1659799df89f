//! The operations of a workload, as calls of a [`Store`].

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use bytes::Bytes;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::zipfian;
use crate::{
    distribution::Distribution,
    driver::Outcome,
    error::Cause,
    keys::Keys,
    store::{MISSING, Store},
    ycsb_properties::{CoreWorkload, MILLION},
};

/// The numbers of records that all clients of a load share.
#[derive(Debug)]
pub(crate) struct Records {
    next_in_order: AtomicU32,
    next_insert: AtomicU32,
    /// The inserts of all lower records have ended, so operations may choose those.
    present: AtomicU32,
    /// The higher records whose inserts have ended.
    ahead: Mutex<BTreeSet<u32>>,
}

impl Records {
    pub(crate) fn new(loaded: u32) -> Self {
        Self {
            next_in_order: 0.into(),
            next_insert: loaded.into(),
            present: loaded.into(),
            ahead: Mutex::default(),
        }
    }

    fn end_insert(&self, record: u32) {
        let mut ahead = self.ahead.lock();
        ahead.insert(record);
        while ahead.remove(&self.present.load(Relaxed)) {
            self.present.fetch_add(1, Relaxed);
        }
    }
}

impl CoreWorkload {
    /// Returns the key of a record, under the first prefix of `keys`.
    pub fn key(&self, keys: &Keys, record: u32) -> Bytes {
        let number = if self.is_hashed { zipfian::hash(record.into()) } else { record.into() };
        let name = format!("user{number:0digits$}", digits = self.min_digits.into());
        [keys.first_prefix(), name.as_bytes()].concat().into()
    }

    pub(crate) fn row(&self, keys: &Keys, record: u32) -> (Bytes, Bytes) {
        (
            self.key(keys, record),
            text(&mut SmallRng::seed_from_u64(record.into()), self.record_bytes()),
        )
    }

    /// Chooses an operation, and runs it.
    pub(crate) async fn operate(
        &self,
        store: &mut impl Store,
        keys: &Keys,
        records: &Records,
        random: &mut SmallRng,
    ) -> Outcome {
        let mut left = random.random_range(0..self.weights.iter().sum::<u32>());
        let passed =
            self.weights.iter().map_while(|it| left.checked_sub(*it).map(|rest| left = rest));
        let mut key = || self.key(keys, self.choose_record(keys.count().into(), records, random));
        match passed.count() {
            0 => Outcome::read("read", read(store, key()).await),
            1 => {
                // A colon follows the digits.
                let span = key()..[keys.first_prefix(), b"user:"].concat().into();
                Outcome::read("scan", store.scan(span, self.choose_rows(random)).await.map(drop))
            }
            2 => Outcome::write("update", self.update(store, key(), random).await),
            3 => {
                let key = key();
                let found = read(store, key.clone()).await;
                Outcome::write(
                    "read-modify-write",
                    found.and(self.update(store, key, random).await),
                )
            }
            _ => {
                let record = records.next_insert.fetch_add(1, Relaxed);
                let (key, value) = self.row(keys, record);
                let result = store.put(key, value).await;
                records.end_insert(record);
                Outcome::write("insert", result)
            }
        }
    }

    async fn update(
        &self,
        store: &mut impl Store,
        key: Bytes,
        random: &mut SmallRng,
    ) -> Result<(), Cause> {
        if self.writes_all_fields || self.fields == 1 {
            return store.put(key, text(random, self.record_bytes())).await;
        }
        let offset = random.random_range(0..self.fields) * self.field_bytes;
        store.patch(key, offset as usize, text(random, self.field_bytes as usize)).await
    }

    fn choose_record(&self, loaded: u64, records: &Records, random: &mut SmallRng) -> u32 {
        let present = u64::from(records.present.load(Relaxed));
        let record = match self.distribution {
            Distribution::Uniform => random.random_range(0..loaded),
            Distribution::Zipfian => loop {
                // YCSB's upper bound is inclusive.
                let record =
                    zipfian::scrambled(random, loaded + u64::from(self.expected_inserts) + 1);
                if record < present {
                    break record;
                }
            },
            Distribution::Latest => present - 1 - zipfian::rank(random, present),
            Distribution::Hotspot => {
                let hot =
                    (loaded * u64::from(self.hot_records_per_million) / u64::from(MILLION)).max(1);
                let is_hot =
                    hot == loaded || random.random_ratio(self.hot_operations_per_million, MILLION);
                random.random_range(if is_hot { 0..hot } else { hot..loaded })
            }
            Distribution::Sequential => {
                u64::from(records.next_in_order.fetch_add(1, Relaxed)) % loaded
            }
        };
        record as u32
    }

    fn choose_rows(&self, random: &mut SmallRng) -> u32 {
        let [least, most] = self.scan_rows;
        match self.has_zipfian_scans {
            true => least + zipfian::rank(random, (most - least + 1).into()) as u32,
            false => random.random_range(least..=most),
        }
    }
}

async fn read(store: &mut impl Store, key: Bytes) -> Result<(), Cause> {
    store.get(key).await?.map(drop).ok_or_else(|| MISSING.into())
}

/// Returns random, printable characters.
fn text(random: &mut SmallRng, bytes: usize) -> Bytes {
    let mut text = vec![0_u8; bytes];
    random.fill(&mut text[..]);
    text.iter_mut().for_each(|byte| *byte = b' ' + *byte % 64);
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_is_present_only_after_all_earlier_inserts() {
        let records = Records::new(5);
        for (ended, present) in [(7, 5), (5, 6), (6, 8)] {
            records.end_insert(ended);
            assert_eq!(records.present.load(Relaxed), present);
        }
    }
}
