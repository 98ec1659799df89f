//! The parts of the record of a run.

use palisade_load::{Kind, Percentiles, TimeBucket};
use palisade_report::median;
use serde::{Deserialize, Serialize};

/// Percentiles of a latency, all in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    /// 50th percentile, in microseconds.
    pub p50: u64,
    /// 90th percentile, in microseconds.
    pub p90: u64,
    /// 99th percentile, in microseconds.
    pub p99: u64,
    /// 99.9th percentile, in microseconds.
    pub p999: u64,
    /// The slowest operation, in microseconds.
    pub max: u64,
}

impl From<Percentiles> for Latency {
    fn from(Percentiles { p50, p90, p99, p999, max }: Percentiles) -> Self {
        Self { p50, p90, p99, p999, max }
    }
}

/// The loss of a node.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Kill {
    /// Number of the node.
    pub node: u32,
    /// When it was lost, in seconds since measuring began.
    pub at_s: f64,
    /// True if the process was suspended, false if it was killed.
    #[serde(default)]
    pub suspended: bool,
}

/// A split under load. Its pause is part of the run's `unavailable_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Split {
    /// When it was requested, in seconds since measuring began.
    pub at_s: f64,
    /// Time until the client saw its result, in seconds. The range serves for most of it.
    pub duration_s: f64,
}

/// A change of the mode of all ranges under load, one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Switch {
    /// When the first change was requested, in seconds since measuring began.
    pub at_s: f64,
    /// When the client saw the last one, in seconds since measuring began.
    pub until_s: f64,
}

/// The parameters and the result of TPC-C.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct TpccFigures {
    /// Warehouses, a count.
    pub warehouses: u32,
    /// True if the terminals had keying and think times.
    pub think_times: bool,
    /// New-Order transactions per minute.
    pub tpmc: f64,
}

/// Large transactions, and their effect on puts to other keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Large {
    /// Keys of each transaction, a count.
    pub keys: u32,
    /// Size of each of their values, in bytes.
    pub value_bytes: usize,
    /// For each transaction, the time until its commit returned, in milliseconds.
    pub committed_ms: Vec<f64>,
    /// For each transaction, the time from the call until its rows were readable, in milliseconds.
    pub readable_ms: Vec<f64>,
    /// Latency of the puts before the first transaction, in microseconds.
    pub puts_before_us: Latency,
    /// Latency of the puts during the times of `readable_ms`, in microseconds.
    pub puts_during_us: Latency,
}

impl Large {
    /// Returns the medians of `committed_ms` and `readable_ms`; NaN without a transaction.
    pub fn medians_ms(&self) -> [f64; 2] {
        [&self.committed_ms, &self.readable_ms]
            .map(|times| median(times.iter().copied()).unwrap_or(f64::NAN))
    }
}

/// A check of a recorded history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The property that is checked, e.g. `linearizable`.
    pub name: String,
    /// `ok`, `not checked`, or the violation that was found.
    pub verdict: String,
}

impl Default for Check {
    fn default() -> Self {
        Self { name: "linearizable".to_owned(), verdict: Self::NOT_CHECKED.to_owned() }
    }
}

impl Check {
    /// The verdict of a run without a check.
    pub const NOT_CHECKED: &str = "not checked";

    /// Returns a check that was made, with the violation that it found.
    pub fn new(name: &str, violation: Option<String>) -> Self {
        Self { name: name.to_owned(), verdict: violation.unwrap_or_else(|| "ok".to_owned()) }
    }

    /// Returns true if a check was made.
    pub fn is_made(&self) -> bool {
        self.verdict != Self::NOT_CHECKED
    }

    /// Returns true if the history was checked and has the property.
    pub fn passed(&self) -> bool {
        self.verdict == "ok"
    }

    /// Returns true if the history was checked and violates the property.
    pub fn failed(&self) -> bool {
        self.is_made() && !self.passed()
    }
}

/// The figures of 100 ms of a run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bucket {
    /// Start of the bucket, in seconds since measuring began.
    pub at_s: f64,
    /// Operations that succeeded, per second.
    pub ops_per_s: f64,
    /// 50th percentile of latency, in microseconds; 0 if nothing succeeded.
    pub p50_us: u64,
    /// 99th percentile of latency, in microseconds; 0 if nothing succeeded.
    pub p99_us: u64,
}

impl From<&TimeBucket> for Bucket {
    fn from(&TimeBucket { at_s, ops_per_s, latency_us }: &TimeBucket) -> Self {
        Self { at_s, ops_per_s, p50_us: latency_us.p50, p99_us: latency_us.p99 }
    }
}

/// The figures of one kind of operation. The latencies are 0 if none succeeded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KindFigures {
    /// The kind, such as `get`.
    pub name: String,
    /// Operations that succeeded, a count.
    pub ops: u64,
    /// Operations that failed or whose outcome is unknown, a count.
    pub errors: u64,
    /// Tries that a conflict has aborted, a count.
    pub aborts: u64,
    /// Mean latency, in microseconds.
    pub mean_us: f64,
    /// 50th percentile, in microseconds.
    pub p50_us: f64,
    /// 90th percentile, in microseconds.
    pub p90_us: f64,
    /// 99th percentile, in microseconds.
    pub p99_us: f64,
    /// 99.9th percentile, in microseconds.
    pub p999_us: f64,
    /// The slowest operation, in microseconds.
    pub max_us: f64,
}

impl From<&Kind> for KindFigures {
    fn from(&Kind { name, errors, aborts, ref latencies, .. }: &Kind) -> Self {
        let [p50_us, p90_us, p99_us, p999_us, max_us] =
            [0.5, 0.9, 0.99, 0.999, 1.0].map(|quantile| latencies.quantile_us(quantile));
        let (name, ops, mean_us) = (name.to_owned(), latencies.count(), latencies.mean_us());
        Self { name, ops, errors, aborts, mean_us, p50_us, p90_us, p99_us, p999_us, max_us }
    }
}
