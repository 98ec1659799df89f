//! The window functions other than aggregates.

use super::{
    call::{Position, WindowValue},
    declaration::Function,
};
use crate::{error::Result, functions, types::Value};

pub(super) const FUNCTIONS: &[Function] = functions! { |position|
    Immutable Window {
        3100 row_number() -> Int8 => position.row + 1;
        3101 rank() -> Int8 => position.peers.start + 1;
        3102 dense_rank() -> Int8 => position.group + 1;
        3103 percent_rank() -> Float8
            => position.peers.start as f64 / (position.rows - 1).max(1) as f64;
        3104 cume_dist() -> Float8 => position.peers.end as f64 / position.rows as f64;
        3105 ntile(buckets: Int4) -> Int4 => bucket(position)?;
        3106 lag(value: AnyElement) -> AnyElement => shifted(position, -1);
        3107 lag(value: AnyElement, offset: Int4) -> AnyElement => shifted(position, -1);
        3108 lag(value: Compatible, offset: Int4, default: Compatible) -> Compatible
            => shifted(position, -1);
        3109 lead(value: AnyElement) -> AnyElement => shifted(position, 1);
        3110 lead(value: AnyElement, offset: Int4) -> AnyElement => shifted(position, 1);
        3111 lead(value: Compatible, offset: Int4, default: Compatible) -> Compatible
            => shifted(position, 1);
        3112 first_value(value: AnyElement) -> AnyElement
            => value_in(position.frame.clone().next());
        3113 last_value(value: AnyElement) -> AnyElement
            => value_in(position.frame.clone().next_back());
        3114 nth_value(value: AnyElement, number: Int4) -> AnyElement => nth_value(position)?;
    }
};

/// Returns the first argument in a row of the partition.
fn value_in(row: Option<usize>) -> WindowValue {
    row.map_or(Value::Null.into(), WindowValue::ArgumentIn)
}

fn nth_value(position: &Position<'_>) -> Result<WindowValue> {
    match position.arguments[1] {
        Value::Null => Ok(Value::Null.into()),
        Value::Int(number @ 1..) => Ok(value_in(position.frame.clone().nth(number as usize - 1))),
        _ => fail!(InvalidNthValue, "argument of nth_value must be greater than zero"),
    }
}

/// Returns the value at an offset in a direction, or the default beyond the partition.
fn shifted(position: &Position<'_>, direction: i64) -> WindowValue {
    let offset = match position.arguments.get(1) {
        Some(Value::Null) => return Value::Null.into(),
        offset => offset.map_or(1, Value::int),
    };
    match position.row.checked_add_signed((direction * offset) as isize) {
        Some(row) if row < position.rows => WindowValue::ArgumentIn(row),
        _ => position.arguments.get(2).into(),
    }
}

/// The first buckets have one row more than the others.
fn bucket(position: &Position<'_>) -> Result<Option<usize>> {
    let buckets = match position.first_arguments[0] {
        Value::Null => return Ok(None),
        Value::Int(count @ 1..) => count as usize,
        _ => fail!(InvalidNtile, "argument of ntile must be greater than zero"),
    };
    let (row, rows) = (position.row, position.rows);
    let (size, larger) = (rows / buckets, rows % buckets);
    let bucket = if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size };
    Ok(Some(bucket + 1))
}
