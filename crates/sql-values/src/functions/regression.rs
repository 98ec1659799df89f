//! The statistics of pairs of floats, whose aggregates take `y` before `x`.
//!
//! The sums of squares are kept as deviations from the mean, by the algorithm of Youngs and Cramer.
//! Plain sums of squares would cancel each other if the mean is large.

use crate::{
    error::Result,
    types::{Type, checked_float},
};

/// The sums over the rows in which neither argument is NULL.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moments {
    pub(super) count: f64,
    pub(super) sum_x: f64,
    pub(super) sum_y: f64,
    /// The sum of the squared deviations of `x`.
    pub(super) xx: f64,
    /// The same for `y`.
    pub(super) yy: f64,
    /// The sum of the products of both deviations.
    pub(super) xy: f64,
}

impl Moments {
    pub(super) fn add(&mut self, y: f64, x: f64) -> Result<()> {
        // An infinite argument makes the deviations NaN. Any other infinity is an overflow.
        let x_is_finite = self.sum_x.is_finite() && x.is_finite();
        let y_is_finite = self.sum_y.is_finite() && y.is_finite();
        let checked = |sum, is_finite: bool| checked_float(sum, Type::Float8, !is_finite, true);
        let count = self.count + 1.0;
        self.sum_x = checked(self.sum_x + x, x_is_finite)?;
        self.sum_y = checked(self.sum_y + y, y_is_finite)?;
        let (x_deviation, y_deviation) = (x * count - self.sum_x, y * count - self.sum_y);
        let weight = 1.0 / (count * self.count).max(1.0);
        let plus = |sum: f64, product: f64, is_finite| match is_finite {
            true => checked(sum + product * weight, true),
            false => Ok(f64::NAN),
        };
        self.xx = plus(self.xx, x_deviation * x_deviation, x_is_finite)?;
        self.yy = plus(self.yy, y_deviation * y_deviation, y_is_finite)?;
        self.xy = plus(self.xy, x_deviation * y_deviation, x_is_finite && y_is_finite)?;
        self.count = count;
        Ok(())
    }

    pub(super) fn sample_covariance(&self) -> Option<f64> {
        (self.count > 1.0).then(|| self.xy / (self.count - 1.0))
    }

    pub(super) fn correlation(&self) -> Option<f64> {
        (self.xx != 0.0 && self.yy != 0.0).then(|| self.xy / (self.xx * self.yy).sqrt())
    }

    /// A vertical line has none, and neither a slope nor an intercept. A horizontal line has 1.
    pub(super) fn determination(&self) -> Option<f64> {
        let ratio = if self.yy == 0.0 { 1.0 } else { self.xy * self.xy / (self.xx * self.yy) };
        (self.xx != 0.0).then_some(ratio)
    }

    pub(super) fn slope(&self) -> Option<f64> {
        (self.xx != 0.0).then(|| self.xy / self.xx)
    }

    pub(super) fn intercept(&self) -> Option<f64> {
        (self.xx != 0.0).then(|| (self.sum_y - self.sum_x * self.xy / self.xx) / self.count)
    }
}
