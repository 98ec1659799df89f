//! `interval`. Its arithmetic and its text are in [`Interval`].

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::Type,
    declaration::{
        Cast, Category, Coercion::Implicit, Declaration, Layout, ModifierRules, routines,
    },
    value::Value,
};
use crate::{
    error::{Result, unsupported},
    time::{Interval, Unit, calendar::SECOND_US},
};

pub(super) static INTERVAL: Declaration = Declaration {
    oid: 1186,
    array_oid: 1187,
    name: "interval",
    sql_name: "interval",
    layout: Layout::fixed(16, 'd'),
    routines: routines![
        1160 interval_in, 1161 interval_out, 2478 interval_recv, 2479 interval_send
    ],
    category: Category::Timespan,
    is_preferred: true,
    parse_text: |text, _, _| Interval::parse(text, Unit::Micros(SECOND_US)).map(Value::from),
    format_text: |value, _, _| Ok(value.interval().to_string().into()),
    parse_binary,
    write_binary,
    modifier: Some(ModifierRules {
        parse: |_| unsupported("the precision of an interval"),
        format: |declaration, _| declaration.sql_name.to_owned(),
        fit: |value, _, _, _| Ok(value),
    }),
    casts: &[Cast::new(10154, Type::Time, Implicit, from_time).by(1370, "interval")],
    ..Declaration::USUAL
};

fn parse_binary(bytes: &mut &[u8], _: Type, _: &dyn Context) -> Result<Value> {
    Ok(Value::Interval(Interval {
        micros: bytes.try_get_i64()?,
        days: bytes.try_get_i32()?,
        months: bytes.try_get_i32()?,
    }))
}

fn write_binary(value: &Value, _: Type, out: &mut Vec<u8>) {
    let Interval { months, days, micros } = value.interval();
    out.put_i64(micros);
    out.put_i32(days);
    out.put_i32(months);
}

fn from_time(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Interval::new(0, 0, value.int()).map(Value::from)
}
