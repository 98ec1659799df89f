//! Roots, powers and logarithms. A `numeric` result has the scale that PostgreSQL chooses.

use std::f64::consts::LOG10_E;

use bigdecimal::{BigDecimal, One, Signed, ToPrimitive, Zero};

use super::{
    numbers::float,
    table::{Call, Table},
};
use crate::{
    error::Result,
    types::{
        Value,
        numeric::{self, MIN_SIGNIFICANT, magnitude, round, scale},
    },
};

/// Further digits of intermediate results.
const GUARD_DIGITS: i64 = 40;

pub(super) fn add(t: &mut Table) {
    let unary = "float8 > float8";
    t.add("|/ sqrt", unary, |c| {
        check_root(c[0].float() < 0.0).map(|()| c[0].float().sqrt().into())
    });
    t.add("exp", unary, |c| float(c, c[0].float().exp(), c[0].float().is_infinite()));
    t.add("ln", unary, |c| check_logarithm(c[0].float() <= 0.0).map(|()| c[0].float().ln().into()));
    t.add("log log10", unary, |c| {
        check_logarithm(c[0].float() <= 0.0).map(|()| c[0].float().log10().into())
    });
    t.add("^ pow power", "float8 float8 > float8", |c| {
        let (base, exponent) = (c[0].float(), c[1].float());
        check_power(base == 0.0 && exponent < 0.0, base < 0.0 && exponent.floor() < exponent)?;
        float(c, base.powf(exponent), base == 0.0 || base.is_infinite() || exponent.is_infinite())
    });
    let unary = "numeric > numeric";
    t.add("sqrt", unary, |c| {
        check_root(c[0].numeric().is_negative())?;
        numeric::square_root(
            c[0].numeric(),
            result_scale(c, 2 * numeric::first_group(c[0].numeric()).0 + 1),
        )
    });
    t.add("exp", unary, |c| exp(c[0].numeric(), |weight| result_scale(c, weight)));
    t.add("ln", unary, |c| {
        let to_scale = result_scale(c, weight_of_ln(c[0].numeric())?);
        round(ln(c[0].numeric(), to_scale), to_scale)
    });
    t.add("log log10", unary, |c| log(c, &10.into(), c[0].numeric()));
    t.add("log", "numeric numeric > numeric", |c| log(c, c[0].numeric(), c[1].numeric()));
    t.add("^ pow power", "numeric numeric > numeric", power);
}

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

/// Returns the scale for a result of about ten to the power of `weight`.
fn result_scale(c: &Call<'_>, weight: i64) -> i64 {
    c.arguments
        .iter()
        .map(|it| scale(it.numeric()))
        .fold(MIN_SIGNIFICANT - weight, i64::max)
        .clamp(0, 1000)
}

fn weight_of_ln(number: &BigDecimal) -> Result<i64> {
    check_logarithm(!number.is_positive())?;
    let distance = (number - BigDecimal::one()).abs();
    Ok(if distance.is_zero() {
        0
    } else if distance <= BigDecimal::new(1.into(), 1) {
        magnitude(&distance) - 1
    } else {
        approximate(&ln(number, 0)).abs().log10() as i64
    })
}

fn approximate(number: &BigDecimal) -> f64 {
    number.to_f64().unwrap_or(f64::MAX)
}

fn divide(dividend: &BigDecimal, divisor: i64, to_scale: i64) -> BigDecimal {
    BigDecimal::new(dividend.with_scale(to_scale).into_bigint_and_scale().0 / divisor, to_scale)
}

/// Takes square roots until the number is near 1, and then sums the series of `ln(1 + x)`.
fn ln(number: &BigDecimal, to_scale: i64) -> BigDecimal {
    let (digits, one) = (to_scale + GUARD_DIGITS, BigDecimal::one());
    let (mut root, mut factor) = (number.with_scale(digits - magnitude(number)), 1_i64);
    while magnitude(&(&root - &one)) > -3 && root != one {
        let root_scale = digits - magnitude(&root) / 2;
        root = BigDecimal::new(
            root.with_scale(2 * root_scale).into_bigint_and_scale().0.sqrt(),
            root_scale,
        );
        factor *= 2;
    }
    let (x, mut power, mut sum) = (&one - root, one, BigDecimal::zero());
    for divisor in 1..=digits / 3 + 1 {
        power = (power * &x).with_scale(digits);
        sum -= divide(&power, divisor, digits);
    }
    sum * BigDecimal::from(factor)
}

fn log(c: &Call<'_>, base: &BigDecimal, number: &BigDecimal) -> Result<Value> {
    let base_weight = weight_of_ln(base)?;
    if base_weight < -1000 {
        return Err(numeric::overflow());
    }
    let to_scale = result_scale(c, weight_of_ln(number)? - base_weight);
    let digits = to_scale + 2 * base_weight.abs();
    round(
        numeric::truncated_quotient(&ln(number, digits), &ln(base, digits), to_scale + 1)?,
        to_scale,
    )
}

/// Sums the series for a 2^16th of the exponent, and squares the sum 16 times.
fn exp(exponent: &BigDecimal, scale_for: impl Fn(i64) -> i64) -> Result<Value> {
    let weight = (approximate(exponent) * LOG10_E) as i64;
    let to_scale = scale_for(weight.max(-2000));
    match weight {
        2606.. => return Err(numeric::overflow()),
        ..-2000 => return round(0.into(), to_scale),
        _ => {}
    }
    let digits = to_scale + weight.max(0) + GUARD_DIGITS;
    let (x, mut term, mut sum) =
        (divide(exponent, 1 << 16, digits), BigDecimal::one(), BigDecimal::one());
    for divisor in 1..digits {
        term = divide(&(term * &x), divisor, digits);
        sum += &term;
    }
    round((0..16).fold(sum, |sum, _| sum.square().with_scale(digits)), to_scale)
}

fn power(c: &Call<'_>) -> Result<Value> {
    let (base, exponent) = (c[0].numeric(), c[1].numeric());
    check_power(
        base.is_zero() && exponent.is_negative(),
        base.is_negative() && !exponent.is_integer(),
    )?;
    let count = exponent.to_i32().filter(|_| exponent.is_integer());
    let integer_scale = scale(base).clamp(MIN_SIGNIFICANT, 1000);
    if let Some(count) = count.filter(|it| base.digits() * u64::from(it.unsigned_abs()) < 50_000) {
        let (digits, base_scale) = base.as_bigint_and_scale();
        let exact =
            BigDecimal::new(digits.pow(count.unsigned_abs()), base_scale * i64::from(count).abs());
        return round(
            if count < 0 {
                numeric::truncated_quotient(&1.into(), &exact, integer_scale + 1)?
            } else {
                exact
            },
            integer_scale,
        );
    }
    if base.is_zero() {
        return round(0.into(), MIN_SIGNIFICANT);
    }
    if base.is_negative() || magnitude(exponent) > 20 {
        fail!(NotSupported, "an exponent of this size is not supported");
    }
    let product = |digits| ln(base, digits) * exponent;
    let weight = (approximate(&product(0)) * LOG10_E).clamp(0.0, 3000.0) as i64;
    exp(&product(result_scale(c, 0) + weight), |weight| {
        count.map_or(result_scale(c, weight), |_| integer_scale)
    })
}
