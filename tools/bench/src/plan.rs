//! The order of the runs of a benchmark: repeats, sweeps, and the search for the highest rate.

use std::time::Duration;

use crate::{
    repeats::{Repeats, label},
    results::{Phase, Run},
    rounds::Rounds,
    trial::Trial,
};

/// The rate at which a search begins, unless the trial has one.
const FIRST_RATE: u64 = 1_000;

/// A search tries no lower rate: its p99 would rest on very few operations.
const MIN_RATE: u64 = 100;

/// The highest rate of an open loop, in operations per second.
pub const MAX_RATE: u64 = 10_000_000;

/// The loads of a benchmark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sweep {
    /// The load of the trial, or a search if there is a latency limit.
    None,
    /// Closed loops with these numbers of clients.
    Clients(Vec<u32>),
    /// Open loops at these rates. A latency limit adds rates between them.
    Rates(Vec<u64>),
}

/// The runs of a benchmark.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The loads.
    pub sweep: Sweep,
    /// Number of runs of each load, at least 1. The loads of a sweep take turns.
    pub repeats: u32,
    /// Searches for the highest rate whose p99 is within this limit.
    pub latency_limit: Option<Duration>,
}

impl Plan {
    /// Returns true if the plan has only one run.
    pub fn is_single(&self) -> bool {
        self.sweep == Sweep::None && self.repeats == 1 && self.latency_limit.is_none()
    }

    /// Returns the trial that follows the runs so far, or `None` at the end.
    pub fn next(&self, base: &Trial, runs: &[Run]) -> Option<Trial> {
        let (listed, repeats) = (self.listed(base), self.repeats as usize);
        let turn = Rounds::exactly(listed.len(), self.repeats).nth(runs.len());
        let ((clients, rate), round) = match (turn, runs.len() % repeats) {
            (Some(turn), _) => (listed[turn.case], turn.round as usize),
            (None, 0) => ((base.clients, Some(self.search(runs)?)), 0),
            (None, round) => ((base.clients, runs.last()?.rate), round),
        };
        let name = format!("{}, run {} of {repeats}", label(clients, rate), round + 1);
        Some(Trial {
            name: if self.is_single() { base.name.clone() } else { name },
            phase: if rate.is_some() { Phase::OpenLoop } else { Phase::ClosedLoop },
            clients,
            rate,
            seed: base.seed.wrapping_add(runs.len() as u64),
            ..base.clone()
        })
    }

    /// Returns the clients and the rate of each load that is known beforehand.
    fn listed(&self, base: &Trial) -> Vec<(u32, Option<u64>)> {
        match &self.sweep {
            Sweep::None => {
                vec![(base.clients, base.rate.or(self.latency_limit.and(Some(FIRST_RATE))))]
            }
            Sweep::Clients(counts) => counts.iter().map(|clients| (*clients, None)).collect(),
            Sweep::Rates(rates) => rates.iter().map(|rate| (base.clients, Some(*rate))).collect(),
        }
    }

    /// Doubles or halves the rate until the limit lies between two rates, then bisects until they
    /// are at most a tenth apart. For 3,300: 1,000, 2,000, 4,000, 3,000, 3,500, 3,250.
    fn search(&self, runs: &[Run]) -> Option<u64> {
        let (limit, loads) = (self.latency_limit?, Repeats::group(runs));
        let within =
            loads.iter().rfind(|load| load.is_within(limit)).and_then(|it| it.first().rate);
        let beyond =
            loads.iter().map(|load| load.first().rate).find(|rate| *rate > within).flatten();
        match (within, beyond) {
            (Some(low), Some(high)) => (high - low > low.div_ceil(10)).then(|| low.midpoint(high)),
            _ if self.sweep != Sweep::None => None,
            (Some(low), None) => (low < MAX_RATE).then(|| (2 * low).min(MAX_RATE)),
            (None, high) => Some(high? / 2).filter(|rate| *rate >= MIN_RATE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rates of all runs. `overload` changes the runs above `capacity`.
    fn rates(sweep: Sweep, repeats: u32, capacity: u64, overload: fn(&mut Run)) -> Vec<u64> {
        let plan = Plan { sweep, repeats, latency_limit: Some(Duration::from_millis(5)) };
        let mut runs = Vec::new();
        while let Some(Trial { rate, .. }) = plan.next(&Trial::default(), &runs) {
            let run =
                runs.push_mut(Run { rate, ops_per_s: rate.unwrap() as f64, ..Run::default() });
            run.latency_us.p99 = 5_000;
            if rate > Some(capacity) {
                overload(run);
            }
        }
        runs.iter().filter_map(|run| run.rate).collect()
    }

    #[test]
    fn search_rejects_slow_failing_and_lagging_rates() {
        let overloads: [fn(&mut Run); 3] =
            [|run| run.latency_us.p99 += 1, |run| run.errors = 1, |run| run.ops_per_s *= 0.9];
        for overload in overloads {
            assert_eq!(
                rates(Sweep::None, 1, 3_300, overload),
                [1_000, 2_000, 4_000, 3_000, 3_500, 3_250]
            );
            assert_eq!(rates(Sweep::None, 1, 0, overload), [1_000, 500, 250, 125]);
            assert_eq!(rates(Sweep::None, 1, u64::MAX, overload).last(), Some(&MAX_RATE));
        }
    }

    #[test]
    fn sweep_interleaves_repeats_and_stays_within_its_rates() {
        let sweep =
            |capacity| rates(Sweep::Rates(vec![100, 120]), 2, capacity, |run| run.errors = 1);
        assert_eq!(sweep(105), [100, 120, 100, 120, 110, 110]);
        assert_eq!([sweep(0), sweep(999)], [[100, 120, 100, 120]; 2]);
    }
}
