//! Roots, powers and logarithms. A `numeric` result has the scale that PostgreSQL chooses: that of
//! its arguments, and at least enough for 16 significant digits.

use std::f64::consts::LOG10_E;

use bigdecimal::{BigDecimal, One, Signed, ToPrimitive, Zero};

use super::{
    call::Call,
    declaration::Function,
    floats::checked,
    numerics::{binary, unary},
};
use crate::{
    decimal::{
        self, FirstGroup, MAX_INEXACT_SCALE, MIN_SIGNIFICANT, Numeric, magnitude, round, scale,
    },
    error::{Result, unsupported},
    functions,
    types::Value,
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        230 dsqrt(x: Float8) -> Float8, operator(596, "|/") => float_root(x)?;
        1344 sqrt(x: Float8) -> Float8 => float_root(x)?;
        231 dcbrt(x: Float8) -> Float8, operator(597, "||/") => x.cbrt();
        1345 cbrt(x: Float8) -> Float8 => x.cbrt();
        1347 exp(x: Float8) -> Float8 => checked(call, x.exp(), x.is_infinite())?;
        1341 ln(x: Float8) -> Float8 => float_logarithm(x, f64::ln)?;
        1340 log(x: Float8) -> Float8 => float_logarithm(x, f64::log10)?;
        1194 log10(x: Float8) -> Float8 => float_logarithm(x, f64::log10)?;
        232 dpow(base: Float8, exponent: Float8) -> Float8, operator(965, "^")
            => float_power(call, base, exponent)?;
        1346 pow(base: Float8, exponent: Float8) -> Float8 => float_power(call, base, exponent)?;
        1368 power(base: Float8, exponent: Float8) -> Float8 => float_power(call, base, exponent)?;

        1730 sqrt(x: Numeric) -> Numeric => unary(x, |x| root(call, x), float_root)?;
        1732 exp(x: Numeric) -> Numeric
            => unary(x, |x| exp(x, |weight| result_scale(call, weight)), |x| Ok(x.exp()))?;
        1734 ln(x: Numeric) -> Numeric => unary(x, |x| natural_logarithm(call, x), float_ln)?;
        1741 log(x: Numeric) -> Numeric => unary(x, |x| logarithm(call, &10.into(), x), float_ln)?;
        1481 log10(x: Numeric) -> Numeric
            => unary(x, |x| logarithm(call, &10.into(), x), float_ln)?;
        1736 log(base: Numeric, x: Numeric) -> Numeric
            => binary(base, x, |base, x| logarithm(call, base, x), non_finite_logarithm)?;
        1739 numeric_power(base: Numeric, exponent: Numeric) -> Numeric, operator(1038, "^")
            => any_power(call, base, exponent)?;
        1738 pow(base: Numeric, exponent: Numeric) -> Numeric => any_power(call, base, exponent)?;
        2169 power(base: Numeric, exponent: Numeric) -> Numeric => any_power(call, base, exponent)?;
    }
};

/// Further digits of intermediate results.
const GUARD_DIGITS: i64 = 40;

/// The work of one term of a series and of one square root, as multiples of that of a product.
const OPERATIONS_OF_TERM: usize = 4;
const OPERATIONS_OF_ROOT: usize = 16;

/// The digits of a power that is computed exactly, at most.
const MAX_EXACT_DIGITS: u64 = 50_000;

/// `exp` overflows for a result with so many digits before the point, as in PostgreSQL.
const MAX_EXP_DIGITS: i64 = 2606;

fn check_root(is_negative: bool) -> Result<()> {
    if is_negative {
        fail!(InvalidPower, "cannot take square root of a negative number");
    }
    Ok(())
}

fn check_logarithm(is_undefined: bool) -> Result<()> {
    if is_undefined {
        fail!(InvalidLogarithm, "cannot take logarithm of zero or a negative number");
    }
    Ok(())
}

fn check_power(is_infinite: bool, is_complex: bool) -> Result<()> {
    if is_infinite {
        fail!(InvalidPower, "zero raised to a negative power is undefined");
    }
    if is_complex {
        fail!(
            InvalidPower,
            "a negative number raised to a non-integer power yields a complex result"
        );
    }
    Ok(())
}

fn float_root(x: f64) -> Result<f64> {
    check_root(x < 0.0)?;
    Ok(x.sqrt())
}

fn float_logarithm(x: f64, function: fn(f64) -> f64) -> Result<f64> {
    check_logarithm(x <= 0.0)?;
    Ok(function(x))
}

fn float_ln(x: f64) -> Result<f64> {
    float_logarithm(x, f64::ln)
}

/// The logarithm of infinity is positive for each finite base, as in PostgreSQL.
fn non_finite_logarithm(base: f64, x: f64) -> Result<f64> {
    if base.is_nan() || x.is_nan() {
        return Ok(f64::NAN);
    }
    Ok((float_ln(x)? / float_ln(base)?).abs())
}

fn any_power(call: &Call<'_>, base: Numeric<'_>, exponent: Numeric<'_>) -> Result<Value> {
    let of_floats = |base: f64, exponent: f64| {
        check_power(base == 0.0 && exponent < 0.0, base < 0.0 && exponent.floor() < exponent)?;
        Ok(base.powf(exponent))
    };
    binary(base, exponent, |base, exponent| power(call, base, exponent), of_floats)
}

fn float_power(call: &Call<'_>, base: f64, exponent: f64) -> Result<f64> {
    check_power(base == 0.0 && exponent < 0.0, base < 0.0 && exponent.floor() < exponent)?;
    let may_be_zero = base == 0.0 || base.is_infinite() || exponent.is_infinite();
    checked(call, base.powf(exponent), may_be_zero)
}

/// Returns the scale for a result of about ten to the power of `weight`.
fn result_scale(call: &Call<'_>, weight: i64) -> i64 {
    let scales = call.arguments.iter().map(|argument| scale(&argument.finite()));
    scales.fold(MIN_SIGNIFICANT - weight, i64::max).clamp(0, MAX_INEXACT_SCALE)
}

fn root(call: &Call<'_>, number: &BigDecimal) -> Result<BigDecimal> {
    check_root(number.is_negative())?;
    decimal::square_root(number, result_scale(call, 2 * FirstGroup::of(number).weight + 1))
}

/// Returns about the power of ten that the natural logarithm of a number has.
fn weight_of_ln(number: &BigDecimal) -> Result<i64> {
    check_logarithm(!number.is_positive())?;
    let distance = (number - BigDecimal::one()).abs();
    Ok(if distance.is_zero() {
        0
    } else if distance <= decimal::scaled(1, 1) {
        magnitude(&distance) - 1
    } else {
        approximate(&ln(number, 0)?).abs().log10() as i64
    })
}

fn approximate(number: &BigDecimal) -> f64 {
    number.to_f64().unwrap_or(f64::MAX)
}

fn divide(dividend: &BigDecimal, divisor: i64, to_scale: i64) -> BigDecimal {
    let (digits, _) = dividend.with_scale(to_scale).into_bigint_and_scale();
    BigDecimal::new(digits / divisor, to_scale)
}

/// Takes square roots until the number is near 1, and then sums the series of `ln(1 + x)`.
fn ln(number: &BigDecimal, to_scale: i64) -> Result<BigDecimal> {
    let (digits, one) = (to_scale + GUARD_DIGITS, BigDecimal::one());
    let (mut root, mut factor) = (number.with_scale(digits - magnitude(number)), 1_i64);
    while magnitude(&(&root - &one)) > -3 && root != one {
        work::spend(OPERATIONS_OF_ROOT * decimal::work_of(&root))?;
        let root_scale = digits - magnitude(&root) / 2;
        let (square, _) = root.with_scale(2 * root_scale).into_bigint_and_scale();
        root = BigDecimal::new(square.sqrt(), root_scale);
        factor *= 2;
    }
    let (x, mut power, mut sum) = (&one - root, one, BigDecimal::zero());
    for divisor in 1..=digits / 3 + 1 {
        work::spend(OPERATIONS_OF_TERM * decimal::work_of(&x))?;
        power = (power * &x).with_scale(digits);
        sum -= divide(&power, divisor, digits);
    }
    Ok(sum * BigDecimal::from(factor))
}

fn natural_logarithm(call: &Call<'_>, number: &BigDecimal) -> Result<BigDecimal> {
    let to_scale = result_scale(call, weight_of_ln(number)?);
    round(ln(number, to_scale)?, to_scale)
}

fn logarithm(call: &Call<'_>, base: &BigDecimal, number: &BigDecimal) -> Result<BigDecimal> {
    let base_weight = weight_of_ln(base)?;
    if base_weight < -MAX_INEXACT_SCALE {
        return Err(decimal::overflow());
    }
    let to_scale = result_scale(call, weight_of_ln(number)? - base_weight);
    let digits = to_scale + 2 * base_weight.abs();
    let quotient =
        decimal::truncated_quotient(&ln(number, digits)?, &ln(base, digits)?, to_scale + 1)?;
    round(quotient, to_scale)
}

/// Sums the series for a 2^16th of the exponent, and squares the sum 16 times. `scale_for` returns
/// the scale for a result of about ten to some power.
fn exp(exponent: &BigDecimal, scale_for: impl Fn(i64) -> i64) -> Result<BigDecimal> {
    let weight = (approximate(exponent) * LOG10_E) as i64;
    let to_scale = scale_for(weight.max(-2000));
    match weight {
        MAX_EXP_DIGITS.. => return Err(decimal::overflow()),
        ..-2000 => return round(0.into(), to_scale),
        _ => {}
    }
    let digits = to_scale + weight.max(0) + GUARD_DIGITS;
    let x = divide(exponent, 1 << 16, digits);
    let (mut term, mut sum) = (BigDecimal::one(), BigDecimal::one());
    for divisor in 1..digits {
        work::spend(OPERATIONS_OF_TERM * decimal::work_of(&x))?;
        term = divide(&(term * &x), divisor, digits);
        sum += &term;
    }
    for _ in 0..16 {
        sum = sum.square().with_scale(digits);
    }
    round(sum, to_scale)
}

fn power(call: &Call<'_>, base: &BigDecimal, exponent: &BigDecimal) -> Result<BigDecimal> {
    check_power(
        base.is_zero() && exponent.is_negative(),
        base.is_negative() && !exponent.is_integer(),
    )?;
    let count = exponent.to_i32().filter(|_| exponent.is_integer());
    let integer_scale = scale(base).clamp(MIN_SIGNIFICANT, MAX_INEXACT_SCALE);
    if let Some(count) = count
        && is_exact_power_cheap(base, count)
    {
        return integer_power(base, count, integer_scale);
    }
    if base.is_zero() {
        return round(0.into(), MIN_SIGNIFICANT);
    }
    if magnitude(exponent) > 20 {
        return unsupported("an exponent of this size");
    }
    if base.is_negative() {
        let size = power(call, &base.abs(), exponent)?;
        return Ok(if exponent.half().is_integer() { size } else { -size });
    }
    let product = |digits| ln(base, digits).map(|logarithm| logarithm * exponent);
    let weight = (approximate(&product(0)?) * LOG10_E).max(0.0) as i64;
    // With an integer as the exponent, PostgreSQL returns any result that fits the type.
    if count.is_some() && (MAX_EXP_DIGITS..decimal::MAX_DIGITS).contains(&weight) {
        return unsupported("a power of this size");
    }
    let scale_for =
        |weight| if count.is_some() { integer_scale } else { result_scale(call, weight) };
    exp(&product(result_scale(call, 0) + weight.min(3000))?, scale_for)
}

/// The power of an integer needs no rounding, so it may be as large as any number.
fn is_exact_power_cheap(base: &BigDecimal, count: i32) -> bool {
    let is_integer = scale(base) == 0 && count > 0;
    let most_digits = if is_integer { 2 * decimal::MAX_DIGITS as u64 } else { MAX_EXACT_DIGITS };
    base.digits() * u64::from(count.unsigned_abs()) < most_digits
}

fn integer_power(base: &BigDecimal, count: i32, to_scale: i64) -> Result<BigDecimal> {
    let (digits, base_scale) = base.as_bigint_and_scale();
    let exact =
        BigDecimal::new(digits.pow(count.unsigned_abs()), base_scale * i64::from(count).abs());
    if count >= 0 {
        return round(exact, to_scale);
    }
    round(decimal::truncated_quotient(&1.into(), &exact, to_scale + 1)?, to_scale)
}
