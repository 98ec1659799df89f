//! The fields of dates, times and intervals: `extract`, `date_part`, `date_trunc` and `date_bin`.

use bigdecimal::BigDecimal;

use super::{
    call::{Call, Typed},
    declaration::Function,
    times::zone_of,
};
use crate::{
    decimal::{self, NonFinite, scaled},
    error::{Error, Result, unsupported},
    functions,
    time::{
        Interval, Unit, Zone, ZonedTime,
        calendar::{
            self, DAY_US, Date, FIRST_DAY, HOUR_US, IsoWeek, MINUTE_US, Moment, SECOND_US,
            UNIX_EPOCH_US, is_finite,
        },
    },
    types::{Type, Value, cast},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        6199 extract(field: Text, source: Date) -> Numeric => extract(call, field)?;
        6200 extract(field: Text, source: Time) -> Numeric => extract(call, field)?;
        6201 extract(field: Text, source: Timetz) -> Numeric => extract(call, field)?;
        6202 extract(field: Text, source: Timestamp) -> Numeric => extract(call, field)?;
        6204 extract(field: Text, source: Interval) -> Numeric => extract(call, field)?;
        1385 date_part(field: Text, source: Time) -> Float8
            => date_part(call, field, call.typed(1))?;
        1273 date_part(field: Text, source: Timetz) -> Float8
            => date_part(call, field, call.typed(1))?;
        2021 date_part(field: Text, source: Timestamp) -> Float8
            => date_part(call, field, call.typed(1))?;
        1172 date_part(field: Text, source: Interval) -> Float8
            => date_part(call, field, call.typed(1))?;
        1384 date_part(field: Text, source: Date) -> Float8 => part_of_date(call, field)?;
        2020 date_trunc(field: Text, time: Timestamp) -> Timestamp
            => truncate(call, field, time, &Zone::UTC)?;
        1218 date_trunc(field: Text, span: Interval) -> Interval => truncate_interval(field, span)?;
        6177 date_bin(stride: Interval, time: Timestamp, origin: Timestamp) -> Timestamp
            => bin(stride, time, origin)?;
        6178 date_bin(stride: Interval, time: Timestamptz, origin: Timestamptz) -> Timestamptz
            => bin(stride, time, origin)?;
    }
    Stable Strict {
        6203 extract(field: Text, source: Timestamptz) -> Numeric => extract(call, field)?;
        1171 date_part(field: Text, source: Timestamptz) -> Float8
            => date_part(call, field, call.typed(1))?;
        1217 date_trunc(field: Text, time: Timestamptz) -> Timestamptz
            => truncate(call, field, time, &call.style().zone)?;
        1284 date_trunc(field: Text, time: Timestamptz, zone: Text) -> Timestamptz
            => truncate_in(call, field, time, zone)?;
    }
};

#[derive(Clone, Copy)]
enum Field {
    Unit(Unit),
    Epoch,
    JulianDay,
    IsoYear,
    Weekday,
    IsoWeekday,
    DayOfYear,
    Offset,
    OffsetHours,
    OffsetMinutes,
}

impl Field {
    fn named(name: &str, ty: Type) -> Result<Self> {
        Ok(match &*name.to_ascii_lowercase() {
            "epoch" => Self::Epoch,
            "j" | "jd" | "julian" => Self::JulianDay,
            "isoyear" => Self::IsoYear,
            "dow" => Self::Weekday,
            "isodow" => Self::IsoWeekday,
            "doy" => Self::DayOfYear,
            "timezone" => Self::Offset,
            "timezone_h" | "timezone_hour" => Self::OffsetHours,
            "timezone_m" | "timezone_minute" => Self::OffsetMinutes,
            "mm" => Self::Unit(Unit::MINUTE),
            lower => Self::Unit(Unit::named(lower).ok_or_else(|| unknown_unit(name, ty))?),
        })
    }

    /// Returns true if it never decreases as time goes on, so that it is infinite at infinity.
    fn is_monotonic(self) -> bool {
        matches!(
            self,
            Self::Unit(Unit::Months(12..)) | Self::Epoch | Self::JulianDay | Self::IsoYear
        )
    }
}

fn unknown_unit(name: &str, ty: Type) -> Error {
    error!(InvalidParameter, "unit \"{name}\" not recognized for type {ty}")
}

fn unsupported_unit<T>(name: &str, ty: Type) -> Result<T> {
    unsupported(format_args!("the unit \"{name}\" of type {ty}"))
}

fn unit_to_truncate(name: &str, ty: Type) -> Result<Unit> {
    match Unit::named(&name.to_ascii_lowercase()) {
        Some(Unit::WEEK) if ty == Type::Interval => unsupported_unit(name, ty),
        Some(unit) => Ok(unit),
        None => match Field::named(name, ty)? {
            Field::Offset | Field::OffsetHours | Field::OffsetMinutes => unsupported_unit(name, ty),
            _ => Err(unknown_unit(name, ty)),
        },
    }
}

fn truncate(call: &Call<'_>, field: &str, time_us: i64, zone: &Zone) -> Result<i64> {
    if !is_finite(time_us) {
        return Ok(time_us);
    }
    let local = Moment::of(zone.to_local(time_us));
    let days = match unit_to_truncate(field, call.result)? {
        // This keeps the offset, also in an hour that occurs twice.
        Unit::Micros(size) => return calendar::timestamp(0, time_us - local.time_us % size),
        Unit::WEEK => calendar::monday(local.days),
        Unit::Days(_) => local.days,
        Unit::Months(size) => {
            // Centuries and millennia begin in the year 1, and decades in the year 0.
            let first_year = i64::from(size > 120);
            let date = Date::of(local.days);
            let months = 12 * (date.year - first_year) + date.month - 1;
            Date { year: first_year, month: months - months.rem_euclid(size) + 1, day: 1 }.days()
        }
    };
    zone.resolve(days, 0)
}

fn truncate_in(call: &Call<'_>, field: &str, time_us: i64, zone: &str) -> Result<i64> {
    truncate(call, field, time_us, &Zone::abbreviated_or_named(zone)?.with_daylight_saving())
}

fn truncate_interval(field: &str, span: Interval) -> Result<Interval> {
    Ok(span.truncated(unit_to_truncate(field, Type::Interval)?))
}

/// Rounds down to a whole number of strides from the origin.
fn bin(stride: Interval, time_us: i64, origin_us: i64) -> Result<i64> {
    if !is_finite(time_us) {
        return Ok(time_us);
    }
    if !is_finite(origin_us) {
        fail!(DatetimeOverflow, "origin out of range");
    }
    if stride.months != 0 {
        return unsupported("a stride of date_bin with months or years");
    }
    match (i64::try_from(stride.total_us()), time_us.checked_sub(origin_us)) {
        (Ok(..=0), _) => fail!(DatetimeOverflow, "stride must be greater than zero"),
        (Ok(stride_us), Some(distance_us)) => {
            calendar::timestamp(0, time_us.saturating_sub(distance_us.rem_euclid(stride_us)))
        }
        _ => fail!(DatetimeOverflow, "interval out of range"),
    }
}

/// The value of a field.
enum Part {
    Finite(BigDecimal),
    /// With the sign of the source.
    Infinite,
    /// An infinite time has no month or hour.
    Undefined,
}

fn extract(call: &Call<'_>, field: &str) -> Result<Value> {
    Ok(match part(field, call.typed(1), zone_of(call, 1))? {
        Part::Finite(number) => number.into(),
        Part::Infinite if call.arguments[1].int() < 0 => NonFinite::NegativeInfinity.into(),
        Part::Infinite => NonFinite::Infinity.into(),
        Part::Undefined => Value::Null,
    })
}

fn date_part(call: &Call<'_>, field: &str, source: Typed<'_>) -> Result<Value> {
    match part(field, source, zone_of(call, 1))? {
        Part::Finite(number) => cast(&number.into(), Type::Numeric, Type::Float8, call.context),
        Part::Infinite => Ok(f64::INFINITY.copysign(source.value.int() as f64).into()),
        Part::Undefined => Ok(Value::Null),
    }
}

/// Unlike `extract`, this knows the time of day of a date.
fn part_of_date(call: &Call<'_>, field: &str) -> Result<Value> {
    date_part(call, field, Typed { value: &call.cast(1, Type::Timestamp)?, ty: Type::Timestamp })
}

fn part(name: &str, Typed { value, ty }: Typed<'_>, zone: &Zone) -> Result<Part> {
    let field = Field::named(name, ty)?;
    let found = match ty {
        Type::Interval => part_of_interval(field, value.interval()),
        Type::Time => part_of_time(field, value.int()),
        Type::Timetz => part_of_zoned_time(field, ZonedTime::unpack(value.int())),
        Type::Date if part_of_day(field, 0).is_none() => None,
        _ if !is_finite(value.int()) => {
            return Ok(if field.is_monotonic() { Part::Infinite } else { Part::Undefined });
        }
        Type::Date => part_of_day(field, value.int()).map(BigDecimal::from),
        _ => part_of_timestamp(field, value.int(), (ty == Type::Timestamptz).then_some(zone))?,
    };
    found.map_or_else(|| unsupported_unit(name, ty), |number| Ok(Part::Finite(number)))
}

fn part_of_timestamp(
    field: Field,
    time_us: i64,
    zone: Option<&Zone>,
) -> Result<Option<BigDecimal>> {
    let east_s = zone.map(|zone| zone.offset_s(time_us));
    let local = Moment::of(time_us + east_s.unwrap_or(0) * SECOND_US);
    Ok(match field {
        Field::Epoch => Some(scaled(i128::from(time_us) - i128::from(UNIX_EPOCH_US), 6)),
        Field::JulianDay => {
            let fraction = decimal::divide(&local.time_us.into(), &DAY_US.into())?;
            Some(decimal::add(&(local.days - FIRST_DAY).into(), &fraction)?)
        }
        Field::Offset | Field::OffsetHours | Field::OffsetMinutes => {
            east_s.and_then(|east_s| part_of_offset(field, east_s))
        }
        Field::Unit(Unit::Micros(_)) => part_of_time(field, local.time_us),
        _ => part_of_day(field, local.days).map(BigDecimal::from),
    })
}

fn part_of_offset(field: Field, east_s: i64) -> Option<BigDecimal> {
    match field {
        Field::Offset => Some(east_s.into()),
        Field::OffsetHours => Some((east_s / 3600).into()),
        Field::OffsetMinutes => Some((east_s / 60 % 60).into()),
        _ => None,
    }
}

fn part_of_zoned_time(field: Field, time: ZonedTime) -> Option<BigDecimal> {
    match field {
        Field::Epoch => Some(scaled(time.utc_us(), 6)),
        _ => part_of_offset(field, time.east_s).or_else(|| part_of_time(field, time.local_us)),
    }
}

/// The units of a second or less include the fraction.
fn part_of_time(field: Field, time_us: i64) -> Option<BigDecimal> {
    Some(match field {
        Field::Epoch => scaled(time_us, 6),
        Field::Unit(Unit::HOUR) => (time_us / HOUR_US).into(),
        Field::Unit(Unit::MINUTE) => (time_us / MINUTE_US % 60).into(),
        Field::Unit(Unit::Micros(size)) => scaled(time_us % MINUTE_US, size.ilog10() as u16),
        _ => return None,
    })
}

fn part_of_day(field: Field, days: i64) -> Option<i64> {
    // The year or the century before 1 is -1.
    let without_zero = |number: i64| number - i64::from(number <= 0);
    let date = Date::of(days);
    Some(match field {
        Field::Epoch => days * 86_400 - UNIX_EPOCH_US / SECOND_US,
        Field::JulianDay => days - FIRST_DAY,
        Field::IsoYear => without_zero(IsoWeek::of(days).year),
        Field::Weekday => calendar::weekday(days),
        Field::IsoWeekday => calendar::iso_weekday(days),
        Field::DayOfYear => date.day_of_year(),
        Field::Unit(Unit::DAY) => date.day,
        Field::Unit(Unit::WEEK) => IsoWeek::of(days).week,
        Field::Unit(Unit::Months(size @ ..12)) => (date.month - 1) / size + 1,
        Field::Unit(Unit::DECADE) => date.year.div_euclid(10),
        Field::Unit(Unit::Months(size)) => without_zero((date.year - 1).div_euclid(size / 12) + 1),
        _ => return None,
    })
}

fn part_of_interval(field: Field, span: Interval) -> Option<BigDecimal> {
    let months = i64::from(span.months);
    Some(match field {
        Field::Epoch => {
            // A year has 365.25 days here, which are 126 hours more than twelve months.
            scaled(span.total_us() + i128::from(months / 12) * i128::from(126 * HOUR_US), 6)
        }
        Field::Unit(Unit::DAY) => span.days.into(),
        Field::Unit(Unit::MONTH) => (months % 12).into(),
        Field::Unit(Unit::QUARTER) => (months % 12 / 3 + 1).into(),
        Field::Unit(Unit::Months(size)) => (months / size).into(),
        _ => return part_of_time(field, span.micros),
    })
}
