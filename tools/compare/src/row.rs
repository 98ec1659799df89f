//! One figure of two modes in one scenario.

use serde::{Deserialize, Serialize};

use crate::{
    calibration::Calibration,
    metric::Metric,
    model::Model,
    plan::AGAIN,
    results::{Phase, Results, is_running},
    scenario::Scenario,
    theory::Prediction,
    verdict::Contrast,
};

/// The modes that are compared wherever both ran.
const RIVALS: [[&str; 2]; 4] =
    [["raft", "chain"], ["raft", "chain CRAQ"], ["raft", "raft again"], ["chain", "chain again"]];

/// One figure of two modes in one scenario, with its verdict and its prediction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The scenario.
    pub phase: Phase,
    /// The figure.
    pub metric: Metric,
    /// The two modes, as their runs name them.
    pub modes: [String; 2],
    /// The measurements and their verdict.
    #[serde(flatten)]
    pub contrast: Contrast,
    /// The result that the model predicts.
    pub theory: Prediction,
}

impl Row {
    /// Returns the rows of all scenarios that ran.
    pub(crate) fn all(results: &Results, machines: &Calibration) -> Vec<Self> {
        let mut rows = Vec::new();
        for scenario in Phase::ALL.map(Scenario::of) {
            for modes in RIVALS {
                let metrics = scenario.metrics().iter();
                rows.extend(
                    metrics.filter_map(|it| Self::of(results, machines, scenario, modes, *it)),
                );
            }
        }
        rows
    }

    fn of(
        results: &Results,
        machines: &Calibration,
        scenario: Scenario,
        modes: [&str; 2],
        metric: Metric,
    ) -> Option<Self> {
        let phase = scenario.phase;
        // Each round has one run of each mode, so equal positions are adjacent in time.
        let [first, second] = modes.map(|mode| results.runs_of(phase, mode));
        let pairs = first.iter().zip(&second).map(|(a, b)| [metric.of(a), metric.of(b)]);
        let contrast = Contrast::of(metric, pairs)?;
        let [first, second] = [first[0], second[0]].map(|run| {
            let (is_chain, shares_machine) = (run.mode.starts_with("chain"), !is_running(results));
            let model = Model { machines, is_chain, replicas: run.replicas, shares_machine };
            model.predict(metric, run, results.settings.read_percent)
        });
        let theory = Prediction::new(scenario, metric, [first?.0, second?.0], first?.1, &contrast);
        Some(Self { phase, metric, modes: modes.map(str::to_owned), contrast, theory })
    }

    pub(crate) fn is_craq(&self) -> bool {
        self.modes[1].ends_with("CRAQ")
    }

    pub(crate) fn is_against_itself(&self) -> bool {
        self.modes[1].ends_with(AGAIN)
    }

    /// Returns true if the answer rests on this row. The purpose of CRAQ is to relieve one node,
    /// whose CPU time is unknown in a running cluster.
    pub(crate) fn is_deciding(&self, is_running: bool) -> bool {
        let first = Scenario::of(self.phase).metrics()[0];
        self.metric == if self.is_craq() && !is_running { Metric::BusiestCpu } else { first }
    }

    /// Returns by which factor the mean of a side is worse than that of the other.
    pub(crate) fn disadvantage(&self, side: usize) -> f64 {
        let ratio = self.contrast.ratio.value;
        if (side == 0) == (self.metric == Metric::Throughput) { ratio } else { ratio.recip() }
    }

    /// Returns the name of the scenario in a table.
    pub(crate) fn title(&self) -> String {
        format!("{}{}", self.phase.title(), if self.is_craq() { ", CRAQ" } else { "" })
    }

    /// Returns the mean of each mode, with its unit.
    pub(crate) fn means(&self) -> [String; 2] {
        self.contrast.estimates.map(|estimate| self.metric.format()(estimate.mean))
    }

    /// Returns the prediction and the measurement in the same form.
    pub(crate) fn predicted_and_measured(&self) -> [String; 2] {
        let predicted = self.theory.values.unwrap_or([f64::NAN; 2]).map(self.metric.format());
        [predicted, self.means()].map(|both| both.join(" and "))
    }
}
