//! The aggregates with `WITHIN GROUP`.

use super::{
    call::Call,
    declaration::{Aggregate::Ordered, Function},
};
use crate::{error::Result, functions, types::Value};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Aggregate {
        3974 percentile_cont(fraction: Float8, value: Float8) -> Float8 => Ordered(continuous);
        3976 percentile_cont(fraction: Float8, value: Interval) -> Interval => Ordered(continuous);
        3980 percentile_cont(fractions: [Float8], value: Float8) -> [Float8] => Ordered(continuous);
        3982 percentile_cont(fractions: [Float8], value: Interval) -> [Interval]
            => Ordered(continuous);
        3972 percentile_disc(fraction: Float8, value: AnyElement) -> AnyElement
            => Ordered(discrete);
        3978 percentile_disc(fractions: [Float8], value: AnyElement) -> AnyArray
            => Ordered(discrete);
        3984 mode(value: AnyElement) -> AnyElement => Ordered(|call| Ok(mode(call.arguments)));
    }
};

/// Returns the first of the most frequent values.
fn mode(sorted: &[Value]) -> Value {
    let runs = sorted.chunk_by(|a, b| a == b).rev();
    runs.max_by_key(|run| run.len()).map(|run| run[0].clone()).into()
}

/// Returns the first value at or after each fraction of the rows.
fn discrete(call: &Call<'_>) -> Result<Value> {
    for_each_fraction(call, |fraction, sorted| {
        let number = (fraction * sorted.len() as f64).ceil() as usize;
        Ok(sorted[number.saturating_sub(1)].clone())
    })
}

/// Interpolates between the two values around each fraction.
fn continuous(call: &Call<'_>) -> Result<Value> {
    for_each_fraction(call, |fraction, sorted| {
        let place = fraction * (sorted.len() - 1) as f64;
        let (low, high) = (sorted[place.floor() as usize], sorted[place.ceil() as usize]);
        Ok(match (low, place.fract()) {
            (_, 0.0) => low.clone(),
            (Value::Float(low), share) => (low + share * (high.float() - low)).into(),
            (_, share) => {
                let distance = high.interval().plus(low.interval().scaled(|part| -part)?)?;
                distance.scaled(|part| part * share)?.plus(low.interval())?.into()
            }
        })
    })
}

/// The arguments of the call are the fraction and the value of each row.
fn for_each_fraction(
    call: &Call<'_>,
    percentile: impl Fn(f64, &[&Value]) -> Result<Value>,
) -> Result<Value> {
    let (rows, _) = call.arguments.as_chunks();
    let [fractions, _] = &rows[0];
    if rows.iter().any(|[own, _]| own != fractions) {
        fail!(Grouping, "the fraction of a percentile must be the same in all rows of a group");
    }
    let sorted: Vec<_> = rows.iter().map(|[_, value]| value).collect();
    let at = |fraction: &Value| match *fraction {
        Value::Float(fraction) if (0.0..=1.0).contains(&fraction) => percentile(fraction, &sorted),
        Value::Float(other) => fail!(OutOfRange, "percentile value {other} is not between 0 and 1"),
        _ => Ok(Value::Null),
    };
    if call.types[0].is_array() { fractions.map_elements(at) } else { at(fractions) }
}
