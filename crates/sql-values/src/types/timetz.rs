//! `timetz`, which is kept as a [packed](ZonedTime::pack) number.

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
    timestamp::PRECISION,
    value::Value,
};
use crate::{
    error::Result,
    time::{
        ZonedTime,
        calendar::{self, DAY_US, Moment, SECOND_US},
        clock,
    },
};

pub(super) static TIMETZ: Declaration = Declaration {
    oid: 1266,
    array_oid: 1270,
    name: "timetz",
    sql_name: "time with time zone",
    layout: Layout::fixed(12, 'd'),
    routines: routines![1350 timetz_in, 1351 timetz_out, 2472 timetz_recv, 2473 timetz_send],
    category: Category::Datetime,
    text_dependency: TextDependency::Clock,
    parse_text,
    format_text,
    parse_binary,
    write_binary,
    storage: Storage::Integer,
    modifier: Some(ModifierRules { fit, ..PRECISION }),
    casts: &[
        Cast::new(10155, Type::Time, Implicit, from_time).by(2047, "timetz").stable(),
        Cast::new(10162, Type::Timestamptz, Assignment, from_timestamptz)
            .by(1388, "timetz")
            .stable(),
    ],
    ..Declaration::USUAL
};

/// The binary format has the local time, and then the seconds west of Greenwich.
fn parse_binary(bytes: &mut &[u8], _: Type, _: &dyn Context) -> Result<Value> {
    let (local_us, east_s) = (bytes.try_get_i64()?, -i64::from(bytes.try_get_i32()?));
    if !(0..=DAY_US).contains(&local_us) {
        fail!(DatetimeOverflow, "time out of range");
    }
    // An array is stored in this format, so it must take each offset that a zone can give.
    if east_s.abs() >= ZonedTime::OFFSET_LIMIT_S {
        fail!(InvalidZoneOffset, "time zone displacement out of range");
    }
    Ok(ZonedTime { local_us, east_s }.pack().into())
}

fn write_binary(value: &Value, _: Type, out: &mut Vec<u8>) {
    let ZonedTime { local_us, east_s } = ZonedTime::unpack(value.int());
    out.put_i64(local_us);
    out.put_i32(-east_s as i32);
}

#[expect(clippy::needless_pass_by_value, reason = "each declaration has this signature")]
fn fit(value: Value, _: Type, Modifier(precision): Modifier, _: Coercion) -> Result<Value> {
    let time = ZonedTime::unpack(value.int());
    let local_us = clock::round(time.local_us, precision).expect("it is at most a day");
    Ok(ZonedTime { local_us, ..time }.pack().into())
}

/// The offset is the one that the session's zone has at that time of the present day.
fn from_time(value: &Value, _: Type, context: &dyn Context) -> Result<Value> {
    let (zone, local_us) = (&context.style().zone, value.int());
    let today = Moment::of(zone.to_local(context.now_us())).days;
    let east_s = zone.offset_s(zone.resolve(today, local_us)?);
    Ok(ZonedTime { local_us, east_s }.pack().into())
}

/// An infinite timestamp has no time of day.
fn from_timestamptz(value: &Value, _: Type, context: &dyn Context) -> Result<Value> {
    if !calendar::is_finite(value.int()) {
        return Ok(Value::Null);
    }
    let east_s = context.style().zone.offset_s(value.int());
    let local_us = Moment::of(value.int() + east_s * SECOND_US).time_us;
    Ok(ZonedTime { local_us, east_s }.pack().into())
}
