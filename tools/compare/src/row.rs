//! One figure of two modes in one scenario.

use palisade_report::format;
use serde::{Deserialize, Serialize};

use crate::{
    metric::Metric,
    plan::AGAIN,
    results::{Phase, Results},
    scenario::Scenario,
    theory::{Expected, Prediction, Theory},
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
    /// The result that theory predicts.
    pub theory: Prediction,
}

impl Row {
    /// Returns the rows of all scenarios that ran.
    pub(crate) fn all(results: &Results) -> Vec<Self> {
        let mut rows = Vec::new();
        for scenario in Phase::ALL.map(Scenario::of) {
            for modes in RIVALS {
                let metrics = scenario.metrics().iter();
                rows.extend(metrics.filter_map(|it| Self::of(results, scenario, modes, *it)));
            }
        }
        rows
    }

    fn of(results: &Results, scenario: Scenario, modes: [&str; 2], metric: Metric) -> Option<Self> {
        let phase = scenario.phase;
        // Each round has one run of each mode, so equal positions are adjacent in time.
        let [first, second] = modes.map(|mode| results.runs_of(phase, mode));
        let pairs = first.iter().zip(&second).map(|(a, b)| [metric.of(a), metric.of(b)]);
        let contrast = Contrast::of(metric, pairs)?;
        let theory = Theory { results, scenario, runs: [first[0], second[0]] };
        let theory = theory.predict(metric, &contrast);
        Some(Self { phase, metric, modes: modes.map(str::to_owned), contrast, theory })
    }

    pub(crate) fn is_craq(&self) -> bool {
        self.modes[1].ends_with("CRAQ")
    }

    pub(crate) fn is_against_itself(&self) -> bool {
        self.modes[1].ends_with(AGAIN)
    }

    /// Returns true if the answer rests on this row. The purpose of CRAQ is to relieve one node.
    pub(crate) fn is_deciding(&self) -> bool {
        let first = Scenario::of(self.phase).metrics()[0];
        self.metric == if self.is_craq() { Metric::BusiestCpu } else { first }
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
        match self.theory.expected {
            Expected::Values(values) => {
                [values.map(self.metric.format()), self.means()].map(|both| both.join(" and "))
            }
            Expected::Ratio(bounds) => {
                let predicted = if bounds.low == bounds.high {
                    format::significant(bounds.low)
                } else {
                    bounds.display(format::significant)
                };
                [predicted + " x", self.contrast.ratio.display()]
            }
        }
    }
}
