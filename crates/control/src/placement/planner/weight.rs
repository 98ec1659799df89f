//! The one measure by which all moves are judged.
//!
//! The load and the bytes of each shard are divided by their means. A move must lower the sum of
//! the squares of all these numbers, so no sequence of moves returns to its beginning. Moving `x`
//! from `a` to `b` lowers that sum by `2x(a - b - x)`. A margin is subtracted for noise:
//!
//! ```text
//! a     b     x     margin   gain
//! 2.0   0.0   1.0   0.25     0.75    two ranges and none: one moves
//! 1.5   0.7   0.7   0.175   -0.05    the shards would only change places
//! ```

use std::{iter::Sum, ops::Add};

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

    /// Returns the gain of moving this weight between two shards. All are relative to the mean.
    pub(super) fn gain(self, from: Self, to: Self) -> Self {
        let gain = |moved: f64, gap: f64| moved * (gap - moved - TOLERANCE.max(moved / 4.0));
        Self {
            load: gain(self.load, from.load - to.load),
            bytes: gain(self.bytes, from.bytes - to.bytes),
        }
    }
}

impl Add for Weight {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { load: self.load + other.load, bytes: self.bytes + other.bytes }
    }
}

impl Sum for Weight {
    fn sum<I: Iterator<Item = Self>>(weights: I) -> Self {
        weights.fold(Self::default(), Add::add)
    }
}
