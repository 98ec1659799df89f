//! The workloads, and the choice of each operation.

use rand::{RngExt, SeedableRng, rngs::SmallRng};
use rand_distr::{Distribution, Zipf};
use serde::{Deserialize, Serialize};

use crate::keys::Keys;

/// The exponent of the zipfian distribution in YCSB.
const ZIPF_EXPONENT: f64 = 0.99;

/// The longest scan of YCSB E, in rows.
const MAX_SCAN_ROWS: u32 = 100;

/// The size of a large transaction. Each one writes the same keys, with other values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LargeTransaction {
    /// Number of rows.
    pub rows: u32,
    /// Size of a value, in bytes, but at least 8.
    pub value_bytes: usize,
}

/// The operations that the clients send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Only puts.
    Put,
    /// Only gets, of keys that were written before.
    Get,
    /// Only gets that are linearizable for their key alone; all members of a chain serve them.
    GetByKey,
    /// Puts and gets.
    Mixed {
        /// The share of gets, in percent.
        read_percent: u32,
        /// True if the gets are linearizable for their key alone.
        by_key: bool,
    },
    /// A core workload of YCSB.
    Ycsb(Ycsb),
    /// Only commits of two puts, in two ranges if there are several.
    PutPair,
    /// Only transactions that read two accounts and transfer an amount between them, in two ranges
    /// if there are several. The total of all accounts is checked: see [`Audit`](crate::Audit).
    Bank,
    /// The transactions of TPC-B, as `pgbench` runs them: they add an amount to an account, a
    /// teller and a branch, and insert a row of history. The totals of tellers and branches are
    /// compared: see [`Audit`](crate::Audit).
    Tpcb,
    /// Transactions that append to lists and read them, in all ranges. They are always recorded.
    Append,
    /// Like [`Workload::Bank`], as one-shot commits with a lower bound that return the balances.
    BankOneShot,
    /// Like [`Workload::Tpcb`], as one-shot commits that return the balances.
    TpcbOneShot,
    /// Transactions that all pay into one account, from accounts in other ranges if there are
    /// several. The total is checked.
    HotRow(RowUpdate),
    /// Like [`Workload::HotRow`], but each pays into a random account of that range.
    DistinctRows(RowUpdate),
    /// Only puts, whose times are kept for
    /// [`Measured::latency_during`](crate::Measured::latency_during). The caller commits these
    /// transactions beside them.
    Large(LargeTransaction),
}

/// How a transaction changes an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RowUpdate {
    /// By `add`, without a read.
    Add,
    /// By `get_for_update` and `put`.
    ReadAndWrite,
}

/// The core workloads of YCSB (Cooper et al., SoCC 2010, §4). Keys follow a zipfian distribution
/// with the exponent 0.99.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ycsb {
    /// Half gets, half puts.
    A,
    /// 95% gets, 5% puts.
    B,
    /// Only gets.
    C,
    /// 95% gets, mostly of the newest keys, and 5% puts of new keys.
    D,
    /// 95% scans of 1 to 100 rows, and 5% puts of new keys.
    E,
    /// Half gets, half transactions that read a key and write it.
    F,
}

impl Workload {
    /// Returns the name in tables and files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::GetByKey => "get-by-key",
            Self::Mixed { .. } => "mixed",
            Self::Ycsb(Ycsb::A) => "ycsb-a",
            Self::Ycsb(Ycsb::B) => "ycsb-b",
            Self::Ycsb(Ycsb::C) => "ycsb-c",
            Self::Ycsb(Ycsb::D) => "ycsb-d",
            Self::Ycsb(Ycsb::E) => "ycsb-e",
            Self::Ycsb(Ycsb::F) => "ycsb-f",
            Self::PutPair => "put-pair",
            Self::Bank => "bank",
            Self::Tpcb => "tpcb",
            Self::Append => "append",
            Self::BankOneShot => "bank-one-shot",
            Self::TpcbOneShot => "tpcb-one-shot",
            Self::HotRow(RowUpdate::Add) => "hot-add",
            Self::HotRow(RowUpdate::ReadAndWrite) => "hot-update",
            Self::DistinctRows(RowUpdate::Add) => "distinct-add",
            Self::DistinctRows(RowUpdate::ReadAndWrite) => "distinct-update",
            Self::Large(_) => "large",
        }
    }

    /// Returns the share of operations that only read, in percent.
    pub fn read_percent(self) -> u32 {
        match self {
            Self::Get | Self::GetByKey | Self::Ycsb(Ycsb::C) => 100,
            Self::Mixed { read_percent, .. } => read_percent,
            Self::Ycsb(Ycsb::B | Ycsb::D | Ycsb::E) => 95,
            Self::Ycsb(Ycsb::A | Ycsb::F) => 50,
            Self::Append => 25,
            Self::Put
            | Self::PutPair
            | Self::Bank
            | Self::Tpcb
            | Self::BankOneShot
            | Self::TpcbOneShot
            | Self::HotRow(_)
            | Self::DistinctRows(_)
            | Self::Large(_) => 0,
        }
    }

    /// Returns true if the operations are gets and puts of one key, which can be recorded.
    pub fn is_of_single_keys(self) -> bool {
        match self {
            Self::Put | Self::Get | Self::GetByKey | Self::Mixed { .. } => true,
            Self::Ycsb(ycsb) => !matches!(ycsb, Ycsb::E | Ycsb::F),
            Self::PutPair
            | Self::Bank
            | Self::Tpcb
            | Self::Append
            | Self::BankOneShot
            | Self::TpcbOneShot
            | Self::HotRow(_)
            | Self::DistinctRows(_)
            | Self::Large(_) => false,
        }
    }

    /// Returns true if gets are linearizable for their key alone.
    pub fn reads_by_key(self) -> bool {
        matches!(self, Self::GetByKey | Self::Mixed { by_key: true, .. })
    }

    /// Returns true if transactions change several ranges, if there are several.
    pub fn is_distributed(self) -> bool {
        matches!(self, Self::PutPair | Self::Bank | Self::Tpcb | Self::Append)
            || self.is_of_integers()
    }

    /// Returns true if the rows are those of [`preload_integers`](crate::preload_integers).
    pub fn is_of_integers(self) -> bool {
        matches!(
            self,
            Self::BankOneShot | Self::TpcbOneShot | Self::HotRow(_) | Self::DistinctRows(_)
        )
    }

    /// Returns true if each operation needs two different keys.
    pub fn is_of_pairs(self) -> bool {
        matches!(
            self,
            Self::PutPair
                | Self::Bank
                | Self::BankOneShot
                | Self::HotRow(_)
                | Self::DistinctRows(_)
        )
    }
}

/// An operation of a load, with the numbers of its keys.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Puts a key.
    Put(u32),
    /// Puts a key that does not exist.
    Insert,
    /// Gets a key.
    Get(u32),
    /// Reads keys of one range in order, from one on.
    Scan { key: u32, rows: u32 },
    /// Reads a key and writes it in one transaction.
    Update(u32),
    /// Puts two keys in one commit.
    PutPair([u32; 2]),
    /// Transfers an amount from one account to another.
    Transfer([u32; 2]),
    /// Adds an amount to an account, to a teller and to its branch.
    Tpcb { account: u32, teller: u32, amount: u32 },
    /// Appends to lists and reads them, as chosen by a seed.
    Append(u64),
    /// Like `Transfer`, in a one-shot commit.
    TransferOneShot([u32; 2]),
    /// Like `Tpcb`, in a one-shot commit.
    TpcbOneShot { account: u32, teller: u32, amount: u32 },
    /// Transfers 1 from one integer account to another.
    Pay([u32; 2], RowUpdate),
}

/// Chooses the operations of one client.
#[derive(Debug)]
pub(crate) struct Chooser {
    workload: Workload,
    random: SmallRng,
    /// The ranks of keys, from 1 for the most popular on.
    ranks: Zipf<f64>,
}

impl Chooser {
    pub(crate) fn new(workload: Workload, keys: &Keys, seed: u64) -> Self {
        let ranks = Zipf::new(f64::from(keys.count()), ZIPF_EXPONENT);
        let ranks = ranks.expect("there is a key, and the exponent is positive");
        Self { workload, random: SmallRng::seed_from_u64(seed), ranks }
    }

    /// Returns the next operation. `newest` is the number of the newest key.
    pub(crate) fn next(&mut self, keys: &Keys, newest: u32) -> Step {
        let random = &mut self.random;
        let key = random.random_range(0..keys.count());
        let reads = random.random_range(0..100) < self.workload.read_percent();
        match self.workload {
            Workload::Put | Workload::Large(_) => Step::Put(key),
            Workload::Get | Workload::GetByKey => Step::Get(key),
            Workload::Mixed { .. } if reads => Step::Get(key),
            Workload::Mixed { .. } => Step::Put(key),
            Workload::Ycsb(ycsb) if reads => self.read_of_ycsb(ycsb, newest),
            Workload::Ycsb(Ycsb::D | Ycsb::E) => Step::Insert,
            Workload::Ycsb(Ycsb::F) => Step::Update(self.popular()),
            Workload::Ycsb(_) => Step::Put(self.popular()),
            Workload::PutPair => Step::PutPair([key, keys.partner(key, random)]),
            Workload::Bank => Step::Transfer([key, keys.partner(key, random)]),
            Workload::Tpcb | Workload::TpcbOneShot => {
                let teller = random.random_range(0..crate::tpcb::tellers(keys));
                let amount = random.random_range(1..5_000);
                match self.workload {
                    Workload::Tpcb => Step::Tpcb { account: key, teller, amount },
                    _ => Step::TpcbOneShot { account: key, teller, amount },
                }
            }
            Workload::Append => Step::Append(random.random()),
            Workload::BankOneShot => Step::TransferOneShot([key, keys.partner(key, random)]),
            Workload::HotRow(update) => Step::Pay([keys.partner(0, random), 0], update),
            Workload::DistinctRows(update) => {
                let in_first_range = key - keys.range_of(key) as u32;
                Step::Pay([keys.partner(in_first_range, random), in_first_range], update)
            }
        }
    }

    fn read_of_ycsb(&mut self, ycsb: Ycsb, newest: u32) -> Step {
        let popular = self.popular();
        match ycsb {
            Ycsb::D => Step::Get(newest - popular.min(newest)),
            Ycsb::E => {
                Step::Scan { key: popular, rows: self.random.random_range(1..=MAX_SCAN_ROWS) }
            }
            _ => Step::Get(popular),
        }
    }

    /// Returns a key; the first ones are chosen most often. Successive keys lie in successive
    /// ranges, so these are spread over all.
    fn popular(&mut self) -> u32 {
        self.ranks.sample(&mut self.random) as u32 - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buckets::Buckets;

    #[test]
    fn ycsb_has_its_shares_and_popular_keys() {
        let keys = Keys::in_buckets(Buckets::USER, 6, 1_000).unwrap();
        for (ycsb, read_percent) in
            [(Ycsb::A, 50), (Ycsb::B, 95), (Ycsb::C, 100), (Ycsb::D, 95), (Ycsb::E, 95)]
        {
            let mut chooser = Chooser::new(Workload::Ycsb(ycsb), &keys, 3);
            let steps: Vec<_> = (0..10_000).map(|_| chooser.next(&keys, 1_999)).collect();
            let reads = steps.iter().filter(|s| matches!(s, Step::Get(_) | Step::Scan { .. }));
            let share = reads.clone().count() / 100;
            assert!(share.abs_diff(read_percent) <= 2, "{ycsb:?}: {share}% are reads");
            let most_popular = if ycsb == Ycsb::D { 1_999 } else { 0 };
            let popular = reads.filter(|step| match step {
                Step::Get(key) | Step::Scan { key, .. } => *key == most_popular,
                _ => false,
            });
            // The first of 1,000 keys has a share of 1 / (1 + 2^-0.99 + ...) = 13%.
            let share = popular.count() * 100 / (100 * read_percent);
            assert!(share.abs_diff(13) <= 2, "{ycsb:?}: {share}% are of one key");
        }
    }
}
