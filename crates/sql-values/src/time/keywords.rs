//! The words that have a meaning in the text of a date or a time, other than zones.

use super::calendar::{MONTHS, WEEKDAYS};

#[derive(Clone, Copy)]
pub(crate) enum Special {
    Epoch,
    Infinity,
    MinusInfinity,
}

/// A word that gives the next number its meaning, as in `J2460387` or `y2024m03d17`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Label {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    Julian,
    Time,
}

#[derive(Clone, Copy)]
pub(super) enum Keyword {
    Month(i64),
    Weekday,
    Label(Label),
    Special(Special),
    Now,
    DaysFromToday(i64),
    MidnightInUtc,
    Half(Half),
    Era(Era),
    DaylightSaving,
    Filler,
}

#[derive(Clone, Copy)]
pub(super) enum Half {
    Morning,
    Afternoon,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Era {
    Ad,
    Bc,
}

pub(super) fn keyword(name: &str) -> Option<Keyword> {
    let is_name =
        |full: &&str| full.eq_ignore_ascii_case(name) || full[..3].eq_ignore_ascii_case(name);
    Some(match name {
        "t" => Keyword::Label(Label::Time),
        "y" => Keyword::Label(Label::Year),
        "m" => Keyword::Label(Label::Month),
        "d" => Keyword::Label(Label::Day),
        "h" => Keyword::Label(Label::Hour),
        "mm" => Keyword::Label(Label::Minute),
        "s" => Keyword::Label(Label::Second),
        "j" | "jd" | "julian" => Keyword::Label(Label::Julian),
        "epoch" => Keyword::Special(Special::Epoch),
        "infinity" => Keyword::Special(Special::Infinity),
        "now" => Keyword::Now,
        "yesterday" => Keyword::DaysFromToday(-1),
        "today" => Keyword::DaysFromToday(0),
        "tomorrow" => Keyword::DaysFromToday(1),
        "allballs" => Keyword::MidnightInUtc,
        "am" => Keyword::Half(Half::Morning),
        "pm" => Keyword::Half(Half::Afternoon),
        "ad" => Keyword::Era(Era::Ad),
        "bc" => Keyword::Era(Era::Bc),
        "dst" => Keyword::DaylightSaving,
        "at" | "on" => Keyword::Filler,
        "sept" => Keyword::Month(9),
        "tues" | "weds" | "thur" | "thurs" => Keyword::Weekday,
        _ if WEEKDAYS.iter().any(is_name) => Keyword::Weekday,
        _ => Keyword::Month(MONTHS.iter().position(is_name)? as i64 + 1),
    })
}

/// Returns true for `mar-17`, which could also be a rule of POSIX.
pub(super) fn begins_with_keyword(text: &str) -> bool {
    text.split(|character: char| !character.is_ascii_alphabetic())
        .next()
        .and_then(keyword)
        .is_some()
}
