//! The exact arithmetic of `numeric`. NaN and the infinities follow the rules of floats.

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
use crate::{
    decimal::{self, Decimal, NonFinite, Numeric},
    error::Result,
    functions,
    limits::check_work,
    types::Value,
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1724 numeric_add(a: Numeric, b: Numeric) -> Numeric, operator(1758, "+")
            => arithmetic(a, b, Decimal::plus, |a, b| Ok(a + b))?;
        1725 numeric_sub(a: Numeric, b: Numeric) -> Numeric, operator(1759, "-")
            => arithmetic(a, b, Decimal::minus, |a, b| Ok(a - b))?;
        1726 numeric_mul(a: Numeric, b: Numeric) -> Numeric, operator(1760, "*")
            => arithmetic(a, b, Decimal::times, |a, b| Ok(a * b))?;
        1727 numeric_div(a: Numeric, b: Numeric) -> Numeric, operator(1761, "/")
            => binary(a, b, decimal::divide, float_quotient)?;
        1729 numeric_mod(a: Numeric, b: Numeric) -> Numeric, operator(1762, "%")
            => remainder(a, b)?;
        1728 mod(a: Numeric, b: Numeric) -> Numeric => remainder(a, b)?;
        1973 div(a: Numeric, b: Numeric) -> Numeric
            => binary(a, b, whole_quotient, float_quotient)?;
        1915 numeric_uplus(x: Numeric) -> Numeric, operator(1921, "+") => x;
        1771 numeric_uminus(x: Numeric) -> Numeric, operator(1751, "-")
            => unary(x, |x| Ok(-x), |x| Ok(-x))?;
        1704 numeric_abs(x: Numeric) -> Numeric, operator(1763, "@")
            => unary(x, |x| Ok(x.abs()), |x| Ok(x.abs()))?;
        1705 abs(x: Numeric) -> Numeric => unary(x, |x| Ok(x.abs()), |x| Ok(x.abs()))?;
        1706 sign(x: Numeric) -> Numeric => unary(x, |x| Ok(x.signum()), |x| Ok(x.signum()))?;
        3281 scale(x: Numeric) -> Int4 => x.finite().as_deref().map(decimal::scale);
        5042 min_scale(x: Numeric) -> Int4 => x.finite().as_deref().map(least_scale);
        5043 trim_scale(x: Numeric) -> Numeric
            => unary(x, |x| Ok(x.with_scale(least_scale(x))), Ok)?;
        5048 gcd(a: Numeric, b: Numeric) -> Numeric => binary(a, b, gcd, |_, _| Ok(f64::NAN))?;
        5049 lcm(a: Numeric, b: Numeric) -> Numeric => binary(a, b, lcm, |_, _| Ok(f64::NAN))?;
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
            => numeric_series(call)?;
        3259 generate_series(start: Numeric, stop: Numeric, step: Numeric) -> Numeric
            => numeric_series(call)?;
    }
};

/// Applies `exact` to a finite number, and `of_float` to any other.
#[inline]
pub(super) fn unary(
    x: Numeric<'_>,
    exact: impl FnOnce(&BigDecimal) -> Result<BigDecimal>,
    of_float: fn(f64) -> Result<f64>,
) -> Result<Value> {
    match x {
        Numeric::Finite(x) => {
            let x = x.big();
            work::spend(decimal::work_of(&x))?;
            exact(&x).map(Value::from)
        }
        Numeric::NonFinite(_) => of_float(x.as_operand()).map(from_float_result),
    }
}

/// Applies `exact` to finite numbers, and else `of_floats` to [floats](Numeric::as_operand).
#[inline]
fn arithmetic(
    a: Numeric<'_>,
    b: Numeric<'_>,
    exact: impl FnOnce(&Decimal, &Decimal) -> Result<Decimal>,
    of_floats: fn(f64, f64) -> Result<f64>,
) -> Result<Value> {
    match (a, b) {
        (Numeric::Finite(a), Numeric::Finite(b)) => exact(a, b).map(Value::from),
        _ => of_floats(a.as_operand(), b.as_operand()).map(from_float_result),
    }
}

/// Like [`arithmetic`], for an operation that needs big digits.
pub(super) fn binary(
    a: Numeric<'_>,
    b: Numeric<'_>,
    exact: impl FnOnce(&BigDecimal, &BigDecimal) -> Result<BigDecimal>,
    of_floats: fn(f64, f64) -> Result<f64>,
) -> Result<Value> {
    let with_big_digits = |a: &Decimal, b: &Decimal| {
        let (a, b) = (a.big(), b.big());
        work::spend(decimal::work_of(&a).max(decimal::work_of(&b)))?;
        exact(&a, &b).map(Decimal::from)
    };
    arithmetic(a, b, with_big_digits, of_floats)
}

/// An operand that is not finite leaves only -1, 0 and 1 as finite results.
fn from_float_result(result: f64) -> Value {
    NonFinite::of(result).map_or_else(|| BigDecimal::from(result as i64).into(), Value::from)
}

fn float_quotient(dividend: f64, divisor: f64) -> Result<f64> {
    if divisor == 0.0 && !dividend.is_nan() {
        return Err(decimal::division_by_zero());
    }
    Ok(dividend / divisor)
}

fn whole_quotient(dividend: &BigDecimal, divisor: &BigDecimal) -> Result<BigDecimal> {
    decimal::round(decimal::truncated_quotient(dividend, divisor, 0)?, 0)
}

fn remainder(dividend: Numeric<'_>, divisor: Numeric<'_>) -> Result<Value> {
    if let (Numeric::Finite(_), Numeric::NonFinite(infinite)) = (dividend, divisor)
        && infinite != NonFinite::NaN
    {
        return Ok(dividend.into());
    }
    binary(dividend, divisor, decimal::remainder, |a, b| float_quotient(a, b).map(|_| f64::NAN))
}

/// The factorial of the next number has more than [`decimal::MAX_DIGITS`] digits.
const MAX_FACTORIAL: i64 = 32_177;

fn rounded(number: Numeric<'_>, scale: i64, mode: RoundingMode) -> Result<Value> {
    // At the least of these scales, each number rounds to zero.
    let scale = scale.clamp(-decimal::MAX_DIGITS - 1, decimal::MAX_SCALE);
    unary(number, |number| decimal::round(number.with_scale_round(scale, mode), scale), Ok)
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
        spend_pass(&a)?;
        let remainder = a % &b;
        (a, b) = (b, remainder);
    }
    Ok(BigDecimal::new(a, scale))
}

/// Spends the work of an operation that reads each word of a number a few times.
fn spend_pass(digits: &BigInt) -> Result<()> {
    const OPERATION_UNITS: usize = 50;
    const BITS_OF_UNIT: u64 = 16;
    work::spend(OPERATION_UNITS + (digits.bits() / BITS_OF_UNIT) as usize)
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
        0..=MAX_FACTORIAL => {
            let mut product = BigInt::from(1);
            for factor in 2..=n {
                spend_pass(&product)?;
                product *= factor;
            }
            Ok(product.into())
        }
        _ => Err(decimal::overflow()),
    }
}

fn numeric_series(call: &Call<'_>) -> Result<Values> {
    if call.arguments.iter().any(|argument| argument.numeric().finite().is_none()) {
        fail!(InvalidParameter, "the bounds and the step of a series must be finite");
    }
    let step = call.arguments.get(2).map_or_else(|| 1.into(), |step| step.finite().into_owned());
    let sign = step.signum().to_i64().expect("a sign is small");
    series(call, sign, move |last| decimal::add(&last.finite(), &step).ok().map(Value::from))
}
