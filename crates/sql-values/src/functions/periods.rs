//! The function behind `OVERLAPS`. A period is given by its two ends, or by one end and a length.

use super::{
    call::Call,
    declaration::Function,
    times::{around_clock, plus, zone_of},
};
use crate::{
    error::Result,
    functions,
    types::{Type, Value},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable CalledOnNull {
        1271 overlaps(a: Timetz, a_end: Timetz, b: Timetz, b_end: Timetz) -> Bool
            => overlaps(call)?;
        1308 overlaps(a: Time, a_end: Time, b: Time, b_end: Time) -> Bool => overlaps(call)?;
        2041 overlaps(a: Timestamp, a_end: Timestamp, b: Timestamp, b_end: Timestamp) -> Bool
            => overlaps(call)?;
        1304 overlaps(a: Timestamptz, a_end: Timestamptz, b: Timestamptz, b_end: Timestamptz)
            -> Bool
            => overlaps(call)?;
        1311 overlaps(a: Time, a_span: Interval, b: Time, b_end: Time) -> Bool => overlaps(call)?;
        2044 overlaps(a: Timestamp, a_span: Interval, b: Timestamp, b_end: Timestamp) -> Bool
            => overlaps(call)?;
        1310 overlaps(a: Time, a_end: Time, b: Time, b_span: Interval) -> Bool => overlaps(call)?;
        2043 overlaps(a: Timestamp, a_end: Timestamp, b: Timestamp, b_span: Interval) -> Bool
            => overlaps(call)?;
        1309 overlaps(a: Time, a_span: Interval, b: Time, b_span: Interval) -> Bool
            => overlaps(call)?;
        2042 overlaps(a: Timestamp, a_span: Interval, b: Timestamp, b_span: Interval) -> Bool
            => overlaps(call)?;
    }
    Stable CalledOnNull {
        1307 overlaps(a: Timestamptz, a_span: Interval, b: Timestamptz, b_end: Timestamptz) -> Bool
            => overlaps(call)?;
        1306 overlaps(a: Timestamptz, a_end: Timestamptz, b: Timestamptz, b_span: Interval) -> Bool
            => overlaps(call)?;
        1305 overlaps(a: Timestamptz, a_span: Interval, b: Timestamptz, b_span: Interval) -> Bool
            => overlaps(call)?;
    }
};

/// It includes its start, and excludes its end unless both are equal.
struct Period {
    start: i64,
    /// `None` if one of the two arguments is NULL.
    end: Option<i64>,
}

/// Returns the period in two arguments from a position on, or `None` if both are NULL.
fn period(call: &Call<'_>, position: usize) -> Result<Option<Period>> {
    let first = call.arguments[position].non_null().map(Value::int);
    let second = match (first, &call.arguments[position + 1]) {
        (Some(time_us), Value::Interval(span)) if call.types[position] == Type::Time => {
            Some(around_clock(time_us, *span, 1))
        }
        (Some(time_us), Value::Interval(span)) => {
            Some(plus(time_us, *span, zone_of(call, position))?)
        }
        (_, Value::Int(time_us)) => Some(*time_us),
        _ => None,
    };
    Ok(match (first, second) {
        (Some(first), Some(second)) => {
            Some(Period { start: first.min(second), end: Some(first.max(second)) })
        }
        _ => first.or(second).map(|start| Period { start, end: None }),
    })
}

fn overlaps(call: &Call<'_>) -> Result<Option<bool>> {
    let (Some(a), Some(b)) = (period(call, 0)?, period(call, 2)?) else { return Ok(None) };
    let (early, late) = if a.start <= b.start { (a, b) } else { (b, a) };
    let is_same_start = early.start == late.start;
    Ok(match (early.end, late.end) {
        (Some(end), _) if !is_same_start && late.start < end => Some(true),
        (Some(_), Some(_)) => Some(is_same_start),
        _ => None,
    })
}
