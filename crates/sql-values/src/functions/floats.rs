//! The arithmetic of floats. An overflow or an underflow is an error, as in PostgreSQL.

use std::f64::consts::PI;

use super::{call::Call, declaration::Function};
use crate::{decimal::division_by_zero, error::Result, functions, types::checked_float};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        204 float4pl(a: Float4, b: Float4) -> Float4, operator(586, "+")
            => checked(call, a + b, true)?;
        218 float8pl(a: Float8, b: Float8) -> Float8, operator(591, "+")
            => checked(call, a + b, true)?;
        281 float48pl(a: Float4, b: Float8) -> Float8, operator(1116, "+")
            => checked(call, a + b, true)?;
        285 float84pl(a: Float8, b: Float4) -> Float8, operator(1126, "+")
            => checked(call, a + b, true)?;
        205 float4mi(a: Float4, b: Float4) -> Float4, operator(587, "-")
            => checked(call, a - b, true)?;
        219 float8mi(a: Float8, b: Float8) -> Float8, operator(592, "-")
            => checked(call, a - b, true)?;
        282 float48mi(a: Float4, b: Float8) -> Float8, operator(1117, "-")
            => checked(call, a - b, true)?;
        286 float84mi(a: Float8, b: Float4) -> Float8, operator(1127, "-")
            => checked(call, a - b, true)?;
        202 float4mul(a: Float4, b: Float4) -> Float4, operator(589, "*") => multiply(call, a, b)?;
        216 float8mul(a: Float8, b: Float8) -> Float8, operator(594, "*") => multiply(call, a, b)?;
        279 float48mul(a: Float4, b: Float8) -> Float8, operator(1119, "*")
            => multiply(call, a, b)?;
        283 float84mul(a: Float8, b: Float4) -> Float8, operator(1129, "*")
            => multiply(call, a, b)?;
        203 float4div(a: Float4, b: Float4) -> Float4, operator(588, "/") => divide(call, a, b)?;
        217 float8div(a: Float8, b: Float8) -> Float8, operator(593, "/") => divide(call, a, b)?;
        280 float48div(a: Float4, b: Float8) -> Float8, operator(1118, "/") => divide(call, a, b)?;
        284 float84div(a: Float8, b: Float4) -> Float8, operator(1128, "/") => divide(call, a, b)?;
        1913 float4up(x: Float4) -> Float4, operator(1919, "+") => x;
        1914 float8up(x: Float8) -> Float8, operator(1920, "+") => x;
        206 float4um(x: Float4) -> Float4, operator(584, "-") => -x;
        220 float8um(x: Float8) -> Float8, operator(585, "-") => -x;
        207 float4abs(x: Float4) -> Float4, operator(590, "@") => x.abs();
        221 float8abs(x: Float8) -> Float8, operator(595, "@") => x.abs();
        1394 abs(x: Float4) -> Float4 => x.abs();
        1395 abs(x: Float8) -> Float8 => x.abs();

        1342 round(x: Float8) -> Float8 => x.round_ties_even();
        1343 trunc(x: Float8) -> Float8 => x.trunc();
        2309 floor(x: Float8) -> Float8 => x.floor();
        2308 ceil(x: Float8) -> Float8 => x.ceil();
        2320 ceiling(x: Float8) -> Float8 => x.ceil();
        2310 sign(x: Float8) -> Float8 => f64::from(i8::from(x > 0.0) - i8::from(x < 0.0));

        1610 pi() -> Float8 => PI;
        1608 degrees(radians: Float8) -> Float8
            => checked(call, radians / RADIANS_OF_DEGREE, true)?;
        1609 radians(degrees: Float8) -> Float8
            => checked(call, degrees * RADIANS_OF_DEGREE, true)?;
        1604 sin(x: Float8) -> Float8 => within_domain(x, f64::sin)?;
        1605 cos(x: Float8) -> Float8 => within_domain(x, f64::cos)?;
        1606 tan(x: Float8) -> Float8 => within_domain(x, f64::tan)?;
        1607 cot(x: Float8) -> Float8 => 1.0 / within_domain(x, f64::tan)?;
        1600 asin(x: Float8) -> Float8 => within_domain(x, f64::asin)?;
        1601 acos(x: Float8) -> Float8 => within_domain(x, f64::acos)?;
        1602 atan(x: Float8) -> Float8 => x.atan();
        1603 atan2(y: Float8, x: Float8) -> Float8 => y.atan2(x);
    }
};

pub(super) const RADIANS_OF_DEGREE: f64 = PI / 180.0;

/// Checks the range of a result. It may be infinite if an argument is.
pub(super) fn checked(call: &Call<'_>, result: f64, may_be_zero: bool) -> Result<f64> {
    let may_be_infinite = call.arguments.iter().any(|argument| argument.float().is_infinite());
    checked_float(result, call.result, may_be_infinite, may_be_zero)
}

fn multiply(call: &Call<'_>, a: f64, b: f64) -> Result<f64> {
    checked(call, a * b, a == 0.0 || b == 0.0)
}

fn divide(call: &Call<'_>, dividend: f64, divisor: f64) -> Result<f64> {
    if divisor == 0.0 && !dividend.is_nan() {
        return Err(division_by_zero());
    }
    checked(call, dividend / divisor, dividend == 0.0 || divisor.is_infinite())
}

/// Applies a function that returns NaN outside its domain.
pub(super) fn within_domain(x: f64, function: fn(f64) -> f64) -> Result<f64> {
    let result = function(x);
    if result.is_nan() && !x.is_nan() {
        fail!(OutOfRange, "input is out of range");
    }
    Ok(result)
}
