//! Finds the periods in which the steady state did not hold.
//!
//! Each range is judged alone, and so are the transactions, in windows of 500 ms. In a window that
//! fails, each operation that failed or was late covers the time in which it should have succeeded.
//!
//! Example, with a latency of 250 ms: a range stalls from 2.0 s to 3.0 s. The operations from 2.0 s
//! to 2.75 s are late, and cover exactly the stall. A stall below 250 ms is no disruption.

use std::collections::BTreeMap;

use serde::Serialize;

use super::samples::Sample;
use crate::experiment::SteadyState;

/// The length of a window. The steady state is back once it has held for as long.
pub(super) const WINDOW_S: f64 = 0.5;

/// A period on the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Period {
    pub(crate) from_s: f64,
    pub(crate) until_s: f64,
}

/// Returns the disruptions of one range, whose samples are in the order of their starts.
pub(super) fn disruptions(samples: &[&Sample], steady: &SteadyState) -> Vec<Period> {
    let window = |sample: &Sample| (sample.start_s / WINDOW_S) as u64;
    let is_steady = |window: &[&Sample]| {
        let in_time = window.iter().filter(|sample| sample.is_in_time(steady)).count();
        100.0 * in_time as f64 >= steady.percent * window.len() as f64
    };
    let failing = samples.chunk_by(|a, b| window(a) == window(b)).filter(|it| !is_steady(it));
    join(failing.flatten().filter(|sample| !sample.is_in_time(steady)).map(|sample| Period {
        from_s: sample.start_s,
        until_s: sample.end_s.min(sample.start_s + steady.latency.seconds()),
    }))
}

/// Joins periods that are less than a window apart.
pub(super) fn join(periods: impl Iterator<Item = Period>) -> Vec<Period> {
    let mut periods: Vec<_> = periods.collect();
    periods.sort_by(|one, other| one.from_s.total_cmp(&other.from_s));
    let mut joined: Vec<Period> = Vec::new();
    for next in periods {
        match joined.last_mut() {
            Some(last) if next.from_s < last.until_s + WINDOW_S => {
                last.until_s = last.until_s.max(next.until_s);
            }
            _ => joined.push(next),
        }
    }
    joined
}

/// Groups samples by their range, and keeps their order.
pub(super) fn by_range(samples: &[Sample]) -> BTreeMap<Option<u16>, Vec<&Sample>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    samples.iter().for_each(|sample| groups.entry(sample.range).or_default().push(sample));
    groups
}
