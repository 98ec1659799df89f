//! `interval`. Its arithmetic and its text are in [`Interval`].
//!
//! Its modifier has the bits of its [fields](IntervalFields) in the upper half, and its precision
//! in the lower half.

use bytes::{Buf, BufMut};

use super::{
    context::{Context, Style},
    data_type::{Modifier, Type},
    declaration::{
        Cast, Category,
        Coercion::{self, Implicit},
        Declaration, Layout, ModifierRules, routines,
    },
    value::Value,
};
use crate::{
    error::Result,
    time::{
        Interval, IntervalFields,
        clock::{self, MAX_PRECISION},
    },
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
    parse_text: |text, _, context| parse_interval(text, Modifier::NONE, context.style()),
    format_text: |value, _, style| Ok(value.interval().format(style.intervals).into()),
    parse_binary,
    write_binary,
    modifier: Some(ModifierRules { parse: parse_modifier, format: format_modifier, fit }),
    casts: &[Cast::new(10154, Type::Time, Implicit, from_time).by(1370, "interval")],
    ..Declaration::USUAL
};

/// The precision in the modifier of a type that states none.
const ANY_PRECISION: i32 = 0xffff;

/// Reads an interval for a type with a modifier: `1` is a day for `interval day`. No other type's
/// input depends on its modifier. The result must still be [fitted](super::fit).
///
/// # Errors
///
/// `22007`, `22008` or `22015` if the text is not valid.
pub fn parse_interval(text: &str, modifier: Modifier, style: &Style) -> Result<Value> {
    Interval::parse(text, fields_of(modifier), style.intervals).map(Value::from)
}

fn fields_of(Modifier(bits): Modifier) -> IntervalFields {
    IntervalFields::with_bits(bits >> 16).unwrap_or(IntervalFields::ALL)
}

fn precision_of(Modifier(bits): Modifier) -> Option<i32> {
    Some(bits & ANY_PRECISION).filter(|precision| *precision != ANY_PRECISION)
}

/// The numbers are the bits of the fields, and optionally a precision.
fn parse_modifier(numbers: &[i32]) -> Result<Option<Modifier>> {
    let (bits, precision) = match *numbers {
        [bits] if bits == IntervalFields::ALL.bits => return Ok(Some(Modifier::NONE)),
        [bits] => (bits, ANY_PRECISION),
        [bits, precision @ (0..)] => (bits, precision.min(MAX_PRECISION)),
        _ => return Ok(None),
    };
    Ok(IntervalFields::with_bits(bits).map(|fields| Modifier(fields.bits << 16 | precision)))
}

fn format_modifier(declaration: &Declaration, modifier: Modifier) -> String {
    let name = format!("{} {}", declaration.sql_name, fields_of(modifier).name);
    let precision = precision_of(modifier).map(|precision| format!("({precision})"));
    name.trim_end().to_owned() + &precision.unwrap_or_default()
}

/// Drops all below the last field, but rounds the fraction of a second.
fn fit(value: Value, _: Type, modifier: Modifier, _: Coercion) -> Result<Value> {
    let (interval, fields) = (value.interval(), fields_of(modifier));
    if !fields.has_seconds() {
        return Ok(interval.truncated(fields.last).into());
    }
    let Some(precision) = precision_of(modifier) else { return Ok(value) };
    match clock::round(interval.micros, precision) {
        Some(micros) => Ok(Interval { micros, ..interval }.into()),
        None => fail!(DatetimeOverflow, "interval out of range"),
    }
}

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
