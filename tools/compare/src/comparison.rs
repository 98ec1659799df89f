//! The result of a comparison: the format of `results.json`.

use palisade_report::format::count;
use serde::{Deserialize, Serialize};

use crate::{
    answer::{Statement, answer},
    calibration::Calibration,
    projection::Projection,
    results::{Results, Run, Summary, is_running, summaries},
    row::Row,
};

/// The share of its rate below which an open loop measures the latency of a growing queue.
const KEEPS_UP: f64 = 0.97;

/// The slow syncs that may precede a run with a slow disk. They take 0.2 s.
const MAX_EARLY_SYNCS: u64 = 10;

/// The runs of a comparison, and the conclusions from them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// Which mode to choose, and when.
    pub answer: Vec<Statement>,
    /// The error that ended the comparison early, if any.
    pub failure: Option<String>,
    /// Each figure of each scenario.
    pub rows: Vec<Row>,
    /// The inputs of the model, once all probes have run.
    pub calibration: Option<Calibration>,
    /// Figures of the model for clusters that were not run.
    #[serde(default)]
    pub projections: Vec<Projection>,
    /// The runs behind the calibration.
    #[serde(default)]
    pub probes: Vec<Run>,
    /// The machine, the settings and the runs.
    #[serde(flatten)]
    pub results: Results,
}

impl Comparison {
    /// Draws the conclusions from runs, which must be in the order in which they ran.
    pub fn of(results: Results, probes: Vec<Run>) -> Self {
        let calibration = Calibration::of(&probes);
        let rows = calibration.map_or(Vec::new(), |it| Row::all(&results, &it));
        let projections = calibration.as_ref().map_or(Vec::new(), Projection::all);
        Self {
            answer: answer(&rows, is_running(&results)),
            failure: None,
            rows,
            calibration,
            projections,
            probes,
            results,
        }
    }

    /// Returns the reasons not to trust the answer: failed checks, and an early end.
    pub(crate) fn alerts(&self) -> Vec<String> {
        let violations = summaries(&self.results).into_iter().flat_map(|it| it.violations);
        let violations = violations.map(|violation| format!("CHECK FAILED: {violation}"));
        violations.chain(self.failure.iter().map(|it| format!("ENDED EARLY: {it}"))).collect()
    }

    /// Returns the properties of the machine and the events in runs that distort figures.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.results.machine.warnings.clone();
        warnings.extend(summaries(&self.results).iter().filter_map(fell_behind));
        warnings.extend(self.results.runs.iter().filter_map(distortion));
        warnings
    }
}

fn fell_behind(summary: &Summary) -> Option<String> {
    let rate = summary.rate? as f64;
    let (title, mode, done) = (summary.phase.title(), &summary.mode, count(summary.ops_per_s));
    (summary.ops_per_s < rate * KEEPS_UP)
        .then(|| format!("{title}: {mode} fell behind the load: {done} of {} ops/s", count(rate)))
}

fn distortion(run: &Run) -> Option<String> {
    let gap_s = run.unavailable_ms / 1e3;
    let problem = if run.ops == 0 {
        "no operation succeeded, so its pair is left out".to_owned()
    } else if run.errors > 0 {
        format!("{} operations failed", run.errors)
    } else if run.split.is_some_and(|split| split.at_s + split.duration_s > run.seconds) {
        "the split ended after the run, whose gap may lack the pause: raise --seconds".to_owned()
    } else if run.switches.iter().any(|switch| switch.until_s > run.seconds) {
        "a switch ended after the run, whose gap may lack its pause: raise --seconds".to_owned()
    } else if run.ranges_led_by_faulty_node == Some(0) {
        "the faulty node led no range under load, so the fault hit no leader or head".to_owned()
    } else if run.slow_syncs_at_start == Some(0) {
        "the node made so few syncs that its disk was still fast when the run began".to_owned()
    } else if run.slow_syncs_at_start > Some(MAX_EARLY_SYNCS) {
        "the disk was slow before the run, which may lack the reaction: lower --keys".to_owned()
    } else if run.killed.is_some_and(|kill| kill.at_s + gap_s > run.seconds * KEEPS_UP) {
        "the gap lasted until the end of the run, and may be longer: raise --seconds".to_owned()
    } else {
        return None;
    };
    Some(format!("{} on {}: {problem}", run.name, run.mode))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        results::{Kill, Split, Switch},
        sample,
    };

    #[test]
    fn json_is_still_a_file_of_results() {
        let comparison = sample::comparison(&sample::options(), |_| {});
        let json = serde_json::to_string(&comparison).unwrap();
        assert_eq!(serde_json::from_str::<Results>(&json).unwrap(), comparison.results);
        assert_eq!(serde_json::from_str::<Comparison>(&json).unwrap().answer, comparison.answer);
    }

    #[test]
    fn distorted_runs_are_named() {
        let warnings = |change: fn(&mut Run)| {
            sample::comparison(&sample::options(), change).warnings().join("\n")
        };
        assert_eq!(warnings(|_| {}), "");
        assert!(warnings(|run| run.ops_per_s = 4e3).contains("behind the load: 4,000 of 5,000"));
        assert!(warnings(|run| run.ops = 0).contains("its pair is left out"));
        assert!(warnings(|run| run.errors = 3).contains("kill 1 on raft: 3 operations failed"));
        let late = warnings(|run| run.split = Some(Split { at_s: 0.6, duration_s: 0.5 }));
        assert!(late.contains("the split ended after the run"));
        assert_eq!(warnings(|run| run.switches = vec![Switch { at_s: 0.6, until_s: 0.9 }]), "");
        let late = warnings(|run| run.switches = vec![Switch { at_s: 0.6, until_s: 1.1 }]);
        assert!(late.contains("a switch ended after the run"));
        assert_eq!(warnings(|run| run.slow_syncs_at_start = Some(1)), "");
        assert!(warnings(|run| run.slow_syncs_at_start = Some(0)).contains("was still fast"));
        assert!(warnings(|run| run.slow_syncs_at_start = Some(99)).contains("slow before the run"));
        let late =
            warnings(|run| run.killed = Some(Kill { node: 0, at_s: 0.75, suspended: false }));
        assert!(late.contains("the gap lasted until the end"));
        assert_eq!(warnings(|run| run.ranges_led_by_faulty_node = Some(1)), "");
        let harmless = warnings(|run| run.ranges_led_by_faulty_node = Some(0));
        assert!(harmless.contains("kill 1 on raft: the faulty node led no range"));
    }
}
