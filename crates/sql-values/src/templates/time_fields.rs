//! Combines the fields that a template has read into a date, a time and an offset.

use crate::{
    error::Result,
    time::{
        calendar::{Date, FIRST_DAY, IsoWeek, SECOND_US},
        clock::Clock,
    },
};

/// The two ways to name a day, whose patterns can't be mixed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Convention {
    Gregorian,
    IsoWeeks,
}

/// As in PostgreSQL, a field that is 0 counts as missing. So the year `0000` is 1 BC.
#[derive(Default)]
pub(super) struct Fields {
    pub(super) convention: Option<Convention>,
    pub(super) century: i64,
    pub(super) year: i64,
    /// True if the pattern of the year has one or two digits, so that a century applies to it.
    pub(super) is_year_short: bool,
    /// 1 for BC.
    pub(super) era: i64,
    pub(super) month: i64,
    pub(super) week_of_year: i64,
    pub(super) week_of_month: i64,
    pub(super) day_of_year: i64,
    pub(super) day: i64,
    /// 1 for a Sunday.
    pub(super) weekday: i64,
    pub(super) julian_day: i64,
    pub(super) has_12_hours: bool,
    /// 1 for PM.
    pub(super) half: i64,
    pub(super) clock: Clock,
    pub(super) second_of_day: i64,
    pub(super) millis: i64,
    pub(super) precision: Option<i32>,
    /// 1 or -1, if there is an offset.
    pub(super) zone_sign: Option<i64>,
    pub(super) zone_hours: i64,
    pub(super) zone_minutes: i64,
}

/// The meaning of a text. The range of its day is not checked.
pub(crate) struct Reading {
    pub(crate) days: i64,
    pub(crate) time_us: i64,
    pub(crate) east_s: Option<i64>,
    /// The digits of a second to which a timestamp is rounded.
    pub(crate) precision: Option<i32>,
}

fn or(field: i64, fallback: i64) -> i64 {
    if field == 0 { fallback } else { field }
}

impl Fields {
    pub(super) fn combine(&self, text: &str) -> Result<Reading> {
        let clock = self.clock()?;
        let is_time_valid = (0..24).contains(&clock.hours)
            && (0..60).contains(&clock.minutes)
            && (0..60).contains(&clock.seconds)
            && (0..SECOND_US).contains(&clock.micros);
        let Some(date) = self.date()?.filter(|_| is_time_valid) else {
            fail!(DatetimeOverflow, "date/time field value out of range: \"{text}\"")
        };
        if !(0..16).contains(&self.zone_hours) || !(0..60).contains(&self.zone_minutes) {
            fail!(InvalidZoneOffset, "time zone displacement out of range: \"{text}\"");
        }
        let offset_s = self.zone_hours * 3600 + self.zone_minutes * 60;
        Ok(Reading {
            days: date.days(),
            time_us: clock.total_us(),
            east_s: self.zone_sign.map(|sign| sign * offset_s),
            precision: self.precision,
        })
    }

    fn clock(&self) -> Result<Clock> {
        let of_day = Clock::of(self.second_of_day * SECOND_US);
        let mut hours = or(self.clock.hours, of_day.hours);
        if self.has_12_hours {
            if !(1..=12).contains(&hours) {
                fail!(InvalidDatetime, "hour \"{hours}\" is invalid for the 12-hour clock");
            }
            hours = hours % 12 + 12 * self.half;
        }
        Ok(Clock {
            hours,
            minutes: or(self.clock.minutes, of_day.minutes),
            seconds: or(self.clock.seconds, of_day.seconds),
            micros: self.clock.micros + 1000 * self.millis,
        })
    }

    /// Returns the year as the calendar counts it, where 0 is 1 BC.
    fn year(&self) -> i64 {
        let sign = if self.era == 1 { -1 } else { 1 };
        let century = sign * self.century;
        let signed_year = if century == 0 || self.year != 0 && !self.is_year_short {
            sign * self.year
        } else if self.year == 0 {
            // The earliest year of the century.
            if century > 0 { 100 * century - 99 } else { 100 * century }
        } else {
            century.signum() * (100 * (century.abs() - 1) + or(self.year % 100, 100))
        };
        if signed_year < 0 { signed_year + 1 } else { signed_year }
    }

    /// Returns `None` for a date that does not exist.
    fn date(&self) -> Result<Option<Date>> {
        let is_iso = self.convention == Some(Convention::IsoWeeks);
        let mut date = Date { year: self.year(), month: 1, day: 1 };
        let mut day_of_year = self.day_of_year;
        if self.julian_day != 0 {
            date = Date::of(FIRST_DAY + self.julian_day);
        }
        if self.week_of_year != 0 && is_iso {
            let monday = IsoWeek { year: date.year, week: self.week_of_year }.first_day();
            let days_after_monday = if self.weekday == 1 { 6 } else { or(self.weekday, 2) - 2 };
            date = Date::of(monday + days_after_monday);
        } else if self.week_of_year != 0 {
            day_of_year = 7 * self.week_of_year - 6;
        }
        let day = if self.week_of_month == 0 { self.day } else { 7 * self.week_of_month - 6 };
        date = Date { month: or(self.month, date.month), day: or(day, date.day), ..date };
        if day_of_year == 0 || date.month > 1 && date.day > 1 {
            return Ok(date.exists().then_some(date));
        }
        if date.year == 0 && self.era == 0 {
            fail!(InvalidDatetime, "cannot calculate day of year without year information");
        }
        if is_iso {
            let first_day = IsoWeek { year: date.year, week: 1 }.first_day();
            return Ok(Some(Date::of(first_day + day_of_year - 1)));
        }
        let counted = Date::of(Date { year: date.year, month: 1, day: day_of_year }.days());
        let merged = Date {
            year: date.year,
            month: if date.month > 1 { date.month } else { counted.month },
            day: if date.day > 1 { date.day } else { counted.day },
        };
        Ok((counted.year == date.year && merged.exists()).then_some(merged))
    }
}
