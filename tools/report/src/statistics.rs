//! Means and ratios of repeated measurements, with 95% confidence intervals from Student's t.
//!
//! The samples must be independent: whole runs, not the seconds of one run. Ratios are computed on
//! logarithms, because the noise of a machine multiplies, and so that `a / b` and `b / a` agree.

use distrs::StudentsT;
use serde::{Deserialize, Serialize};

/// A span of values that includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Interval {
    /// The lower end.
    pub low: f64,
    /// The upper end.
    pub high: f64,
}

impl Interval {
    /// Returns true if the value lies between the ends, or on one.
    pub fn contains(self, value: f64) -> bool {
        (self.low..=self.high).contains(&value)
    }

    /// Returns true if a value lies in both intervals.
    pub fn overlaps(self, other: Self) -> bool {
        self.low <= other.high && other.low <= self.high
    }

    /// Formats the interval as `low to high`.
    pub fn display(self, format: impl Fn(f64) -> String) -> String {
        format!("{} to {}", format(self.low), format(self.high))
    }

    fn around(mean: f64, standard_error: f64, degrees_of_freedom: f64) -> Self {
        let margin = StudentsT::ppf(0.975, degrees_of_freedom) * standard_error;
        Self { low: mean - margin, high: mean + margin }
    }

    fn exp(self) -> Self {
        Self { low: self.low.exp(), high: self.high.exp().min(f64::MAX) }
    }
}

/// The mean of repeated measurements.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Estimate {
    /// The mean, in the unit of the samples.
    pub mean: f64,
    /// The 95% confidence interval of the mean; `None` for a single sample.
    pub interval: Option<Interval>,
    /// Number of samples.
    pub samples: usize,
}

impl Estimate {
    /// Returns the arithmetic mean of the finite samples, or `None` if there is none.
    pub fn of(samples: impl IntoIterator<Item = f64>) -> Option<Self> {
        let Moments { count, mean, variance_of_mean } = Moments::of(samples)?;
        let interval = variance_of_mean
            .map(|variance| Interval::around(mean, variance.sqrt(), count as f64 - 1.0));
        Some(Self { mean, interval, samples: count })
    }

    /// Returns the geometric mean of the positive samples, or `None` if there is none. Its interval
    /// is never negative, which suits latencies.
    pub fn geometric(samples: impl IntoIterator<Item = f64>) -> Option<Self> {
        let logs = Self::of(samples.into_iter().map(f64::ln))?;
        Some(Self { mean: logs.mean.exp(), interval: logs.interval.map(Interval::exp), ..logs })
    }

    /// Formats the estimate as `mean (low to high)`, or the mean alone for a single sample.
    pub fn display(self, format: impl Fn(f64) -> String) -> String {
        match self.interval {
            Some(interval) => format!("{} ({})", format(self.mean), interval.display(&format)),
            None => format(self.mean),
        }
    }
}

/// The ratio of two geometric means.
///
/// ```
/// use palisade_report::Ratio;
///
/// // The machine's speed doubles, but each run is a tenth above its neighbor.
/// let (new, old) = ([110.0, 166.0, 219.0], [100.0, 150.0, 200.0]);
/// assert!(Ratio::paired(new.into_iter().zip(old)).unwrap().differs());
/// assert!(!Ratio::unpaired(new, old).unwrap().differs());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ratio {
    /// The numerator's mean divided by the denominator's.
    pub value: f64,
    /// The 95% confidence interval of the ratio; `None` if a side has a single sample.
    pub interval: Option<Interval>,
}

impl Ratio {
    /// Returns the ratio of pairs `(numerator, denominator)`. The two runs of a pair are adjacent
    /// in time, so the drift of the machine cancels. Skips pairs that hold a zero, and returns
    /// `None` if no pair is left.
    pub fn paired(pairs: impl IntoIterator<Item = (f64, f64)>) -> Option<Self> {
        let ratios = Estimate::geometric(pairs.into_iter().map(|(above, below)| above / below))?;
        Some(Self { value: ratios.mean, interval: ratios.interval })
    }

    /// Returns the ratio of two independent sets of samples, with Welch's interval. Skips samples
    /// that are not positive, and returns `None` if a side has none left.
    pub fn unpaired(
        numerator: impl IntoIterator<Item = f64>,
        denominator: impl IntoIterator<Item = f64>,
    ) -> Option<Self> {
        let above = Moments::of(numerator.into_iter().map(f64::ln))?;
        let below = Moments::of(denominator.into_iter().map(f64::ln))?;
        let difference = above.mean - below.mean;
        let interval = above.variance_of_mean.zip(below.variance_of_mean).map(|(a, b)| {
            let spread = a * a / (above.count - 1) as f64 + b * b / (below.count - 1) as f64;
            // Samples without any variance give NaN, which `max` replaces.
            let degrees_of_freedom = ((a + b).powi(2) / spread).floor().max(1.0);
            Interval::around(difference, (a + b).sqrt(), degrees_of_freedom).exp()
        });
        Some(Self { value: difference.exp(), interval })
    }

    /// Returns true if the two sides differ beyond noise: the interval excludes 1. Of sides that do
    /// not differ, one in twenty passes this test.
    pub fn differs(self) -> bool {
        self.interval.is_some_and(|interval| !interval.contains(1.0))
    }

    /// Formats the ratio as `1.25 x (1.10 to 1.42)`.
    pub fn display(self) -> String {
        let number = |value| crate::format::decimal(value, 2);
        match self.interval {
            Some(interval) => format!("{} x ({})", number(self.value), interval.display(number)),
            None => format!("{} x", number(self.value)),
        }
    }
}

/// Returns the median of the finite values: for an even number, the mean of the middle two.
pub fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().filter(|value| value.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    Some(if values.len().is_multiple_of(2) { values[middle - 1].midpoint(upper) } else { upper })
}

struct Moments {
    count: usize,
    mean: f64,
    /// The square of the standard error; `None` for a single sample.
    variance_of_mean: Option<f64>,
}

impl Moments {
    fn of(samples: impl IntoIterator<Item = f64>) -> Option<Self> {
        let samples: Vec<f64> = samples.into_iter().filter(|sample| sample.is_finite()).collect();
        let count = samples.len();
        let mean = samples.iter().sum::<f64>() / count as f64;
        let squares: f64 = samples.iter().map(|sample| (sample - mean).powi(2)).sum();
        let variance_of_mean = (count > 1).then(|| squares / (count * (count - 1)) as f64);
        (count > 0).then_some(Self { count, mean, variance_of_mean })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_of_a_mean_follows_the_table_of_t() {
        let shown = |samples: &[f64]| {
            Estimate::of(samples.iter().copied()).map(|it| it.display(|x| format!("{x:.2}")))
        };
        // t is 12.706 for one degree of freedom, and 2.776 for four.
        assert_eq!(shown(&[19.0, 21.0]).unwrap(), "20.00 (7.29 to 32.71)");
        assert_eq!(shown(&[1.0, 2.0, 3.0, 4.0, 5.0]).unwrap(), "3.00 (1.04 to 4.96)");
        assert_eq!(shown(&[7.0, f64::NAN]).unwrap(), "7.00");
        assert_eq!(shown(&[]), None);
    }

    #[test]
    fn unpaired_ratio_takes_its_freedom_from_the_noisy_side() {
        let noisy = [1.0, 2.0, 4.0];
        // 2 to the power of 1 ± 4.303 / √3.
        assert_eq!(Ratio::unpaired(noisy, [1.0; 30]).unwrap().display(), "2.00 x (0.36 to 11.19)");
    }

    #[test]
    fn ratio_needs_two_positive_samples_to_differ() {
        assert_eq!(Ratio::paired([(0.0, 1.0), (1.0, 0.0)]), None);
        assert!(!Ratio::paired([(9.0, 1.0)]).unwrap().differs());
        assert!(!Ratio::unpaired([9.0, 9.1], [1.0]).unwrap().differs());
        assert!(!Ratio::unpaired([3.0; 2], [3.0; 2]).unwrap().differs());
        assert!(Ratio::unpaired([6.0; 2], [3.0; 2]).unwrap().differs());
    }

    #[test]
    fn median_ignores_nan_values() {
        assert_eq!(median([4.0, f64::NAN, 1.0]), Some(2.5));
        assert_eq!(median([f64::NAN]), None);
    }
}
