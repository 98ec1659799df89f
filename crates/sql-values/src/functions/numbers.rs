//! Comparisons and arithmetic.

use std::{f64::consts::PI, iter::successors};

use bigdecimal::{BigDecimal, RoundingMode, Signed};

use super::table::{Body, Call, Table, Values};
use crate::{
    error::Result,
    types::{
        Type, Value,
        numeric::{self, division_by_zero, integer, round, scale},
    },
};

const COMPARABLE: &str = "O O > bool, bool bool > bool, bytea bytea > bool, uuid uuid > bool, \
    name name > bool, jsonb jsonb > bool, \
    char char > bool, float4 float8 > bool, float8 float4 > bool, int2vector int2vector > bool";

const FLOATS: &str = "F F > F, float4 float8 > float8, float8 float4 > float8";

pub(super) fn add(t: &mut Table) {
    t.add("=", COMPARABLE, |c| Ok((c[0] == c[1]).into()));
    t.add("<>", COMPARABLE, |c| Ok((c[0] != c[1]).into()));
    t.add("<", COMPARABLE, |c| Ok((c[0] < c[1]).into()));
    t.add("<=", COMPARABLE, |c| Ok((c[0] <= c[1]).into()));
    t.add(">", COMPARABLE, |c| Ok((c[0] > c[1]).into()));
    t.add(">=", COMPARABLE, |c| Ok((c[0] >= c[1]).into()));
    t.add("+", "N > N", |c| Ok(c[0].clone()));
    add_integers(t);
    add_floats(t);
    add_numerics(t);
}

fn divisor(c: &Call<'_>) -> Result<i64> {
    if c[1].int() == 0 { Err(division_by_zero()) } else { Ok(c[1].int()) }
}

fn shift(c: &Call<'_>) -> i64 {
    c[1].int() & if c.result == Type::Int8 { 63 } else { 31 }
}

fn gcd(c: &Call<'_>) -> i128 {
    let (mut a, mut b) = (i128::from(c[0].int()), i128::from(c[1].int()));
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a.abs()
}

fn add_integers(t: &mut Table) {
    t.add("+", "I I > I", |c| integer(c[0].int().checked_add(c[1].int()), c.result));
    t.add("-", "I I > I", |c| integer(c[0].int().checked_sub(c[1].int()), c.result));
    t.add("*", "I I > I", |c| integer(c[0].int().checked_mul(c[1].int()), c.result));
    t.add("/", "I I > I", |c| integer(c[0].int().checked_div(divisor(c)?), c.result));
    t.add("% mod", "I I > I", |c| Ok(c[0].int().wrapping_rem(divisor(c)?).into()));
    t.add("-", "I > I", |c| integer(c[0].int().checked_neg(), c.result));
    t.add("@ abs", "I > I", |c| integer(c[0].int().checked_abs(), c.result));
    t.add("&", "I I > I", |c| Ok((c[0].int() & c[1].int()).into()));
    t.add("|", "I I > I", |c| Ok((c[0].int() | c[1].int()).into()));
    t.add("#", "I I > I", |c| Ok((c[0].int() ^ c[1].int()).into()));
    t.add("~", "I > I", |c| Ok((!c[0].int()).into()));
    t.add(">>", "I int4 > I", |c| Ok((c[0].int() >> shift(c)).into()));
    t.add("<<", "I int4 > I", |c| {
        let unused_bits = 64 - 8 * c.result.bytes();
        Ok((c[0].int() << shift(c) << unused_bits >> unused_bits).into())
    });
    let pairs = "int4 int4 > int4, int8 int8 > int8";
    t.add("gcd", pairs, |c| integer(gcd(c).try_into().ok(), c.result));
    t.add("lcm", pairs, |c| {
        let product = i128::from(c[0].int()) * i128::from(c[1].int());
        integer((product.abs() / gcd(c).max(1)).try_into().ok(), c.result)
    });
    t.add_body(
        "generate_series",
        "int4 int4 int4? > int4, int8 int8 int8? > int8",
        Body::Set(|c| {
            let step = c.int_or(2, 1);
            series(c, step.signum(), move |it| it.int().checked_add(step).map(Value::Int))
        }),
    );
}

/// Returns the values from the first argument to the second. `sign` is that of the step.
pub(super) fn series(
    c: &Call<'_>,
    sign: i64,
    next: impl FnMut(&Value) -> Option<Value> + 'static,
) -> Result<Values> {
    if sign == 0 {
        fail!(InvalidParameter, "step size cannot equal zero");
    }
    let last = c[1].clone();
    Ok(Box::new(
        successors(Some(c[0].clone()), next).take_while(move |it| it.cmp(&last) as i64 != sign),
    ))
}

/// Checks the range of a result.
pub(super) fn float(c: &Call<'_>, number: f64, may_be_zero: bool) -> Result<Value> {
    numeric::float(
        number,
        c.result,
        c.arguments.iter().any(|it| it.float().is_infinite()),
        may_be_zero,
    )
}

/// Applies a function that returns NaN outside its domain.
fn within_domain(c: &Call<'_>, function: fn(f64) -> f64) -> Result<Value> {
    match function(c[0].float()) {
        result if result.is_nan() && !c[0].float().is_nan() => {
            fail!(OutOfRange, "input is out of range")
        }
        result => Ok(result.into()),
    }
}

fn add_floats(t: &mut Table) {
    t.add("+", FLOATS, |c| float(c, c[0].float() + c[1].float(), true));
    t.add("-", FLOATS, |c| float(c, c[0].float() - c[1].float(), true));
    t.add("*", FLOATS, |c| {
        float(c, c[0].float() * c[1].float(), c[0].float() == 0.0 || c[1].float() == 0.0)
    });
    t.add("/", FLOATS, |c| match (c[0].float(), c[1].float()) {
        (a, 0.0) if !a.is_nan() => Err(division_by_zero()),
        (a, b) => float(c, a / b, a == 0.0 || b.is_infinite()),
    });
    t.add("-", "F > F", |c| Ok((-c[0].float()).into()));
    t.add("@ abs", "F > F", |c| Ok(c[0].float().abs().into()));
    let unary = "float8 > float8";
    t.add("round", unary, |c| Ok(c[0].float().round_ties_even().into()));
    t.add("trunc", unary, |c| Ok(c[0].float().trunc().into()));
    t.add("floor", unary, |c| Ok(c[0].float().floor().into()));
    t.add("ceil ceiling", unary, |c| Ok(c[0].float().ceil().into()));
    t.add("sign", unary, |c| {
        Ok(f64::from(c[0].float().partial_cmp(&0.0).map_or(0, |it| it as i8)).into())
    });
    t.add("degrees", unary, |c| float(c, c[0].float() / (PI / 180.0), true));
    t.add("radians", unary, |c| float(c, c[0].float() * (PI / 180.0), true));
    t.add("sin", unary, |c| within_domain(c, f64::sin));
    t.add("cos", unary, |c| within_domain(c, f64::cos));
    t.add("tan", unary, |c| within_domain(c, f64::tan));
    t.add("asin", unary, |c| within_domain(c, f64::asin));
    t.add("acos", unary, |c| within_domain(c, f64::acos));
    t.add("atan", unary, |c| within_domain(c, f64::atan));
    t.add("atan2", "float8 float8 > float8", |c| Ok(c[0].float().atan2(c[1].float()).into()));
    t.add("pi", "> float8", |_| Ok(PI.into()));
}

fn greater_scale(c: &Call<'_>) -> i64 {
    scale(c[0].numeric()).max(scale(c[1].numeric()))
}

fn rounded(c: &Call<'_>, mode: RoundingMode) -> Result<Value> {
    let digits = c.int_or(1, 0).clamp(-2000, 2000);
    round(c[0].numeric().with_scale_round(digits, mode), digits)
}

fn quotient(c: &Call<'_>) -> Result<BigDecimal> {
    numeric::truncated_quotient(c[0].numeric(), c[1].numeric(), 0)
}

fn add_numerics(t: &mut Table) {
    let (unary, binary) = ("numeric > numeric", "numeric numeric > numeric");
    t.add("+", binary, |c| round(c[0].numeric() + c[1].numeric(), greater_scale(c)));
    t.add("-", binary, |c| round(c[0].numeric() - c[1].numeric(), greater_scale(c)));
    t.add("*", binary, |c| {
        round(c[0].numeric() * c[1].numeric(), scale(c[0].numeric()) + scale(c[1].numeric()))
    });
    t.add("/", binary, |c| numeric::divide(c[0].numeric(), c[1].numeric()));
    t.add("div", binary, |c| round(quotient(c)?, 0));
    t.add("% mod", binary, |c| {
        round(c[0].numeric() - quotient(c)? * c[1].numeric(), greater_scale(c))
    });
    t.add("-", unary, |c| round(-c[0].numeric(), scale(c[0].numeric())));
    t.add("@ abs", unary, |c| round(c[0].numeric().abs(), scale(c[0].numeric())));
    t.add("sign", unary, |c| round(c[0].numeric().signum(), 0));
    t.add("round", "numeric int4? > numeric", |c| rounded(c, RoundingMode::HalfUp));
    t.add("trunc", "numeric int4? > numeric", |c| rounded(c, RoundingMode::Down));
    t.add("floor", unary, |c| rounded(c, RoundingMode::Floor));
    t.add("ceil ceiling", unary, |c| rounded(c, RoundingMode::Ceiling));
    t.add("scale", "numeric > int4", |c| Ok(scale(c[0].numeric()).into()));
    t.add_body(
        "generate_series",
        "numeric numeric numeric? > numeric",
        Body::Set(|c| {
            let step = c.arguments.get(2).map_or_else(|| 1.into(), |it| it.numeric().clone());
            series(c, step.sign() as i64 - 1, move |it| {
                round(it.numeric() + &step, scale(it.numeric()).max(scale(&step))).ok()
            })
        }),
    );
}
