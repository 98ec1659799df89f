//! The one measure by which all moves are judged.
//!
//! The load and the bytes of each shard are divided by their means. A move must lower the
//! sum of the squares of all these numbers, so no sequence of moves returns to its beginning.
//! Moving `x` from `a` to `b` lowers that sum by `2x(a - b - x)`. A margin is subtracted for noise:
//!
//! ```text
//! a     b     x     margin   gain
//! 2.0   0.0   1.0   0.25     0.75    two ranges and none: one moves
//! 1.5   0.7   0.7   0.175   -0.05    the shards would only change places
//! ```
//!
//! The same work weighs more on a slower shard. The last `x` is then its weight at `b`, so that `b`
//! stays below the old weight of `a`. The first is the geometric mean of both weights, so that the
//! way back loses what a move has gained.

use std::{
    iter::Sum,
    ops::{Add, Sub},
};

/// A smaller difference between two shards is left, as a part of the mean.
const TOLERANCE: f64 = 0.1;

/// Load and bytes, of a shard or of a replica.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weight {
    pub(super) load: f64,
    pub(super) bytes: f64,
}

impl Weight {
    pub(super) fn relative_to(self, mean: Self) -> Self {
        Self { load: self.load / mean.load, bytes: self.bytes / mean.bytes }
    }

    pub(super) fn total(self) -> f64 {
        self.load + self.bytes
    }

    /// Returns the gain of a move between two shards that differ by `gap`. It takes `relief` from
    /// the first, and adds `burden` to the second. All are relative to the mean.
    pub(super) fn gain(gap: Self, relief: Self, burden: Self) -> Self {
        let gain = |gap: f64, relief: f64, burden: f64| {
            (relief * burden).sqrt() * (gap - burden - TOLERANCE.max(burden / 4.0))
        };
        Self {
            load: gain(gap.load, relief.load, burden.load),
            bytes: gain(gap.bytes, relief.bytes, burden.bytes),
        }
    }
}

impl Add for Weight {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { load: self.load + other.load, bytes: self.bytes + other.bytes }
    }
}

impl Sub for Weight {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { load: self.load - other.load, bytes: self.bytes - other.bytes }
    }
}

impl Sum for Weight {
    fn sum<I: Iterator<Item = Self>>(weights: I) -> Self {
        weights.fold(Self::default(), Add::add)
    }
}
