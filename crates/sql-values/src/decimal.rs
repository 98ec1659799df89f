//! Decimal arithmetic with the limits and the scales of PostgreSQL's `numeric`.
//!
//! The *scale* of a number is the count of its digits behind the point. It is part of the value:
//! `1.50` equals `1.5`, but is shown with its zero. Each result has a scale from 0 to
//! [`MAX_SCALE`].

use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive, Zero, num_bigint::BigInt};

use crate::error::{Error, Result, unsupported};

/// The digits before the point, at most.
pub const MAX_DIGITS: i64 = 131_072;

/// The digits behind the point, at most.
pub const MAX_SCALE: i64 = 16_383;

/// The significant digits of an inexact result, at least.
pub(crate) const MIN_SIGNIFICANT: i64 = 16;

/// The scale of an inexact result, at most.
pub(crate) const MAX_INEXACT_SCALE: i64 = 1000;

pub(crate) fn overflow() -> Error {
    error!(OutOfRange, "value overflows numeric format")
}

pub(crate) fn division_by_zero() -> Error {
    error!(DivisionByZero, "division by zero")
}

pub(crate) fn scale(number: &BigDecimal) -> i64 {
    number.fractional_digit_count()
}

/// Returns the digits before the point: 3 for 123.4, and -1 for 0.01.
pub(crate) fn magnitude(number: &BigDecimal) -> i64 {
    number.digits() as i64 - scale(number)
}

/// Returns `digits` divided by ten to the power of `scale`.
pub(crate) fn scaled(digits: impl Into<BigInt>, scale: u16) -> BigDecimal {
    BigDecimal::new(digits.into(), scale.into())
}

/// Rounds half away from zero, and checks the range. A negative scale rounds before the point.
pub(crate) fn round(mut number: BigDecimal, to_scale: i64) -> Result<BigDecimal> {
    let to_scale = to_scale.clamp(-MAX_DIGITS, MAX_SCALE);
    if scale(&number) != to_scale.max(0) || to_scale < 0 {
        number =
            number.with_scale_round(to_scale, RoundingMode::HalfUp).with_scale(to_scale.max(0));
    }
    // Counting bits is much cheaper than counting digits.
    let (digits, _) = number.as_bigint_and_scale();
    if digits.bits() as i64 > MAX_DIGITS && magnitude(&number) > MAX_DIGITS {
        return Err(overflow());
    }
    Ok(number)
}

/// Returns `None` for a text that is no number.
pub(crate) fn parse(text: &str) -> Result<Option<BigDecimal>> {
    // Floats have the same syntax.
    if text.parse::<f64>().is_err() {
        return Ok(None);
    }
    if !text.bytes().any(|byte| byte.is_ascii_digit()) {
        return unsupported("NaN or infinity of type numeric");
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = fraction.len() as i64 - i64::from(exponent.parse().unwrap_or(i32::MAX));
    if !(-MAX_DIGITS..=MAX_SCALE).contains(&scale) || mantissa.len() as i64 > 2 * MAX_DIGITS {
        return Err(overflow());
    }
    let Ok(digits) = [whole, fraction].concat().parse() else { return Ok(None) };
    round(BigDecimal::new(digits, scale), scale.max(0)).map(Some)
}

pub(crate) fn add(left: &BigDecimal, right: &BigDecimal) -> Result<BigDecimal> {
    round(left + right, scale(left).max(scale(right)))
}

pub(crate) fn subtract(left: &BigDecimal, right: &BigDecimal) -> Result<BigDecimal> {
    round(left - right, scale(left).max(scale(right)))
}

pub(crate) fn multiply(left: &BigDecimal, right: &BigDecimal) -> Result<BigDecimal> {
    round(left * right, scale(left) + scale(right))
}

/// The first digit of a number in base 10,000, in which PostgreSQL computes. The scales of its
/// inexact results follow from that digit.
pub(crate) struct FirstGroup {
    /// Its power of 10,000.
    pub(crate) weight: i64,
    value: i64,
}

impl FirstGroup {
    pub(crate) fn of(number: &BigDecimal) -> Self {
        if number.is_zero() {
            return Self { weight: 0, value: 0 };
        }
        let weight = (magnitude(number) - 1).div_euclid(4);
        let (group, _) = number.abs().with_scale(-4 * weight).into_bigint_and_scale();
        Self { weight, value: group.to_i64().expect("it has four digits") }
    }
}

/// Divides, and drops the digits beyond a scale.
pub(crate) fn truncated_quotient(
    dividend: &BigDecimal,
    divisor: &BigDecimal,
    to_scale: i64,
) -> Result<BigDecimal> {
    if divisor.is_zero() {
        return Err(division_by_zero());
    }
    let (dividend_digits, _) =
        dividend.with_scale(to_scale + scale(divisor)).into_bigint_and_scale();
    let (divisor_digits, _) = divisor.as_bigint_and_scale();
    Ok(BigDecimal::new(dividend_digits / &*divisor_digits, to_scale))
}

/// The quotient has at least [`MIN_SIGNIFICANT`] digits, and the scale of each operand.
pub(crate) fn divide(dividend: &BigDecimal, divisor: &BigDecimal) -> Result<BigDecimal> {
    let (above, below) = (FirstGroup::of(dividend), FirstGroup::of(divisor));
    let weight = above.weight - below.weight - i64::from(above.value <= below.value);
    let to_scale = (MIN_SIGNIFICANT - 4 * weight)
        .max(scale(dividend))
        .max(scale(divisor))
        .clamp(0, MAX_INEXACT_SCALE);
    round(truncated_quotient(dividend, divisor, to_scale + 1)?, to_scale)
}

pub(crate) fn remainder(dividend: &BigDecimal, divisor: &BigDecimal) -> Result<BigDecimal> {
    let quotient = truncated_quotient(dividend, divisor, 0)?;
    round(dividend - quotient * divisor, scale(dividend).max(scale(divisor)))
}

/// The number must not be negative.
pub(crate) fn square_root(number: &BigDecimal, to_scale: i64) -> Result<BigDecimal> {
    let (digits, _) = number.with_scale(2 * (to_scale + 1)).into_bigint_and_scale();
    round(BigDecimal::new(digits.sqrt(), to_scale + 1), to_scale)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Code;

    fn number(text: &str) -> BigDecimal {
        parse(text).unwrap().unwrap()
    }

    #[test]
    fn quotient_has_sixteen_significant_digits_or_the_scale_of_an_operand() {
        let quotient = |left, right| divide(&number(left), &number(right)).unwrap();
        assert_eq!(quotient("1", "3").to_plain_string(), "0.33333333333333333333");
        assert_eq!(quotient("10", "4").to_plain_string(), "2.5000000000000000");
        assert_eq!(quotient("1e20", "3").to_plain_string(), "33333333333333333333");
    }

    #[test]
    fn rounding_before_the_point_keeps_a_scale_of_zero() {
        assert_eq!(round(number("-1250.4"), -2).unwrap().to_plain_string(), "-1300");
    }

    #[test]
    fn number_beyond_the_limits_is_refused_before_it_is_built() {
        for text in ["1e131072", "1e-16384", "1e99999999999"] {
            assert_eq!(parse(text).unwrap_err().code, Code::OutOfRange, "{text}");
        }
    }
}
