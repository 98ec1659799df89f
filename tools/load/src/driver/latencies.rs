//! Histograms of latencies.

use std::io::{self, Write};

use hdrhistogram::{Histogram, RecordError};
use serde::{Deserialize, Serialize};

/// Percentiles of a latency, in microseconds, rounded up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Percentiles {
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p999: u64,
    /// The longest latency.
    pub max: u64,
}

/// An HDR histogram of nanoseconds, with three significant digits. All figures of an empty one are
/// 0.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "Vec<(u64, u64)>", try_from = "Vec<(u64, u64)>")]
pub struct Latencies(Histogram<u64>);

/// Each latency with its count.
impl From<Latencies> for Vec<(u64, u64)> {
    fn from(Latencies(all): Latencies) -> Self {
        all.iter_recorded().map(|it| (it.value_iterated_to(), it.count_at_value())).collect()
    }
}

impl TryFrom<Vec<(u64, u64)>> for Latencies {
    type Error = RecordError;

    fn try_from(counts: Vec<(u64, u64)>) -> Result<Self, RecordError> {
        let mut all = Self::default();
        counts.into_iter().try_for_each(|(ns, count)| all.0.record_n(ns, count)).map(|()| all)
    }
}

impl Default for Latencies {
    fn default() -> Self {
        Self::with_digits(3)
    }
}

impl Latencies {
    pub(super) fn with_digits(digits: u8) -> Self {
        Self(Histogram::new(digits).expect("at most five digits"))
    }

    /// Counts one latency.
    pub fn record(&mut self, latency_ns: u64) {
        self.0.record(latency_ns).expect("the histogram grows");
    }

    /// Counts all latencies of another histogram.
    pub fn add(&mut self, other: &Self) {
        self.0.add(&other.0).expect("the histogram grows");
    }

    /// Returns the number of latencies.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns the arithmetic mean, in microseconds.
    pub fn mean_us(&self) -> f64 {
        self.0.mean() / 1e3
    }

    /// Returns the latency at a quantile from 0 to 1, in microseconds.
    pub fn quantile_us(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1e3
    }

    /// Returns the usual percentiles.
    pub fn percentiles(&self) -> Percentiles {
        let [p50, p90, p99, p999, max] =
            [0.5, 0.9, 0.99, 0.999, 1.0].map(|it| self.0.value_at_quantile(it).div_ceil(1_000));
        Percentiles { p50, p90, p99, p999, max }
    }

    /// Writes the percentile distribution in HdrHistogram's text format (`.hgrm`), in milliseconds.
    ///
    /// # Errors
    ///
    /// Returns the error of `out`.
    pub fn write_distribution(&self, out: &mut impl Write) -> io::Result<()> {
        const TICKS_PER_HALF_DISTANCE: u32 = 5;
        writeln!(out, "       Value     Percentile TotalCount 1/(1-Percentile)\n")?;
        let mut total = 0;
        for step in self.0.iter_quantiles(TICKS_PER_HALF_DISTANCE) {
            total += step.count_since_last_iteration();
            let (ms, quantile) =
                (step.value_iterated_to() as f64 / 1e6, step.quantile_iterated_to());
            write!(out, "{ms:12.6} {quantile:.12} {total:10}")?;
            if quantile < 1.0 {
                write!(out, " {:14.2}", 1.0 / (1.0 - quantile))?;
            }
            writeln!(out)?;
        }
        let [mean, deviation, max] =
            [self.0.mean(), self.0.stdev(), self.0.max() as f64].map(|ns| ns / 1e6);
        let sub_buckets = (2 * 10_u32.pow(self.0.sigfig().into())).next_power_of_two();
        writeln!(out, "#[Mean    = {mean:12.6}, StdDeviation   = {deviation:12.6}]")?;
        writeln!(out, "#[Max     = {max:12.6}, Total count    = {total:12}]")?;
        writeln!(out, "#[Buckets = {:12}, SubBuckets     = {sub_buckets:12}]", self.0.buckets())
    }
}

impl<'a> FromIterator<&'a Self> for Latencies {
    fn from_iter<I: IntoIterator<Item = &'a Self>>(parts: I) -> Self {
        let mut all = Self::default();
        parts.into_iter().for_each(|part| all.add(part));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distribution_lists_milliseconds_with_cumulative_counts() {
        let (mut latencies, mut text) = (Latencies::default(), Vec::new());
        (1..=1_000).for_each(|ns| latencies.record(ns));
        latencies.write_distribution(&mut text).unwrap();
        let text = String::from_utf8(text).unwrap();
        assert!(
            text.contains("\n    0.000500 0.500000000000        500           2.00\n"),
            "{text}"
        );
        assert!(text.contains("\n    0.001000 1.000000000000       1000\n#[Mean "), "{text}");
    }
}
