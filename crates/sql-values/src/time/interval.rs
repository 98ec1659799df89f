//! Intervals: their arithmetic, and their text in the style `postgres`.

use std::fmt;

use super::calendar::{self, DAY_US, HOUR_US, MINUTE_US, SECOND_US, format_time};
use crate::error::{Error, Result};

/// Months and days have no fixed length, so each is counted by itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interval {
    pub(crate) months: i32,
    pub(crate) days: i32,
    pub(crate) micros: i64,
}

/// A unit of time, as a multiple of one part of an interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// From a microsecond to an hour.
    Micros(i64),
    /// A day or a week.
    Days(i64),
    /// From a month to a millennium.
    Months(i64),
}

impl Unit {
    /// Returns the unit with a name in lower case.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "us" | "usec" | "usecs" | "microsecond" | "microseconds" => Self::Micros(1),
            "ms" | "msec" | "msecs" | "millisecond" | "milliseconds" => Self::Micros(1000),
            "s" | "sec" | "secs" | "second" | "seconds" => Self::Micros(SECOND_US),
            "m" | "min" | "mins" | "minute" | "minutes" => Self::Micros(MINUTE_US),
            "h" | "hr" | "hrs" | "hour" | "hours" => Self::Micros(HOUR_US),
            "d" | "day" | "days" => Self::Days(1),
            "w" | "week" | "weeks" => Self::Days(7),
            "mon" | "mons" | "month" | "months" => Self::Months(1),
            "qtr" | "quarter" => Self::Months(3),
            "y" | "yr" | "yrs" | "year" | "years" => Self::Months(12),
            "dec" | "decade" | "decades" => Self::Months(120),
            "c" | "century" | "centuries" => Self::Months(1200),
            "mil" | "millennium" | "millennia" => Self::Months(12_000),
            _ => return None,
        })
    }
}

fn overflow() -> Error {
    error!(DatetimeOverflow, "interval out of range")
}

impl Interval {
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

    pub(crate) fn parts(self) -> [i128; 3] {
        [self.months.into(), self.days.into(), self.micros.into()]
    }

    /// Returns its length if a month has 30 days, by which intervals are ordered.
    pub fn total_us(self) -> i128 {
        let [months, days, micros] = self.parts();
        (30 * months + days) * i128::from(DAY_US) + micros
    }

    pub(crate) fn plus(self, other: Self) -> Result<Self> {
        let (one, other) = (self.parts(), other.parts());
        Self::new(one[0] + other[0], one[1] + other[1], one[2] + other[2])
    }

    pub(crate) fn negated(self) -> Result<Self> {
        let [months, days, micros] = self.parts();
        Self::new(-months, -days, -micros)
    }

    /// Multiplies or divides each part. Fractions of months become days, and those of days a time.
    pub(crate) fn scaled(self, scale: impl Fn(f64) -> f64) -> Result<Self> {
        let round = |number: f64| (number * 1e6).round_ties_even() / 1e6;
        let [months, days, micros] = self.parts().map(|part| scale(part as f64));
        let more_days = round(months.fract() * 30.0);
        let seconds = round((days.fract() + more_days.fract()) * 86_400.0);
        let days = days.trunc() + more_days.trunc() + (seconds / 86_400.0).trunc();
        let micros = (micros + seconds % 86_400.0 * 1e6).round_ties_even();
        if micros.is_nan() {
            return Err(overflow());
        }
        Self::new(months as i64, days as i64, micros as i128)
    }

    /// Drops all that is less than a unit.
    pub fn truncated(self, unit: Unit) -> Self {
        match unit {
            Unit::Micros(size) => Self { micros: self.micros / size * size, ..self },
            Unit::Days(_) => Self { micros: 0, ..self },
            Unit::Months(size) => {
                Self { months: self.months - self.months % size as i32, days: 0, micros: 0 }
            }
        }
    }

    /// A last number without a unit has `last_unit`.
    pub fn parse(text: &str, last_unit: Unit) -> Result<Self> {
        let mut sum = Sum::default();
        let parsed = match text.strip_prefix('P') {
            _ if text.len() > 256 => None,
            Some(rest) => sum.add_iso(rest),
            None => sum.add_words(&text.to_ascii_lowercase().replace("- ", "-"), last_unit),
        };
        if parsed.is_none() || sum.units.is_empty() {
            fail!(InvalidDatetime, "invalid input syntax for type interval: \"{text}\"");
        }
        let [months, days, micros] = sum.parts;
        let interval = Self::new(months, days, micros).ok().filter(|_| !sum.is_out_of_range);
        interval.ok_or_else(|| {
            error!(IntervalOverflow, "interval field value out of range: \"{text}\"")
        })
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut space, mut plus) = ("", "");
        for (count, unit) in
            [(self.months / 12, "year"), (self.months % 12, "mon"), (self.days, "day")]
        {
            if count != 0 {
                let (sign, plural) =
                    (if count > 0 { plus } else { "" }, if count == 1 { "" } else { "s" });
                write!(f, "{space}{sign}{count} {unit}{plural}")?;
                (space, plus) = (" ", if count < 0 { "+" } else { "" });
            }
        }
        if self.micros != 0 || space.is_empty() {
            let sign = if self.micros < 0 { "-" } else { plus };
            write!(f, "{space}{sign}{}", format_time(self.micros.unsigned_abs()))?;
        }
        Ok(())
    }
}

/// The fields of a text so far. Its methods return `None` for a wrong syntax.
#[derive(Default)]
struct Sum {
    parts: [i128; 3],
    units: Vec<Unit>,
    is_out_of_range: bool,
}

impl Sum {
    /// Adds a text such as `1 year 2.5d -03:00 ago`, from its end.
    fn add_words(&mut self, text: &str, mut unit: Unit) -> Option<()> {
        let words = text.as_bytes().split(|byte| b" \t\n,@".contains(byte));
        let fields = words
            .flat_map(|it| it.chunk_by(|a, b| a.is_ascii_alphabetic() == b.is_ascii_alphabetic()));
        let mut direction = 1;
        for field in fields.rev() {
            let field = str::from_utf8(field).ok()?;
            let unsigned = field.strip_prefix(['+', '-']).unwrap_or(field);
            let sign = if field.starts_with('-') { -1 } else { 1 };
            if field == "ago" {
                direction = -1;
            } else if let Some(named) = Unit::named(field).filter(|it| *it != Unit::Months(3)) {
                unit = named;
            } else if let Some((hours, minutes, micros)) = calendar::parse_time(unsigned) {
                self.is_out_of_range |= calendar::time((0, minutes, micros)).is_err();
                for (count, size) in
                    [(hours, HOUR_US), (minutes, MINUTE_US), (0, SECOND_US), (micros, 1)]
                {
                    self.add(sign * count, 0.0, Unit::Micros(size))?;
                }
                unit = Unit::Days(1);
            } else if let Some((years, months)) = unsigned.split_once('-') {
                let (years, months) = (years.parse::<u32>().ok()?, months.parse::<u32>().ok()?);
                self.is_out_of_range |= months >= 12;
                self.add(sign * (12 * i64::from(years) + i64::from(months)), 0.0, Unit::Months(1))?;
            } else {
                self.add_number(field, unit)?;
                if unit == Unit::Micros(HOUR_US) {
                    unit = Unit::Days(1);
                }
            }
        }
        self.parts = self.parts.map(|part| direction * part);
        Some(())
    }

    /// Adds the rest of a text such as `P1Y2DT3H`.
    fn add_iso(&mut self, text: &str) -> Option<()> {
        let (date, time) = text.split_once('T').unwrap_or((text, ""));
        for (part, letters) in [(date, "YMWD"), (time, "HMS")] {
            for field in part.split_inclusive(|letter| letters.contains(letter)) {
                let number = field.strip_suffix(|letter| letters.contains(letter))?;
                let name = field[number.len()..].to_ascii_lowercase();
                self.add_number(
                    number,
                    Unit::named(if name == "m" && letters == "YMWD" { "mon" } else { &name })?,
                )?;
            }
        }
        Some(())
    }

    fn add_number(&mut self, number: &str, unit: Unit) -> Option<()> {
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fraction = format!("0.{fraction}").parse::<f64>().ok()?.copysign(number.parse().ok()?);
        let whole = if matches!(whole, "" | "+" | "-") { 0 } else { whole.parse().ok()? };
        self.add(whole, fraction, unit)
    }

    fn add(&mut self, whole: i64, fraction: f64, unit: Unit) -> Option<()> {
        if self.units.contains(&unit) {
            return None;
        }
        self.units.push(unit);
        let (part, size) = match unit {
            Unit::Months(size) => (0, size),
            Unit::Days(size) => (1, size),
            Unit::Micros(size) => (2, size),
        };
        self.parts[part] += i128::from(whole) * i128::from(size);
        if let Unit::Months(1) | Unit::Days(_) = unit {
            let days = fraction * if part == 0 { 30.0 } else { size as f64 };
            self.parts[1] += days as i128;
            self.parts[2] += (days.fract() * DAY_US as f64).round_ties_even() as i128;
        } else {
            self.parts[part] += (fraction * size as f64).round_ties_even() as i128;
        }
        Some(())
    }
}
