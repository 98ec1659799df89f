//! `width_bucket`, which returns the number of a value's bucket in a histogram. The bucket 0 lies
//! before the first bound, and one more bucket lies behind the last.

use bigdecimal::ToPrimitive;

use super::{call::Call, declaration::Function};
use crate::{
    decimal::{self, Numeric},
    error::Result,
    functions,
    types::Value,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        320 width_bucket(x: Float8, first: Float8, last: Float8, count: Int4) -> Int4
            => call.integer(Some(float_bucket(x, first, last, count)?))?;
        2170 width_bucket(x: Numeric, first: Numeric, last: Numeric, count: Int4) -> Int4
            => call.integer(Some(numeric_bucket(x, first, last, count)?))?;
        3218 width_bucket(x: Compatible, thresholds: CompatibleArray) -> Int4, orders_values()
            => bucket_among(call, x, thresholds)?;
    }
};

/// Returns the bucket of a value outside the bounds. Those may be in descending order.
fn outer_bucket<T: PartialOrd + Copy>(x: T, first: T, last: T, count: i64) -> Result<Option<i64>> {
    if count <= 0 {
        fail!(InvalidBucket, "count must be greater than zero");
    }
    if first == last {
        fail!(InvalidBucket, "lower bound cannot equal upper bound");
    }
    let precedes = |a: T, b: T| if first < last { a < b } else { a > b };
    Ok(if precedes(x, first) {
        Some(0)
    } else if precedes(x, last) {
        None
    } else {
        Some(count + 1)
    })
}

fn check_finite(x: f64, first: f64, last: f64) -> Result<()> {
    if x.is_nan() || first.is_nan() || last.is_nan() {
        fail!(InvalidBucket, "operand, lower bound, and upper bound cannot be NaN");
    }
    if first.is_infinite() || last.is_infinite() {
        fail!(InvalidBucket, "lower and upper bounds must be finite");
    }
    Ok(())
}

fn float_bucket(x: f64, first: f64, last: f64, count: i64) -> Result<i64> {
    check_finite(x, first, last)?;
    if let Some(bucket) = outer_bucket(x, first, last, count)? {
        return Ok(bucket);
    }
    let bucket = count as f64 * (x - first) / (last - first) + 1.0;
    bucket.to_i64().ok_or_else(|| error!(OutOfRange, "integer out of range"))
}

fn numeric_bucket(
    x: Numeric<'_>,
    first: Numeric<'_>,
    last: Numeric<'_>,
    count: i64,
) -> Result<i64> {
    check_finite(x.as_operand(), first.as_operand(), last.as_operand())?;
    if let Some(bucket) = outer_bucket(x, first, last, count)? {
        return Ok(bucket);
    }
    let [x, first, last] = [x, first, last].map(|number| number.finite().expect("it is bounded"));
    let (offset, width) = (decimal::subtract(&x, &first)?, decimal::subtract(&last, &first)?);
    let before = decimal::divide(&decimal::multiply(&offset, &count.into())?, &width)?;
    Ok(before.with_scale(0).to_i64().expect("it is at most the count") + 1)
}

/// The thresholds should be sorted. For others, the result follows from the order of the probes.
fn bucket_among(call: &Call<'_>, x: &Value, thresholds: &[Value]) -> Result<usize> {
    if call.arguments[1].dimensions().len() > 1 {
        fail!(ArraySubscript, "thresholds must be one-dimensional array");
    }
    if thresholds.iter().any(Value::is_null) {
        fail!(NullNotAllowed, "thresholds array must not contain NULLs");
    }
    call.types[0].check_comparable()?;
    let (mut low, mut high) = (0, thresholds.len());
    while low < high {
        let middle = low.midpoint(high);
        if call.compare(x, &thresholds[middle])?.is_lt() {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(low)
}
