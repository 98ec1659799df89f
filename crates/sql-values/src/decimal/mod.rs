//! Decimal arithmetic with the limits and the scales of PostgreSQL's `numeric`.
//!
//! The *scale* of a number is the count of its digits behind the point. It is part of the value:
//! `1.50` equals `1.5`, but is shown with its zero. Each result has a scale from 0 to
//! [`MAX_SCALE`]. The functions here take digits of any length. A value holds a [`Decimal`], which
//! needs them only for large numbers and for rare operations.

mod finite;

use std::{borrow::Cow, cmp::Ordering};

use bigdecimal::{BigDecimal, One, RoundingMode, Signed, ToPrimitive, Zero, num_bigint::BigInt};

use crate::{
    error::{Error, Result},
    work,
};

pub use finite::Decimal;
pub(crate) use finite::{Small, power_of_ten};

/// The digits before the point, at most.
pub const MAX_DIGITS: i64 = 131_072;

/// The digits behind the point, at most.
pub const MAX_SCALE: i64 = 16_383;

/// The significant digits of an inexact result, at least.
pub(crate) const MIN_SIGNIFICANT: i64 = 16;

/// The scale of an inexact result, at most.
pub(crate) const MAX_INEXACT_SCALE: i64 = 1000;

/// A value of `numeric` that has no digits. The variants are in the order of SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NonFinite {
    /// It is below all other values.
    NegativeInfinity,
    /// It is above all finite values.
    Infinity,
    /// It equals itself, and is above all other values.
    NaN,
}

impl NonFinite {
    pub(crate) const ALL: [Self; 3] = [Self::NegativeInfinity, Self::Infinity, Self::NaN];

    /// Returns `None` for a finite float.
    pub(crate) fn of(number: f64) -> Option<Self> {
        match number {
            f64::NEG_INFINITY => Some(Self::NegativeInfinity),
            f64::INFINITY => Some(Self::Infinity),
            _ => number.is_nan().then_some(Self::NaN),
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        match &*text.to_ascii_lowercase() {
            "-inf" | "-infinity" => Some(Self::NegativeInfinity),
            "inf" | "infinity" | "+inf" | "+infinity" => Some(Self::Infinity),
            "nan" => Some(Self::NaN),
            _ => None,
        }
    }

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::NegativeInfinity => "-Infinity",
            Self::Infinity => "Infinity",
            Self::NaN => "NaN",
        }
    }
}

/// Any value of `numeric`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numeric<'a> {
    /// A number with its scale.
    Finite(&'a Decimal),
    /// NaN or an infinity.
    NonFinite(NonFinite),
}

impl<'a> Numeric<'a> {
    pub(crate) fn finite(self) -> Option<Cow<'a, BigDecimal>> {
        if let Self::Finite(number) = self { Some(number.big()) } else { None }
    }

    /// Returns about its value, unless that is not finite.
    pub fn approximate(self) -> Option<f64> {
        self.finite()?.to_f64()
    }

    /// Returns a float that gives the same result in an operation with a value that is not finite.
    ///
    /// Such a result depends only on the sign, on the comparison with 0 and with 1, and on whether
    /// the number is an odd or an even integer. So -12 stands as -2, and 0.001 as 0.5.
    pub(crate) fn as_operand(self) -> f64 {
        let number = match self {
            Self::Finite(number) => number.big(),
            Self::NonFinite(NonFinite::NegativeInfinity) => return f64::NEG_INFINITY,
            Self::NonFinite(NonFinite::Infinity) => return f64::INFINITY,
            Self::NonFinite(NonFinite::NaN) => return f64::NAN,
        };
        let size = match number.abs().cmp(&BigDecimal::one()) {
            _ if number.is_zero() => 0.0,
            Ordering::Less => 0.5,
            Ordering::Equal => 1.0,
            Ordering::Greater if !number.is_integer() => 1.5,
            Ordering::Greater if number.half().is_integer() => 2.0,
            Ordering::Greater => 3.0,
        };
        if number.is_negative() { -size } else { size }
    }
}

impl Ord for Numeric<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Finite(left), Self::Finite(right)) => left.cmp(right),
            (Self::NonFinite(left), Self::NonFinite(right)) => left.cmp(right),
            (Self::NonFinite(NonFinite::NegativeInfinity), _) => Ordering::Less,
            (_, Self::NonFinite(NonFinite::NegativeInfinity)) => Ordering::Greater,
            (Self::NonFinite(_), _) => Ordering::Greater,
            (_, Self::NonFinite(_)) => Ordering::Less,
        }
    }
}

impl PartialOrd for Numeric<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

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

/// Returns the work of a product, a quotient or a conversion to text. It is quadratic in the words
/// of the number, and in those of the power of ten that its scale stands for.
pub(crate) fn work_of(number: &BigDecimal) -> usize {
    const OPERATION_UNITS: usize = 50;
    const DIGITS_OF_WORD: u64 = 19;
    let (digits, scale) = number.as_bigint_and_scale();
    let words = (digits.bits() / 64).max(scale.unsigned_abs() / DIGITS_OF_WORD) as usize;
    OPERATION_UNITS + words.saturating_mul(words)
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
    work::spend(work_of(&number))?;
    // Counting bits is much cheaper than counting digits.
    let (digits, _) = number.as_bigint_and_scale();
    if digits.bits() as i64 > MAX_DIGITS && magnitude(&number) > MAX_DIGITS {
        return Err(overflow());
    }
    Ok(number)
}

/// Returns `None` for a text that is no finite number.
pub(crate) fn parse(text: &str) -> Result<Option<BigDecimal>> {
    // Floats have the same syntax.
    if text.parse::<f64>().is_err() || !text.bytes().any(|byte| byte.is_ascii_digit()) {
        return Ok(None);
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
