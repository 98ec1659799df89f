//! Decides whether two modes differ.
//!
//! The speed of a host drifts by more than the modes differ, but both runs of a pair see about the
//! same speed. So the noise is estimated from the ratios within pairs, and each mode's 95% interval
//! gets half of that variance. If the ratio is uncertain by 14%, each mode is by 10%, and the
//! intervals part once the means are 20% apart.
//!
//! That is stricter than a paired t-test, by a factor of √2 and by [`LEAST_GAP`]. With five pairs,
//! equal modes get a verdict in under 1% of the rows instead of 5%.

use std::f64::consts::FRAC_1_SQRT_2;

use palisade_report::{Estimate, Interval, Ratio};
use serde::{Deserialize, Serialize};

use crate::metric::Metric;

/// The factor that must lie between two intervals. A few pairs may agree closely by chance, and a
/// smaller difference is no reason to choose a mode.
pub(crate) const LEAST_GAP: f64 = 1.03;

/// The side that did better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The first mode is better.
    First,
    /// The second mode is better.
    Second,
    /// The intervals are missing, overlap, or are less than 3% apart.
    NotShown,
}

/// One figure of two modes, from pairs of adjacent runs.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Contrast {
    /// The geometric mean of each mode. Its interval leaves out the drift that both modes share.
    pub estimates: [Estimate; 2],
    /// The second mode's mean divided by the first's.
    pub ratio: Ratio,
    /// The side that did better.
    pub verdict: Verdict,
}

impl Contrast {
    /// Compares pairs of figures. Skips pairs that lack one, and returns `None` if none is left.
    pub(crate) fn of(metric: Metric, pairs: impl Iterator<Item = [f64; 2]>) -> Option<Self> {
        let pairs: Vec<_> = pairs.filter(|pair| pair.iter().all(|it| *it > 0.0)).collect();
        let ratio = Ratio::paired(pairs.iter().map(|[first, second]| (*second, *first)))?;
        let margin = ratio.interval.map(|it| (it.high / ratio.value).powf(FRAC_1_SQRT_2));
        let estimate = |side: usize| {
            let mean = Estimate::geometric(pairs.iter().map(|pair| pair[side]))?.mean;
            let interval = margin.map(|it| Interval { low: mean / it, high: mean * it });
            Some(Estimate { mean, interval, samples: pairs.len() })
        };
        let (first, second) = (estimate(0)?, estimate(1)?);
        let intervals = first.interval.zip(second.interval);
        let gap = intervals.map(|(a, b)| (a.low / b.high).max(b.low / a.high));
        let verdict = if gap.is_none_or(|gap| gap < LEAST_GAP) {
            Verdict::NotShown
        } else if (ratio.value > 1.0) == (metric == Metric::Throughput) {
            Verdict::Second
        } else {
            Verdict::First
        };
        Some(Self { estimates: [first, second], ratio, verdict })
    }

    /// Returns the index of the better side, if a difference was shown.
    pub(crate) fn winner(&self) -> Option<usize> {
        match self.verdict {
            Verdict::First => Some(0),
            Verdict::Second => Some(1),
            Verdict::NotShown => None,
        }
    }

    /// Returns the largest factor between the modes that the runs do not rule out.
    pub(crate) fn largest_factor(&self) -> Option<f64> {
        self.ratio.interval.map(|it| it.high.max(it.low.recip()))
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    const ROWS: usize = 4_000;

    /// Returns a pair from a host that drifts by a third between rounds. Each run has about 6% of
    /// noise, one in twenty is stalled, and the later run of a pair is 3% slower.
    fn noisy_pair(rng: &mut Rng, round: usize, true_ratio: f64) -> [f64; 2] {
        let speed = 1.0 + (2.0 * rng.f64() - 1.0) / 3.0;
        let mut pair = [1.0, true_ratio].map(|figure| {
            let noise = 1.0 + 0.12 * (rng.f64() + rng.f64() + rng.f64() - 1.5);
            let stall = if rng.u8(..20) == 0 { 0.75 } else { 1.0 };
            figure * speed * noise * stall
        });
        pair[round % 2] *= 0.97;
        pair
    }

    fn share_of_rows(rounds: usize, true_ratio: f64, counts: fn(&Contrast) -> bool) -> f64 {
        let mut rng = Rng::with_seed(1);
        let row = |_| {
            let pairs = (0..rounds).map(|round| noisy_pair(&mut rng, round, true_ratio));
            Contrast::of(Metric::Throughput, pairs).unwrap()
        };
        (0..ROWS).map(row).filter(counts).count() as f64 / ROWS as f64
    }

    #[test]
    fn equal_modes_get_a_verdict_in_fewer_than_one_of_twenty_rows() {
        for (rounds, limit) in [(1, 0.0), (2, 0.04), (3, 0.02), (5, 0.01), (10, 0.005)] {
            let share = share_of_rows(rounds, 1.0, |row| row.verdict != Verdict::NotShown);
            assert!(share <= limit, "{rounds} rounds: {share}");
        }
    }

    #[test]
    fn true_differences_are_found_despite_drift() {
        for (rounds, true_ratio) in [(3, 2.2), (5, 1.55), (10, 1.3)] {
            let share = share_of_rows(rounds, true_ratio, |row| row.verdict == Verdict::Second);
            assert!(share >= 0.9, "{true_ratio} in {rounds} rounds: {share}");
        }
    }

    #[test]
    fn stated_limit_covers_a_hidden_difference() {
        let share = share_of_rows(5, 1.1, |row| row.largest_factor().unwrap() >= 1.1);
        assert!(share >= 0.95, "{share}");
    }

    #[test]
    fn lower_latency_wins_unless_the_difference_is_tiny() {
        let verdict = |pair| Contrast::of(Metric::P50, [pair; 3].into_iter()).map(|it| it.verdict);
        assert_eq!(verdict([100.0, 110.0]), Some(Verdict::First));
        assert_eq!(verdict([100.0, 101.0]), Some(Verdict::NotShown));
        assert_eq!(verdict([100.0, f64::NAN]), None);
    }
}
