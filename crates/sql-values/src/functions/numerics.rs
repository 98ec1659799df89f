//! The exact arithmetic of `numeric`.

use bigdecimal::{
    BigDecimal,
    RoundingMode::{self, Ceiling, Down, Floor, HalfUp},
    Signed, ToPrimitive, Zero,
    num_bigint::BigInt,
};

use super::{
    call::{Call, Values},
    declaration::Function,
    integers::series,
};
use crate::{decimal, error::Result, functions, limits::check_work, types::Value};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1724 numeric_add(a: Numeric, b: Numeric) -> Numeric, operator(1758, "+")
            => decimal::add(a, b)?;
        1725 numeric_sub(a: Numeric, b: Numeric) -> Numeric, operator(1759, "-")
            => decimal::subtract(a, b)?;
        1726 numeric_mul(a: Numeric, b: Numeric) -> Numeric, operator(1760, "*")
            => decimal::multiply(a, b)?;
        1727 numeric_div(a: Numeric, b: Numeric) -> Numeric, operator(1761, "/")
            => decimal::divide(a, b)?;
        1729 numeric_mod(a: Numeric, b: Numeric) -> Numeric, operator(1762, "%")
            => decimal::remainder(a, b)?;
        1728 mod(a: Numeric, b: Numeric) -> Numeric => decimal::remainder(a, b)?;
        1973 div(a: Numeric, b: Numeric) -> Numeric
            => decimal::round(decimal::truncated_quotient(a, b, 0)?, 0)?;
        1915 numeric_uplus(x: Numeric) -> Numeric, operator(1921, "+") => x.clone();
        1771 numeric_uminus(x: Numeric) -> Numeric, operator(1751, "-") => -x;
        1704 numeric_abs(x: Numeric) -> Numeric, operator(1763, "@") => x.abs();
        1705 abs(x: Numeric) -> Numeric => x.abs();
        1706 sign(x: Numeric) -> Numeric => x.signum();
        3281 scale(x: Numeric) -> Int4 => decimal::scale(x);
        5042 min_scale(x: Numeric) -> Int4 => least_scale(x);
        5043 trim_scale(x: Numeric) -> Numeric => x.with_scale(least_scale(x));
        5048 gcd(a: Numeric, b: Numeric) -> Numeric => gcd(a, b)?;
        5049 lcm(a: Numeric, b: Numeric) -> Numeric => lcm(a, b)?;
        1376 factorial(n: Int8) -> Numeric => factorial(n)?;

        1708 round(x: Numeric) -> Numeric => rounded(x, 0, HalfUp)?;
        1707 round(x: Numeric, scale: Int4) -> Numeric => rounded(x, scale, HalfUp)?;
        1710 trunc(x: Numeric) -> Numeric => rounded(x, 0, Down)?;
        1709 trunc(x: Numeric, scale: Int4) -> Numeric => rounded(x, scale, Down)?;
        1712 floor(x: Numeric) -> Numeric => rounded(x, 0, Floor)?;
        1711 ceil(x: Numeric) -> Numeric => rounded(x, 0, Ceiling)?;
        2167 ceiling(x: Numeric) -> Numeric => rounded(x, 0, Ceiling)?;
    }
    Immutable Set {
        3260 generate_series(start: Numeric, stop: Numeric) -> Numeric
            => numeric_series(call, 1.into())?;
        3259 generate_series(start: Numeric, stop: Numeric, step: Numeric) -> Numeric
            => numeric_series(call, step.clone())?;
    }
};

/// The factorial of the next number has more than [`decimal::MAX_DIGITS`] digits.
const MAX_FACTORIAL: i64 = 32_177;

fn rounded(number: &BigDecimal, scale: i64, mode: RoundingMode) -> Result<BigDecimal> {
    // At the least of these scales, each number rounds to zero.
    let scale = scale.clamp(-decimal::MAX_DIGITS - 1, decimal::MAX_SCALE);
    decimal::round(number.with_scale_round(scale, mode), scale)
}

/// Returns the scale without the zeros at the end.
fn least_scale(number: &BigDecimal) -> i64 {
    decimal::scale(&number.normalized()).max(0)
}

/// Runs Euclid's algorithm on the digits of both numbers at their common scale.
fn gcd(a: &BigDecimal, b: &BigDecimal) -> Result<BigDecimal> {
    let scale = decimal::scale(a).max(decimal::scale(b));
    let [mut a, mut b] =
        [a, b].map(|number| number.abs().with_scale(scale).into_bigint_and_scale().0);
    // Each step removes about one bit, and reads all words.
    check_work(a.bits() as usize, b.bits() as usize / 32)?;
    while !b.is_zero() {
        let remainder = a % &b;
        (a, b) = (b, remainder);
    }
    Ok(BigDecimal::new(a, scale))
}

fn lcm(a: &BigDecimal, b: &BigDecimal) -> Result<BigDecimal> {
    let divisor = gcd(a, b)?;
    if divisor.is_zero() {
        return Ok(divisor);
    }
    let multiple = decimal::truncated_quotient(a, &divisor, 0)? * b;
    decimal::round(multiple.abs(), decimal::scale(&divisor))
}

fn factorial(n: i64) -> Result<BigDecimal> {
    match n {
        ..0 => fail!(OutOfRange, "factorial of a negative number is undefined"),
        0..=MAX_FACTORIAL => Ok((1..=n).product::<BigInt>().into()),
        _ => Err(decimal::overflow()),
    }
}

fn numeric_series(call: &Call<'_>, step: BigDecimal) -> Result<Values> {
    let sign = step.signum().to_i64().expect("a sign is small");
    series(call, sign, move |last| decimal::add(last.numeric(), &step).ok().map(Value::from))
}
