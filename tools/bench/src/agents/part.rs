//! The figures of one agent, and their sum with those of the coordinator.

use std::slice;

use palisade_load::{Kind, Latencies};
use serde::{Deserialize, Serialize};

use crate::{
    output::check_histories,
    results::{KindFigures, Run},
    trial::Finished,
};

#[derive(Serialize, Deserialize)]
pub(crate) struct Part {
    /// Its history is checked.
    pub(crate) run: Run,
    /// For each of the run's kinds, whether it writes, and its histogram.
    histograms: Vec<(bool, Latencies)>,
}

impl Part {
    pub(crate) fn of(finished: Finished) -> Self {
        let mut run = finished.run.clone();
        check_histories(slice::from_mut(&mut run), slice::from_ref(&finished));
        Self {
            run,
            histograms: finished.kinds.into_iter().map(|it| (it.writes, it.latencies)).collect(),
        }
    }

    pub(super) fn add_to(self, agent: &str, Finished { run: sum, kinds, .. }: &mut Finished) {
        for (figures, (writes, latencies)) in self.run.kinds.iter().zip(self.histograms) {
            // The name becomes part of the name of a file. A run leaks a few bytes.
            let name = figures.name.replace(|it: char| !it.is_ascii_alphanumeric(), "-").leak();
            kinds.push(Kind {
                name,
                writes,
                errors: figures.errors,
                aborts: figures.aborts,
                latencies,
            });
        }
        *kinds = Kind::merge(&*kinds);
        let [reads, writes]: [Latencies; 2] = [false, true].map(|writes| {
            kinds.iter().filter(|kind| kind.writes == writes).map(|it| &it.latencies).collect()
        });
        sum.kinds = kinds.iter().map(KindFigures::from).collect();
        sum.latency_us = Latencies::from_iter([&reads, &writes]).percentiles().into();
        sum.put_latency_us = writes.percentiles().into();
        sum.get_latency_us = (reads.count() > 0).then(|| reads.percentiles().into());
        let check = &self.run.check;
        if check.failed() {
            sum.check = check.clone();
            sum.check.verdict += &format!(" (seen by the agent {agent:?})");
        }
        add_counts(sum, self.run);
    }
}

fn add_counts(sum: &mut Run, part: Run) {
    let cpu_us = |run: &Run| run.client_cpu_us_per_op * run.ops as f64;
    sum.client_cpu_us_per_op = (cpu_us(sum) + cpu_us(&part)) / (sum.ops + part.ops).max(1) as f64;
    sum.agents += 1;
    sum.clients += part.clients;
    sum.threads += part.threads;
    sum.ops += part.ops;
    sum.ops_per_s += part.ops_per_s;
    sum.errors += part.errors;
    sum.unsent += part.unsent;
    sum.unanswered += part.unanswered;
    sum.aborts += part.aborts;
    sum.retries += part.retries;
    sum.rate = sum.rate.zip(part.rate).map(|(sum, part)| sum + part);
    // A put of any machine ends a gap, so the true one is no longer. One without puts reports 0.
    let gaps_ms = [sum.unavailable_ms, part.unavailable_ms].into_iter().filter(|it| *it > 0.0);
    sum.unavailable_ms = gaps_ms.reduce(f64::min).unwrap_or(0.0);
    sum.first_error = sum.first_error.take().or(part.first_error);

    for (sum, part) in sum.series.iter_mut().zip(part.series) {
        sum.ops_per_s += part.ops_per_s;
        (sum.p50_us, sum.p99_us) = (sum.p50_us.max(part.p50_us), sum.p99_us.max(part.p99_us));
    }
}

#[cfg(test)]
mod tests {
    use palisade_history::{Action, Completion, History, Operation};

    use super::*;

    /// Returns a run of equally slow gets, whose history has one read of a key that has no write.
    fn gets(ops: u64, latency_ns: u64, value: Option<u64>) -> Finished {
        let latencies = vec![(latency_ns, ops)].try_into().unwrap();
        let kind = Kind { name: "get", latencies, ..Kind::default() };
        let (action, outcome) = (Action::Read(value), Completion::Ok);
        let read = Operation { process: 0, start_ns: 1, end_ns: 2, key: 0, action, outcome };
        let run = Run { ops, kinds: vec![(&kind).into()], ..Run::default() };
        Finished { run, history: History::Registers(vec![read]), kinds: vec![kind] }
    }

    #[test]
    fn sum_has_the_percentiles_of_all_operations_and_the_violation_of_an_agent() {
        for value in [None, Some(7)] {
            let sent = serde_json::to_string(&Part::of(gets(5, 8_500, value))).unwrap();
            let mut sum = gets(95, 1_000, None);
            serde_json::from_str::<Part>(&sent).unwrap().add_to("db7", &mut sum);
            let Run { ops, latency_us, check, kinds, .. } = Part::of(sum).run;
            assert_eq!([ops, kinds[0].ops, latency_us.p90, latency_us.p99], [100, 100, 1, 9]);
            assert_eq!(check.passed(), value.is_none());
            assert_eq!(check.verdict.contains("db7"), value.is_some());
        }
    }
}
