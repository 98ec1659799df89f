//! Scaled numbers, and their totals.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

/// The digits behind the point of a number, at most. An `i128` then holds the sum of 2^23 numbers,
/// so no page overflows.
pub const MAX_SCALE: u8 = 12;

/// `digits` divided by ten to the power of `scale`. The scale does not count for its order.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Number {
    /// 1250 for `12.50`.
    pub digits: i64,
    /// 2 for `12.50`. At most [`MAX_SCALE`] in a program.
    pub scale: u8,
}

/// Returns digits with some zeros appended. Only a program that is refused needs more than
/// [`MAX_SCALE`] of them.
fn shifted(digits: i128, zeros: u8) -> i128 {
    digits.wrapping_mul(10_i64.pow(zeros.min(MAX_SCALE).into()).into())
}

impl From<i64> for Number {
    #[inline]
    fn from(digits: i64) -> Self {
        Self { digits, scale: 0 }
    }
}

impl Ord for Number {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        if self.scale == other.scale {
            return self.digits.cmp(&other.digits);
        }
        shifted(self.digits.into(), other.scale).cmp(&shifted(other.digits.into(), self.scale))
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Number {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Number {}

/// The state of a [`Total`](super::Total) after some rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Subtotal {
    /// The rows that it has not skipped.
    pub count: u32,
    /// The digits of their sum or their extreme. 0 for a count, and without rows.
    pub digits: i128,
    /// The scale of those digits. At most [`MAX_SCALE`].
    pub scale: u8,
}

impl Subtotal {
    #[inline]
    pub(super) fn count_row(&mut self) {
        self.count = self.count.wrapping_add(1);
    }

    #[inline]
    pub(super) fn add(&mut self, number: Number) {
        let mut digits = i128::from(number.digits);
        if number.scale > self.scale {
            self.digits = shifted(self.digits, number.scale - self.scale);
            self.scale = number.scale;
        } else if number.scale < self.scale {
            digits = shifted(digits, self.scale - number.scale);
        }
        self.digits = self.digits.wrapping_add(digits);
        self.count_row();
    }

    /// Keeps a number if it is the first one, or has the `wanted` order to the present extreme.
    #[inline]
    pub(super) fn keep_extreme(&mut self, number: Number, wanted: Ordering) {
        let extreme = Number { digits: self.digits as i64, scale: self.scale };
        if self.count == 0 || number.cmp(&extreme) == wanted {
            (self.digits, self.scale) = (number.digits.into(), number.scale);
        }
        self.count_row();
    }
}
