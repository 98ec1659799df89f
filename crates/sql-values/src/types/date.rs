//! `date`, which is kept as the days since the beginning of 2000.

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::Type,
    datetime_text::{format_text, parse_text},
    declaration::{
        Cast, Category, Coercion::Assignment, Declaration, Layout, Storage, TextDependency,
        routines,
    },
    value::Value,
};
use crate::{
    error::Result,
    time::calendar::{self, Moment},
};

pub(super) static DATE: Declaration = Declaration {
    oid: 1082,
    array_oid: 1182,
    name: "date",
    sql_name: "date",
    layout: Layout::fixed(4, 'i'),
    routines: routines![1084 date_in, 1085 date_out, 2468 date_recv, 2469 date_send],
    category: Category::Datetime,
    text_dependency: TextDependency::Clock,
    parse_text,
    format_text,
    parse_binary,
    write_binary,
    storage: Storage::Integer,
    casts: &[
        Cast::new(10156, Type::Timestamp, Assignment, from_timestamp).by(2029, "date"),
        Cast::new(10159, Type::Timestamptz, Assignment, from_timestamptz).by(1178, "date").stable(),
    ],
    ..Declaration::USUAL
};

/// In the binary format, the infinities are the least and the greatest number of 32 bits.
fn parse_binary(bytes: &mut &[u8], _: Type, _: &dyn Context) -> Result<Value> {
    Ok(Value::Int(match bytes.try_get_i32()? {
        i32::MIN => i64::MIN,
        i32::MAX => i64::MAX,
        days => calendar::date(Some(days.into()))?,
    }))
}

fn write_binary(value: &Value, _: Type, out: &mut Vec<u8>) {
    out.put_i32(value.int().clamp(i32::MIN.into(), i32::MAX.into()) as i32);
}

fn from_timestamp(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    if !calendar::is_finite(value.int()) {
        return Ok(value.clone());
    }
    calendar::date(Some(Moment::of(value.int()).days)).map(Value::from)
}

fn from_timestamptz(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    from_timestamp(&context.style().zone.to_local(value.int()).into(), to, context)
}
