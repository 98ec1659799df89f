//! The figures of a load that has ended.

use std::{ops::Range, time::Duration};

use palisade_history::{Operation, Transaction};

use super::latencies::{Latencies, Percentiles};
use crate::bank::Audit;

/// The operations of one kind, such as the gets of a mixed load.
#[derive(Clone, Debug, Default)]
pub struct Kind {
    /// The name in tables and files.
    pub name: &'static str,
    /// True if the operations write.
    pub writes: bool,
    /// Operations that failed, or whose outcome is unknown.
    pub errors: u64,
    /// Tries that a conflict has aborted, a count.
    pub aborts: u64,
    /// The operations that succeeded.
    pub latencies: Latencies,
}

impl Kind {
    /// Returns the sum for each name, in the order of the names.
    pub fn merge<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Vec<Self> {
        let mut kinds = Vec::new();
        for part in parts {
            let sum = Self::find(&mut kinds, part.name);
            sum.writes |= part.writes;
            sum.errors += part.errors;
            sum.aborts += part.aborts;
            sum.latencies.add(&part.latencies);
        }
        kinds.sort_by_key(|kind| kind.name);
        kinds
    }

    /// Returns the kind with a name, which is added if necessary.
    pub(super) fn find<'a>(kinds: &'a mut Vec<Self>, name: &'static str) -> &'a mut Self {
        match kinds.iter().position(|kind| kind.name == name) {
            Some(at) => &mut kinds[at],
            None => kinds.push_mut(Self { name, ..Self::default() }),
        }
    }
}

/// The figures of 100 ms of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TimeBucket {
    /// Start of the bucket, in seconds since measuring began.
    pub at_s: f64,
    /// Operations that succeeded in the bucket, per second.
    pub ops_per_s: f64,
    /// Latency of these operations.
    pub latency_us: Percentiles,
}

/// The operations of a load that are due or in flight at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Operations that have fallen due and were not sent; 0 in a closed loop.
    pub unsent: u64,
    /// Operations that were sent and not answered.
    pub unanswered: u64,
}

/// The measurements of a load.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    /// Length of the measured time, in seconds.
    pub seconds: f64,
    /// Operations that succeeded.
    pub ops: u64,
    /// Operations that failed, or whose outcome is unknown.
    pub errors: u64,
    /// The kind and the cause of the first error.
    pub first_error: Option<String>,
    /// The figures of each kind of operation, in the order of their names.
    pub kinds: Vec<Kind>,
    /// The events that watches have delivered, if there were watches. They are no operations.
    pub watches: Option<Kind>,
    /// Transactions that lost their locks and ran again, a count.
    pub aborts: u64,
    /// The check of the total of balances, if the workload changes any.
    pub audit: Option<Audit>,
    /// The backlog when measuring ended. A closed loop has one unanswered operation per client.
    pub backlog: Backlog,
    /// Latency of all operations that succeeded.
    pub latency_us: Percentiles,
    /// Latency of the puts.
    pub put_latency_us: Percentiles,
    /// The part of the commit wait of puts that remained after replication.
    pub commit_wait_us: Percentiles,
    /// Latency of the gets, if there were any.
    pub get_latency_us: Option<Percentiles>,
    /// The longest time without a successful put on any one range, if there were puts.
    pub longest_gap: Option<Duration>,
    /// The measured time as a series of buckets of 100 ms.
    pub series: Vec<TimeBucket>,
    /// Every operation, warm-up and preload included.
    pub history: Vec<Operation>,
    /// Every transaction of the workload `append`, warm-up included.
    pub transactions: Vec<Transaction>,
    pub(super) times_ns: Vec<Range<u64>>,
}

impl Measured {
    /// Returns the latency of the operations that overlap one of some ascending periods, which
    /// count from the `start` of the load. Includes failed operations, and those after the measured
    /// time. Only [`Workload::Large`](crate::Workload::Large) keeps the times for this.
    pub fn latency_during(&self, periods: &[Range<Duration>]) -> Percentiles {
        let mut latencies = Latencies::default();
        for time_ns in &self.times_ns {
            let [start, end] = [time_ns.start, time_ns.end].map(Duration::from_nanos);
            let next = periods.get(periods.partition_point(|period| period.end <= start));
            if next.is_some_and(|period| period.start < end) {
                latencies.record(time_ns.end - time_ns.start);
            }
        }
        latencies.percentiles()
    }
}
