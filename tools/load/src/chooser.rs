//! The choice of each operation, of its keys and of its value.

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use crossbeam::utils::CachePadded;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use rand_distr::Zipf;

use crate::{
    distribution::Distribution,
    driver::nanos,
    mix::Mix,
    tpcb::Deposit,
    workload::{RowUpdate, Workload, Ycsb},
    ycsb::Records,
    ycsb_properties::CoreWorkload,
};

/// The exponent of the zipfian distribution in YCSB.
const ZIPF_EXPONENT: f64 = 0.99;

/// The longest scan of YCSB E, in rows.
const MAX_SCAN_ROWS: u32 = 100;

/// The numbers at which the history of a run of TPC-B may begin. All have 19 digits.
const FIRST_HISTORY_ROWS: Range<u64> = 1 << 60..1 << 63;

/// An operation of a load, with the numbers of its keys.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Put(u32),
    /// Puts a key that does not exist.
    Insert(u32),
    PutMany(Vec<u32>),
    Get(u32),
    GetMany(Vec<u32>),
    /// Reads keys of one range in order, from one on.
    Scan {
        key: u32,
        rows: u32,
    },
    /// Reads a key and writes it in one transaction.
    Update(u32),
    /// Transfers an amount from one account to another.
    Transfer([u32; 2]),
    Tpcb(Deposit),
    /// Chooses its own operation.
    Core(CoreWorkload),
    Native(NativeStep),
}

/// An operation that only Palisade runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NativeStep {
    /// Appends to lists and reads them, as chosen by a seed.
    Append(u64),
    TransferOneShot([u32; 2]),
    TpcbOneShot(Deposit),
    /// Transfers 1 from one integer account to another.
    Pay([u32; 2], RowUpdate),
}

/// The numbers that the clients of a load draw together.
#[derive(Debug)]
pub(crate) struct Sequences {
    pub(crate) mix: Mix,
    /// If set, the number of a value is the time since then, in nanoseconds.
    pub(crate) stamps_since: Option<Instant>,
    /// Independent of the seed, so that a run overwrites no rows of an earlier or concurrent one.
    first_history_row: u64,
    next_value: CachePadded<AtomicU64>,
    next_in_order: CachePadded<AtomicU64>,
    next_insert: AtomicU32,
    /// The highest key whose put has succeeded.
    newest_key: AtomicU32,
    pub(crate) records: Records,
}

impl Sequences {
    pub(crate) fn new(mix: Mix, first_value: u64) -> Self {
        Self {
            stamps_since: None,
            first_history_row: rand::random_range(FIRST_HISTORY_ROWS),
            next_value: AtomicU64::new(first_value).into(),
            next_in_order: CachePadded::default(),
            records: Records::new(mix.keys.count()),
            next_insert: mix.keys.count().into(),
            newest_key: (mix.keys.count() - 1).into(),
            mix,
        }
    }

    /// Returns a number that no other value of the load has.
    pub(crate) fn unique_value(&self) -> u64 {
        if let Some(start) = self.stamps_since {
            self.next_value.fetch_max(nanos(start.elapsed()), Relaxed);
        }
        self.next_value.fetch_add(1, Relaxed)
    }

    pub(crate) fn inserted(&self, key: u32) {
        self.newest_key.fetch_max(key, Relaxed);
    }
}

/// Chooses the operations of one client.
#[derive(Debug)]
pub(crate) struct Chooser {
    pub(crate) shared: Arc<Sequences>,
    pub(crate) random: SmallRng,
    /// The ranks of keys, from 1 for the most popular on.
    ranks: Zipf<f64>,
}

impl Chooser {
    pub(crate) fn new(shared: Arc<Sequences>, client: u32) -> Self {
        let ranks = Zipf::new(f64::from(shared.mix.keys.count()), ZIPF_EXPONENT);
        let ranks = ranks.expect("there is a key, and the exponent is positive");
        let random = SmallRng::seed_from_u64(shared.mix.seed ^ (u64::from(client) << 32));
        Self { shared, random, ranks }
    }

    pub(crate) fn next(&mut self) -> Step {
        let Mix { workload, tuning, .. } = self.shared.mix;
        let key = self.key();
        let reads = self.random.random_range(0..100) < tuning.read_percent_of(workload);
        match workload {
            Workload::Core(core) => Step::Core(core),
            Workload::PutPair => Step::PutMany(self.pair(key).into()),
            Workload::Bank => Step::Transfer(self.pair(key)),
            Workload::Tpcb => Step::Tpcb(self.deposit(key)),
            Workload::TpcbOneShot => Step::Native(NativeStep::TpcbOneShot(self.deposit(key))),
            Workload::Append => Step::Native(NativeStep::Append(self.random.random())),
            Workload::BankOneShot => Step::Native(NativeStep::TransferOneShot(self.pair(key))),
            Workload::HotRow(update) => self.pay_into(0, update),
            Workload::DistinctRows(update) => {
                let in_first_range = key - self.shared.mix.keys.range_of(key) as u32;
                self.pay_into(in_first_range, update)
            }
            Workload::Ycsb(Ycsb::E) if reads => {
                let drawn = self.random.random_range(1..=MAX_SCAN_ROWS);
                Step::Scan { key, rows: tuning.scan_rows.unwrap_or(drawn) }
            }
            _ if reads => self.batch(key).map_or(Step::Get(key), Step::GetMany),
            _ if workload.inserts() => Step::Insert(self.shared.next_insert.fetch_add(1, Relaxed)),
            Workload::Ycsb(Ycsb::F) => Step::Update(key),
            _ => self.batch(key).map_or(Step::Put(key), Step::PutMany),
        }
    }

    fn key(&mut self) -> u32 {
        let Sequences { mix, newest_key, next_in_order, .. } = &*self.shared;
        let (count, random) = (mix.keys.count(), &mut self.random);
        match mix.tuning.distribution_of(mix.workload) {
            Distribution::Uniform => random.random_range(0..count),
            Distribution::Zipfian => random.sample(self.ranks) as u32 - 1,
            Distribution::Latest => {
                newest_key.load(Relaxed).saturating_sub(random.sample(self.ranks) as u32 - 1)
            }
            Distribution::Hotspot => {
                let hot = count.div_ceil(5);
                let is_hot = hot == count || random.random_ratio(4, 5);
                random.random_range(if is_hot { 0..hot } else { hot..count })
            }
            Distribution::Sequential => {
                (next_in_order.fetch_add(1, Relaxed) % u64::from(count)) as u32
            }
        }
    }

    /// Returns distinct keys that include `first`, if operations have several.
    fn batch(&mut self, first: u32) -> Option<Vec<u32>> {
        let size = self.shared.mix.tuning.batch?.min(self.shared.mix.keys.count());
        let mut keys = BTreeSet::from([first]);
        while keys.len() < size as usize {
            keys.insert(self.key());
        }
        Some(keys.into_iter().collect())
    }

    fn pair(&mut self, key: u32) -> [u32; 2] {
        [key, self.shared.mix.keys.partner(key, &mut self.random)]
    }

    fn pay_into(&mut self, account: u32, update: RowUpdate) -> Step {
        let [to, from] = self.pair(account);
        Step::Native(NativeStep::Pay([from, to], update))
    }

    fn deposit(&mut self, account: u32) -> Deposit {
        let history_row = self.shared.first_history_row + self.shared.unique_value();
        Deposit::choose(&self.shared.mix.keys, account, history_row, &mut self.random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Buckets, Keys, Tuning};

    /// Returns 10,000 operations on 1,000 keys, after key 1,999 was inserted.
    fn steps(workload: Workload, tuning: Tuning) -> Vec<Step> {
        let keys = Keys::in_buckets(Buckets::USER, 6, 1_000).unwrap();
        let shared = Sequences::new(Mix { workload, tuning, keys, value_bytes: 8, seed: 3 }, 1);
        shared.inserted(1_999);
        let mut chooser = Chooser::new(Arc::new(shared), 0);
        (0..10_000).map(|_| chooser.next()).collect()
    }

    fn keys_read(workload: Workload, tuning: Tuning) -> Vec<u32> {
        let key = |step| match step {
            Step::Get(key) | Step::Scan { key, .. } => Some(key),
            _ => None,
        };
        steps(workload, tuning).into_iter().filter_map(key).collect()
    }

    #[test]
    fn ycsb_has_its_shares_and_popular_keys() {
        for (ycsb, read_percent) in
            [(Ycsb::A, 50), (Ycsb::B, 95), (Ycsb::C, 100), (Ycsb::D, 95), (Ycsb::E, 95)]
        {
            let reads = keys_read(Workload::Ycsb(ycsb), Tuning::default());
            let share = reads.len() / 100;
            assert!(share.abs_diff(read_percent) <= 2, "{ycsb:?}: {share}% are reads");
            let most_popular = if ycsb == Ycsb::D { 1_999 } else { 0 };
            // The first of 1,000 keys has a share of 1 / (1 + 2^-0.99 + ...) = 13%.
            let share = reads.iter().filter(|key| **key == most_popular).count() / read_percent;
            assert!(share.abs_diff(13) <= 2, "{ycsb:?}: {share}% are of one key");
        }
    }

    #[test]
    fn distribution_sets_the_share_of_the_first_fifth_of_the_keys() {
        use Distribution::*;
        for (distribution, percent) in [(Uniform, 20), (Sequential, 20), (Hotspot, 80), (Latest, 0)]
        {
            let tuning = Tuning { distribution: Some(distribution), ..Tuning::default() };
            let keys = keys_read(Workload::Get, tuning);
            let share = keys.iter().filter(|key| **key < 200).count() / 100;
            assert!(share.abs_diff(percent) <= 1, "{distribution:?}: {share}%");
            assert_eq!(keys[..1_000].is_sorted(), distribution == Sequential);
        }
    }

    #[test]
    fn tuning_sets_reads_batches_and_scans() {
        let scans = Tuning { read_percent: Some(100), scan_rows: Some(7), ..Tuning::default() };
        for step in steps(Workload::Ycsb(Ycsb::E), scans) {
            assert!(matches!(step, Step::Scan { rows: 7, .. }), "{step:?}");
        }
        for step in steps(Workload::Ycsb(Ycsb::A), Tuning { batch: Some(3), ..Tuning::default() }) {
            let (Step::GetMany(keys) | Step::PutMany(keys)) = step else { panic!("{step:?}") };
            assert_eq!(BTreeSet::from_iter(keys).len(), 3);
        }
    }

    #[test]
    fn tpcb_runs_with_one_seed_insert_distinct_rows_of_history() {
        let keys = Keys::in_buckets(Buckets::USER, 6, 1_000).unwrap();
        let both = [(); 2].map(|()| steps(Workload::Tpcb, Tuning::default())).concat();
        let rows = both.iter().map(|step| match step {
            Step::Tpcb(deposit) => deposit.history(&keys).0,
            other => panic!("{other:?}"),
        });
        assert_eq!(rows.collect::<BTreeSet<_>>().len(), both.len());
    }
}
