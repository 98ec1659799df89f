//! The workloads.

use serde::{Deserialize, Serialize};

use crate::ycsb_properties::CoreWorkload;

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
    /// A mix of YCSB, on plain values.
    Ycsb(Ycsb),
    /// YCSB as its properties define it.
    Core(CoreWorkload),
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

/// The mixes of YCSB's core workloads. Unlike in a [`CoreWorkload`], the popular keys are
/// neighbours, and new keys ascend.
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
    /// Returns true if its transactions read rows for update.
    pub fn reads_for_update(self) -> bool {
        match self {
            Self::HotRow(update) | Self::DistinctRows(update) => update == RowUpdate::ReadAndWrite,
            other => matches!(other, Self::Ycsb(Ycsb::F) | Self::Bank | Self::Tpcb | Self::Append),
        }
    }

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
            Self::Core(_) => "ycsb",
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
            Self::Core(core) => core.read_percent(),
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
            | Self::Core(_)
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

    /// Returns true if the rows are integers of 8 bytes, in tables of their own.
    pub fn is_of_integers(self) -> bool {
        matches!(
            self,
            Self::BankOneShot | Self::TpcbOneShot | Self::HotRow(_) | Self::DistinctRows(_)
        )
    }

    /// Returns true if the puts add new keys.
    pub fn inserts(self) -> bool {
        matches!(self, Self::Ycsb(Ycsb::D | Ycsb::E))
            || matches!(self, Self::Core(core) if core.inserts())
    }

    /// Returns true if each write has a new value, from which a watch learns its time.
    pub fn can_be_watched(self) -> bool {
        matches!(self, Self::Put | Self::PutPair | Self::Mixed { .. } | Self::Ycsb(_))
    }

    /// Returns true if the calls of a [`Store`](crate::Store) suffice.
    pub fn runs_on_any_store(self) -> bool {
        !(self.is_of_integers() || matches!(self, Self::Append | Self::Large(_)))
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
