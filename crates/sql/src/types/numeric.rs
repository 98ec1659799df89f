//! The ranges of numbers, and the scales that PostgreSQL gives to results of type `numeric`.

use std::rc::Rc;

use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive, Zero, num_bigint::BigInt};

use super::{Type, Value};
use crate::error::{Error, Result, unsupported};

/// The digits before and after the point, at most.
pub(crate) const MAX_DIGITS: i64 = 131_072;
pub(crate) const MAX_SCALE: i64 = 16_383;

/// The significant digits of an inexact result, at least.
pub(crate) const MIN_SIGNIFICANT: i64 = 16;

/// Checks that a number fits an integer type. `None` stands for an overflow.
pub(crate) fn integer(number: Option<i64>, ty: Type) -> Result<Value> {
    let fits = |number: &i64| match ty {
        Type::Int2 => i16::try_from(*number).is_ok(),
        Type::Int4 => i32::try_from(*number).is_ok(),
        Type::Oid => u32::try_from(*number).is_ok(),
        _ => true,
    };
    number.filter(fits).map(Value::Int).ok_or_else(|| error!(OutOfRange, "{ty} out of range"))
}

/// Rounds a result to a float type. Infinity and zero are errors, unless the operands explain them.
pub(crate) fn float(
    number: f64,
    ty: Type,
    may_be_infinite: bool,
    may_be_zero: bool,
) -> Result<Value> {
    let number = if ty == Type::Float4 { f64::from(number as f32) } else { number };
    if number.is_infinite() && !may_be_infinite {
        fail!(OutOfRange, "value out of range: overflow");
    }
    if number == 0.0 && !may_be_zero {
        fail!(OutOfRange, "value out of range: underflow");
    }
    Ok(Value::Float(number))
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

/// Rounds half away from zero.
pub(crate) fn round(mut number: BigDecimal, to_scale: i64) -> Result<Value> {
    let to_scale = to_scale.clamp(-MAX_DIGITS, MAX_SCALE);
    if scale(&number) != to_scale.max(0) || to_scale < 0 {
        number =
            number.with_scale_round(to_scale, RoundingMode::HalfUp).with_scale(to_scale.max(0));
    }
    // Counting bits is much cheaper than counting digits.
    if number.as_bigint_and_scale().0.bits() as i64 > MAX_DIGITS && magnitude(&number) > MAX_DIGITS
    {
        return Err(overflow());
    }
    Ok(Value::Numeric(Rc::new(number)))
}

/// Returns `digits` divided by ten to the power of `scale`.
pub(crate) fn scaled(digits: impl Into<BigInt>, scale: u16) -> Value {
    Value::Numeric(Rc::new(BigDecimal::new(digits.into(), scale.into())))
}

pub(crate) fn parse(text: &str) -> Option<Result<Value>> {
    if !text.bytes().any(|byte| byte.is_ascii_digit()) {
        return text.parse::<f64>().ok().map(|_| unsupported("NaN or infinity of type numeric"));
    }
    // Floats have the same syntax.
    text.parse::<f64>().ok()?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = fraction.len() as i64 - i64::from(exponent.parse().unwrap_or(i32::MAX));
    if !(-MAX_DIGITS..=MAX_SCALE).contains(&scale) || mantissa.len() as i64 > 2 * MAX_DIGITS {
        return Some(Err(overflow()));
    }
    Some(round(BigDecimal::new([whole, fraction].concat().parse().ok()?, scale), scale.max(0)))
}

/// Returns the position and the value of the first digit in base 10,000.
pub(crate) fn first_group(number: &BigDecimal) -> (i64, i64) {
    if number.is_zero() {
        return (0, 0);
    }
    let weight = (magnitude(number) - 1).div_euclid(4);
    let (group, _) = number.abs().with_scale(-4 * weight).into_bigint_and_scale();
    (weight, group.to_i64().expect("it has four digits"))
}

pub(crate) fn quotient_scale(dividend: &BigDecimal, divisor: &BigDecimal) -> i64 {
    let ((weight, group), (other_weight, other_group)) =
        (first_group(dividend), first_group(divisor));
    let weight = weight - other_weight - i64::from(group <= other_group);
    (MIN_SIGNIFICANT - 4 * weight).max(scale(dividend)).max(scale(divisor)).clamp(0, 1000)
}

pub(crate) fn truncated_quotient(
    dividend: &BigDecimal,
    divisor: &BigDecimal,
    to_scale: i64,
) -> Result<BigDecimal> {
    if divisor.is_zero() {
        return Err(division_by_zero());
    }
    let (digits, _) = dividend.with_scale(to_scale + scale(divisor)).into_bigint_and_scale();
    Ok(BigDecimal::new(digits / &*divisor.as_bigint_and_scale().0, to_scale))
}

pub(crate) fn divide(dividend: &BigDecimal, divisor: &BigDecimal) -> Result<Value> {
    let scale = quotient_scale(dividend, divisor);
    round(truncated_quotient(dividend, divisor, scale + 1)?, scale)
}

/// The number must not be negative.
pub(crate) fn square_root(number: &BigDecimal, to_scale: i64) -> Result<Value> {
    let (digits, _) = number.with_scale(2 * (to_scale + 1)).into_bigint_and_scale();
    round(BigDecimal::new(digits.sqrt(), to_scale + 1), to_scale)
}
