//! The differences between the results of a benchmark and earlier ones.

use std::{collections::BTreeMap, fmt};

use palisade_report::{Estimate, Interval, Ratio, Table, format};
use serde::Serialize;

use crate::{
    repeats::Repeats,
    results::{Results, Run},
};

/// A smaller relative change is no finding. Rounding alone can cause it, without any variance.
const MIN_CHANGE: f64 = 0.02;

const THROUGHPUT: &str = "ops/s";

/// The comparison of each load with the same load of a baseline.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Comparison {
    differences: Vec<Difference>,
    /// Sentences on unequal conditions, and on loads that the baseline lacks.
    pub(crate) notes: Vec<String>,
}

/// One figure of one load. Times are in microseconds.
#[derive(Debug, Serialize)]
struct Difference {
    load: String,
    figure: String,
    baseline: f64,
    current: f64,
    ratio: Ratio,
    verdict: Verdict,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Verdict {
    Better,
    Worse,
    WithinNoise,
    /// Both sides have a single run, or a run has ended no operation.
    Unknown,
}

impl Comparison {
    pub(crate) fn new(current: &Results, baseline: &Results) -> Self {
        let (mut comparison, earlier) = (Self::default(), Repeats::group(&baseline.runs));
        for load in Repeats::group(&current.runs) {
            let unequal = |old: &Repeats<'_>| {
                unequal(conditions(current, load.first()), conditions(baseline, old.first()))
            };
            let candidates = earlier.iter().filter(|old| old.has_same_load(&load));
            match candidates.min_by_key(|old| unequal(old).len()) {
                Some(old) => comparison.add(&load, old, unequal(old)),
                None => {
                    comparison
                        .notes
                        .push(format!("The baseline has no run with {}.", load.label()));
                }
            }
        }
        comparison
    }

    fn add(&mut self, new: &Repeats<'_>, old: &Repeats<'_>, mut notes: Vec<String>) {
        notes.retain(|note| !self.notes.contains(note));
        self.notes.extend(notes);
        if new.errors() + old.errors() > 0 {
            let (load, new, old) = (new.label(), new.errors(), old.errors());
            self.notes
                .push(format!("With {load}, {new} operations failed, and {old} in the baseline."));
        }
        let by_kind = !old.first().kinds.is_empty();
        let earlier = samples(old, by_kind);
        let mut current = Vec::from_iter(samples(new, by_kind));
        current.sort_by_key(|(figure, _)| figure != THROUGHPUT);
        self.differences.extend(current.iter().filter_map(|(figure, samples)| {
            Difference::new(new.label(), figure, samples, earlier.get(figure)?)
        }));
    }

    /// Returns the result in one sentence.
    pub(crate) fn finding(&self) -> String {
        let count = |verdict| self.differences.iter().filter(|it| it.verdict == verdict).count();
        match [Verdict::Better, Verdict::Worse, Verdict::WithinNoise, Verdict::Unknown].map(count) {
            [0, 0, 0, 0] => "No figure can be compared with the baseline.".to_owned(),
            [0, 0, 0, _] => {
                "Single runs do not show their noise: raise --repeats to compare with the baseline."
                    .to_owned()
            }
            [0, 0, _, 0] => "No figure differs from the baseline beyond noise.".to_owned(),
            [better, worse, even, unknown] => format!(
                "Figures against the baseline: {better} better, {worse} worse, {even} within noise, \
                 {unknown} unknown."
            ),
        }
    }

    pub(crate) fn table(&self) -> Table {
        let mut table =
            Table::new(["load", "figure", "baseline", "current", "ratio", "verdict"]).numbers(2..5);
        for Difference { load, figure, baseline, current, ratio, verdict } in &self.differences {
            let show = if figure == THROUGHPUT { format::count } else { format::micros };
            table.row([
                load,
                figure,
                &show(*baseline),
                &show(*current),
                &ratio.display(),
                &verdict.to_string(),
            ]);
        }
        table
    }
}

impl Difference {
    fn new(load: String, figure: &str, new: &[f64], old: &[f64]) -> Option<Self> {
        // A geometric mean leaves out the runs without an operation.
        let has_stalled = figure == THROUGHPUT && (new.contains(&0.0) || old.contains(&0.0));
        let (new, old) = (new.iter().copied(), old.iter().copied());
        let mut ratio = Ratio::unpaired(new.clone(), old.clone())?;
        let (new, old) = (Estimate::geometric(new)?, Estimate::geometric(old)?);
        ratio.interval = ratio.interval.or(predict(ratio.value, new)).or(predict(ratio.value, old));
        let verdict = if has_stalled || ratio.interval.is_none() {
            Verdict::Unknown
        } else if !ratio.differs() || (ratio.value - 1.0).abs() < MIN_CHANGE {
            Verdict::WithinNoise
        } else if (ratio.value > 1.0) == (figure == THROUGHPUT) {
            Verdict::Better
        } else {
            Verdict::Worse
        };
        Some(Self {
            load,
            figure: figure.to_owned(),
            baseline: old.mean,
            current: new.mean,
            ratio,
            verdict,
        })
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Better => "better",
            Self::Worse => "worse",
            Self::WithinNoise => "within noise",
            Self::Unknown => "unknown",
        })
    }
}

/// Returns the interval of a ratio between repeats and a single run with the same noise. The
/// prediction interval of `n` samples is `sqrt(n + 1)` times as wide as that of their mean.
fn predict(ratio: f64, repeats: Estimate) -> Option<Interval> {
    let factor =
        (repeats.interval?.high / repeats.mean).powf((repeats.samples as f64 + 1.0).sqrt());
    Some(Interval { low: ratio / factor, high: ratio * factor })
}

/// Returns the values of each figure in all runs. The results of releases have no kinds.
fn samples(load: &Repeats<'_>, by_kind: bool) -> BTreeMap<String, Vec<f64>> {
    let mut samples = BTreeMap::<_, Vec<_>>::new();
    let mut add = |figure: &str, value| samples.entry(figure.to_owned()).or_default().push(value);
    for run in &load.0 {
        add(THROUGHPUT, run.ops_per_s);
        add("server CPU/op", run.server_cpu_us_per_op.unwrap_or(f64::NAN));
        if !by_kind {
            add("p50", run.latency_us.p50 as f64);
            add("p99", run.latency_us.p99 as f64);
        }
    }
    for kind in load.kinds() {
        add(&format!("{} p50", kind.name), kind.p50_us);
        add(&format!("{} p99", kind.name), kind.p99_us);
    }
    samples
}

/// Returns the conditions that explain differences. A value is empty if it was not recorded.
fn conditions(results: &Results, run: &Run) -> Vec<(&'static str, String)> {
    [run.parameters(), results.environment()].concat()
}

fn unequal(new: Vec<(&str, String)>, old: Vec<(&str, String)>) -> Vec<String> {
    let pairs = new.into_iter().zip(old).map(|((name, new), (_, old))| (name, new, old));
    pairs
        .filter(|(_, new, old)| new != old && !new.is_empty() && !old.is_empty())
        .map(|(name, new, old)| {
            format!("Not as in the baseline: {name} {new:?}, instead of {old:?}.")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use palisade_clock::BoundSource;
    use palisade_cluster::LogBackend;

    use super::*;
    use crate::ClockSeen;

    fn results(ops_per_s: &[f64]) -> Results {
        let runs = ops_per_s.iter().map(|&ops_per_s| Run { ops_per_s, keys: 5, ..Run::default() });
        Results { runs: runs.collect(), ..Results::default() }
    }

    #[test]
    fn verdict_needs_a_difference_beyond_the_noise() {
        let steady = &[99.0, 100.0, 101.0][..];
        for (new, old, verdict) in [
            (&[109.0, 110.0, 111.0][..], steady, Verdict::Better),
            (&[90.0, 110.0, 130.0], steady, Verdict::WithinNoise),
            (steady, &[110.0], Verdict::Worse),
            // Outside the interval of the mean, but a single run may lie there.
            (steady, &[104.0], Verdict::WithinNoise),
            (&[101.0; 2], &[100.0; 2], Verdict::WithinNoise),
            (&[100.0, 101.0, 0.0], steady, Verdict::Unknown),
            (&[500.0], &[100.0], Verdict::Unknown),
        ] {
            let comparison = Comparison::new(&results(new), &results(old));
            assert_eq!(comparison.differences[0].verdict, verdict, "{new:?} after {old:?}");
        }
    }

    #[test]
    fn results_with_the_fields_of_release_0650e8c_serve_as_a_baseline() {
        const FIELDS: &str = "name phase mode workload nodes shards clients rate value_bytes keys \
            seconds ops ops_per_s errors aborts retries latency_us put_latency_us commit_wait_us \
            get_latency_us unavailable_ms killed server_cpu_us_per_op client_cpu_us_per_op \
            log_syncs log_bytes entries_per_sync check series history cores kernel file_system \
            other_load warnings";
        let mut json = serde_json::to_value(results(&[50.0])).unwrap();
        for part in ["/runs/0", "/machine"] {
            let fields = json.pointer_mut(part).unwrap().as_object_mut().unwrap();
            fields.retain(|name, _| FIELDS.split(' ').any(|released| released == name));
        }
        let baseline = serde_json::from_value(json).unwrap();
        let comparison = Comparison::new(&results(&[100.0, 101.0]), &baseline);
        assert_eq!(comparison.differences[0].verdict, Verdict::Better);
    }

    #[test]
    fn other_conditions_are_named_and_other_loads_are_not_compared() {
        let mut new = results(&[1.0, 1.0]);
        (new.runs[0].keys, new.runs[1].clients) = (7, 8);
        let Comparison { differences, notes } = Comparison::new(&new, &results(&[1.0]));
        assert_eq!(differences.len(), 1);
        assert_eq!(
            notes,
            [
                r#"Not as in the baseline: keys "7", instead of "5"."#,
                "The baseline has no run with 8 clients."
            ]
        );
    }

    #[test]
    fn other_settings_of_the_nodes_are_named() {
        let with = |executor: &str, backend, mean_bound_us| {
            let (mut results, source) = (results(&[1.0]), BoundSource::Config);
            results.settings.log_backend = Some(backend);
            results.runs[0].executor = executor.to_owned();
            results.runs[0].clock =
                Some(ClockSeen { source, mean_bound_us, ..ClockSeen::default() });
            results
        };
        let old = with("ring, because it works", LogBackend::Mapped, 50);
        let notes = |new| Comparison::new(&new, &old).notes;
        assert!(notes(with("ring, because it was chosen", LogBackend::Mapped, 50)).is_empty());
        assert_eq!(
            notes(with("epoll, because it was chosen", LogBackend::Direct, 900)),
            [
                r#"Not as in the baseline: executor "epoll", instead of "ring"."#,
                r#"Not as in the baseline: fixed clock bound "900 µs", instead of "50 µs"."#,
                r#"Not as in the baseline: log backend "direct", instead of "mapped"."#,
            ]
        );
    }
}
