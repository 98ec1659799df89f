//! The exact arithmetic of `numeric`.

use bigdecimal::{
    BigDecimal,
    RoundingMode::{self, Ceiling, Down, Floor, HalfUp},
    Signed, ToPrimitive,
};

use super::{
    call::{Call, Values},
    declaration::Function,
    integers::series,
};
use crate::{decimal, error::Result, functions, types::Value};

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
    Immutable Unsupported {
        5048 gcd(a: Numeric, b: Numeric) -> Numeric => ();
        5049 lcm(a: Numeric, b: Numeric) -> Numeric => ();
    }
};

/// The scale to which `round` and `trunc` go at most, on either side of the point.
const MAX_ROUNDED_SCALE: i64 = 2000;

fn rounded(number: &BigDecimal, scale: i64, mode: RoundingMode) -> Result<BigDecimal> {
    let scale = scale.clamp(-MAX_ROUNDED_SCALE, MAX_ROUNDED_SCALE);
    decimal::round(number.with_scale_round(scale, mode), scale)
}

fn numeric_series(call: &Call<'_>, step: BigDecimal) -> Result<Values> {
    let sign = step.signum().to_i64().expect("a sign is small");
    series(call, sign, move |last| decimal::add(last.numeric(), &step).ok().map(Value::from))
}
