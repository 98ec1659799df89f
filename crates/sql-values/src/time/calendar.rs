//! Dates as days, and timestamps as microseconds, since the beginning of the year 2000.

use jiff::{SignedDuration, civil};

use crate::error::Result;

/// The microseconds of a second.
pub const SECOND_US: i64 = 1_000_000;
/// The microseconds of a minute.
pub const MINUTE_US: i64 = 60 * SECOND_US;
/// The microseconds of an hour.
pub const HOUR_US: i64 = 60 * MINUTE_US;
/// The microseconds of a day of 24 hours.
pub const DAY_US: i64 = 24 * HOUR_US;

/// The beginning of 1970.
pub const UNIX_EPOCH_US: i64 = -946_684_800 * SECOND_US;

/// The calendar repeats after 400 years, which have this many days.
pub(crate) const CYCLE_DAYS: i64 = 146_097;

/// The first day of the Julian period, in 4714 BC.
pub(crate) const FIRST_DAY: i64 = -2_451_545;

const EPOCH: civil::Date = civil::date(2000, 1, 1);

pub(crate) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

pub(crate) const WEEKDAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// The least and the greatest integer stand for the infinities, of both dates and timestamps.
pub(crate) fn is_finite(time: i64) -> bool {
    time != i64::MIN && time != i64::MAX
}

/// Checks the range of a date. `None` stands for an overflow.
pub(crate) fn date(days: Option<i64>) -> Result<i64> {
    days.filter(|days| (FIRST_DAY..2_145_031_949).contains(days))
        .ok_or_else(|| error!(DatetimeOverflow, "date out of range"))
}

/// Returns the timestamp at any distance from the beginning of a day, and checks its range.
pub(crate) fn timestamp(days: i64, time_us: i64) -> Result<i64> {
    let sum = days.checked_mul(DAY_US).and_then(|day_us| day_us.checked_add(time_us));
    sum.filter(|sum| (FIRST_DAY * DAY_US..106_751_983 * DAY_US).contains(sum))
        .ok_or_else(|| error!(DatetimeOverflow, "timestamp out of range"))
}

/// Returns the day of a timestamp, and the time within it.
pub(crate) fn split(timestamp: i64) -> (i64, i64) {
    (timestamp.div_euclid(DAY_US), timestamp.rem_euclid(DAY_US))
}

/// Returns 0 for a Sunday.
pub(crate) fn weekday(days: i64) -> i64 {
    (days + 6).rem_euclid(7)
}

/// Returns the year and the week of ISO 8601.
pub(crate) fn iso_week(days: i64) -> (i64, i64) {
    let thursday = Date::of(days - weekday(days - 1) + 3);
    (thursday.year, (thursday.day_of_year() + 6) / 7)
}

/// A date of the Gregorian calendar. The year 0 is 1 BC.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Date {
    pub(crate) year: i64,
    pub(crate) month: i64,
    pub(crate) day: i64,
}

impl Date {
    pub(crate) fn of(days: i64) -> Self {
        let date = EPOCH + SignedDuration::from_hours(24 * days.rem_euclid(CYCLE_DAYS));
        let year = i64::from(date.year()) + 400 * days.div_euclid(CYCLE_DAYS);
        Self { year, month: date.month().into(), day: date.day().into() }
    }

    /// Returns the days since the epoch. The month and the day may lie beyond their ranges.
    pub(crate) fn days(self) -> i64 {
        let months = 12 * (self.year - 2000) + self.month - 1;
        let in_cycle = months.rem_euclid(4800) as i16;
        let first = civil::date(2000 + in_cycle / 12, (in_cycle % 12 + 1) as i8, 1);
        months.div_euclid(4800) * CYCLE_DAYS
            + first.duration_since(EPOCH).as_hours() / 24
            + self.day
            - 1
    }

    /// Like [`Date::days`], for a date that must exist.
    pub(crate) fn checked_days(self) -> Result<i64> {
        if !(1..=12).contains(&self.month) || !(1..=self.days_in_month()).contains(&self.day) {
            let Self { year, month, day } = self;
            fail!(
                DatetimeOverflow,
                "date/time field value out of range: {year}-{month:02}-{day:02}"
            );
        }
        date(Some(self.days()))
    }

    pub(crate) fn days_in_month(self) -> i64 {
        Self { month: self.month + 1, ..self }.days() - self.days()
    }

    pub(crate) fn day_of_year(self) -> i64 {
        self.days() - Self { month: 1, day: 0, ..self }.days()
    }

    /// Returns the number of the year within its era.
    pub(crate) fn year_of_era(self) -> i64 {
        if self.year > 0 { self.year } else { 1 - self.year }
    }
}

/// Formats a time as `04:05:06.78`. The hours are not limited.
pub(crate) fn format_time(time_us: u64) -> String {
    let (seconds, micros) = (time_us / SECOND_US as u64, time_us % SECOND_US as u64);
    let text =
        format!("{:02}:{:02}:{:02}.{micros:06}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Parses `04:05`, `04:05:06.78` or `05:06.78` into hours, minutes and microseconds.
pub(crate) fn parse_time(text: &str) -> Option<(i64, i64, i64)> {
    let parts: Vec<_> = text.splitn(3, ':').collect();
    let (hours, minutes, seconds) = match parts[..] {
        _ if !text.bytes().all(|byte| matches!(byte, b'0'..=b':' | b'.')) => return None,
        [minutes, seconds] if seconds.contains('.') => ("0", minutes, seconds),
        [hours, minutes] => (hours, minutes, "0"),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let micros = (seconds.parse::<f64>().ok()? * 1e6).round_ties_even() as i64;
    Some((hours.parse().ok()?, minutes.parse().ok()?, micros))
}

/// Checks a time of day, which may be 24:00.
pub(crate) fn time((hours, minutes, micros): (i64, i64, i64)) -> Result<i64> {
    let are_valid = (0..=24).contains(&hours)
        && (0..60).contains(&minutes)
        && (0..61 * SECOND_US).contains(&micros);
    let sum = are_valid.then(|| hours * HOUR_US + minutes * MINUTE_US + micros);
    sum.filter(|sum| *sum <= DAY_US)
        .ok_or_else(|| error!(DatetimeOverflow, "date/time field value out of range"))
}
