//! The figures by which modes are compared.

use palisade_report::format;
use serde::{Deserialize, Serialize};

use crate::results::Run;

/// A figure of a run. Its name in JSON has its unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Metric {
    /// Operations per second: the only figure of which more is better.
    #[serde(rename = "ops_per_s")]
    Throughput,
    /// Median latency, in microseconds.
    #[serde(rename = "p50_us")]
    P50,
    /// 99th percentile of latency, in microseconds.
    #[serde(rename = "p99_us")]
    P99,
    /// Longest time without a successful put on any one range, in microseconds.
    #[serde(rename = "gap_us")]
    Gap,
    /// Processor time of all nodes per operation, in microseconds.
    #[serde(rename = "server_cpu_us_per_op")]
    Cpu,
    /// Processor time of the busiest node, divided by all operations, in microseconds.
    #[serde(rename = "busiest_server_cpu_us_per_op")]
    BusiestCpu,
    /// Bytes that the busiest node sent to other nodes, divided by all operations.
    #[serde(rename = "busiest_node_sent_bytes_per_op")]
    SentBytes,
}

impl Metric {
    /// Returns the figure of a run, or NaN if the run lacks it.
    pub(crate) fn of(self, run: &Run) -> f64 {
        match self {
            _ if run.ops == 0 => f64::NAN,
            Self::Throughput => run.ops_per_s,
            Self::P50 => run.latency_us.p50 as f64,
            Self::P99 => run.latency_us.p99 as f64,
            Self::Gap => run.unavailable_ms * 1e3,
            Self::Cpu => run.server_cpu_us_per_op.unwrap_or(f64::NAN),
            Self::BusiestCpu => run.busiest_server_cpu_us_per_op.unwrap_or(f64::NAN),
            Self::SentBytes => run.busiest_node_sent_bytes_per_op.unwrap_or(f64::NAN),
        }
    }

    /// Returns the name in a table.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Throughput => "throughput",
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::Gap => "gap",
            Self::Cpu => "CPU/op",
            Self::BusiestCpu => "busiest CPU/op",
            Self::SentBytes => "busiest sent/op",
        }
    }

    /// Returns the name in a sentence.
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Self::Throughput => "throughput",
            Self::P50 => "median latency",
            Self::P99 => "p99 latency",
            Self::Gap => "the longest pause of writes",
            Self::Cpu => "CPU time per operation",
            Self::BusiestCpu => "the busiest node's CPU time per operation",
            Self::SentBytes => "the busiest node's traffic per put",
        }
    }

    /// Returns the function that formats a value with its unit.
    pub(crate) fn format(self) -> fn(f64) -> String {
        match self {
            Self::Throughput => |ops_per_s| format::count(ops_per_s) + "/s",
            Self::SentBytes => format::bytes,
            _ => format::micros,
        }
    }
}
