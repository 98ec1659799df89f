//! The runs of one load, and the figures that are estimated from them.

use std::time::Duration;

use palisade_report::{Estimate, format};

use crate::results::{KindFigures, Phase, Run};

/// An open loop that completes a smaller share of its rate has a growing queue.
const KEPT_UP_SHARE: f64 = 0.95;

/// The runs of one load, in the order in which they ran. There is at least one.
pub(crate) struct Repeats<'a>(pub(crate) Vec<&'a Run>);

impl<'a> Repeats<'a> {
    /// Groups runs by their load, from the lightest on.
    pub(crate) fn group(runs: &'a [Run]) -> Vec<Self> {
        let key = |run: &&'a Run| (load_of(run), &run.mode, run.value_bytes);
        let mut runs: Vec<_> = runs.iter().collect();
        runs.sort_by_key(key);
        runs.chunk_by(|a, b| key(a) == key(b)).map(|runs| Self(runs.to_vec())).collect()
    }

    pub(crate) fn first(&self) -> &'a Run {
        self.0[0]
    }

    pub(crate) fn label(&self) -> String {
        label(self.first().clients, self.first().rate)
    }

    pub(crate) fn has_same_load(&self, other: &Repeats<'_>) -> bool {
        load_of(self.first()) == load_of(other.first())
    }

    pub(crate) fn errors(&self) -> u64 {
        self.0.iter().map(|run| run.errors).sum()
    }

    /// Returns the arithmetic mean, in which a run without a success counts too.
    pub(crate) fn ops_per_s(&self) -> Option<Estimate> {
        let mut estimate = Estimate::of(self.0.iter().map(|run| run.ops_per_s))?;
        estimate.interval.iter_mut().for_each(|interval| interval.low = interval.low.max(0.0));
        Some(estimate)
    }

    pub(crate) fn p50_us(&self) -> Option<Estimate> {
        Estimate::geometric(self.0.iter().map(|run| run.latency_us.p50 as f64))
    }

    pub(crate) fn p99_us(&self) -> Option<Estimate> {
        Estimate::geometric(self.0.iter().map(|run| run.latency_us.p99 as f64))
    }

    /// Returns the figures of each kind of operation in each run, and those of the watches.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = &'a KindFigures> {
        self.0.iter().flat_map(|run| run.kinds.iter().chain(&run.deliveries))
    }

    /// Returns true unless the runs fell behind the rate of an open loop.
    pub(crate) fn kept_up(&self) -> bool {
        let needed = self.first().rate.map_or(0.0, |rate| rate as f64 * KEPT_UP_SHARE);
        self.ops_per_s().is_some_and(|done| done.mean >= needed)
    }

    /// Returns true if the load was served without errors, and with a p99 of at most `limit`.
    pub(crate) fn is_within(&self, limit: Duration) -> bool {
        let is_fast = self.p99_us().is_some_and(|p99| p99.mean.round() <= limit.as_micros() as f64);
        // Operations that were overdue at the end have no latency, but count against the p99.
        let ends_stalled = |run: &&Run| {
            let in_time = run.rate.map_or(f64::INFINITY, |rate| rate as f64 * limit.as_secs_f64());
            (run.unsent + run.unanswered) as f64 > in_time.ceil() + run.ops as f64 / 100.0
        };
        is_fast && self.errors() == 0 && self.kept_up() && !self.0.iter().any(ends_stalled)
    }
}

/// Returns the name of a load in tables.
pub(crate) fn label(clients: u32, rate: Option<u64>) -> String {
    match (rate, clients) {
        (Some(rate), _) => format!("{}/s due", format::count(rate as f64)),
        (None, 1) => "1 client".to_owned(),
        (None, _) => format!("{} clients", format::count(clients.into())),
    }
}

fn load_of(run: &Run) -> (&str, Phase, u64) {
    (&run.workload, run.phase, run.rate.unwrap_or(run.clients.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_at_the_end_of_a_run_exceeds_a_latency_limit() {
        let is_within = |unanswered| {
            let mut run = Run { rate: Some(1_000), ops: 9_600, unanswered, ..Run::default() };
            (run.ops_per_s, run.latency_us.p99) = (960.0, 1_000);
            Repeats(vec![&run]).is_within(Duration::from_millis(5))
        };
        assert!(is_within(5) && !is_within(400));
    }
}
