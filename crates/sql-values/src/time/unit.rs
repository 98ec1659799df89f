//! The units of time, with their names.

use super::calendar::{HOUR_US, MINUTE_US, SECOND_US};

/// A unit of time, as a multiple of one part of an interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    /// From a microsecond to an hour.
    Micros(i64),
    /// A day or a week.
    Days(i64),
    /// From a month to a millennium.
    Months(i64),
}

impl Unit {
    pub(crate) const MICROSECOND: Self = Self::Micros(1);
    pub(crate) const MILLISECOND: Self = Self::Micros(1000);
    pub(crate) const SECOND: Self = Self::Micros(SECOND_US);
    pub(crate) const MINUTE: Self = Self::Micros(MINUTE_US);
    pub(crate) const HOUR: Self = Self::Micros(HOUR_US);
    pub(crate) const DAY: Self = Self::Days(1);
    pub(crate) const WEEK: Self = Self::Days(7);
    pub(crate) const MONTH: Self = Self::Months(1);
    pub(crate) const QUARTER: Self = Self::Months(3);
    pub(crate) const YEAR: Self = Self::Months(12);
    pub(crate) const DECADE: Self = Self::Months(120);

    /// Returns the unit with a name in lower case. Only the first ten letters count.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name.get(..10).unwrap_or(name) {
            "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecon" => Self::MICROSECOND,
            "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecon" => Self::MILLISECOND,
            "s" | "sec" | "secs" | "second" | "seconds" => Self::SECOND,
            "m" | "min" | "mins" | "minute" | "minutes" => Self::MINUTE,
            "h" | "hr" | "hrs" | "hour" | "hours" => Self::HOUR,
            "d" | "day" | "days" => Self::DAY,
            "w" | "week" | "weeks" => Self::WEEK,
            "mon" | "mons" | "month" | "months" => Self::MONTH,
            "qtr" | "quarter" => Self::QUARTER,
            "y" | "yr" | "yrs" | "year" | "years" => Self::YEAR,
            "dec" | "decs" | "decade" | "decades" => Self::DECADE,
            "c" | "cent" | "century" | "centuries" => Self::Months(1200),
            "mil" | "mils" | "millennium" | "millennia" => Self::Months(12_000),
            _ => return None,
        })
    }
}
