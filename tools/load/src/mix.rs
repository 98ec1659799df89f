//! The parameters of the operations of a load.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    distribution::Distribution,
    keys::Keys,
    workload::{Workload, Ycsb},
};

/// Departures from the definition of a workload. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tuning {
    /// The choice of keys. The second key of a pair is always uniform.
    pub distribution: Option<Distribution>,
    /// The share of reads in a mixed workload or one of YCSB, in percent.
    pub read_percent: Option<u32>,
    /// Distinct keys of each get and put, at most all keys. Such operations have no history.
    pub batch: Option<u32>,
    /// Rows of each scan, in place of 1 to 100.
    pub scan_rows: Option<u32>,
    /// True if transactions on Palisade allow speculative reads.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub speculative_reads: bool,
    /// True if each client has its own connections. Otherwise those of a thread share them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_connections: bool,
}

impl Tuning {
    /// Returns the distribution in effect.
    pub fn distribution_of(self, workload: Workload) -> Distribution {
        self.distribution.unwrap_or(match workload {
            Workload::Ycsb(Ycsb::D) => Distribution::Latest,
            Workload::Ycsb(_) => Distribution::Zipfian,
            _ => Distribution::Uniform,
        })
    }

    /// Returns the share of reads in effect, in percent.
    pub fn read_percent_of(self, workload: Workload) -> u32 {
        self.read_percent.unwrap_or(workload.read_percent())
    }
}

impl fmt::Display for Tuning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.distribution.map(|distribution| format!("{distribution:?} keys").to_lowercase()),
            self.read_percent.map(|percent| format!("{percent}% reads")),
            self.batch.map(|keys| format!("batches of {keys} keys")),
            self.scan_rows.map(|rows| format!("scans of {rows} rows")),
            self.speculative_reads.then(|| "speculative reads".to_owned()),
            self.own_connections.then(|| "own connections".to_owned()),
        ];
        let text = parts.into_iter().flatten().reduce(|all, part| all + ", " + &part);
        f.write_str(text.as_deref().unwrap_or("as the workload defines them"))
    }
}

/// The operations of a load, and their rows.
#[derive(Clone, Debug)]
pub struct Mix {
    /// The operations that the clients send.
    pub workload: Workload,
    /// Departures from the definition of the workload.
    pub tuning: Tuning,
    /// The keys that exist before the load.
    pub keys: Keys,
    /// Size of a value, in bytes, but at least 8.
    pub value_bytes: usize,
    /// Seeds the choice of keys and of operations.
    pub seed: u64,
}
