//! Holds the predictions of the model against the measurements.

use palisade_report::{Estimate, Interval, format};
use serde::{Deserialize, Serialize};

use crate::{
    metric::Metric,
    scenario::{Links, Scenario},
    verdict::Contrast,
};

/// The share of a measurement by which its prediction may depart from it.
const TOLERANCE: f64 = 0.25;

/// The result that the model predicts for a row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Prediction {
    /// The figure of each mode, in the unit of the metric. `None` in the results of release 3.
    pub values: Option<[f64; 2]>,
    /// The larger error of both, as a share of its measurement. Positive if the model is too high.
    pub error: Option<f64>,
    /// The same figures in the form that release 3 has for this row.
    pub expected: Expected,
    /// The derivation, in a sentence or two.
    pub reason: String,
    /// How the measurement relates to them.
    pub agreement: Agreement,
}

/// Predicted figures.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expected {
    /// The figure of each mode, in the unit of the metric.
    Values([f64; 2]),
    /// The second mode's figure divided by the first's, as both bounds.
    Ratio(Interval),
}

/// How a measurement relates to its prediction, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Agreement {
    /// The prediction of each mode is within a quarter of its mean.
    Holds,
    /// One is further away, but noise may explain that.
    Unclear,
    /// One is further away from its whole interval.
    Miss,
}

impl Prediction {
    pub(crate) fn new(
        scenario: Scenario,
        metric: Metric,
        values: [f64; 2],
        reason: &str,
        contrast: &Contrast,
    ) -> Self {
        let has_values = scenario.baseline().is_some()
            || matches!(scenario.links, Links::Limited { .. })
            || metric == Metric::P50 && scenario.phase.clock_bound_us().is_some();
        let ratio = values[1] / values[0].max(f64::EPSILON);
        let [first, second] = [0, 1].map(|side| judge(values[side], contrast.estimates[side]));
        Self {
            values: Some(values),
            error: Some(if first.0.abs() > second.0.abs() { first.0 } else { second.0 }),
            expected: if has_values {
                Expected::Values(values)
            } else {
                Expected::Ratio(Interval { low: ratio, high: ratio })
            },
            reason: reason.to_owned(),
            agreement: first.1.max(second.1),
        }
    }

    /// Returns the error, such as `+12%`.
    pub(crate) fn display_error(&self) -> String {
        self.error.map_or(format::percent(f64::NAN), |error| format!("{:+.0}%", 100.0 * error))
    }
}

fn judge(predicted: f64, measured: Estimate) -> (f64, Agreement) {
    let allowed =
        Interval { low: predicted / (1.0 + TOLERANCE), high: predicted / (1.0 - TOLERANCE) };
    let agreement = match measured.interval {
        _ if allowed.contains(measured.mean) => Agreement::Holds,
        Some(interval) if !interval.overlaps(allowed) => Agreement::Miss,
        _ => Agreement::Unclear,
    };
    (predicted / measured.mean - 1.0, agreement)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        results::{Phase, Run},
        sample,
    };

    #[test]
    fn predictions_count_hops_copies_and_rounds() {
        let rows = sample::comparison(&sample::options(), |_| {}).rows;
        for (phase, metric, values) in [
            (Phase::Delay20Ms, Metric::P50, [40_590.0, 80_850.0]),
            (Phase::SlowMember, Metric::P50, [590.0, 20_850.0]),
            // 64 puts take 490 + 640 µs, and the round of a chain 1.4 times as long.
            (Phase::Reads0, Metric::Throughput, [56_637.0, 48_265.0]),
            (Phase::Bandwidth64Kib, Metric::Throughput, [95.0, 191.0]),
            (Phase::FiveBandwidth, Metric::SentBytes, [65_536.0, 16_384.0]),
            (Phase::BandwidthSpread, Metric::SentBytes, [10_923.0, 10_923.0]),
        ] {
            let row = rows.iter().find(|row| (row.phase, row.metric) == (phase, metric)).unwrap();
            assert_eq!(row.theory.values.unwrap().map(f64::round), values, "{phase:?}");
        }
    }

    #[test]
    fn no_prediction_depends_on_a_measured_row() {
        let values = |change: fn(&mut Run)| {
            let rows = sample::comparison(&sample::options(), change).rows;
            Vec::from_iter(rows.into_iter().map(|row| row.theory.values))
        };
        let changed = values(|run| {
            (run.ops, run.ops_per_s, run.unavailable_ms, run.sync_us) = (7, 7.0, 7.0, 7.0);
            (run.latency_us.p50, run.latency_us.p99) = (7, 7);
            (run.server_cpu_us_per_op, run.busiest_server_cpu_us_per_op) = (Some(7.0), Some(7.0));
        });
        assert_eq!(values(|_| {}), changed);
    }

    #[test]
    fn miss_needs_the_whole_interval_outside_the_prediction() {
        let agreement = |samples: [f64; 3]| judge(80.0, Estimate::geometric(samples).unwrap()).1;
        assert_eq!(agreement([99.0, 100.0, 101.0]), Agreement::Holds);
        assert_eq!(agreement([70.0, 120.0, 190.0]), Agreement::Unclear);
        assert_eq!(agreement([119.0, 120.0, 121.0]), Agreement::Miss);
        assert_eq!(agreement([59.0, 60.0, 61.0]), Agreement::Miss);
    }
}
