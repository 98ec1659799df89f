//! The functions that write and read times and numbers by a [template](crate::templates).

use super::{call::Call, declaration::Function};
use crate::{
    error::Result,
    functions,
    templates::{
        Number, Reading, read_number, read_time, write_interval, write_number, write_timestamp,
    },
    time::{Zone, calendar, clock},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        2049 to_char(time: Timestamp, template: Text) -> Text => timestamp(time, None, template)?;
        1770 to_char(time: Timestamptz, template: Text) -> Text
            => timestamp(time, Some(&call.style().zone), template)?;
        1768 to_char(span: Interval, template: Text) -> Text
            => unless_empty(template, || write_interval(span, template))?;
        1773 to_char(number: Int4, template: Text) -> Text
            => write_number(Number::Int4(number), template)?;
        1774 to_char(number: Int8, template: Text) -> Text
            => write_number(Number::Exact(&number.into()), template)?;
        1772 to_char(number: Numeric, template: Text) -> Text
            => match number.finite() {
                Some(finite) => write_number(Number::Exact(&finite), template)?,
                None => write_number(Number::Float8(number.as_operand()), template)?,
            };
        1775 to_char(number: Float4, template: Text) -> Text
            => write_number(Number::Float4(number as f32), template)?;
        1776 to_char(number: Float8, template: Text) -> Text
            => write_number(Number::Float8(number), template)?;

        1778 to_timestamp(text: Text, template: Text) -> Timestamptz
            => to_timestamp(call, text, template)?;
        1780 to_date(text: Text, template: Text) -> Date
            => calendar::date(Some(read_time(text, template)?.days))?;
        1777 to_number(text: Text, template: Text) -> Numeric
            => unless_empty(template, || read_number(text, template))?;
    }
};

/// Returns NULL for an empty template.
fn unless_empty<T>(template: &str, apply: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
    if template.is_empty() { Ok(None) } else { apply().map(Some) }
}

fn timestamp(time_us: i64, zone: Option<&Zone>, template: &str) -> Result<Option<String>> {
    if !calendar::is_finite(time_us) {
        return Ok(None);
    }
    unless_empty(template, || write_timestamp(time_us, zone, template))
}

fn to_timestamp(call: &Call<'_>, text: &str, template: &str) -> Result<i64> {
    let Reading { days, time_us, east_s, precision } = read_time(text, template)?;
    let written_zone = east_s.map(Zone::unnamed);
    let exact_us = written_zone.as_ref().unwrap_or(&call.style().zone).resolve(days, time_us)?;
    let rounded_us = precision.and_then(|precision| clock::round(exact_us, precision));
    calendar::timestamp(0, rounded_us.unwrap_or(exact_us))
}
