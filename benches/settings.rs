//! The default length of a benchmark. The command line overrides it.

use std::time::Duration;

use criterion::Criterion;

/// Returns settings with which all benchmarks together take a few minutes.
pub(crate) fn criterion() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .sample_size(30)
}
