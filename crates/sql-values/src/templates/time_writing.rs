//! Writes a timestamp or an interval by a template.

use super::{
    literals::Item,
    spelling::{ordinal_suffix, roman},
    time_patterns::{self, Field, Pattern, Prefix, eras, halves},
};
use crate::{
    error::Result,
    limits::check_size,
    time::{
        Interval, Zone,
        calendar::{self, Date, FIRST_DAY, IsoWeek, MONTHS, Moment, SECOND_US, WEEKDAYS},
        clock::Clock,
    },
};

/// The letters of `September` and `Wednesday`, to which the other names are padded.
const NAME_WIDTH: usize = 9;

/// With a zone, the finite timestamp is in UTC.
pub(crate) fn write_timestamp(time_us: i64, zone: Option<&Zone>, template: &str) -> Result<String> {
    let east_s = zone.map_or(0, |zone| zone.offset_s(time_us));
    let local = Moment::of(time_us + east_s * SECOND_US);
    let source = Source {
        date: Date::of(local.days),
        clock: Clock::of(local.time_us),
        east_s,
        abbreviation: zone.map(|zone| zone.abbreviation(time_us)).unwrap_or_default(),
        is_interval: false,
    };
    source.write(template)
}

pub(crate) fn write_interval(interval: Interval, template: &str) -> Result<String> {
    let months = i64::from(interval.months);
    let source = Source {
        date: Date { year: months / 12, month: months % 12, day: interval.days.into() },
        clock: Clock::of(interval.micros),
        east_s: 0,
        abbreviation: String::new(),
        is_interval: true,
    };
    source.write(template)
}

/// The fields of an interval may be zero or negative.
struct Source {
    date: Date,
    clock: Clock,
    east_s: i64,
    abbreviation: String,
    is_interval: bool,
}

/// A number, with the width to which zeros pad it.
struct Padded {
    number: i64,
    width: usize,
}

impl Padded {
    /// A minus does not count as a digit.
    fn digits(number: i64, digits: usize) -> Self {
        Self { number, width: digits + usize::from(number < 0) }
    }

    fn plain(number: i64) -> Self {
        Self { number, width: 0 }
    }
}

impl Source {
    fn write(&self, template: &str) -> Result<String> {
        let mut text = String::new();
        for item in time_patterns::parse(template)? {
            match item {
                Item::Plain(character) | Item::Quoted(character) => text.push(character),
                Item::Pattern(pattern) => text += &self.text_of(pattern)?,
            }
            check_size(text.len())?;
        }
        Ok(text)
    }

    fn text_of(&self, pattern: Pattern) -> Result<String> {
        if self.is_interval && needs_calendar(pattern.field) {
            fail!(InvalidDatetime, "invalid format specification for an interval value");
        }
        let digits = match (pattern.field, self.number_of(pattern.field)) {
            (Field::YearWithComma, _) => {
                let year = self.shown_year(self.date.year);
                format!("{},{:03}", year / 1000, year % 1000)
            }
            (Field::Fraction(_) | Field::Precision(_), Some(Padded { number, width })) => {
                format!("{number:0width$}")
            }
            (_, Some(padded)) if pattern.prefix == Some(Prefix::Fill) => padded.number.to_string(),
            (_, Some(Padded { number, width })) => format!("{number:0width$}"),
            (_, None) => return Ok(pattern.case.apply(&self.word_of(pattern))),
        };
        let suffix = pattern.ordinal.map(|case| ordinal_suffix(&digits, case));
        Ok(digits + &suffix.unwrap_or_default())
    }

    fn shown_year(&self, year: i64) -> i64 {
        if self.is_interval { year } else { calendar::year_of_era(year) }
    }

    fn last_digits_of(&self, year: i64, digits: u8) -> Padded {
        let year = self.shown_year(year);
        let number = if digits < 4 { year % 10_i64.pow(digits.into()) } else { year };
        let has_minus = self.shown_year(self.date.year) < 0 && digits > 1;
        Padded { number, width: usize::from(digits) + usize::from(has_minus) }
    }

    fn day_of_year(&self) -> i64 {
        let Date { year, month, day } = self.date;
        if self.is_interval { (12 * year + month) * 30 + day } else { self.date.day_of_year() }
    }

    fn century(&self) -> i64 {
        match self.date.year {
            year if self.is_interval => year / 100,
            year @ 1.. => (year + 99) / 100,
            year => year / 100 - 1,
        }
    }

    /// Returns `None` for a field that is written as a word.
    fn number_of(&self, field: Field) -> Option<Padded> {
        let Self { date, clock, .. } = *self;
        Some(match field {
            Field::Hour12 => {
                let number = if clock.hours % 12 == 0 { 12 } else { clock.hours % 12 };
                Padded { number, ..Padded::digits(clock.hours, 2) }
            }
            Field::Hour24 => Padded::digits(clock.hours, 2),
            Field::Minute => Padded::digits(clock.minutes, 2),
            Field::Second => Padded::digits(clock.seconds, 2),
            Field::SecondOfDay => Padded::plain(clock.total_us() / SECOND_US),
            Field::Fraction(digits) | Field::Precision(digits) => {
                let number = clock.micros / 10_i64.pow(6 - u32::from(digits));
                Padded { number, width: digits.into() }
            }
            Field::Year(digits) => self.last_digits_of(date.year, digits),
            Field::IsoYear(digits) => self.last_digits_of(IsoWeek::of(date.days()).year, digits),
            Field::Century => Padded::digits(self.century(), 2),
            Field::Quarter if date.month != 0 => Padded::plain((date.month - 1) / 3 + 1),
            Field::Month => Padded::digits(date.month, 2),
            Field::WeekOfYear => Padded { number: (self.day_of_year() - 1) / 7 + 1, width: 2 },
            Field::WeekOfMonth => Padded::plain((date.day - 1) / 7 + 1),
            Field::IsoWeek => Padded::digits(IsoWeek::of(date.days()).week, 2),
            Field::DayOfYear => Padded { number: self.day_of_year(), width: 3 },
            Field::IsoDayOfYear => {
                let first_week = IsoWeek { week: 1, ..IsoWeek::of(date.days()) };
                Padded::digits(date.days() - first_week.first_day() + 1, 3)
            }
            Field::Day => Padded { number: date.day, width: 2 },
            Field::Weekday => Padded::plain(calendar::weekday(date.days()) + 1),
            Field::IsoWeekday => Padded::plain(calendar::iso_weekday(date.days())),
            Field::JulianDay => Padded::plain(date.days() - FIRST_DAY),
            _ => return None,
        })
    }

    fn word_of(&self, pattern: Pattern) -> String {
        let Self { date, clock, east_s, .. } = *self;
        let is_filled = pattern.prefix == Some(Prefix::Fill);
        let name = |name: &str, is_short: bool| match pattern.prefix {
            _ if is_short => name[..3].to_owned(),
            None => format!("{name:NAME_WIDTH$}"),
            Some(_) => name.to_owned(),
        };
        let sign = if east_s < 0 { '-' } else { '+' };
        let offset = Clock::of(east_s.abs() * SECOND_US);
        match pattern.field {
            Field::Half { has_points } => {
                halves(has_points)[usize::from(clock.hours % 24 >= 12)].to_owned()
            }
            Field::Era { has_points } => eras(has_points)[usize::from(date.year <= 0)].to_owned(),
            Field::MonthName { is_short } => name(MONTHS[date.month as usize - 1], is_short),
            Field::WeekdayName { is_short } => {
                name(WEEKDAYS[calendar::weekday(date.days()) as usize], is_short)
            }
            Field::RomanMonth => match self.roman_month() {
                Some(numeral) if !is_filled => format!("{numeral:4}"),
                numeral => numeral.unwrap_or_default(),
            },
            Field::Zone => self.abbreviation.clone(),
            Field::ZoneHours => format!("{sign}{:02}", offset.hours),
            Field::ZoneMinutes => format!("{:02}", offset.minutes),
            Field::Offset => {
                let hours = format!("{sign}{:01$}", offset.hours, if is_filled { 0 } else { 2 });
                if east_s % 3600 == 0 { hours } else { format!("{hours}:{:02}", offset.minutes) }
            }
            _ => String::new(),
        }
    }

    /// The negative months of an interval count back from December, and whole years end a year.
    fn roman_month(&self) -> Option<String> {
        roman(match (self.date.month, self.date.year) {
            (0, 0) => return None,
            (0, 1..) => 12,
            (0, _) => 1,
            (month @ ..0, _) => 13 + month,
            (month, _) => month,
        })
    }
}

fn needs_calendar(field: Field) -> bool {
    matches!(
        field,
        Field::Era { .. }
            | Field::MonthName { .. }
            | Field::WeekdayName { .. }
            | Field::Weekday
            | Field::IsoWeekday
            | Field::Zone
            | Field::ZoneHours
            | Field::ZoneMinutes
            | Field::Offset
    )
}
