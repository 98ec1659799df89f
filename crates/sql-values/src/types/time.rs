//! `time`, which is kept as the microseconds since midnight. It may be 24:00.

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::Type,
    datetime_text::{format_text, parse_text},
    declaration::{
        Cast, Category, Coercion::Assignment, Declaration, Layout, Storage, TextDependency,
        routines,
    },
    timestamp::PRECISION,
    value::Value,
};
use crate::{
    error::Result,
    time::{
        ZonedTime,
        calendar::{self, DAY_US, Moment},
    },
};

pub(super) static TIME: Declaration = Declaration {
    oid: 1083,
    array_oid: 1183,
    name: "time",
    sql_name: "time without time zone",
    layout: Layout::fixed(8, 'd'),
    routines: routines![1143 time_in, 1144 time_out, 2470 time_recv, 2471 time_send],
    category: Category::Datetime,
    text_dependency: TextDependency::Clock,
    parse_text,
    format_text,
    parse_binary,
    write_binary: |value, _, out| out.put_i64(value.int()),
    storage: Storage::Integer,
    modifier: Some(PRECISION),
    casts: &[
        Cast::new(10157, Type::Timestamp, Assignment, from_timestamp).by(1316, "time"),
        Cast::new(10160, Type::Timestamptz, Assignment, from_timestamptz).by(2019, "time").stable(),
        Cast::new(10163, Type::Interval, Assignment, from_interval).by(1419, "time"),
        Cast::new(10164, Type::Timetz, Assignment, from_timetz).by(2046, "time"),
    ],
    ..Declaration::USUAL
};

fn parse_binary(bytes: &mut &[u8], _: Type, _: &dyn Context) -> Result<Value> {
    match bytes.try_get_i64()? {
        time_us @ 0..=DAY_US => Ok(time_us.into()),
        _ => fail!(DatetimeOverflow, "time out of range"),
    }
}

/// An infinite timestamp has no time of day.
fn from_timestamp(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    let time_us = Moment::of(value.int()).time_us;
    Ok(calendar::is_finite(value.int()).then_some(time_us).into())
}

fn from_timestamptz(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    from_timestamp(&context.style().zone.to_local(value.int()).into(), to, context)
}

fn from_interval(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok(value.interval().micros.rem_euclid(DAY_US).into())
}

fn from_timetz(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok(ZonedTime::unpack(value.int()).local_us.into())
}
