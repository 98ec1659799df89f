//! Dates, times and timestamps as text, in the style `ISO, MDY`.

use std::borrow::Cow;

use super::{
    context::{Context, Style},
    data_type::Type,
    value::Value,
};
use crate::{
    error::Result,
    time::{
        Zone,
        calendar::{self, DAY_US, Date, MONTHS, UNIX_EPOCH_US, WEEKDAYS, format_time, is_finite},
    },
};

pub(super) fn format_text<'a>(value: &'a Value, ty: Type, style: &Style) -> Result<Cow<'a, str>> {
    Ok(format(value.int(), ty, &style.zone).into())
}

pub(super) fn parse_text(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    parse(text, ty, &context.style().zone, context.now_us()).map(Value::from)
}

fn format(time: i64, ty: Type, zone: &Zone) -> String {
    let (days, time_us) = match ty {
        _ if !is_finite(time) => return if time < 0 { "-infinity" } else { "infinity" }.to_owned(),
        Type::Time => return format_time(time as u64),
        Type::Date => (time, 0),
        Type::Timestamp => calendar::split(time),
        _ => calendar::split(zone.to_local(time)),
    };
    let date = Date::of(days);
    let mut text = format!("{:04}-{:02}-{:02}", date.year_of_era(), date.month, date.day);
    if ty != Type::Date {
        text = text + " " + &format_time(time_us as u64);
    }
    if ty == Type::Timestamptz {
        text += &format_offset(zone.offset_s(time));
    }
    text + if date.year > 0 { "" } else { " BC" }
}

/// Formats an offset as `+02` or `-03:30`.
pub(crate) fn format_offset(east_s: i64) -> String {
    let text = format_time(east_s.unsigned_abs() * 1_000_000);
    [if east_s < 0 { "-" } else { "+" }, text.trim_end_matches(":00")].concat()
}

fn parse(text: &str, ty: Type, session_zone: &Zone, now_us: i64) -> Result<i64> {
    let invalid = || error!(InvalidDatetime, "invalid input syntax for type {ty}: \"{text}\"");
    let lower = text.trim_ascii().to_ascii_lowercase();
    let (today, time_of_day_us) = calendar::split(session_zone.to_local(now_us));
    let (days, time_us, zone) = match &*lower {
        "now" if ty == Type::Timestamptz => return Ok(now_us),
        "now" => (Some(today), Some(time_of_day_us), None),
        "infinity" if ty != Type::Time => return Ok(i64::MAX),
        "-infinity" if ty != Type::Time => return Ok(i64::MIN),
        "epoch" => (Some(UNIX_EPOCH_US / DAY_US), None, Some(Zone::UTC)),
        _ => {
            let mut fields = Fields::default();
            let mut words = lower.split([' ', ',', '\t']);
            if lower.len() > 200 || words.any(|word| fields.add(word, today).is_none()) {
                return Err(invalid());
            }
            (fields.days().transpose()?, fields.time_us().transpose()?, fields.zone.transpose()?)
        }
    };
    let local_us = || calendar::timestamp(days.ok_or_else(invalid)?, time_us.unwrap_or(0));
    match ty {
        Type::Time => time_us.ok_or_else(invalid),
        Type::Date => days.ok_or_else(invalid),
        Type::Timestamp => local_us(),
        _ => zone.as_ref().unwrap_or(session_zone).to_utc(local_us()?),
    }
}

/// The parts of a text. Each may appear once.
#[derive(Default)]
struct Fields<'a> {
    /// The numbers of the date, in the order of the text.
    numbers: Vec<&'a str>,
    named_month: Option<i64>,
    named_day: Option<i64>,
    time: Option<(i64, i64, i64)>,
    is_afternoon: Option<bool>,
    is_bc: Option<bool>,
    zone: Option<Result<Zone>>,
}

fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

fn is_number(text: &str) -> bool {
    (1..10).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Finds a whole name, or its first three letters.
fn position(names: &[&str], word: &str) -> Option<usize> {
    names.iter().position(|name| [name, &name[..3]].iter().any(|it| it.eq_ignore_ascii_case(word)))
}

impl<'a> Fields<'a> {
    fn add(&mut self, word: &'a str, today: i64) -> Option<()> {
        let time_bytes = word.find(|c| !matches!(c, '0'..=':' | '.')).unwrap_or(word.len());
        let mut parts = word.split(['-', '/', '.']);
        match word {
            "" | "t" => Some(()),
            "am" | "pm" => set_once(&mut self.is_afternoon, word == "pm"),
            "ad" | "bc" => set_once(&mut self.is_bc, word == "bc"),
            "yesterday" => set_once(&mut self.named_day, today - 1),
            "today" => set_once(&mut self.named_day, today),
            "tomorrow" => set_once(&mut self.named_day, today + 1),
            _ if position(&WEEKDAYS, word).is_some() => Some(()),
            _ if word.starts_with(['+', '-']) => {
                set_once(&mut self.zone, Zone::fixed(parse_offset(word)?))
            }
            _ if word[..time_bytes].contains(':') => {
                set_once(&mut self.time, calendar::parse_time(&word[..time_bytes])?)?;
                self.add(&word[time_bytes..], today)
            }
            _ if self.numbers.len() == 3
                && let 4 | 6 = word.find(|c: char| !c.is_ascii_digit()).unwrap_or(word.len()) =>
            {
                let time = format!("{}:{}:0{}", &word[..2], &word[2..4], &word[4..time_bytes]);
                set_once(&mut self.time, calendar::parse_time(&time)?)?;
                self.add(&word[time_bytes..], today)
            }
            _ if is_number(word) && matches!(word.len(), 6 | 8) && self.numbers.is_empty() => {
                let (year, rest) = word.split_at(word.len() - 4);
                self.numbers = vec![&rest[..2], &rest[2..], year];
                Some(())
            }
            _ if parts.clone().all(|part| is_number(part) || position(&MONTHS, part).is_some()) => {
                parts.try_for_each(|part| self.add_date_part(part))
            }
            _ if time_bytes > 0 => {
                let (date, rest) = word.split_at(word.find(['t', '+', 'z'])?);
                self.add(date, today)?;
                self.add(rest.strip_prefix('t').unwrap_or(rest), today)
            }
            _ => match Zone::abbreviated_or_named(word) {
                Err(_) if !word.contains('/') => None,
                zone => set_once(&mut self.zone, zone),
            },
        }
    }

    fn add_date_part(&mut self, part: &'a str) -> Option<()> {
        match position(&MONTHS, part) {
            Some(index) => set_once(&mut self.named_month, index as i64 + 1)?,
            None => self.numbers.push(part),
        }
        (self.numbers.len() <= 3).then_some(())
    }

    fn days(&self) -> Option<Result<i64>> {
        let number = |text: &str| text.parse::<i64>().ok();
        let (year, month, day) = match (self.named_day, self.named_month, &self.numbers[..]) {
            (Some(days), None, []) => return Some(Ok(days)),
            (None, None, [year, month, day]) if year.len() > 2 => (year, number(month)?, day),
            (None, None, [month, day, year]) => (year, number(month)?, day),
            (None, Some(month), [year, day]) if year.len() > 2 => (year, month, day),
            (None, Some(month), [day, year]) => (year, month, day),
            _ => return None,
        };
        let year = match number(year)? {
            number @ 1.. if self.is_bc == Some(true) => 1 - number,
            number if year.len() <= 2 => number + if number < 70 { 2000 } else { 1900 },
            0 => return Some(calendar::date(None)),
            number => number,
        };
        Some(Date { year, month, day: number(day)? }.checked_days())
    }

    fn time_us(&self) -> Option<Result<i64>> {
        let (hours, minutes, micros) = self.time?;
        Some(match self.is_afternoon {
            None => calendar::time((hours, minutes, micros)),
            Some(_) if hours > 12 => {
                Err(error!(DatetimeOverflow, "hour {hours} is invalid for the 12-hour clock"))
            }
            Some(is_afternoon) => {
                calendar::time((hours % 12 + 12 * i64::from(is_afternoon), minutes, micros))
            }
        })
    }
}

/// Parses `+2`, `-0330` or `+05:30:15` into seconds.
fn parse_offset(text: &str) -> Option<i64> {
    let (sign, digits) = text.split_at(1);
    let (hours, minutes, micros) = match digits.parse::<i64>() {
        Ok(hours) if digits.len() <= 2 => (hours, 0, 0),
        Ok(number) => (number / 100, number % 100, 0),
        Err(_) => calendar::parse_time(digits)?,
    };
    let seconds = calendar::time((hours, minutes, micros)).unwrap_or(DAY_US) / 1_000_000;
    Some(if sign == "-" { -seconds } else { seconds })
}
