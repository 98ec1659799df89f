//! The patterns of dates and times.

use super::{
    literals::{self, Item},
    spelling::{Case, take_word},
};
use crate::error::Result;

/// The value for which a pattern stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Field {
    Hour12,
    Hour24,
    Minute,
    Second,
    SecondOfDay,
    /// The fraction of a second, with so many digits.
    Fraction(u8),
    /// Like `Fraction`, but a timestamp that is read is also rounded to these digits.
    Precision(u8),
    /// The last digits of the year. With 4, all of them.
    Year(u8),
    IsoYear(u8),
    YearWithComma,
    Century,
    Quarter,
    Month,
    WeekOfYear,
    WeekOfMonth,
    IsoWeek,
    DayOfYear,
    IsoDayOfYear,
    Day,
    Weekday,
    IsoWeekday,
    JulianDay,
    ZoneHours,
    ZoneMinutes,
    Offset,
    Zone,
    Half {
        has_points: bool,
    },
    Era {
        has_points: bool,
    },
    MonthName {
        is_short: bool,
    },
    WeekdayName {
        is_short: bool,
    },
    RomanMonth,
    /// No value: each later separator of the template stands for exactly one character.
    Exact,
}

/// A name comes before those with which it begins.
const NAMES: &[(&str, Field)] = &[
    ("A.D.", Field::Era { has_points: true }),
    ("A.M.", Field::Half { has_points: true }),
    ("AD", Field::Era { has_points: false }),
    ("AM", Field::Half { has_points: false }),
    ("B.C.", Field::Era { has_points: true }),
    ("BC", Field::Era { has_points: false }),
    ("CC", Field::Century),
    ("Day", Field::WeekdayName { is_short: false }),
    ("DDD", Field::DayOfYear),
    ("DD", Field::Day),
    ("Dy", Field::WeekdayName { is_short: true }),
    ("D", Field::Weekday),
    ("FF1", Field::Precision(1)),
    ("FF2", Field::Precision(2)),
    ("FF3", Field::Precision(3)),
    ("FF4", Field::Precision(4)),
    ("FF5", Field::Precision(5)),
    ("FF6", Field::Precision(6)),
    ("FX", Field::Exact),
    ("HH24", Field::Hour24),
    ("HH12", Field::Hour12),
    ("HH", Field::Hour12),
    ("IDDD", Field::IsoDayOfYear),
    ("ID", Field::IsoWeekday),
    ("IW", Field::IsoWeek),
    ("IYYY", Field::IsoYear(4)),
    ("IYY", Field::IsoYear(3)),
    ("IY", Field::IsoYear(2)),
    ("I", Field::IsoYear(1)),
    ("J", Field::JulianDay),
    ("MI", Field::Minute),
    ("MM", Field::Month),
    ("Month", Field::MonthName { is_short: false }),
    ("Mon", Field::MonthName { is_short: true }),
    ("MS", Field::Fraction(3)),
    ("OF", Field::Offset),
    ("P.M.", Field::Half { has_points: true }),
    ("PM", Field::Half { has_points: false }),
    ("Q", Field::Quarter),
    ("RM", Field::RomanMonth),
    ("SSSSS", Field::SecondOfDay),
    ("SSSS", Field::SecondOfDay),
    ("SS", Field::Second),
    ("TZH", Field::ZoneHours),
    ("TZM", Field::ZoneMinutes),
    ("TZ", Field::Zone),
    ("US", Field::Fraction(6)),
    ("WW", Field::WeekOfYear),
    ("W", Field::WeekOfMonth),
    ("Y,YYY", Field::YearWithComma),
    ("YYYY", Field::Year(4)),
    ("YYY", Field::Year(3)),
    ("YY", Field::Year(2)),
    ("Y", Field::Year(1)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Prefix {
    /// `FM` turns off padding.
    Fill,
    /// `TM` asks for the locale's names, which have no padding.
    Translate,
}

#[derive(Clone, Copy)]
pub(super) struct Pattern {
    /// The position of its name in [`NAMES`].
    position: u8,
    pub(super) field: Field,
    pub(super) case: Case,
    pub(super) prefix: Option<Prefix>,
    /// The case of the suffix `TH`, if it has one.
    pub(super) ordinal: Option<Case>,
}

impl Pattern {
    pub(super) fn name(self) -> &'static str {
        let (name, _) = NAMES[usize::from(self.position)];
        name
    }
}

pub(super) fn parse(template: &str) -> Result<Vec<Item<Pattern>>> {
    literals::split(template, take_pattern)
}

/// A prefix is also taken if no pattern follows it.
fn take_pattern(template: &mut &str) -> Option<Pattern> {
    let prefix = take_word(template, "FM")
        .map(|_| Prefix::Fill)
        .or_else(|| take_word(template, "TM").map(|_| Prefix::Translate));
    for (position, (name, field)) in (0..).zip(NAMES) {
        if let Some(case) = take_word(template, name) {
            let ordinal = take_word(template, "TH");
            // The suffix `SP` is valid, but has no effect.
            if ordinal.is_none() {
                *template = template.strip_prefix("SP").unwrap_or(template);
            }
            return Some(Pattern { position, field: *field, case, prefix, ordinal });
        }
    }
    None
}

/// Returns the two words of a field such as `AM`.
pub(super) fn halves(has_points: bool) -> [&'static str; 2] {
    if has_points { ["A.M.", "P.M."] } else { ["AM", "PM"] }
}

/// Returns the two words of a field such as `AD`.
pub(super) fn eras(has_points: bool) -> [&'static str; 2] {
    if has_points { ["A.D.", "B.C."] } else { ["AD", "BC"] }
}
