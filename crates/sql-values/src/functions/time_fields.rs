//! The fields of dates, times and intervals: `extract`, `date_part` and `date_trunc`.

use bigdecimal::BigDecimal;

use super::{
    call::{Call, Typed},
    declaration::Function,
    times::zone_of,
};
use crate::{
    decimal::scaled,
    error::{Result, unsupported},
    functions,
    time::{
        Interval, Unit, Zone,
        calendar::{self, Date, HOUR_US, MINUTE_US, SECOND_US, UNIX_EPOCH_US, is_finite},
    },
    types::{Type, Value, cast},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        6199 extract(field: Text, source: Date) -> Numeric => extract(call, field, call.typed(1))?;
        6200 extract(field: Text, source: Time) -> Numeric => extract(call, field, call.typed(1))?;
        6202 extract(field: Text, source: Timestamp) -> Numeric
            => extract(call, field, call.typed(1))?;
        6204 extract(field: Text, source: Interval) -> Numeric
            => extract(call, field, call.typed(1))?;
        1385 date_part(field: Text, source: Time) -> Float8
            => date_part(call, field, call.typed(1))?;
        2021 date_part(field: Text, source: Timestamp) -> Float8
            => date_part(call, field, call.typed(1))?;
        1172 date_part(field: Text, source: Interval) -> Float8
            => date_part(call, field, call.typed(1))?;
        1384 date_part(field: Text, source: Date) -> Float8 => part_of_date(call, field)?;
        2020 date_trunc(field: Text, time: Timestamp) -> Timestamp => truncate(call, field, time)?;
        1218 date_trunc(field: Text, span: Interval) -> Interval => truncate_interval(field, span)?;
    }
    Stable Strict {
        6203 extract(field: Text, source: Timestamptz) -> Numeric
            => extract(call, field, call.typed(1))?;
        1171 date_part(field: Text, source: Timestamptz) -> Float8
            => date_part(call, field, call.typed(1))?;
        1217 date_trunc(field: Text, time: Timestamptz) -> Timestamptz
            => truncate(call, field, time)?;
    }
    Stable Unsupported {
        1284 date_trunc(a: Text, b: Timestamptz, c: Text) -> Timestamptz => ();
    }
};

fn unit(name: &str, ty: Type) -> Result<Unit> {
    Unit::named(&name.to_lowercase())
        .ok_or_else(|| error!(InvalidParameter, "unit \"{name}\" not recognized for type {ty}"))
}

fn truncate(call: &Call<'_>, field: &str, time_us: i64) -> Result<i64> {
    let (unit, zone) = (unit(field, call.result)?, zone_of(call, 1));
    if !is_finite(time_us) {
        return Ok(time_us);
    }
    let (days, within_us) = calendar::split(zone.to_local(time_us));
    let date = Date::of(days);
    let days = match unit {
        Unit::Micros(size) => return Ok(time_us - within_us % size),
        Unit::Days(size) => days - calendar::weekday(days - 1) % size,
        Unit::Months(size) => {
            // Centuries and millennia begin in the year 1, and decades in the year 0.
            let first = i64::from(size > 120);
            let months = 12 * (date.year - first) + date.month - 1;
            Date { year: first, month: months - months.rem_euclid(size) + 1, day: 1 }.days()
        }
    };
    zone.to_utc(calendar::timestamp(days, 0)?)
}

fn truncate_interval(field: &str, span: Interval) -> Result<Interval> {
    match unit(field, Type::Interval)? {
        Unit::Days(7) => unsupported("the unit week of an interval"),
        unit => Ok(span.truncated(unit)),
    }
}

fn date_part(call: &Call<'_>, field: &str, source: Typed<'_>) -> Result<Value> {
    cast(&extract(call, field, source)?.into(), Type::Numeric, Type::Float8, call.context)
}

/// Unlike `extract`, this knows the time of day of a date.
fn part_of_date(call: &Call<'_>, field: &str) -> Result<Value> {
    date_part(call, field, Typed { value: &call.cast(1, Type::Timestamp)?, ty: Type::Timestamp })
}

fn extract(call: &Call<'_>, field: &str, Typed { value, ty }: Typed<'_>) -> Result<BigDecimal> {
    if ty != Type::Interval && !is_finite(value.int()) {
        return unsupported("a field of an infinite time");
    }
    let name = field.to_lowercase();
    let found = match &*name {
        "epoch" => Some(epoch(value, ty)),
        "timezone" if ty == Type::Timestamptz => {
            Some(call.style().zone.offset_s(value.int()).into())
        }
        "timezone" | "timezone_hour" | "timezone_minute" | "julian" => None,
        "dow" | "isodow" | "doy" | "isoyear" => {
            local(value, ty, zone_of(call, 1)).days.map(|days| field_of_week(&name, days).into())
        }
        _ if ty == Type::Interval => field_of_interval(unit(field, ty)?, value.interval()),
        _ => {
            let Local { days, time_us } = local(value, ty, zone_of(call, 1));
            match unit(field, ty)? {
                Unit::Micros(size) => time_us.map(|time_us| field_of_time(size, time_us)),
                unit => days.map(|days| field_of_date(unit, days).into()),
            }
        }
    };
    found.map_or_else(|| unsupported(format_args!("the unit \"{name}\" of type {ty}")), Ok)
}

/// The day and the time of day of a value, as far as its type has them.
struct Local {
    days: Option<i64>,
    time_us: Option<i64>,
}

fn local(value: &Value, ty: Type, zone: &Zone) -> Local {
    match ty {
        Type::Interval => Local { days: None, time_us: None },
        Type::Date => Local { days: Some(value.int()), time_us: None },
        Type::Time => Local { days: None, time_us: Some(value.int()) },
        _ => {
            let (days, time_us) = calendar::split(zone.to_local(value.int()));
            Local { days: Some(days), time_us: Some(time_us) }
        }
    }
}

/// Returns the seconds since 1970, since midnight, or of an interval.
fn epoch(value: &Value, ty: Type) -> BigDecimal {
    match ty {
        Type::Date => (value.int() * 86_400 - UNIX_EPOCH_US / SECOND_US).into(),
        Type::Time => scaled(value.int(), 6),
        Type::Interval => {
            // A year has 365.25 days here, which are 126 hours more than twelve months.
            let years = i128::from(value.interval().months / 12);
            scaled(value.interval().total_us() + years * i128::from(126 * HOUR_US), 6)
        }
        _ => scaled(i128::from(value.int()) - i128::from(UNIX_EPOCH_US), 6),
    }
}

/// The year before 1 is -1.
fn without_zero(year: i64) -> i64 {
    year - i64::from(year <= 0)
}

fn field_of_week(name: &str, days: i64) -> i64 {
    match name {
        "dow" => calendar::weekday(days),
        "isodow" => calendar::weekday(days - 1) + 1,
        "doy" => Date::of(days).day_of_year(),
        _ => {
            let (year, _) = calendar::iso_week(days);
            without_zero(year)
        }
    }
}

/// The units of a second or less include the fraction.
fn field_of_time(unit_us: i64, time_us: i64) -> BigDecimal {
    match unit_us {
        HOUR_US => (time_us / HOUR_US).into(),
        MINUTE_US => (time_us / MINUTE_US % 60).into(),
        _ => scaled(time_us % MINUTE_US, unit_us.ilog10() as u16),
    }
}

fn field_of_date(unit: Unit, days: i64) -> i64 {
    let date = Date::of(days);
    match unit {
        Unit::Days(7) => {
            let (_, week) = calendar::iso_week(days);
            week
        }
        Unit::Micros(_) | Unit::Days(_) => date.day,
        Unit::Months(size @ ..12) => (date.month - 1) / size + 1,
        Unit::Months(120) => date.year.div_euclid(10),
        Unit::Months(size) => without_zero((date.year - 1).div_euclid(size / 12) + 1),
    }
}

fn field_of_interval(unit: Unit, span: Interval) -> Option<BigDecimal> {
    let months = i64::from(span.months);
    Some(match unit {
        Unit::Micros(size) => field_of_time(size, span.micros),
        Unit::Days(1) => span.days.into(),
        Unit::Days(_) => return None,
        Unit::Months(1) => (months % 12).into(),
        Unit::Months(3) => (months % 12 / 3 + 1).into(),
        Unit::Months(size) => (months / size).into(),
    })
}
