//! Intervals and their arithmetic.

use super::{calendar::DAY_US, unit::Unit};
use crate::error::{Error, Result};

/// The days of a month, wherever the one must be converted into the other.
pub(super) const MONTH_DAYS: i64 = 30;

/// Months and days have no fixed length, so each is counted by itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interval {
    pub(crate) months: i32,
    pub(crate) days: i32,
    pub(crate) micros: i64,
}

fn overflow() -> Error {
    error!(DatetimeOverflow, "interval out of range")
}

impl Interval {
    /// Fails with `22008` if a part does not fit.
    pub(crate) fn new(
        months: impl TryInto<i32>,
        days: impl TryInto<i32>,
        micros: impl TryInto<i64>,
    ) -> Result<Self> {
        match (months.try_into(), days.try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) => Ok(Self { months, days, micros }),
            _ => Err(overflow()),
        }
    }

    /// Returns the months, days and microseconds, in a type in which their sums can't overflow.
    pub(crate) fn parts(self) -> [i128; 3] {
        [self.months.into(), self.days.into(), self.micros.into()]
    }

    /// Returns its length if a month has 30 days, by which intervals are ordered.
    pub fn total_us(self) -> i128 {
        let [months, days, micros] = self.parts();
        (i128::from(MONTH_DAYS) * months + days) * i128::from(DAY_US) + micros
    }

    pub(crate) fn plus(self, other: Self) -> Result<Self> {
        let [months, days, micros] = self.parts();
        let [more_months, more_days, more_micros] = other.parts();
        Self::new(months + more_months, days + more_days, micros + more_micros)
    }

    pub(crate) fn negated(self) -> Result<Self> {
        let [months, days, micros] = self.parts();
        Self::new(-months, -days, -micros)
    }

    /// Multiplies or divides each part. Fractions of months become days, and those of days a time.
    pub(crate) fn scaled(self, scale: impl Fn(f64) -> f64) -> Result<Self> {
        const DAY_S: f64 = 86_400.0;
        // Without this, an error in the last bit could turn a whole day into 23:59:59.999999.
        let round = |number: f64| (number * 1e6).round_ties_even() / 1e6;
        let [months, days, micros] = self.parts().map(|part| scale(part as f64));
        let more_days = round(months.fract() * MONTH_DAYS as f64);
        let more_seconds = round((days.fract() + more_days.fract()) * DAY_S);
        let days = days.trunc() + more_days.trunc() + (more_seconds / DAY_S).trunc();
        let micros = (micros + more_seconds % DAY_S * 1e6).round_ties_even();
        if micros.is_nan() {
            return Err(overflow());
        }
        Self::new(months as i64, days as i64, micros as i128)
    }

    /// Drops all that is less than a unit.
    pub(crate) fn truncated(self, unit: Unit) -> Self {
        match unit {
            Unit::Micros(size) => Self { micros: self.micros / size * size, ..self },
            Unit::Days(_) => Self { micros: 0, ..self },
            Unit::Months(size) => {
                Self { months: self.months - self.months % size as i32, days: 0, micros: 0 }
            }
        }
    }

    /// Turns each 24 hours into a day. The days and the time then have the same sign.
    pub(crate) fn with_justified_hours(self) -> Result<Self> {
        let day_us = i128::from(DAY_US);
        let total_us = Self { months: 0, ..self }.total_us();
        Self::new(self.months, total_us / day_us, total_us % day_us)
    }

    /// Turns each 30 days into a month. The months and the days then have the same sign.
    pub(crate) fn with_justified_days(self) -> Result<Self> {
        let days = MONTH_DAYS * i64::from(self.months) + i64::from(self.days);
        Self::new(days / MONTH_DAYS, days % MONTH_DAYS, self.micros)
    }

    /// Justifies both the hours and the days. All parts then have the same sign.
    pub(crate) fn justified(self) -> Result<Self> {
        let (day_us, month_days) = (i128::from(DAY_US), i128::from(MONTH_DAYS));
        let days = self.total_us() / day_us;
        Self::new(days / month_days, days % month_days, self.total_us() % day_us)
    }
}
