//! The operations of both histories, reduced to their times and outcomes.

use std::collections::HashMap;

use palisade_history::{Action, Completion, Operation, Transaction};
use serde::Serialize;

use crate::experiment::SteadyState;

/// One operation, or one transaction with all of its tries. Times are on the timeline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) start_s: f64,
    pub(crate) end_s: f64,
    /// `None` for a transaction, which may span ranges.
    pub(crate) range: Option<u16>,
    pub(crate) is_put: bool,
    pub(crate) outcome: Completion,
}

impl Sample {
    /// Returns the samples in the order of their starts. The timeline begins at `zero_s` of the
    /// histories. Key `n` lies in range `n % ranges + 1`.
    pub(crate) fn all(
        operations: &[Operation],
        tries: &[Transaction],
        ranges: u16,
        zero_s: f64,
    ) -> Vec<Self> {
        let sample = |start_ns, end_ns, outcome| {
            let [start_s, end_s] = [start_ns, end_ns].map(|ns: u64| ns as f64 / 1e9 - zero_s);
            Self { start_s, end_s, range: None, is_put: false, outcome }
        };
        let of_operation = |it: &Operation| Self {
            range: Some((it.key % u32::from(ranges)) as u16 + 1),
            is_put: matches!(it.action, Action::Write(_)),
            ..sample(it.start_ns, it.end_ns, it.outcome)
        };
        // The next try of a transaction begins at the very time at which the last one has ended.
        let mut transactions = HashMap::new();
        for it in tries {
            let earlier = transactions.remove(&(it.process, it.start_ns));
            let mut whole = sample(it.start_ns, it.end_ns, it.outcome);
            whole.start_s = earlier.unwrap_or(whole).start_s;
            transactions.insert((it.process, it.end_ns), whole);
        }
        let mut all: Vec<_> = operations.iter().map(of_operation).collect();
        all.extend(transactions.into_values());
        all.sort_by(|one, other| one.start_s.total_cmp(&other.start_s));
        all
    }

    pub(crate) fn is_ok(&self) -> bool {
        self.outcome == Completion::Ok
    }

    pub(crate) fn is_in_time(&self, steady: &SteadyState) -> bool {
        self.is_ok() && self.end_s - self.start_s <= steady.latency.seconds()
    }
}

/// The outcomes and latencies of a set of samples.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Figures {
    /// Succeeded within the latency of the steady state.
    pub(crate) in_time: u64,
    pub(crate) late: u64,
    pub(crate) failed: u64,
    pub(crate) unknown: u64,
    /// Latencies include errors, so that timeouts do not improve them.
    pub(crate) p50_us: Option<f64>,
    pub(crate) p99_us: Option<f64>,
    pub(crate) max_us: Option<f64>,
}

impl Figures {
    pub(crate) fn of<'a>(
        samples: impl IntoIterator<Item = &'a Sample>,
        steady: &SteadyState,
    ) -> Self {
        let (mut counts, mut latencies_us) = (Self::default(), Vec::new());
        for sample in samples {
            *match sample.outcome {
                Completion::Ok if sample.is_in_time(steady) => &mut counts.in_time,
                Completion::Ok => &mut counts.late,
                Completion::Fail => &mut counts.failed,
                Completion::Info => &mut counts.unknown,
            } += 1;
            latencies_us.push(((sample.end_s - sample.start_s) * 1e6).round());
        }
        latencies_us.sort_by(f64::total_cmp);
        let [p50_us, p99_us, max_us] = [50, 99, 100].map(|percent: usize| {
            Some(latencies_us[(latencies_us.len() * percent).div_ceil(100).checked_sub(1)?])
        });
        Self { p50_us, p99_us, max_us, ..counts }
    }

    /// Returns the share of the samples that succeeded in time. Without samples, it is NaN.
    pub(crate) fn in_time_percent(&self) -> f64 {
        100.0 * self.in_time as f64 / (self.in_time + self.late + self.failed + self.unknown) as f64
    }
}
