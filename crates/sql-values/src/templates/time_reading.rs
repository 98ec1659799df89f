//! Reads a date and a time by a template.
//!
//! The template only says which fields come in which order. Unless it has `FX`, spaces around a
//! field are skipped, and a separator of the template matches any separator or none. A number ends
//! at its last digit, unless another number follows it in the template. So `YYYYMMDD` has fixed
//! widths.

use super::{
    literals::Item,
    spelling::roman,
    time_fields::{Convention, Fields, Reading},
    time_patterns::{self, Field, Pattern, Prefix, eras, halves},
};
use crate::{
    error::{Error, Result, unsupported},
    time::calendar::{MONTHS, WEEKDAYS},
};

pub(crate) fn read_time(text: &str, template: &str) -> Result<Reading> {
    let items = time_patterns::parse(template)?;
    let mut reader = Reader { text, rest: text, is_exact: false, surplus: 0 };
    let mut fields = Fields::default();
    for (position, item) in items.iter().enumerate() {
        if reader.rest.is_empty() {
            break;
        }
        match *item {
            Item::Pattern(Pattern { field: Field::Exact, .. }) => reader.is_exact = true,
            Item::Pattern(pattern) => {
                reader.skip_spaces();
                let has_fixed_width = pattern.prefix != Some(Prefix::Fill)
                    && pattern.ordinal.is_none()
                    && items.get(position + 1).is_some_and(begins_with_digit);
                reader.read_field(pattern, has_fixed_width, &mut fields)?;
                reader.surplus = 0;
                reader.skip_spaces();
            }
            literal => {
                if position == 0 {
                    reader.skip_spaces();
                }
                reader.skip_literal(literal);
            }
        }
    }
    fields.combine(text)
}

fn is_word(field: Field) -> bool {
    matches!(
        field,
        Field::Half { .. }
            | Field::Era { .. }
            | Field::MonthName { .. }
            | Field::WeekdayName { .. }
            | Field::RomanMonth
    )
}

fn begins_with_digit(item: &Item<Pattern>) -> bool {
    match *item {
        Item::Pattern(Pattern { field, .. }) => {
            !is_word(field)
                && !matches!(field, Field::Exact | Field::Zone | Field::Offset | Field::ZoneHours)
        }
        Item::Plain(character) | Item::Quoted(character) => character.is_ascii_digit(),
    }
}

fn is_separator(character: char) -> bool {
    character.is_ascii_whitespace() || character.is_ascii_punctuation()
}

fn convention_of(field: Field) -> Option<Convention> {
    match field {
        Field::IsoYear(_) | Field::IsoWeek | Field::IsoDayOfYear | Field::IsoWeekday => {
            Some(Convention::IsoWeeks)
        }
        Field::Year(_)
        | Field::YearWithComma
        | Field::Month
        | Field::MonthName { .. }
        | Field::RomanMonth
        | Field::WeekOfYear
        | Field::WeekOfMonth
        | Field::DayOfYear
        | Field::Day
        | Field::Weekday => Some(Convention::Gregorian),
        _ => None,
    }
}

/// Returns the characters of a number with a fixed width.
fn width_of(pattern: Pattern) -> usize {
    match pattern.field {
        Field::Fraction(digits) | Field::Precision(digits) => digits.into(),
        Field::Hour12 | Field::Hour24 | Field::ZoneHours | Field::ZoneMinutes => 2,
        Field::IsoDayOfYear => 3,
        Field::IsoWeekday => 1,
        _ => pattern.name().len(),
    }
}

/// Completes a year of fewer than four digits to one near 2020.
fn nearest_year(year: i64) -> i64 {
    match year {
        ..70 | 100..520 => year + 2000,
        70..100 => year + 1900,
        520..1000 => year + 1000,
        _ => year,
    }
}

/// Stores the value of a pattern. A field may be read twice if the values are equal.
fn store(pattern: Pattern, value: i64, fields: &mut Fields) -> Result<()> {
    let place = match pattern.field {
        Field::Hour12 | Field::Hour24 => &mut fields.clock.hours,
        Field::Minute => &mut fields.clock.minutes,
        Field::Second => &mut fields.clock.seconds,
        Field::SecondOfDay => &mut fields.second_of_day,
        Field::Fraction(3) => &mut fields.millis,
        Field::Fraction(_) | Field::Precision(_) => &mut fields.clock.micros,
        Field::Year(_) | Field::IsoYear(_) | Field::YearWithComma => &mut fields.year,
        Field::Century => &mut fields.century,
        Field::Month | Field::MonthName { .. } | Field::RomanMonth => &mut fields.month,
        Field::WeekOfYear | Field::IsoWeek => &mut fields.week_of_year,
        Field::WeekOfMonth => &mut fields.week_of_month,
        Field::DayOfYear | Field::IsoDayOfYear => &mut fields.day_of_year,
        Field::Day => &mut fields.day,
        Field::Weekday | Field::IsoWeekday | Field::WeekdayName { .. } => &mut fields.weekday,
        Field::JulianDay => &mut fields.julian_day,
        Field::ZoneHours => &mut fields.zone_hours,
        Field::ZoneMinutes => &mut fields.zone_minutes,
        Field::Half { .. } => &mut fields.half,
        Field::Era { .. } => &mut fields.era,
        Field::Quarter | Field::Zone | Field::Offset | Field::Exact => return Ok(()),
    };
    if *place != 0 && *place != value {
        let name = pattern.name();
        fail!(InvalidDatetime, "conflicting values for \"{name}\" field in formatting string");
    }
    *place = value;
    Ok(())
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    is_exact: bool,
    /// The characters that were skipped since the last field, less the literals of the template.
    surplus: i64,
}

impl Reader<'_> {
    fn skip_spaces(&mut self) {
        if !self.is_exact {
            let rest = self.rest.trim_ascii_start();
            self.surplus += (self.rest.len() - rest.len()) as i64;
            self.rest = rest;
        }
    }

    fn skip_character(&mut self) {
        self.rest = self.rest.strip_prefix(|_| true).unwrap_or("");
    }

    fn skip_literal(&mut self, literal: Item<Pattern>) {
        match literal {
            _ if self.is_exact => self.skip_character(),
            Item::Plain(character) if is_separator(character) => {
                match self.rest.strip_prefix(is_separator) {
                    Some(rest) => self.rest = rest,
                    None => self.surplus -= 1,
                }
            }
            // A space that was skipped stands for the character.
            _ if self.surplus > 0 => self.surplus -= 1,
            _ => self.skip_character(),
        }
    }

    fn read_field(
        &mut self,
        pattern: Pattern,
        has_fixed_width: bool,
        fields: &mut Fields,
    ) -> Result<()> {
        if let Some(convention) = convention_of(pattern.field)
            && *fields.convention.get_or_insert(convention) != convention
        {
            fail!(InvalidDatetime, "invalid combination of date conventions");
        }
        match pattern.field {
            Field::Zone | Field::Offset => {
                return unsupported(format_args!("the pattern {} in an input", pattern.name()));
            }
            Field::Hour12 | Field::Half { .. } => fields.has_12_hours = true,
            Field::Year(digits) | Field::IsoYear(digits) => fields.is_year_short = digits <= 2,
            Field::Precision(digits) => fields.precision = Some(digits.into()),
            Field::ZoneHours => fields.zone_sign = Some(self.take_zone_sign()),
            Field::ZoneMinutes => fields.zone_sign = fields.zone_sign.or(Some(1)),
            _ => {}
        }
        if is_word(pattern.field) {
            return store(pattern, self.take_word(pattern)?, fields);
        }
        let value = self.take_number(pattern, has_fixed_width)?;
        if pattern.ordinal.is_some()
            && !matches!(pattern.field, Field::ZoneHours | Field::ZoneMinutes)
        {
            self.skip_character();
            self.skip_character();
        }
        store(pattern, value, fields)
    }

    fn take_zone_sign(&mut self) -> i64 {
        if let Some(rest) = self.rest.strip_prefix(['+', '-', ' ']) {
            let sign = if self.rest.starts_with('-') { -1 } else { 1 };
            self.rest = rest;
            return sign;
        }
        // The minus may have been skipped as a separator that the template does not have.
        let skipped = &self.text[..self.text.len() - self.rest.len()];
        if self.surplus > 0 && skipped.ends_with('-') { -1 } else { 1 }
    }

    fn take_word(&mut self, pattern: Pattern) -> Result<i64> {
        let cut = |name: &str, is_short: bool| if is_short { &name[..3] } else { name }.to_owned();
        let (words, first_value): (Vec<String>, i64) = match pattern.field {
            Field::Half { has_points } => (halves(has_points).map(String::from).into(), 0),
            Field::Era { has_points } => (eras(has_points).map(String::from).into(), 0),
            Field::MonthName { is_short } => (MONTHS.map(|name| cut(name, is_short)).into(), 1),
            Field::WeekdayName { is_short } => (WEEKDAYS.map(|name| cut(name, is_short)).into(), 1),
            _ => ((1..=12).filter_map(roman).collect(), 1),
        };
        // The last match is the longest, also among Roman numerals.
        let position = words.iter().rposition(|word| {
            self.rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
        });
        let position = position.ok_or_else(|| self.invalid(pattern))?;
        self.rest = &self.rest[words[position].len()..];
        Ok(first_value + position as i64)
    }

    /// Takes a number, and converts it to the unit of its field.
    fn take_number(&mut self, pattern: Pattern, has_fixed_width: bool) -> Result<i64> {
        if pattern.field == Field::YearWithComma {
            let thousands = self.take_integer(pattern, usize::MAX)?;
            self.rest = self.rest.strip_prefix(',').ok_or_else(|| self.invalid(pattern))?;
            return Ok(1000 * thousands.clamp(-1 << 20, 1 << 20) + self.take_integer(pattern, 3)?);
        }
        let before = self.rest;
        let width = if has_fixed_width { width_of(pattern) } else { usize::MAX };
        let number = self.take_integer(pattern, width)?;
        let length = before.len() - self.rest.len();
        if has_fixed_width && before[..length].trim_ascii_start().len() < width {
            let name = pattern.name();
            fail!(InvalidDatetime, "source string too short for \"{name}\" formatting field");
        }
        let scaled_to = |digits: usize| number * 10_i64.pow(digits.saturating_sub(length) as u32);
        Ok(match pattern.field {
            Field::Fraction(3) => scaled_to(3),
            Field::Fraction(_) | Field::Precision(_) => scaled_to(6),
            Field::Year(..4) | Field::IsoYear(..4) if length < 4 => nearest_year(number),
            Field::IsoWeekday if number >= 7 => 1,
            Field::IsoWeekday => number + 1,
            _ => number,
        })
    }

    /// Takes spaces, and then a sign and digits of at most `width` characters together.
    fn take_integer(&mut self, pattern: Pattern, width: usize) -> Result<i64> {
        let start = self.rest.trim_ascii_start();
        let sign_bytes = usize::from(start.starts_with(['+', '-']));
        let digits = start.bytes().take(width).skip(sign_bytes).take_while(u8::is_ascii_digit);
        let (written, rest) = start.split_at(sign_bytes + digits.count());
        if written.len() == sign_bytes {
            return Err(self.invalid(pattern));
        }
        self.rest = rest;
        written.parse::<i32>().map(i64::from).map_err(|_| {
            let name = pattern.name();
            error!(DatetimeOverflow, "value for \"{name}\" in source string is out of range")
        })
    }

    fn invalid(&self, pattern: Pattern) -> Error {
        let word = self.rest.split_ascii_whitespace().next().unwrap_or("");
        error!(InvalidDatetime, "invalid value \"{word:.20}\" for \"{}\"", pattern.name())
    }
}
