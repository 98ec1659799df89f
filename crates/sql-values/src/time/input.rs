//! Reads dates, times and timestamps, by the rules in appendix B of PostgreSQL's manual.
//!
//! The [words](super::words) are read from left to right, and each fills fields that are still
//! empty. A field that is filled twice is an error. The meaning of a bare number depends on its
//! length, on the fields before it, and on the [order](DateOrder) of the session:
//!
//! ```text
//! 03 17 2024 0830    month, day, year, and then a time
//! 2024 077           a year, because it has more than two digits, and the day of that year
//! 20240317 083000    a whole date, and then a time
//! ```
//!
//! This accepts more than PostgreSQL, because release 4 does: a date such as `2024-03-17` may
//! follow other words, and a time may have the name of a zone without a date.

use super::{
    abbreviations,
    calendar::{DAY_US, Date, FIRST_DAY, Moment},
    clock::Clock,
    keywords::{Era, Half, Keyword, Label, Special, begins_with_keyword, keyword},
    style::DateOrder,
    words::{
        self, Decimal, Flaw, Pair, Parsed, Subject, Word, parse_clock, parse_int, parse_offset,
    },
    zone::Zone,
    zoned_time::ZonedTime,
};

/// All that the meaning of a text depends on.
#[derive(Clone, Copy)]
pub(crate) struct Session<'a> {
    pub(crate) zone: &'a Zone,
    pub(crate) order: DateOrder,
    pub(crate) now_us: i64,
}

/// The meaning of the text of a date or a timestamp.
pub(crate) enum Input {
    Special(Special),
    /// The time may reach beyond its day, and the range of the day is not checked.
    Local {
        days: i64,
        time_us: i64,
        zone: Option<Zone>,
    },
}

pub(crate) fn parse_timestamp(text: &str, session: Session<'_>) -> Parsed<Input> {
    let text = text.to_ascii_lowercase();
    let mut fields = Fields::default();
    fields.read(&words::split(&text, Subject::DateOrTime)?, session)?;
    let (days, time_us) = (fields.days()?, fields.clock()?.total_us());
    if let Some(special) = fields.special {
        return Ok(Input::Special(special));
    }
    Ok(Input::Local { days: days.ok_or(Flaw::Syntax)?, time_us, zone: fields.zone()? })
}

/// Returns the time of day in a text, which may also have a date and a zone.
pub(crate) fn parse_time(text: &str, session: Session<'_>) -> Parsed<i64> {
    read_time_of_day(text, session).map(|(time_us, _)| time_us)
}

/// Like [`parse_time`], with the offset that the zone has at that time. Without a date, that is on
/// the present day.
pub(crate) fn parse_zoned_time(text: &str, session: Session<'_>) -> Parsed<ZonedTime> {
    let (local_us, fields) = read_time_of_day(text, session)?;
    let written_days = fields.days()?.filter(|_| !fields.is_date_assumed);
    let is_place = matches!(fields.zone, Some(WrittenZone::Rules(_))) && text.contains('/');
    let days = match written_days {
        Some(days) => days,
        // The text has named a part of a date, as `m2` does.
        None if !fields.is_date_assumed => return Err(Flaw::Syntax),
        None if is_place => return Err(Flaw::Syntax),
        None => Moment::of(session.zone.to_local(session.now_us)).days,
    };
    let zone = fields.zone()?.unwrap_or_else(|| session.zone.clone());
    let utc_us = zone.resolve(days, local_us).map_err(|_| Flaw::Range)?;
    Ok(ZonedTime { local_us, east_s: zone.offset_s(utc_us) })
}

fn read_time_of_day(text: &str, session: Session<'_>) -> Parsed<(i64, Fields)> {
    let text = text.to_ascii_lowercase();
    let words = words::split(&text, Subject::DateOrTime)?;
    let read = |mut fields: Fields| {
        fields.read(&words, session)?;
        fields.days()?;
        fields.hours.ok_or(Flaw::Syntax)?;
        Ok((fields.clock()?.time_of_day().ok_or(Flaw::Range)?, fields))
    };
    if matches!(words[..], [Word::Date(_), Word::Time(_), ..]) {
        return read(Fields::default());
    }
    // If the date counts as known, a number such as `040506` is a time.
    let mut with_date = Fields { is_date_assumed: true, ..Fields::default() };
    with_date.set_days(0)?;
    read(with_date).or_else(|flaw| read(Fields::default()).map_err(|_| flaw))
}

#[derive(Clone, Copy)]
enum Year {
    /// With one or two digits. It lies between 1970 and 2069, unless it is BC.
    Short(i64),
    Full(i64),
    /// The result of a computation, to which no era applies.
    Exact(i64),
}

impl Year {
    fn parse(digits: &str) -> Parsed<Self> {
        parse_int(digits).map(if digits.len() <= 2 { Self::Short } else { Self::Full })
    }
}

enum WrittenZone {
    /// In seconds east of Greenwich.
    Offset(i64),
    Rules(Zone),
}

#[derive(Default)]
struct Fields {
    year: Option<Year>,
    month: Option<i64>,
    day: Option<i64>,
    is_month_named: bool,
    /// True if the text has only a time, and its date was filled beforehand.
    is_date_assumed: bool,
    /// True if the day counts from the beginning of the year. The month is then January.
    is_day_of_year: bool,
    hours: Option<i64>,
    minutes: Option<i64>,
    seconds: Option<i64>,
    micros: i64,
    half: Option<Half>,
    era: Option<Era>,
    zone: Option<WrittenZone>,
    is_daylight_saving: bool,
    special: Option<Special>,
    /// It applies to the next number.
    label: Option<Label>,
}

fn set_once<T>(field: &mut Option<T>, value: T) -> Parsed<()> {
    if field.replace(value).is_some() { Err(Flaw::Syntax) } else { Ok(()) }
}

/// Returns the longest parts of a text that have only characters of one class.
fn runs(text: &str, is_in_class: fn(&char) -> bool) -> impl Iterator<Item = &str> {
    text.split(move |character| !is_in_class(&character)).filter(|run| !run.is_empty())
}

impl Fields {
    fn read(&mut self, words: &[Word<'_>], session: Session<'_>) -> Parsed<()> {
        for word in words {
            match *word {
                Word::Name(name) => self.read_name(name, session)?,
                Word::Date(text) => self.read_joined(text, session.order)?,
                Word::Time(text) => self.read_time(text)?,
                Word::Number(text) => match self.label.take() {
                    Some(label) => self.read_labeled(label, Decimal::parse(text)?)?,
                    None => self.read_number(text, session.order)?,
                },
                Word::Signed { sign: -1, text: "infinity" } => {
                    set_once(&mut self.special, Special::MinusInfinity)?;
                }
                Word::Signed { sign, text } => self.set_offset(sign * parse_offset(text)?)?,
            }
        }
        Ok(())
    }

    fn has_date(&self) -> bool {
        self.year.is_some() && self.month.is_some() && self.day.is_some()
    }

    fn has_part_of_date(&self) -> bool {
        self.year.is_some() || self.month.is_some() || self.day.is_some()
    }

    fn set_days(&mut self, days: i64) -> Parsed<()> {
        let date = Date::of(days);
        set_once(&mut self.year, Year::Exact(date.year))?;
        set_once(&mut self.month, date.month)?;
        set_once(&mut self.day, date.day)
    }

    fn set_clock(&mut self, clock: Clock) -> Parsed<()> {
        self.micros = clock.micros;
        set_once(&mut self.hours, clock.hours)?;
        set_once(&mut self.minutes, clock.minutes)?;
        set_once(&mut self.seconds, clock.seconds)
    }

    fn set_offset(&mut self, east_s: i64) -> Parsed<()> {
        set_once(&mut self.zone, WrittenZone::Offset(east_s))
    }

    fn read_name(&mut self, name: &str, session: Session<'_>) -> Parsed<()> {
        if let Some(minutes) = abbreviations::fixed_minutes(name) {
            return self.set_offset(minutes * 60);
        }
        let Some(keyword) = keyword(name) else {
            let zone = Zone::abbreviated_or_named(name).map_err(|_| Flaw::Syntax)?;
            return set_once(&mut self.zone, WrittenZone::Rules(zone));
        };
        let now = || Moment::of(session.zone.to_local(session.now_us));
        match keyword {
            Keyword::Month(month) => self.read_month_name(month)?,
            Keyword::Label(label) => self.label = Some(label),
            Keyword::Special(special) => set_once(&mut self.special, special)?,
            Keyword::Now => {
                self.set_days(now().days)?;
                self.set_clock(Clock::of(now().time_us))?;
                let zone = Zone::fixed(session.zone.offset_s(session.now_us));
                set_once(&mut self.zone, WrittenZone::Rules(zone.map_err(|_| Flaw::Offset)?))?;
            }
            Keyword::DaysFromToday(days) => self.set_days(now().days + days)?,
            Keyword::MidnightInUtc => {
                self.set_clock(Clock::default())?;
                self.set_offset(0)?;
            }
            Keyword::Half(half) => set_once(&mut self.half, half)?,
            Keyword::Era(era) => set_once(&mut self.era, era)?,
            Keyword::DaylightSaving => self.is_daylight_saving = true,
            Keyword::Weekday | Keyword::Filler => {}
        }
        Ok(())
    }

    fn read_month_name(&mut self, month: i64) -> Parsed<()> {
        // In `17 March`, the number was taken for the month.
        if !self.is_month_named && self.day.is_none() && matches!(self.month, Some(1..=31)) {
            self.day = self.month.take();
        }
        self.is_month_named = true;
        set_once(&mut self.month, month)
    }

    fn read_time(&mut self, text: &str) -> Parsed<()> {
        if self.label.take().is_some_and(|label| label != Label::Time) {
            return Err(Flaw::Syntax);
        }
        let clock = parse_clock(text, Pair::HoursAndMinutes)?;
        clock.time_of_day().ok_or(Flaw::Range)?;
        self.set_clock(clock)
    }

    /// Reads a date, the name of a zone, or a number with a negative offset, as in `083000-05`.
    fn read_joined(&mut self, text: &str, order: DateOrder) -> Parsed<()> {
        let is_date_known = self.month.is_some() && self.day.is_some();
        if text.starts_with(char::is_alphabetic) && (is_date_known || !begins_with_keyword(text)) {
            return match Zone::named(text) {
                Ok(zone) => set_once(&mut self.zone, WrittenZone::Rules(zone)),
                Err(_) if is_date_known => Err(Flaw::UnknownZone(text.to_owned())),
                Err(_) => Err(Flaw::Syntax),
            };
        }
        if !is_date_known && self.label.is_none() {
            return self.read_date(text, order);
        }
        let (number, offset) = text.split_once('-').ok_or(Flaw::Syntax)?;
        let label = self.label.take().unwrap_or(Label::Time);
        if self.hours.is_some() || !matches!(label, Label::Time | Label::Julian) {
            return Err(Flaw::Syntax);
        }
        self.set_offset(-parse_offset(offset)?)?;
        self.read_labeled(label, Decimal::parse(number)?)
    }

    /// Reads a whole date. The name of its month comes first, because the numbers depend on it.
    fn read_date(&mut self, text: &str, order: DateOrder) -> Parsed<()> {
        for name in runs(text, char::is_ascii_alphabetic) {
            let Some(Keyword::Month(month)) = keyword(name) else { return Err(Flaw::Syntax) };
            self.is_month_named = true;
            set_once(&mut self.month, month)?;
        }
        for digits in runs(text, char::is_ascii_digit) {
            self.read_part_of_date(digits, order)?;
        }
        if self.has_date() { Ok(()) } else { Err(Flaw::Syntax) }
    }

    fn read_number(&mut self, text: &str, order: DateOrder) -> Parsed<()> {
        let number = Decimal::parse(text)?;
        match number.fraction {
            Some(_) if !self.has_part_of_date() => self.read_date(text, order),
            Some(_) => self.read_compact_time(number),
            None if self.has_date() => self.read_compact_time(number),
            None if text.len() >= 6 && !self.has_part_of_date() => self.read_compact_date(text),
            None => self.read_part_of_date(text, order),
        }
    }

    /// Gives a number to the field that comes next.
    fn read_part_of_date(&mut self, digits: &str, order: DateOrder) -> Parsed<()> {
        let number = parse_int(digits)?;
        let is_long = digits.len() > 2;
        let may_begin_with_year = is_long || order == DateOrder::Ymd;
        match (self.year, self.month, self.day) {
            (None, None, None) if may_begin_with_year => self.year = Some(Year::parse(digits)?),
            (None, None, None) if order == DateOrder::Dmy => self.day = Some(number),
            (Some(_), None, None) if digits.len() == 3 && (1..=366).contains(&number) => {
                (self.month, self.day, self.is_day_of_year) = (Some(1), Some(number), true);
            }
            (_, None, None) | (None, None, Some(_)) => self.month = Some(number),
            (None, Some(_), None) if self.is_month_named && may_begin_with_year => {
                self.year = Some(Year::parse(digits)?);
            }
            // In `17-Mar-2024` with the order YMD, the day was taken for the year.
            (Some(Year::Short(day)), Some(_), None) if self.is_month_named && is_long => {
                (self.year, self.day) = (Some(Year::Full(number)), Some(day));
            }
            (_, Some(_), None) => self.day = Some(number),
            (None, Some(_), Some(_)) => self.year = Some(Year::parse(digits)?),
            (Some(_), _, Some(_)) => return Err(Flaw::Syntax),
        }
        Ok(())
    }

    /// Reads `240317` or `20240317`.
    fn read_compact_date(&mut self, digits: &str) -> Parsed<()> {
        let (year, rest) = digits.split_at(digits.len() - 4);
        set_once(&mut self.year, Year::parse(year)?)?;
        set_once(&mut self.month, parse_int(&rest[..2])?)?;
        set_once(&mut self.day, parse_int(&rest[2..])?)
    }

    /// Reads `0830` or `083000.5`.
    fn read_compact_time(&mut self, number: Decimal<'_>) -> Parsed<()> {
        let digits = number.whole;
        if !matches!(digits.len(), 4 | 6) {
            return Err(Flaw::Syntax);
        }
        self.set_clock(Clock {
            hours: parse_int(&digits[..2])?,
            minutes: parse_int(&digits[2..4])?,
            seconds: parse_int(&digits[4..])?,
            micros: number.micros(),
        })
    }

    fn read_labeled(&mut self, label: Label, number: Decimal<'_>) -> Parsed<()> {
        let whole = parse_int(number.whole)?;
        match label {
            Label::Time => self.read_compact_time(number),
            Label::Julian => {
                self.set_days(FIRST_DAY + whole)?;
                let Some(fraction) = number.fraction else { return Ok(()) };
                self.set_clock(Clock::of((fraction * DAY_US as f64) as i64))
            }
            Label::Second => {
                self.micros = number.micros();
                set_once(&mut self.seconds, whole)
            }
            _ if number.fraction.is_some() => Err(Flaw::Syntax),
            Label::Year => set_once(&mut self.year, Year::Full(whole)),
            Label::Month if self.month.is_none() || self.hours.is_none() => {
                set_once(&mut self.month, whole)
            }
            Label::Month | Label::Minute => set_once(&mut self.minutes, whole),
            Label::Day => set_once(&mut self.day, whole),
            Label::Hour => set_once(&mut self.hours, whole),
        }
    }

    /// Returns `None` for a date that lacks a field, but checks the others.
    fn days(&self) -> Parsed<Option<i64>> {
        let is_bc = self.era == Some(Era::Bc);
        let year = match self.year {
            None => None,
            Some(Year::Exact(year)) => Some(year),
            Some(Year::Short(year)) if !is_bc => Some(year + if year < 70 { 2000 } else { 1900 }),
            Some(Year::Short(0) | Year::Full(0)) => return Err(Flaw::Range),
            Some(Year::Short(year) | Year::Full(year)) => Some(if is_bc { 1 - year } else { year }),
        };
        // With these defaults, the date exists if any choice of its missing fields does.
        let date = Date {
            year: year.unwrap_or(2000),
            month: self.month.unwrap_or(1),
            day: self.day.unwrap_or(1),
        };
        if !self.is_day_of_year && !date.exists() {
            return Err(Flaw::Range);
        }
        Ok(self.has_date().then(|| date.days()))
    }

    /// A missing field is 0.
    fn clock(&self) -> Parsed<Clock> {
        let hours = match (self.hours.unwrap_or(0), self.half) {
            (hours, None) => hours,
            (13.., Some(_)) => return Err(Flaw::Range),
            (hours, Some(Half::Morning)) => hours % 12,
            (hours, Some(Half::Afternoon)) => hours % 12 + 12,
        };
        let (minutes, seconds) = (self.minutes.unwrap_or(0), self.seconds.unwrap_or(0));
        Ok(Clock { hours, minutes, seconds, micros: self.micros })
    }

    /// The word `DST` adds an hour to a fixed offset.
    fn zone(self) -> Parsed<Option<Zone>> {
        let saved_s = if self.is_daylight_saving { 3600 } else { 0 };
        match self.zone {
            Some(WrittenZone::Offset(east_s)) => Ok(Some(Zone::unnamed(east_s + saved_s))),
            _ if self.is_daylight_saving => Err(Flaw::Syntax),
            Some(WrittenZone::Rules(zone)) => Ok(Some(zone)),
            None => Ok(None),
        }
    }
}
