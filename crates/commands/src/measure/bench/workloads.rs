//! The values of `--workload`.

use clap::{Args, ValueEnum, value_parser};
use palisade_bench::{Tpcc, Trial};
use palisade_client::{MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS};
use palisade_load::{LargeTransaction, RowUpdate, Workload, Ycsb};

use super::{values::value_bytes, ycsb::YcsbFiles};
use crate::Failure;

#[derive(Debug, Args)]
pub(super) struct WorkloadChoice {
    /// Operation that the clients run
    #[arg(long, value_enum, default_value = "put")]
    workload: WorkloadArgument,
    #[command(flatten)]
    ycsb: YcsbFiles,
    /// Number of keys in each transaction of the workload `large`
    #[arg(long, value_name = "KEYS", default_value_t = 100_000, value_parser = value_parser!(u32).range(1..=MAX_TRANSACTION_PARTS as i64))]
    large_keys: u32,
    /// Size of a value in those transactions, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = value_bytes)]
    large_value_bytes: usize,
}

impl WorkloadChoice {
    pub(super) fn apply(&self, trial: Trial) -> Result<Trial, Failure> {
        self.ycsb.apply(Trial {
            workload: self.workload.workload(self.large_transaction()?),
            tpcc: matches!(self.workload, WorkloadArgument::Tpcc).then(Tpcc::default),
            record: matches!(self.workload, WorkloadArgument::Register),
            ..trial
        })
    }

    fn large_transaction(&self) -> Result<LargeTransaction, Failure> {
        let (rows, value_bytes) = (self.large_keys, self.large_value_bytes);
        if value_bytes.saturating_mul(rows as usize) > MAX_TRANSACTION_BYTES {
            return Err(Failure::Usage(format!(
                "a transaction has at most {MAX_TRANSACTION_BYTES} bytes: lower --large-keys or \
                 --large-value-bytes"
            )));
        }
        Ok(LargeTransaction { rows, value_bytes })
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum WorkloadArgument {
    Put,
    Get,
    /// Gets that are linearizable for their key alone; all members of a chain serve them (CRAQ)
    GetByKey,
    /// Gets and puts; half of each without --read-percent
    Mixed,
    /// Half gets, half puts; these are the mixes of YCSB on plain values, unlike -P
    YcsbA,
    /// 95% gets, 5% puts
    YcsbB,
    /// Only gets
    YcsbC,
    /// 95% gets of new keys, 5% puts of new keys
    YcsbD,
    /// 95% scans, 5% puts of new keys
    YcsbE,
    /// Half gets, half transactions that read a key and write it
    YcsbF,
    /// Commits of two puts, in two ranges if there are several
    PutPair,
    /// Transfers between two accounts, in two ranges if there are several; their total is checked
    Bank,
    /// Transactions of TPC-B, over all ranges; they write the row of their branch, and 100,000 keys
    /// are one branch
    Tpcb,
    /// The five transactions of TPC-C, on typed tables; its consistency conditions are checked
    Tpcc,
    /// Transactions that append to lists and read them, in all ranges; their history is checked
    Append,
    /// Half gets, half puts, of random keys; their history is checked
    Register,
    /// Like bank, as one-shot commits with a lower bound; values are integers of 8 bytes
    BankOneShot,
    /// Like tpcb, as one-shot commits; values are integers of 8 bytes
    TpcbOneShot,
    /// Transactions over two ranges that all change one integer, by `add`; the total is checked
    HotAdd,
    /// Like hot-add, by `get_for_update` and `put`
    HotUpdate,
    /// Like hot-add, with a random row in place of the shared one
    DistinctAdd,
    /// Like hot-update, with a random row in place of the shared one
    DistinctUpdate,
    /// Puts; after 30% of the time, another client commits large transactions between their keys,
    /// and reads them back
    Large,
}

impl WorkloadArgument {
    fn workload(self, large: LargeTransaction) -> Workload {
        match self {
            // `Trial::tpcc` replaces the workload.
            Self::Put | Self::Tpcc => Workload::Put,
            Self::Get => Workload::Get,
            Self::GetByKey => Workload::GetByKey,
            Self::YcsbA => Workload::Ycsb(Ycsb::A),
            Self::YcsbB => Workload::Ycsb(Ycsb::B),
            Self::YcsbC => Workload::Ycsb(Ycsb::C),
            Self::YcsbD => Workload::Ycsb(Ycsb::D),
            Self::YcsbE => Workload::Ycsb(Ycsb::E),
            Self::YcsbF => Workload::Ycsb(Ycsb::F),
            Self::PutPair => Workload::PutPair,
            Self::Bank => Workload::Bank,
            Self::Tpcb => Workload::Tpcb,
            Self::Append => Workload::Append,
            Self::Mixed | Self::Register => Workload::Mixed { read_percent: 50, by_key: false },
            Self::BankOneShot => Workload::BankOneShot,
            Self::TpcbOneShot => Workload::TpcbOneShot,
            Self::HotAdd => Workload::HotRow(RowUpdate::Add),
            Self::HotUpdate => Workload::HotRow(RowUpdate::ReadAndWrite),
            Self::DistinctAdd => Workload::DistinctRows(RowUpdate::Add),
            Self::DistinctUpdate => Workload::DistinctRows(RowUpdate::ReadAndWrite),
            Self::Large => Workload::Large(large),
        }
    }
}
