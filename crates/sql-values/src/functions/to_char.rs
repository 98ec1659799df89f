//! Formats timestamps and numbers by a pattern.

use bigdecimal::Signed;

use super::{call::Call, declaration::Function, times::zone_of};
use crate::{
    decimal,
    error::{Result, unsupported},
    functions,
    limits::check_size,
    time::calendar::{self, Date, HOUR_US, MINUTE_US, MONTHS, SECOND_US, WEEKDAYS},
    types::{Type, Value, format_offset},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        2049 to_char(time: Timestamp, pattern: Text) -> Text => timestamp(call, time, pattern)?;
        1770 to_char(time: Timestamptz, pattern: Text) -> Text => timestamp(call, time, pattern)?;
        1773 to_char(x: Int4, pattern: Text) -> Text => number(call, pattern)?;
        1774 to_char(x: Int8, pattern: Text) -> Text => number(call, pattern)?;
        1772 to_char(x: Numeric, pattern: Text) -> Text => number(call, pattern)?;
    }
    Stable Unsupported {
        1775 to_char(a: Float4, b: Text) -> Text => ();
        1776 to_char(a: Float8, b: Text) -> Text => ();
        1768 to_char(a: Interval, b: Text) -> Text => ();
        1778 to_timestamp(a: Text, b: Text) -> Timestamptz => ();
    }
};

/// The patterns that PostgreSQL has beyond those below. Each comes before a pattern that begins it.
const OTHER_PATTERNS: &str =
    "a.d. a.m. b.c. p.m. cc ff1 ff2 ff3 ff4 ff5 ff6 fx iddd ssss tm tzh tzm y,yyy rm";

enum Field<'a> {
    Number(i64, usize),
    Name(&'a str, usize),
    Text(String),
}

fn timestamp(call: &Call<'_>, time_us: i64, mut pattern: &str) -> Result<Value> {
    let zone = zone_of(call, 0);
    if pattern.is_empty() || !calendar::is_finite(time_us) {
        return Ok(Value::Null);
    }
    check_size(10 * pattern.len())?;
    let (days, within_us) = calendar::split(zone.to_local(time_us));
    let (date, (iso_year, iso_week), hour) =
        (Date::of(days), calendar::iso_week(days), within_us / HOUR_US);
    let (year, month, weekday) = (
        date.year_of_era(),
        MONTHS[date.month as usize - 1],
        WEEKDAYS[calendar::weekday(days) as usize],
    );
    let (half, era) =
        (if hour < 12 { "AM" } else { "PM" }, if date.year > 0 { "AD" } else { "BC" });
    let abbreviation =
        if call.types[0] == Type::Timestamptz { zone.abbreviation(time_us) } else { String::new() };
    use Field::{Name, Number, Text};
    #[rustfmt::skip]
    let fields = [
        ("hh24", Number(hour, 2)), ("hh12 hh", Number((hour + 11) % 12 + 1, 2)),
        ("mi", Number(within_us / MINUTE_US % 60, 2)),
        ("ss", Number(within_us / SECOND_US % 60, 2)),
        ("ms", Text(format!("{:03}", within_us % SECOND_US / 1000))),
        ("us", Text(format!("{:06}", within_us % SECOND_US))),
        ("am pm", Name(half, 0)), ("ad bc", Name(era, 0)), ("tz", Name(&abbreviation, 0)),
        ("of", Text(format_offset(zone.offset_s(time_us)))),
        ("yyyy", Number(year, 4)), ("yyy", Number(year % 1000, 3)), ("yy", Number(year % 100, 2)),
        ("y", Number(year % 10, 1)), ("q", Number((date.month + 2) / 3, 1)),
        ("month", Name(month, 9)), ("mon", Name(&month[..3], 0)), ("mm", Number(date.month, 2)),
        ("day", Name(weekday, 9)), ("dy", Name(&weekday[..3], 0)),
        ("ddd", Number(date.day_of_year(), 3)), ("dd", Number(date.day, 2)),
        ("d", Number(calendar::weekday(days) + 1, 1)), ("j", Number(days - calendar::FIRST_DAY, 1)),
        ("ww", Number((date.day_of_year() + 6) / 7, 2)), ("w", Number((date.day + 6) / 7, 1)),
        ("iyyy", Number(iso_year, 4)), ("iyy", Number(iso_year % 1000, 3)),
        ("iy", Number(iso_year % 100, 2)), ("iw", Number(iso_week, 2)),
        ("id", Number(calendar::weekday(days - 1) + 1, 1)), ("i", Number(iso_year % 10, 1)),
    ];
    let mut out = String::new();
    loop {
        let is_padded = eat(&mut pattern, "fm", false).is_none();
        if let Some(word) = eat(&mut pattern, OTHER_PATTERNS, false) {
            return unsupported(format_args!("the pattern {word} of to_char"));
        }
        let found = fields.iter().find_map(|(words, field)| {
            Some((
                eat(
                    &mut pattern,
                    words,
                    words.starts_with("mon") || matches!(*words, "day" | "dy"),
                )?,
                field,
            ))
        });
        let width = |width: &usize| if is_padded { *width } else { 0 };
        out += &match found {
            Some(_) if eat(&mut pattern, "th", false).is_some() => {
                return unsupported("the pattern th of to_char");
            }
            Some((_, Number(number, digits))) => format!("{number:00$}", width(digits)),
            Some((word, Name(name, letters))) => {
                let name = format!("{name:0$}", width(letters));
                if word == word.to_uppercase() {
                    name.to_uppercase()
                } else if word == word.to_lowercase() {
                    name.to_lowercase()
                } else {
                    name
                }
            }
            Some((_, Text(text))) => text.clone(),
            None if pattern.starts_with('\\') => {
                return unsupported("a backslash in a pattern of to_char");
            }
            None if let Some(rest) = pattern.strip_prefix('"') => {
                let (quoted, rest) = rest.split_once('"').unwrap_or((rest, ""));
                pattern = rest;
                quoted.to_owned()
            }
            None if let Some(first) = pattern.chars().next() => {
                pattern = &pattern[first.len_utf8()..];
                first.to_string()
            }
            None => return Ok(out.into()),
        };
    }
}

/// Takes one of some words from a pattern, in lower or upper case, or capitalized if that is valid.
fn eat<'a>(pattern: &mut &'a str, words: &str, may_be_capitalized: bool) -> Option<&'a str> {
    let found = words.split(' ').find_map(|word| {
        let start = pattern.get(..word.len()).filter(|it| it.eq_ignore_ascii_case(word))?;
        (start == word
            || start == word.to_uppercase()
            || may_be_capitalized && start[1..] == word[1..])
            .then_some(start)
    })?;
    *pattern = &pattern[found.len()..];
    Some(found)
}

/// Knows `FM`, the digits `9` and `0`, one point, and separators of groups before it.
fn number(call: &Call<'_>, written: &str) -> Result<Value> {
    let pattern = written.to_uppercase().replace('G', ",").replace('D', ".");
    let unpadded = pattern.strip_prefix("FM");
    let digits = unpadded.unwrap_or(&pattern);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if !whole.starts_with(['9', '0'])
        || digits.ends_with(['.', ','])
        || digits.len() > 1000
        || whole.contains(|it| !"90,".contains(it))
        || fraction.contains(|it| !"90".contains(it))
    {
        return unsupported(format_args!("the pattern {written} of to_char"));
    }
    let rounded =
        decimal::round(call.cast(0, Type::Numeric)?.numeric().clone(), fraction.len() as i64)?;
    let (text, sign) =
        (rounded.abs().to_plain_string(), if rounded.is_negative() { "-" } else { " " });
    let (before, after) = text.split_once('.').unwrap_or((&text, ""));
    let mut before = if before == "0" && !fraction.is_empty() { "" } else { before }.chars();
    let first_zero = whole.find('0').unwrap_or(whole.len());
    let mut shown = String::new();
    for (at, place) in whole.char_indices().rev() {
        if before.as_str().is_empty() && at < first_zero {
            break;
        }
        shown.insert(0, if place == ',' { place } else { before.next_back().unwrap_or('0') });
    }
    let mut after = after.to_owned();
    if unpadded.is_some() {
        after.truncate(
            after.trim_end_matches('0').len().max(fraction.rfind('0').map_or(0, |at| at + 1)),
        );
    }
    if unpadded.is_some() && shown.is_empty() && after.is_empty() {
        shown.push('0');
    }
    let point = if fraction.is_empty() { "" } else { "." };
    let text = if before.next().is_some() {
        [sign, &digits.replace(['9', '0'], "#")].concat()
    } else {
        [sign, &shown, point, &after].concat()
    };
    Ok(if unpadded.is_some() {
        text.trim_start().to_owned()
    } else {
        format!("{text:>0$}", digits.len() + 1)
    }
    .into())
}
