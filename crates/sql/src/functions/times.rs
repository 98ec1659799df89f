//! Functions of dates, times and intervals.

use super::{
    numbers::series,
    table::{Body, Call, Table},
};
use crate::{
    error::{Result, unsupported},
    types::{
        Interval, Type, Unit, Value, Zone,
        calendar::{self, DAY_US, Date, HOUR_US, MINUTE_US, SECOND_US, UNIX_EPOCH_US, is_finite},
        cast::cast,
        numeric,
    },
};

pub(super) fn add(t: &mut Table) {
    add_operators(t);
    t.stable(add_present);

    t.add(
        "extract",
        "text T > numeric, text date > numeric, text time > numeric, text interval > numeric",
        extract,
    );
    t.add("date_part", "text T > float8, text time > float8, text interval > float8", |c| {
        c.namespace.cast(&extract(c)?, Type::Numeric, Type::Float8)
    });
    t.add("date_part", "text date > float8", |c| {
        let (arguments, types) =
            (&[c[0].clone(), c.cast(1, Type::Timestamp)?], &[Type::Text, Type::Timestamp]);
        c.namespace.cast(&extract(&Call { arguments, types, ..*c })?, Type::Numeric, Type::Float8)
    });
    t.add("date_trunc", "text T > T", truncate);
    t.add("date_trunc", "text interval > interval", |c| match unit(c)? {
        Unit::Days(7) => unsupported("the unit week of an interval"),
        unit => Ok(c[1].interval().truncated(unit).into()),
    });
    t.add("timezone", "text timestamp > timestamptz", |c| {
        Ok(Zone::abbreviated_or_named(c[0].text())?.to_utc(c[1].int())?.into())
    });
    t.add("timezone", "text timestamptz > timestamp", |c| {
        Ok(Zone::abbreviated_or_named(c[0].text())?.to_local(c[1].int()).into())
    });
    t.add("isfinite", "T > bool, date > bool", |c| Ok(is_finite(c[0].int()).into()));
    t.add("age", "T T > interval", |c| {
        age(zone(c, 0).to_local(finite(c, 0)?), zone(c, 1).to_local(finite(c, 1)?))
    });

    t.add("to_timestamp", "float8 > timestamptz", |c| {
        match (c[0].float() + (UNIX_EPOCH_US / SECOND_US) as f64) * 1e6 {
            time_us if c[0].float().is_infinite() => Ok((time_us as i64).into()),
            time_us => Ok(calendar::timestamp(
                0,
                if time_us.is_nan() { i64::MAX } else { time_us.round_ties_even() as i64 },
            )?
            .into()),
        }
    });
    t.add("make_date", "int4 int4 int4 > date", |c| Ok(make_date(c)?.into()));
    t.add("make_time", "int4 int4 float8 > time", |c| Ok(make_time(c.arguments)?.into()));
    t.add("make_timestamp", "int4 int4 int4 int4 int4 float8 > timestamp", |c| {
        Ok(calendar::timestamp(make_date(c)?, make_time(&c.arguments[3..])?)?.into())
    });
    t.add_body(
        "generate_series",
        "T T interval > T",
        Body::Set(|c| {
            let (step, zone) = (c[2].interval(), zone(c, 0).clone());
            series(c, step.total_us().signum() as i64, move |it| plus(it.int(), step, &zone).ok())
        }),
    );
}

fn add_present(t: &mut Table) {
    for (names, signature) in [
        ("now current_timestamp transaction_timestamp", "> timestamptz"),
        ("localtimestamp", "> timestamp"),
        ("localtime", "> time"),
        ("current_date", "> date"),
    ] {
        t.add(names, signature, |c| {
            cast(&c.namespace.clock.now_us.into(), Type::Timestamptz, c.result, &c.namespace.clock)
        });
    }
    t.add("age", "T > interval", |c| {
        let (today, _) = calendar::split(c.namespace.clock.zone.to_local(c.namespace.clock.now_us));
        age(today * DAY_US, zone(c, 0).to_local(finite(c, 0)?))
    });
}

fn add_operators(t: &mut Table) {
    t.add("+", "date int4 > date", |c| plus_days(c[0].int(), c[1].int()));
    t.add("+", "int4 date > date", |c| plus_days(c[1].int(), c[0].int()));
    t.add("-", "date int4 > date", |c| plus_days(c[0].int(), -c[1].int()));
    t.add("-", "date date > int4", |c| Ok((finite(c, 0)? - finite(c, 1)?).into()));
    t.add("+", "T interval > T, date interval > timestamp, date time > timestamp", |c| {
        plus(c.cast(0, c.result)?.int(), c.cast(1, Type::Interval)?.interval(), zone(c, 0))
    });
    t.add("+", "interval T > T, interval date > timestamp, time date > timestamp", |c| {
        plus(c.cast(1, c.result)?.int(), c.cast(0, Type::Interval)?.interval(), zone(c, 1))
    });
    t.add("-", "T interval > T, date interval > timestamp", |c| {
        plus(c.cast(0, c.result)?.int(), c[1].interval().negated()?, zone(c, 0))
    });
    t.add("-", "T T > interval", |c| {
        let time_us = i128::from(finite(c, 0)?) - i128::from(finite(c, 1)?);
        Ok(Interval::new(0, time_us / i128::from(DAY_US), time_us % i128::from(DAY_US))?.into())
    });
    t.add("+", "time interval > time, interval time > time", |c| {
        Ok(((c.cast(0, Type::Time)?.int() + c.cast(1, Type::Time)?.int()) % DAY_US).into())
    });
    t.add("-", "time interval > time", |c| {
        Ok((c[0].int() - c.cast(1, Type::Time)?.int()).rem_euclid(DAY_US).into())
    });
    t.add(
        "-",
        "time time > interval",
        |c| Ok(Interval::new(0, 0, c[0].int() - c[1].int())?.into()),
    );
    t.add("+", "interval interval > interval", |c| {
        Ok(c[0].interval().plus(c[1].interval())?.into())
    });
    t.add("-", "interval interval > interval", |c| {
        Ok(c[0].interval().plus(c[1].interval().negated()?)?.into())
    });
    t.add("-", "interval > interval", |c| Ok(c[0].interval().negated()?.into()));
    t.add("*", "interval float8 > interval", |c| {
        Ok(c[0].interval().scaled(|it| it * c[1].float())?.into())
    });
    t.add("*", "float8 interval > interval", |c| {
        Ok(c[1].interval().scaled(|it| it * c[0].float())?.into())
    });
    t.add("/", "interval float8 > interval", |c| match c[1].float() {
        0.0 => Err(numeric::division_by_zero()),
        divisor => Ok(c[0].interval().scaled(|it| it / divisor)?.into()),
    });
}

/// Returns the zone in which an argument has its days and months.
pub(super) fn zone<'a>(c: &Call<'a>, at: usize) -> &'a Zone {
    static UTC: Zone = Zone::UTC;
    if c.types[at] == Type::Timestamptz { &c.namespace.clock.zone } else { &UTC }
}

fn finite(c: &Call<'_>, at: usize) -> Result<i64> {
    Some(c[at].int())
        .filter(|it| is_finite(*it))
        .ok_or_else(|| error!(DatetimeOverflow, "cannot subtract infinite dates or timestamps"))
}

fn plus_days(date: i64, days: i64) -> Result<Value> {
    Ok(if is_finite(date) { calendar::date(Some(date + days))? } else { date }.into())
}

/// Adds the months and the days in local time, one after the other.
fn plus(
    mut time_us: i64,
    Interval { months, days, micros }: Interval,
    zone: &Zone,
) -> Result<Value> {
    if !is_finite(time_us) {
        return Ok(time_us.into());
    }
    for (months, days) in [(months, 0), (0, days)].into_iter().filter(|it| *it != (0, 0)) {
        let (today, within_us) = calendar::split(zone.to_local(time_us));
        let date = Date::of(today);
        let date = Date { month: date.month + i64::from(months), ..date };
        let today = Date { day: date.day.min(date.days_in_month()), ..date }.days();
        time_us = zone.to_utc(calendar::timestamp(today + i64::from(days), within_us)?)?;
    }
    Ok(calendar::timestamp(0, time_us.saturating_add(micros))?.into())
}

fn age(one_us: i64, other_us: i64) -> Result<Value> {
    let [(late, late_us), (early, early_us)] =
        [one_us.max(other_us), one_us.min(other_us)].map(calendar::split);
    let (late, early) = (Date::of(late), Date::of(early));
    let days = late.day - early.day - i64::from(late_us < early_us);
    let months = 12 * (late.year - early.year) + late.month - early.month - i64::from(days < 0);
    let age = Interval::new(
        months,
        days.rem_euclid(if days < 0 { early.days_in_month() } else { 32 }),
        (late_us - early_us).rem_euclid(DAY_US),
    )?;
    Ok(if one_us < other_us { age.negated()? } else { age }.into())
}

fn make_date(c: &Call<'_>) -> Result<i64> {
    let year = c[0].int();
    if year == 0 {
        return calendar::date(None);
    }
    Date { year: year + i64::from(year < 0), month: c[1].int(), day: c[2].int() }.checked_days()
}

fn make_time(parts: &[Value]) -> Result<i64> {
    // This also replaces NaN.
    let seconds = parts[2].float().min(99.0);
    calendar::time((parts[0].int(), parts[1].int(), (seconds * 1e6).round_ties_even() as i64))
}

fn unit(c: &Call<'_>) -> Result<Unit> {
    Unit::named(&c[0].text().to_lowercase()).ok_or_else(|| {
        error!(InvalidParameter, "unit \"{}\" not recognized for type {}", c[0].text(), c.types[1])
    })
}

fn truncate(c: &Call<'_>) -> Result<Value> {
    let (unit, zone, time_us) = (unit(c)?, zone(c, 1), c[1].int());
    if !is_finite(time_us) {
        return Ok(time_us.into());
    }
    let (days, within_us) = calendar::split(zone.to_local(time_us));
    let date = Date::of(days);
    let days = match unit {
        Unit::Micros(size) => return Ok((time_us - within_us % size).into()),
        Unit::Days(size) => days - calendar::weekday(days - 1) % size,
        Unit::Months(size) => {
            // Centuries and millennia begin in the year 1, and decades in the year 0.
            let first = i64::from(size > 120);
            let months = 12 * (date.year - first) + date.month - 1;
            Date { year: first, month: months - months.rem_euclid(size) + 1, day: 1 }.days()
        }
    };
    Ok(zone.to_utc(calendar::timestamp(days, 0)?)?.into())
}

fn extract(c: &Call<'_>) -> Result<Value> {
    let (name, ty) = (c[0].text().to_lowercase(), c.types[1]);
    let lacks = || unsupported(format_args!("the unit \"{name}\" of type {ty}"));
    let whole = |number: i64| Ok(numeric::scaled(number, 0));
    let (days, time_us) = match ty {
        Type::Interval => (0, c[1].interval().micros),
        _ if !is_finite(c[1].int()) => return unsupported("a field of an infinite time"),
        Type::Time => (0, c[1].int()),
        Type::Date => (c[1].int(), 0),
        _ => calendar::split(zone(c, 1).to_local(c[1].int())),
    };
    let (date, has_date) = (Date::of(days), !matches!(ty, Type::Interval | Type::Time));
    let without_zero = |year: i64| year - i64::from(year <= 0);
    let unit = match (&*name, ty) {
        ("epoch", Type::Date) => return whole(days * 86_400 - UNIX_EPOCH_US / SECOND_US),
        ("epoch", Type::Time) => return Ok(numeric::scaled(time_us, 6)),
        ("epoch", Type::Interval) => {
            let years = i128::from(c[1].interval().months / 12);
            return Ok(numeric::scaled(
                c[1].interval().total_us() + years * i128::from(126 * HOUR_US),
                6,
            ));
        }
        ("epoch", _) => {
            return Ok(numeric::scaled(i128::from(c[1].int()) - i128::from(UNIX_EPOCH_US), 6));
        }
        ("timezone", Type::Timestamptz) => return whole(zone(c, 1).offset_s(c[1].int())),
        ("dow", _) if has_date => return whole(calendar::weekday(days)),
        ("isodow", _) if has_date => return whole(calendar::weekday(days - 1) + 1),
        ("doy", _) if has_date => return whole(date.day_of_year()),
        ("isoyear", _) if has_date => return whole(without_zero(calendar::iso_week(days).0)),
        (
            "dow" | "isodow" | "doy" | "isoyear" | "julian" | "timezone" | "timezone_hour"
            | "timezone_minute",
            _,
        ) => return lacks(),
        _ => unit(c)?,
    };
    match (unit, ty) {
        (Unit::Micros(_), Type::Date)
        | (Unit::Days(_) | Unit::Months(_), Type::Time)
        | (Unit::Days(7), Type::Interval) => lacks(),
        (Unit::Micros(HOUR_US), _) => whole(time_us / HOUR_US),
        (Unit::Micros(MINUTE_US), _) => whole(time_us / MINUTE_US % 60),
        (Unit::Micros(size), _) => Ok(numeric::scaled(time_us % MINUTE_US, size.ilog10() as u16)),
        (Unit::Days(_), Type::Interval) => whole(c[1].interval().days.into()),
        (Unit::Months(size), Type::Interval) => {
            let months = i64::from(c[1].interval().months);
            whole(if size < 12 { months % 12 / size + i64::from(size == 3) } else { months / size })
        }
        (Unit::Days(1), _) => whole(date.day),
        (Unit::Days(_), _) => whole(calendar::iso_week(days).1),
        (Unit::Months(size @ ..12), _) => whole((date.month - 1) / size + 1),
        (Unit::Months(120), _) => whole(date.year.div_euclid(10)),
        (Unit::Months(size), _) => whole(without_zero((date.year - 1).div_euclid(size / 12) + 1)),
    }
}
