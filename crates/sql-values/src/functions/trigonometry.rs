//! The trigonometric functions in degrees, and the hyperbolic functions.
//!
//! `sind(30)` is exactly 0.5, although no float is a sixth of π. So each function in degrees is
//! reduced to the first quadrant, and is scaled there by its own result at 30, 45 or 60 degrees.

use std::f64::consts::LN_2;

use super::{
    declaration::Function,
    floats::{RADIANS_OF_DEGREE, within_domain},
};
use crate::{error::Result, functions};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        2735 sind(x: Float8) -> Float8 => within_domain(x, |x| Angle::of(x).sine())?;
        2736 cosd(x: Float8) -> Float8 => within_domain(x, |x| Angle::of(x).cosine())?;
        2737 tand(x: Float8) -> Float8
            => within_domain(x, |x| ratio(x, Angle::sine, Angle::cosine))?;
        2738 cotd(x: Float8) -> Float8
            => within_domain(x, |x| ratio(x, Angle::cosine, Angle::sine))?;
        2731 asind(x: Float8) -> Float8 => within_domain(x, arcsine)?;
        2732 acosd(x: Float8) -> Float8 => within_domain(x, arccosine)?;
        2733 atand(x: Float8) -> Float8 => degrees_of_arctangent(x.atan());
        2734 atan2d(y: Float8, x: Float8) -> Float8 => degrees_of_arctangent(y.atan2(x));

        2462 sinh(x: Float8) -> Float8 => x.sinh();
        2463 cosh(x: Float8) -> Float8 => x.cosh();
        2464 tanh(x: Float8) -> Float8 => x.tanh();
        2465 asinh(x: Float8) -> Float8 => area_sine(x.abs()).copysign(x);
        2466 acosh(x: Float8) -> Float8 => area_cosine(x)?;
        2467 atanh(x: Float8) -> Float8 => within_domain(x, |x| area_tangent(x.abs()).copysign(x))?;
    }
};

/// An angle as its mirror image in the first quadrant.
#[derive(Clone, Copy)]
struct Angle {
    /// From 0 to 90, or NaN.
    degrees: f64,
    sign_of_sine: f64,
    sign_of_cosine: f64,
}

impl Angle {
    fn of(degrees: f64) -> Self {
        let sign = |is_negative: bool| if is_negative { -1.0 } else { 1.0 };
        let turn = degrees % 360.0;
        let is_second_half = turn.abs() > 180.0;
        let half = if is_second_half { 360.0 - turn.abs() } else { turn.abs() };
        Self {
            degrees: if half > 90.0 { 180.0 - half } else { half },
            sign_of_sine: sign((turn < 0.0) != is_second_half),
            sign_of_cosine: sign(half > 90.0),
        }
    }

    fn sine(self) -> f64 {
        let Self { degrees, sign_of_sine, .. } = self;
        sign_of_sine
            * if degrees <= 30.0 { small_sine(degrees) } else { small_cosine(90.0 - degrees) }
    }

    fn cosine(self) -> f64 {
        let Self { degrees, sign_of_cosine, .. } = self;
        sign_of_cosine
            * if degrees <= 60.0 { small_cosine(degrees) } else { small_sine(90.0 - degrees) }
    }
}

/// It is exact at 0 and 30 degrees.
fn small_sine(degrees: f64) -> f64 {
    let sine = |degrees: f64| (degrees * RADIANS_OF_DEGREE).sin();
    sine(degrees) / sine(30.0) / 2.0
}

/// It is exact at 0 and 60 degrees.
fn small_cosine(degrees: f64) -> f64 {
    let versine = |degrees: f64| 1.0 - (degrees * RADIANS_OF_DEGREE).cos();
    1.0 - versine(degrees) / versine(60.0) / 2.0
}

/// Returns the tangent or the cotangent. The addition makes a negative zero positive.
fn ratio(degrees: f64, above: fn(Angle) -> f64, below: fn(Angle) -> f64) -> f64 {
    let unscaled = |degrees| above(Angle::of(degrees)) / below(Angle::of(degrees));
    unscaled(degrees) / unscaled(45.0) + 0.0
}

/// It is exact at 0 and 0.5.
fn small_arcsine(x: f64) -> f64 {
    x.asin() / 0.5_f64.asin() * 30.0
}

/// It is exact at 0.5 and 1.
fn small_arccosine(x: f64) -> f64 {
    x.acos() / 0.5_f64.acos() * 60.0
}

fn arcsine(x: f64) -> f64 {
    match x {
        ..0.0 => -arcsine(-x),
        ..=0.5 => small_arcsine(x),
        _ => 90.0 - small_arccosine(x),
    }
}

fn arccosine(x: f64) -> f64 {
    match x {
        ..0.0 => 90.0 + arcsine(-x),
        ..=0.5 => 90.0 - small_arcsine(x),
        _ => small_arccosine(x),
    }
}

fn degrees_of_arctangent(radians: f64) -> f64 {
    radians / 1.0_f64.atan() * 45.0
}

/// From here on, `x² + 1` equals `x²`.
const LARGE: f64 = (1 << 28) as f64;

// The inverse functions of Rust differ from those of the C library in the last digit. These forms
// of the logarithms round as PostgreSQL does on Linux.

fn area_sine(x: f64) -> f64 {
    let root = (x * x + 1.0).sqrt();
    match x {
        ..=2.0 => (x + x * x / (1.0 + root)).ln_1p(),
        ..=LARGE => (2.0 * x + 1.0 / (root + x)).ln(),
        _ => x.ln() + LN_2,
    }
}

fn area_cosine(x: f64) -> Result<f64> {
    let excess = x - 1.0;
    Ok(match x {
        ..1.0 => fail!(OutOfRange, "input is out of range"),
        ..=2.0 => (excess + (2.0 * excess + excess * excess).sqrt()).ln_1p(),
        ..LARGE => (2.0 * x - 1.0 / (x + (x * x - 1.0).sqrt())).ln(),
        _ => x.ln() + LN_2,
    })
}

fn area_tangent(x: f64) -> f64 {
    let twice = 2.0 * x;
    match x {
        ..0.5 => (twice + twice * x / (1.0 - x)).ln_1p() / 2.0,
        ..=1.0 => (twice / (1.0 - x)).ln_1p() / 2.0,
        _ => f64::NAN,
    }
}
