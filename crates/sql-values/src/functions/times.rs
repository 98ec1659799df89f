//! The arithmetic of dates, times and intervals, and the functions that make them.

use super::{
    call::{Call, Values},
    declaration::Function,
    integers::series,
};
use crate::{
    decimal::division_by_zero,
    error::Result,
    functions,
    time::{
        Interval, Zone,
        calendar::{self, DAY_US, Date, MINUTE_US, Moment, SECOND_US, UNIX_EPOCH_US, is_finite},
        clock::Clock,
        words::{Flaw, parse_offset},
    },
    types::{Type, Value, cast},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1141 date_pli(date: Date, days: Int4) -> Date, operator(1100, "+")
            => plus_days(date, days)?;
        2550 integer_pl_date(days: Int4, date: Date) -> Date, operator(2555, "+")
            => plus_days(date, days)?;
        1142 date_mii(date: Date, days: Int4) -> Date, operator(1101, "-")
            => plus_days(date, -days)?;
        1140 date_mi(a: Date, b: Date) -> Int4, operator(1099, "-") => finite(a)? - finite(b)?;
        2071 date_pl_interval(date: Date, span: Interval) -> Timestamp, operator(1076, "+")
            => plus(midnight(date)?, span, UTC)?;
        2546 interval_pl_date(span: Interval, date: Date) -> Timestamp, operator(2551, "+")
            => plus(midnight(date)?, span, UTC)?;
        2072 date_mi_interval(date: Date, span: Interval) -> Timestamp, operator(1077, "-")
            => plus(midnight(date)?, span.negated()?, UTC)?;
        1272 datetime_pl(date: Date, time: Time) -> Timestamp, operator(1360, "+")
            => at_time(date, time)?;
        1296 timedate_pl(time: Time, date: Date) -> Timestamp, operator(1363, "+")
            => at_time(date, time)?;

        2032 timestamp_pl_interval(time: Timestamp, span: Interval)
            -> Timestamp, operator(2066, "+")
            => plus(time, span, UTC)?;
        2548 interval_pl_timestamp(span: Interval, time: Timestamp)
            -> Timestamp, operator(2553, "+")
            => plus(time, span, UTC)?;
        2033 timestamp_mi_interval(time: Timestamp, span: Interval)
            -> Timestamp, operator(2068, "-")
            => plus(time, span.negated()?, UTC)?;
        2031 timestamp_mi(a: Timestamp, b: Timestamp) -> Interval, operator(2067, "-")
            => difference(a, b)?;
        1188 timestamptz_mi(a: Timestamptz, b: Timestamptz) -> Interval, operator(1328, "-")
            => difference(a, b)?;
        2058 age(a: Timestamp, b: Timestamp) -> Interval => age(a, b, UTC)?;

        1747 time_pl_interval(time: Time, span: Interval) -> Time, operator(1800, "+")
            => around_clock(time, span, 1);
        1848 interval_pl_time(span: Interval, time: Time) -> Time, operator(1849, "+")
            => around_clock(time, span, 1);
        1748 time_mi_interval(time: Time, span: Interval) -> Time, operator(1801, "-")
            => around_clock(time, span, -1);
        1690 time_mi_time(a: Time, b: Time) -> Interval, operator(1399, "-")
            => Interval::new(0, 0, a - b)?;

        1169 interval_pl(a: Interval, b: Interval) -> Interval, operator(1337, "+") => a.plus(b)?;
        1170 interval_mi(a: Interval, b: Interval) -> Interval, operator(1338, "-")
            => a.plus(b.negated()?)?;
        1168 interval_um(span: Interval) -> Interval, operator(1336, "-") => span.negated()?;
        1618 interval_mul(span: Interval, factor: Float8) -> Interval, operator(1583, "*")
            => span.scaled(|part| part * factor)?;
        1624 mul_d_interval(factor: Float8, span: Interval) -> Interval, operator(1584, "*")
            => span.scaled(|part| part * factor)?;
        1326 interval_div(span: Interval, divisor: Float8) -> Interval, operator(1585, "/")
            => divide(span, divisor)?;
        1175 justify_hours(span: Interval) -> Interval => span.with_justified_hours()?;
        1295 justify_days(span: Interval) -> Interval => span.with_justified_days()?;
        2711 justify_interval(span: Interval) -> Interval => span.justified()?;

        2069 timezone(zone: Text, time: Timestamp) -> Timestamptz
            => Zone::abbreviated_or_named(zone)?.to_utc(time)?;
        1159 timezone(zone: Text, time: Timestamptz) -> Timestamp
            => in_range(Zone::abbreviated_or_named(zone)?.to_local(time))?;
        2070 timezone(offset: Interval, time: Timestamp) -> Timestamptz => shift(time, offset, -1)?;
        1026 timezone(offset: Interval, time: Timestamptz) -> Timestamp => shift(time, offset, 1)?;
        1373 isfinite(time: Date) -> Bool => is_finite(time);
        2048 isfinite(time: Timestamp) -> Bool => is_finite(time);
        1389 isfinite(time: Timestamptz) -> Bool => is_finite(time);
        1390 isfinite(span: Interval) -> Bool => true;

        1158 to_timestamp(seconds: Float8) -> Timestamptz => from_unix_time(seconds)?;
        3846 make_date(year: Int4, month: Int4, day: Int4) -> Date, named()
            => make_date(year, month, day)?;
        3847 make_time(hour: Int4, min: Int4, sec: Float8) -> Time, named()
            => make_time(hour, min, sec)?;
        3461 make_timestamp(year: Int4, month: Int4, mday: Int4, hour: Int4, min: Int4, sec: Float8)
            -> Timestamp, named()
            => at_time(make_date(year, month, mday)?, make_time(hour, min, sec)?)?;
        3464 make_interval(
            years: Int4 = "0", months: Int4 = "0", weeks: Int4 = "0", days: Int4 = "0",
            hours: Int4 = "0", mins: Int4 = "0", secs: Float8 = "0.0",
        ) -> Interval, named()
            => make_interval(12 * years + months, 7 * weeks + days, 60 * hours + mins, secs)?;
    }
    Stable Strict {
        1189 timestamptz_pl_interval(time: Timestamptz, span: Interval)
            -> Timestamptz, operator(1327, "+")
            => plus(time, span, &call.style().zone)?;
        2549 interval_pl_timestamptz(span: Interval, time: Timestamptz)
            -> Timestamptz, operator(2554, "+")
            => plus(time, span, &call.style().zone)?;
        1190 timestamptz_mi_interval(time: Timestamptz, span: Interval)
            -> Timestamptz, operator(1329, "-")
            => plus(time, span.negated()?, &call.style().zone)?;
        // PostgreSQL declares this one immutable, although it counts in the session's zone.
        1199 age(a: Timestamptz, b: Timestamptz) -> Interval => age(a, b, &call.style().zone)?;
        2059 age(time: Timestamp) -> Interval => age_today(call, time)?;
        1386 age(time: Timestamptz) -> Interval => age_today(call, time)?;

        3462 make_timestamptz(
            year: Int4, month: Int4, mday: Int4, hour: Int4, min: Int4, sec: Float8,
        ) -> Timestamptz, named()
            => call.style().zone
                .resolve(make_date(year, month, mday)?, make_time(hour, min, sec)?)?;
        3463 make_timestamptz(
            year: Int4, month: Int4, mday: Int4, hour: Int4, min: Int4, sec: Float8, timezone: Text,
        ) -> Timestamptz, named()
            => offset_or_zone(timezone)?
                .resolve(make_date(year, month, mday)?, make_time(hour, min, sec)?)?;

        1299 now() -> Timestamptz => now(call)?;
        2647 transaction_timestamp() -> Timestamptz => now(call)?;
        0 current_timestamp() -> Timestamptz, keyword() => now(call)?;
        0 localtimestamp() -> Timestamp, keyword() => now(call)?;
        0 current_time() -> Timetz, keyword() => now(call)?;
        0 localtime() -> Time, keyword() => now(call)?;
        0 current_date() -> Date, keyword() => now(call)?;
    }
    Immutable Set {
        938 generate_series(start: Timestamp, stop: Timestamp, step: Interval) -> Timestamp
            => timestamp_series(call, step)?;
    }
    Stable Set {
        939 generate_series(start: Timestamptz, stop: Timestamptz, step: Interval) -> Timestamptz
            => timestamp_series(call, step)?;
    }
};

/// The zone in which a `timestamp` counts, because all its days have 24 hours.
const UTC: &Zone = &Zone::UTC;

/// Returns the zone in which an argument has its days and months.
pub(super) fn zone_of<'a>(call: &Call<'a>, position: usize) -> &'a Zone {
    if call.types[position] == Type::Timestamptz { &call.style().zone } else { UTC }
}

/// Returns the beginning of the transaction, with the type of the result.
fn now(call: &Call<'_>) -> Result<Value> {
    cast(&call.context.now_us().into(), Type::Timestamptz, call.result, call.context)
}

fn finite(time: i64) -> Result<i64> {
    if !is_finite(time) {
        fail!(DatetimeOverflow, "cannot subtract infinite dates or timestamps");
    }
    Ok(time)
}

fn plus_days(date: i64, days: i64) -> Result<i64> {
    if is_finite(date) { calendar::date(Some(date + days)) } else { Ok(date) }
}

fn midnight(date: i64) -> Result<i64> {
    at_time(date, 0)
}

fn at_time(date: i64, time_us: i64) -> Result<i64> {
    if is_finite(date) { calendar::timestamp(date, time_us) } else { Ok(date) }
}

/// Adds or subtracts the hours of an interval. Its days and months change no time of day.
pub(super) fn around_clock(time_us: i64, span: Interval, sign: i64) -> i64 {
    (time_us + sign * (span.micros % DAY_US)).rem_euclid(DAY_US)
}

/// Adds the months in local time, then the days in local time, and then the rest.
pub(super) fn plus(mut time_us: i64, span: Interval, zone: &Zone) -> Result<i64> {
    if !is_finite(time_us) {
        return Ok(time_us);
    }
    if span.months != 0 {
        let local = Moment::of(zone.to_local(time_us));
        let date = Date::of(local.days);
        let date = Date { month: date.month + i64::from(span.months), ..date };
        let days = Date { day: date.day.min(date.days_in_month()), ..date }.days();
        time_us = zone.resolve(days, local.time_us)?;
    }
    if span.days != 0 {
        let local = Moment::of(zone.to_local(time_us));
        time_us = zone.resolve(local.days + i64::from(span.days), local.time_us)?;
    }
    calendar::timestamp(0, time_us.saturating_add(span.micros))
}

fn difference(one_us: i64, other_us: i64) -> Result<Interval> {
    let time_us = i128::from(finite(one_us)?) - i128::from(finite(other_us)?);
    Interval::new(0, time_us / i128::from(DAY_US), time_us % i128::from(DAY_US))
}

fn divide(span: Interval, divisor: f64) -> Result<Interval> {
    if divisor == 0.0 {
        return Err(division_by_zero());
    }
    span.scaled(|part| part / divisor)
}

/// Subtracts field by field in a zone. A borrowed month has the days of the earlier date's month.
fn age(one_us: i64, other_us: i64, zone: &Zone) -> Result<Interval> {
    let (one_us, other_us) = (zone.to_local(finite(one_us)?), zone.to_local(finite(other_us)?));
    let Moment { days: late_days, time_us: late_us } = Moment::of(one_us.max(other_us));
    let Moment { days: early_days, time_us: early_us } = Moment::of(one_us.min(other_us));
    let (late, early) = (Date::of(late_days), Date::of(early_days));
    let mut days = late.day - early.day - i64::from(late_us < early_us);
    let mut months = 12 * (late.year - early.year) + late.month - early.month;
    if days < 0 {
        (months, days) = (months - 1, days + early.days_in_month());
    }
    let age = Interval::new(months, days, (late_us - early_us).rem_euclid(DAY_US))?;
    if one_us < other_us { age.negated() } else { Ok(age) }
}

fn age_today(call: &Call<'_>, time_us: i64) -> Result<Interval> {
    let today = Moment::of(call.style().zone.to_local(call.context.now_us())).days;
    age(today * DAY_US, zone_of(call, 0).to_local(time_us), UTC)
}

fn in_range(time_us: i64) -> Result<i64> {
    if is_finite(time_us) { calendar::timestamp(0, time_us) } else { Ok(time_us) }
}

/// Adds or subtracts the whole seconds of a zone's offset.
fn shift(time_us: i64, offset: Interval, sign: i64) -> Result<i64> {
    if !is_finite(time_us) {
        return Ok(time_us);
    }
    if offset.months != 0 || offset.days != 0 {
        fail!(InvalidParameter, "interval time zone must not include months or days");
    }
    calendar::timestamp(0, time_us.saturating_add(sign * (offset.micros / SECOND_US) * SECOND_US))
}

/// Unlike in `timezone`, the offset `+02` lies east of Greenwich here.
fn offset_or_zone(name: &str) -> Result<Zone> {
    let sign = if name.starts_with('-') { -1 } else { 1 };
    match name.strip_prefix(['+', '-']).map(parse_offset) {
        Some(Ok(offset_s)) => Ok(Zone::unnamed(sign * offset_s)),
        Some(Err(Flaw::Offset)) => {
            fail!(InvalidParameter, "numeric time zone \"{name}\" out of range")
        }
        _ if name.starts_with(|first: char| first.is_ascii_digit()) => {
            fail!(InvalidParameter, "numeric time zone \"{name}\" must begin with a sign")
        }
        _ => Zone::abbreviated_or_named(name),
    }
}

fn from_unix_time(seconds: f64) -> Result<i64> {
    let time_us = (seconds + (UNIX_EPOCH_US / SECOND_US) as f64) * 1e6;
    if seconds.is_infinite() {
        // The conversion saturates at the integers that stand for the infinities.
        return Ok(time_us as i64);
    }
    calendar::timestamp(
        0,
        if seconds.is_nan() { i64::MAX } else { time_us.round_ties_even() as i64 },
    )
}

/// The year -1 is 1 BC, and there is no year 0.
fn make_date(year: i64, month: i64, day: i64) -> Result<i64> {
    let date = Date { year: year + i64::from(year < 0), month, day };
    if year == 0 || !date.exists() {
        fail!(DatetimeOverflow, "date field value out of range: {year}-{month:02}-{day:02}");
    }
    calendar::date(Some(date.days()))
}

fn make_time(hours: i64, minutes: i64, seconds: f64) -> Result<i64> {
    let micros = (seconds * 1e6).round_ties_even() as i64;
    let clock = Clock { hours, minutes, seconds: micros / SECOND_US, micros: micros % SECOND_US };
    clock.time_of_day().filter(|_| !seconds.is_nan()).ok_or_else(|| {
        error!(DatetimeOverflow, "time field value out of range: {hours}:{minutes:02}:{seconds:02}")
    })
}

fn make_interval(months: i64, days: i64, minutes: i64, seconds: f64) -> Result<Interval> {
    let micros = (seconds * 1e6).round_ties_even() as i128;
    if !seconds.is_finite() {
        fail!(DatetimeOverflow, "interval out of range");
    }
    Interval::new(months, days, micros.saturating_add(i128::from(minutes) * i128::from(MINUTE_US)))
}

fn timestamp_series(call: &Call<'_>, step: Interval) -> Result<Values> {
    let zone = zone_of(call, 0).clone();
    let next = move |last: &Value| plus(last.int(), step, &zone).ok().map(Value::from);
    series(call, step.total_us().signum() as i64, next)
}
