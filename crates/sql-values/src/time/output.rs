//! Dates and timestamps as text, in the four formats of `DateStyle`.

use super::{
    calendar::{self, Date, MONTHS, Moment, WEEKDAYS, is_finite, year_of_era},
    clock::{Clock, write_padded},
    style::{DateFormat, DateOrder, DateStyle},
    zone::{Zone, format_offset},
};

/// Enough for a usual text, so that it needs one allocation.
const USUAL_BYTES: usize = 32;

pub(crate) fn format_time(time_us: i64) -> String {
    let mut text = String::with_capacity(USUAL_BYTES);
    Clock::of(time_us).write(2, &mut text);
    text
}

pub(crate) fn format_date(days: i64, style: DateStyle) -> String {
    if !is_finite(days) {
        return format_infinity(days);
    }
    let date = Date::of(days);
    let mut text = String::with_capacity(USUAL_BYTES);
    write_date(date, style, &mut text);
    text + era(date)
}

/// With a zone, the timestamp is in UTC, and the text has its local time and names the zone.
pub(crate) fn format_timestamp(timestamp: i64, zone: Option<&Zone>, style: DateStyle) -> String {
    if !is_finite(timestamp) {
        return format_infinity(timestamp);
    }
    let east_s = zone.map_or(0, |zone| zone.offset_s(timestamp));
    let Moment { days, time_us } = Moment::of(timestamp + east_s * calendar::SECOND_US);
    let date = Date::of(days);
    let mut text = String::with_capacity(USUAL_BYTES);
    if style.format == DateFormat::Postgres {
        write_with_names(date, Clock::of(time_us), style.order, &mut text);
    } else {
        write_date(date, style, &mut text);
        text.push(' ');
        Clock::of(time_us).write(2, &mut text);
    }
    match zone {
        Some(_) if style.format == DateFormat::Iso => text += &format_offset(east_s),
        Some(zone) => text += &format!(" {:.10}", zone.abbreviation(timestamp)),
        None => {}
    }
    text + era(date)
}

fn format_infinity(time: i64) -> String {
    if time < 0 { "-infinity" } else { "infinity" }.to_owned()
}

fn era(date: Date) -> &'static str {
    if date.year > 0 { "" } else { " BC" }
}

fn write_date(Date { year, month, day }: Date, style: DateStyle, out: &mut String) {
    let separator = match style.format {
        DateFormat::Iso | DateFormat::Postgres => '-',
        DateFormat::Sql => '/',
        DateFormat::German => '.',
    };
    let is_year_first = style.format == DateFormat::Iso;
    let is_day_first =
        style.format == DateFormat::German || !is_year_first && style.order == DateOrder::Dmy;
    if is_year_first {
        write_padded(year_of_era(year), 4, out);
        out.push(separator);
    }
    write_padded(if is_day_first { day } else { month }, 2, out);
    out.push(separator);
    write_padded(if is_day_first { month } else { day }, 2, out);
    if !is_year_first {
        out.push(separator);
        write_padded(year_of_era(year), 4, out);
    }
}

/// Appends a text such as `Sun Mar 17 08:30:00 2024`.
fn write_with_names(date: Date, clock: Clock, order: DateOrder, out: &mut String) {
    let weekday = WEEKDAYS[calendar::weekday(date.days()) as usize];
    let (month, day) = (MONTHS[date.month as usize - 1], date.day);
    *out += &match order {
        DateOrder::Dmy => format!("{weekday:.3} {day:02} {month:.3} "),
        DateOrder::Mdy | DateOrder::Ymd => format!("{weekday:.3} {month:.3} {day:02} "),
    };
    clock.write(2, out);
    out.push(' ');
    write_padded(year_of_era(date.year), 4, out);
}
