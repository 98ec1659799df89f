//! Bounds on the cluster's time, as a function of a node's oscillator.
//!
//! ```text
//! asked at 0 µs, answered [5000, 5020], received at 100 µs      [5000,  5120]
//! 25 ms later, each side has widened by 25 µs                   [29975, 30145]
//! ```

use palisade_clock::Interval;
use palisade_replication::Planted;
use serde::{Deserialize, Serialize};

use crate::{
    config::TimeFault,
    limits::{STEERING_PPM, WIDENING_PPM},
};

/// Added to each side of an answer for the resolution of the two oscillators.
const RESOLUTION_NS: u64 = 1_000;

/// An interval that contains the cluster's time, in nanoseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bounds {
    pub(crate) earliest_ns: u64,
    pub(crate) latest_ns: u64,
}

impl Bounds {
    pub(crate) fn exactly(time_ns: u64) -> Self {
        Self { earliest_ns: time_ns, latest_ns: time_ns }
    }

    /// Returns the smallest interval of whole microseconds around these bounds.
    pub(crate) fn interval(self) -> Interval {
        let (earliest_us, latest_us) = (self.earliest_ns / 1_000, self.latest_ns.div_ceil(1_000));
        Interval { earliest_us, latest_us }
    }
}

/// The bounds of the cluster's time from a moment on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimate {
    /// That moment, on this node's oscillator.
    since_ns: u64,
    bounds: Bounds,
    /// When the latest confirmation of the era ends, on this node's oscillator.
    confirmed_until_ns: u64,
    planted: Planted<TimeFault>,
}

impl Estimate {
    pub(crate) fn new(since_ns: u64, bounds: Bounds, planted: Planted<TimeFault>) -> Self {
        assert!(bounds.earliest_ns <= bounds.latest_ns, "{bounds:?} is empty");
        Self { since_ns, bounds, confirmed_until_ns: 0, planted }
    }

    /// Returns the estimate from a peer's `bounds`, which it read at an unknown moment between the
    /// question and the arrival of the answer.
    pub(crate) fn of_answer(
        bounds: Bounds,
        (asked_ns, now_ns): (u64, u64),
        planted: Planted<TimeFault>,
    ) -> Self {
        let asked_ns = if planted.is(TimeFault::IgnoreRoundTrip) { now_ns } else { asked_ns };
        let latest_ns = Self::new(asked_ns, bounds, planted).at(now_ns).latest_ns + RESOLUTION_NS;
        let earliest_ns = bounds.earliest_ns.saturating_sub(RESOLUTION_NS);
        Self::new(now_ns, Bounds { earliest_ns, latest_ns }, planted)
    }

    /// Returns the bounds at a moment. An earlier one than the estimate's own counts as that.
    pub(crate) fn at(&self, now_ns: u64) -> Bounds {
        let elapsed_ns = now_ns.saturating_sub(self.since_ns);
        let ignores_drift = self.planted.is(TimeFault::IgnoreDrift);
        let rate_ppm = if ignores_drift { STEERING_PPM } else { WIDENING_PPM };
        let widened_ns = elapsed_ns.div_ceil(1_000_000 / rate_ppm);
        Bounds {
            earliest_ns: self.bounds.earliest_ns + elapsed_ns - widened_ns,
            latest_ns: self.bounds.latest_ns + elapsed_ns + widened_ns,
        }
    }

    pub(crate) fn confirmed_until_ns(&self) -> u64 {
        self.confirmed_until_ns
    }

    /// Returns this estimate with a confirmation that lasts at least until `until_ns`.
    pub(crate) fn confirmed_until(self, until_ns: u64) -> Self {
        Self { confirmed_until_ns: self.confirmed_until_ns.max(until_ns), ..self }
    }

    /// Returns the better side of each of two estimates, or `None` if they contradict each other.
    pub(crate) fn narrowed_by(&self, other: &Self) -> Option<Self> {
        let since_ns = self.since_ns.max(other.since_ns);
        let (own, theirs) = (self.at(since_ns), other.at(since_ns));
        let earliest_ns = own.earliest_ns.max(theirs.earliest_ns);
        let latest_ns = own.latest_ns.min(theirs.latest_ns);
        let bounds = Bounds { earliest_ns, latest_ns };
        let narrowed = Self { since_ns, bounds, ..self.confirmed_until(other.confirmed_until_ns) };
        (earliest_ns <= latest_ns).then_some(narrowed)
    }

    /// Returns the smallest estimate that contains both.
    pub(crate) fn widened_to(&self, other: &Self) -> Self {
        let since_ns = self.since_ns.max(other.since_ns);
        let (own, theirs) = (self.at(since_ns), other.at(since_ns));
        let earliest_ns = own.earliest_ns.min(theirs.earliest_ns);
        let latest_ns = own.latest_ns.max(theirs.latest_ns);
        Self { since_ns, bounds: Bounds { earliest_ns, latest_ns }, ..*self }
    }

    /// Decides how fast the time ran in a period in which this node was the only timekeeper. Each
    /// side of the estimate moves inward by at most [`STEERING_PPM`] of the period, and takes the
    /// time along. Once the sides meet, the rest of that allowance moves them toward `target`.
    pub(crate) fn steer(&mut self, (from_ns, to_ns): (u64, u64), target: Option<Bounds>) {
        let from_ns = from_ns.max(self.since_ns);
        let Some(period_ns) = to_ns.checked_sub(from_ns) else { return };
        let allowance_ns = period_ns / (1_000_000 / STEERING_PPM);
        let before = self.at(from_ns);
        let raised_ns = before.earliest_ns + period_ns + allowance_ns;
        let lowered_ns = before.latest_ns + period_ns - allowance_ns;
        self.since_ns = to_ns;
        self.bounds = if raised_ns >= lowered_ns {
            let middle_ns = raised_ns.midpoint(lowered_ns);
            let toward = |target: Bounds| middle_ns.clamp(target.earliest_ns, target.latest_ns);
            Bounds::exactly(target.map_or(middle_ns, toward).clamp(lowered_ns, raised_ns))
        } else if self.planted.is(TimeFault::JumpAtTakeover) {
            Bounds::exactly(lowered_ns)
        } else {
            Bounds { earliest_ns: raised_ns, latest_ns: lowered_ns }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::SECOND_NS;

    fn us(earliest_us: u64, latest_us: u64) -> Bounds {
        Bounds { earliest_ns: earliest_us * 1_000, latest_ns: latest_us * 1_000 }
    }

    fn estimate(bounds: Bounds) -> Estimate {
        Estimate::new(0, bounds, Planted::default())
    }

    #[test]
    fn answer_is_widened_by_its_round_trip_and_its_age() {
        let answer = Estimate::of_answer(us(5_000, 5_020), (0, 1_000_000), Planted::default());
        assert_eq!(answer.at(1_000_000), us(4_999, 6_022));
        assert_eq!(answer.at(26_000_000), us(29_974, 31_047));
    }

    #[test]
    fn each_side_keeps_its_best_answer() {
        let narrowed = estimate(us(10, 50)).narrowed_by(&estimate(us(40, 90)));
        assert_eq!(narrowed.unwrap().at(0), us(40, 50));
        assert!(estimate(us(10, 39)).narrowed_by(&estimate(us(40, 90))).is_none());
    }

    #[test]
    fn timekeeper_narrows_first_and_then_approaches_the_target() {
        let (mut steered, far_ahead) = (estimate(us(0, 1_600)), Some(us(1 << 40, 1 << 40)));
        let expected = [us(1_000_500, 1_001_100), us(2_001_000, 2_001_000)];
        for (second, expected) in (1..).zip(expected) {
            steered.steer((0, second * SECOND_NS), far_ahead);
            assert_eq!(steered.at(second * SECOND_NS), expected);
        }
        steered.steer((0, 3 * SECOND_NS), Some(us(0, 3_000_900)));
        assert_eq!(steered.at(3 * SECOND_NS), us(3_000_900, 3_000_900));
    }
}
