//! Dates as days, and timestamps as microseconds, since the beginning of the year 2000.
//!
//! The Gregorian calendar also applies before its introduction. Dates reach far beyond the years
//! that `jiff` knows, so each is first moved by whole cycles of 400 years into 2000 to 2399.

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

/// The first day beyond the range of dates, in the year 5874898.
const END_OF_DATES: i64 = 2_145_031_949;

/// The first day beyond the range of timestamps, in the year 294277.
const END_OF_TIMESTAMPS: i64 = 106_751_983;

const CYCLE_MONTHS: i64 = 400 * 12;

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
    days.filter(|days| (FIRST_DAY..END_OF_DATES).contains(days))
        .ok_or_else(|| error!(DatetimeOverflow, "date out of range"))
}

/// Returns the timestamp at any distance from the beginning of a day, and checks its range.
pub(crate) fn timestamp(days: i64, time_us: i64) -> Result<i64> {
    let sum = days.checked_mul(DAY_US).and_then(|day_us| day_us.checked_add(time_us));
    sum.filter(|sum| (FIRST_DAY * DAY_US..END_OF_TIMESTAMPS * DAY_US).contains(sum))
        .ok_or_else(|| error!(DatetimeOverflow, "timestamp out of range"))
}

/// A timestamp as its day and the time within that day.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) days: i64,
    pub(crate) time_us: i64,
}

impl Moment {
    pub(crate) fn of(timestamp: i64) -> Self {
        Self { days: timestamp.div_euclid(DAY_US), time_us: timestamp.rem_euclid(DAY_US) }
    }
}

/// Returns 0 for a Sunday, and 6 for a Saturday.
pub(crate) fn weekday(days: i64) -> i64 {
    (days + 6).rem_euclid(7)
}

/// Returns 1 for a Monday, and 7 for a Sunday.
pub(crate) fn iso_weekday(days: i64) -> i64 {
    weekday(days - 1) + 1
}

/// Returns the Monday on or before a day.
pub(crate) fn monday(days: i64) -> i64 {
    days + 1 - iso_weekday(days)
}

/// A week of ISO 8601. It begins on a Monday, and belongs to the year of its Thursday.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IsoWeek {
    pub(crate) year: i64,
    pub(crate) week: i64,
}

impl IsoWeek {
    pub(crate) fn of(days: i64) -> Self {
        let thursday = Date::of(monday(days) + 3);
        Self { year: thursday.year, week: (thursday.day_of_year() + 6) / 7 }
    }

    /// The first week of a year always contains January 4.
    pub(crate) fn first_day(self) -> i64 {
        monday(Date { year: self.year, month: 1, day: 4 }.days()) + 7 * (self.week - 1)
    }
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
        let cycles = months.div_euclid(CYCLE_MONTHS);
        let in_cycle = months.rem_euclid(CYCLE_MONTHS) as i16;
        let first_of_month = civil::date(2000 + in_cycle / 12, (in_cycle % 12 + 1) as i8, 1);
        let days_before_month = first_of_month.duration_since(EPOCH).as_hours() / 24;
        cycles * CYCLE_DAYS + days_before_month + self.day - 1
    }

    pub(crate) fn exists(self) -> bool {
        (1..=12).contains(&self.month) && (1..=self.days_in_month()).contains(&self.day)
    }

    pub(crate) fn days_in_month(self) -> i64 {
        Self { month: self.month + 1, ..self }.days() - self.days()
    }

    /// Returns 1 for January 1.
    pub(crate) fn day_of_year(self) -> i64 {
        self.days() - Self { month: 1, day: 0, ..self }.days()
    }
}

/// Returns the number of a year within its era, which is 1 for the year 0.
pub(crate) fn year_of_era(year: i64) -> i64 {
    if year > 0 { year } else { 1 - year }
}
