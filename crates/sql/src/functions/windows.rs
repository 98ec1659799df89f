//! The window functions other than aggregates.

use super::table::{Body, Position, Table};
use crate::{error::Result, types::Value};

pub(super) fn add(t: &mut Table) {
    let mut add = |name, signatures, body| t.add_body(name, signatures, Body::Window(body));
    add("row_number", "> int8", |p| Ok((p.row + 1).into()));
    add("rank", "> int8", |p| Ok((p.peers.start + 1).into()));
    add("dense_rank", "> int8", |p| Ok((p.group + 1).into()));
    add("percent_rank", "> float8", |p| {
        Ok((p.peers.start as f64 / 1.max(p.arguments.len() - 1) as f64).into())
    });
    add("cume_dist", "> float8", |p| Ok((p.peers.end as f64 / p.arguments.len() as f64).into()));
    add("ntile", "int4 > int4", ntile);
    let shift = "element int4? element? > element, array int4? array? > array";
    add("lag", shift, |p| Ok(shifted(p, -1)));
    add("lead", shift, |p| Ok(shifted(p, 1)));
    let unary = "element > element, array > array";
    add("first_value", unary, |p| Ok(value_of(p, p.frame.clone().next())));
    add("last_value", unary, |p| Ok(value_of(p, p.frame.clone().next_back())));
    add("nth_value", "element int4 > element, array int4 > array", |p| {
        match p.arguments[p.row][1] {
            Value::Null => Ok(Value::Null),
            Value::Int(number @ 1..) => Ok(value_of(p, p.frame.clone().nth(number as usize - 1))),
            _ => fail!(InvalidNthValue, "argument of nth_value must be greater than zero"),
        }
    });
}

fn value_of(p: &Position<'_>, row: Option<usize>) -> Value {
    row.map(|row| p.arguments[row][0].clone()).into()
}

fn shifted(p: &Position<'_>, sign: i64) -> Value {
    let own = &p.arguments[p.row];
    let Value::Int(offset) = own.get(1).unwrap_or(&Value::Int(1)) else { return Value::Null };
    let other =
        p.row.checked_add_signed((sign * offset) as isize).and_then(|it| p.arguments.get(it));
    other.map(|it| &it[0]).or(own.get(2)).cloned().into()
}

/// The first buckets have one row more than the others.
fn ntile(p: &Position<'_>) -> Result<Value> {
    let buckets = match p.arguments[0][0] {
        Value::Null => return Ok(Value::Null),
        Value::Int(count @ 1..) => count as usize,
        _ => fail!(InvalidNtile, "argument of ntile must be greater than zero"),
    };
    let (size, larger) = (p.arguments.len() / buckets, p.arguments.len() % buckets);
    let bucket =
        if p.row < larger * (size + 1) { p.row / (size + 1) } else { (p.row - larger) / size };
    Ok((bucket + 1).into())
}
