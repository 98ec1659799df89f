//! `timestamp` and `timestamptz`, which are kept as the microseconds since the beginning of 2000.
//! The one counts in local time, and the other in UTC.

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::{Modifier, Type},
    datetime_text::{format_text, parse_text},
    declaration::{
        Cast, Category,
        Coercion::{self, Assignment, Implicit},
        Declaration, Layout, ModifierRules, Storage, TextDependency, routines,
    },
    value::Value,
};
use crate::{
    error::Result,
    time::{
        calendar,
        clock::{self, MAX_PRECISION},
    },
};

const EITHER: Declaration = Declaration {
    category: Category::Datetime,
    parse_text,
    format_text,
    parse_binary: |bytes, _, _| checked(bytes.try_get_i64()?),
    write_binary: |value, _, out| out.put_i64(value.int()),
    storage: Storage::Integer,
    modifier: Some(PRECISION),
    ..Declaration::USUAL
};

pub(super) static TIMESTAMP: Declaration = Declaration {
    oid: 1114,
    array_oid: 1115,
    name: "timestamp",
    sql_name: "timestamp without time zone",
    layout: Layout::fixed(8, 'd'),
    routines: routines![
        1312 timestamp_in, 1313 timestamp_out, 2474 timestamp_recv, 2475 timestamp_send
    ],
    text_dependency: TextDependency::Clock,
    casts: &[
        Cast::new(10152, Type::Date, Implicit, from_date).by(2024, "timestamp"),
        Cast::new(10161, Type::Timestamptz, Assignment, to_local).by(2027, "timestamp").stable(),
    ],
    ..EITHER
};

pub(super) static TIMESTAMPTZ: Declaration = Declaration {
    oid: 1184,
    array_oid: 1185,
    name: "timestamptz",
    sql_name: "timestamp with time zone",
    layout: Layout::fixed(8, 'd'),
    routines: routines![
        1150 timestamptz_in, 1151 timestamptz_out, 2476 timestamptz_recv, 2477 timestamptz_send
    ],
    is_preferred: true,
    text_dependency: TextDependency::Session,
    casts: &[
        Cast::new(10153, Type::Date, Implicit, from_local_date).by(1174, "timestamptz").stable(),
        Cast::new(10158, Type::Timestamp, Implicit, from_local).by(2028, "timestamptz").stable(),
    ],
    ..EITHER
};

/// The digits of a second that a time or a timestamp keeps.
pub(super) const PRECISION: ModifierRules =
    ModifierRules { parse: parse_precision, format: format_precision, fit };

fn parse_precision(numbers: &[i32]) -> Result<Option<Modifier>> {
    Ok(match *numbers {
        [precision @ (0..)] => Some(Modifier(precision.min(MAX_PRECISION))),
        _ => None,
    })
}

/// The precision follows the first word, as in `time(3) without time zone`.
fn format_precision(declaration: &Declaration, Modifier(precision): Modifier) -> String {
    if precision < 0 {
        return declaration.sql_name.to_owned();
    }
    declaration.sql_name.replacen(' ', &format!("({precision}) "), 1)
}

/// Rounds half away from zero.
fn fit(value: Value, _: Type, Modifier(precision): Modifier, _: Coercion) -> Result<Value> {
    let time_us = value.int();
    if !calendar::is_finite(time_us) {
        return Ok(value);
    }
    checked(clock::round(time_us, precision).expect("a finite time is far from an overflow"))
}

/// Checks the range of a timestamp, unless it is infinite.
fn checked(time_us: i64) -> Result<Value> {
    if calendar::is_finite(time_us) {
        calendar::timestamp(0, time_us)?;
    }
    Ok(time_us.into())
}

fn from_date(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    if !calendar::is_finite(value.int()) {
        return Ok(value.clone());
    }
    calendar::timestamp(value.int(), 0).map(Value::from)
}

fn to_local(value: &Value, _: Type, context: &dyn Context) -> Result<Value> {
    checked(context.style().zone.to_local(value.int()))
}

fn from_local(value: &Value, _: Type, context: &dyn Context) -> Result<Value> {
    context.style().zone.to_utc(value.int()).map(Value::from)
}

fn from_local_date(value: &Value, _: Type, context: &dyn Context) -> Result<Value> {
    if !calendar::is_finite(value.int()) {
        return Ok(value.clone());
    }
    context.style().zone.resolve(value.int(), 0).map(Value::from)
}
