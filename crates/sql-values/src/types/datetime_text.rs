//! The text of dates, times and timestamps, in the style of a session.

use std::borrow::Cow;

use super::{
    context::{Context, Style},
    data_type::Type,
    value::Value,
};
use crate::{
    error::{Error, Result},
    time::{
        ZonedTime,
        calendar::{self, DAY_US, UNIX_EPOCH_US},
        input::{self, Input, Session},
        keywords::Special,
        output::{format_date, format_time, format_timestamp},
        words::Flaw,
    },
};

pub(super) fn format_text<'a>(value: &'a Value, ty: Type, style: &Style) -> Result<Cow<'a, str>> {
    Ok(Cow::Owned(match ty {
        Type::Date => format_date(value.int(), style.dates),
        Type::Time => format_time(value.int()),
        Type::Timetz => ZonedTime::unpack(value.int()).text(),
        Type::Timestamp => format_timestamp(value.int(), None, style.dates),
        _ => format_timestamp(value.int(), Some(&style.zone), style.dates),
    }))
}

pub(super) fn parse_text(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    let style = context.style();
    let session = Session { zone: &style.zone, order: style.dates.order, now_us: context.now_us() };
    let explain = |flaw| error_of(flaw, text, ty);
    if ty == Type::Time {
        return input::parse_time(text, session).map(Value::from).map_err(explain);
    }
    if ty == Type::Timetz {
        return Ok(input::parse_zoned_time(text, session).map_err(explain)?.pack().into());
    }
    Ok(Value::Int(match input::parse_timestamp(text, session).map_err(explain)? {
        Input::Special(Special::Infinity) => i64::MAX,
        Input::Special(Special::MinusInfinity) => i64::MIN,
        Input::Special(Special::Epoch) if ty == Type::Date => UNIX_EPOCH_US / DAY_US,
        Input::Special(Special::Epoch) => UNIX_EPOCH_US,
        Input::Local { days, .. } if ty == Type::Date => calendar::date(Some(days))?,
        Input::Local { days, time_us, .. } if ty == Type::Timestamp => {
            calendar::timestamp(days, time_us)?
        }
        Input::Local { days, time_us, zone } => {
            zone.as_ref().unwrap_or(session.zone).resolve(days, time_us)?
        }
    }))
}

fn error_of(flaw: Flaw, text: &str, ty: Type) -> Error {
    match flaw {
        Flaw::Syntax => error!(InvalidDatetime, "invalid input syntax for type {ty}: \"{text}\""),
        Flaw::Range => error!(DatetimeOverflow, "date/time field value out of range: \"{text}\""),
        Flaw::Offset => {
            error!(InvalidZoneOffset, "time zone displacement out of range: \"{text}\"")
        }
        Flaw::UnknownZone(name) => error!(InvalidParameter, "time zone \"{name}\" not recognized"),
    }
}
