//! Reads an interval from words such as `1 year 2.5 days -03:00 ago`, or from ISO 8601.
//!
//! Words are read from the end, because a unit follows its number. A last number without a unit
//! has the last field of the type. A fraction spills into the smaller parts: `1.5 months` are a
//! month and 15 days. That of a year is rounded to whole months.

use super::{
    calendar::DAY_US,
    interval::{Interval, MONTH_DAYS},
    interval_fields::IntervalFields,
    style::IntervalStyle,
    unit::Unit,
    words::{self, Decimal, Flaw, Pair, Parsed, Subject, Word, parse_clock, parse_long},
};
use crate::error::Result;

impl Interval {
    /// The fields decide what a text means, but the result is not truncated to them.
    pub(crate) fn parse(text: &str, fields: IntervalFields, style: IntervalStyle) -> Result<Self> {
        let parsed = match text.strip_prefix('P') {
            Some(rest) => parse_iso(rest),
            None => parse_words(&text.to_ascii_lowercase(), fields, style),
        };
        match parsed {
            Ok(Sum { years, months, days, micros }) => {
                Self::new(12 * i64::from(years) + i64::from(months), days, micros)
            }
            Err(Flaw::Range) => {
                fail!(IntervalOverflow, "interval field value out of range: \"{text}\"")
            }
            Err(_) => fail!(InvalidDatetime, "invalid input syntax for type interval: \"{text}\""),
        }
    }
}

/// A number whose two parts have the same sign. A float alone would lose digits of a large one.
#[derive(Clone, Copy)]
struct Amount {
    whole: i64,
    fraction: f64,
}

impl Amount {
    fn whole(whole: i64) -> Self {
        Self { whole, fraction: 0.0 }
    }

    fn parse(sign: i64, text: &str) -> Parsed<Self> {
        let number = Decimal::parse(text)?;
        let whole = match parse_long(number.whole) {
            // The least number has no positive counterpart.
            Err(Flaw::Range) if sign < 0 && number.whole.parse() == Ok(1_u64 << 63) => i64::MIN,
            parsed => sign * parsed?,
        };
        Ok(Self { whole, fraction: sign as f64 * number.fraction.unwrap_or(0.0) })
    }
}

/// The fields of a text so far.
#[derive(Default)]
struct Sum {
    years: i32,
    months: i32,
    days: i32,
    micros: i64,
}

/// Adds `count * size` to a part. Neither that product nor the sum may overflow.
fn increase<T: Copy + Into<i128> + TryFrom<i128>>(
    part: &mut T,
    count: i64,
    size: i64,
) -> Parsed<()> {
    let product = i128::from(count) * i128::from(size);
    T::try_from(product).map_err(|_| Flaw::Range)?;
    *part = T::try_from((*part).into() + product).map_err(|_| Flaw::Range)?;
    Ok(())
}

impl Sum {
    fn add(&mut self, Amount { whole, fraction }: Amount, unit: Unit) -> Parsed<()> {
        match unit {
            Unit::Micros(size) => {
                increase(&mut self.micros, whole, size)?;
                self.add_micros(fraction * size as f64)
            }
            Unit::Days(size) => {
                increase(&mut self.days, whole, size)?;
                self.add_days(fraction * size as f64)
            }
            Unit::MONTH => {
                increase(&mut self.months, whole, 1)?;
                self.add_days(fraction * MONTH_DAYS as f64)
            }
            Unit::Months(size) => {
                increase(&mut self.years, whole, size / 12)?;
                increase(&mut self.months, (fraction * size as f64).round_ties_even() as i64, 1)
            }
        }
    }

    fn add_days(&mut self, days: f64) -> Parsed<()> {
        increase(&mut self.days, days as i64, 1)?;
        self.add_micros(days.fract() * DAY_US as f64)
    }

    /// Rounds a half toward zero.
    fn add_micros(&mut self, micros: f64) -> Parsed<()> {
        let rounded = if micros.fract().abs() > 0.5 { micros.round() } else { micros };
        increase(&mut self.micros, rounded as i64, 1)
    }

    fn negated(self) -> Option<Self> {
        Some(Self {
            years: self.years.checked_neg()?,
            months: self.months.checked_neg()?,
            days: self.days.checked_neg()?,
            micros: self.micros.checked_neg()?,
        })
    }
}

fn parse_words(text: &str, fields: IntervalFields, style: IntervalStyle) -> Parsed<Sum> {
    let words = words::split(text, Subject::Interval)?;
    let is_signed = |word: &Word<'_>| matches!(word, Word::Signed { .. });
    let is_all_negative = style == IntervalStyle::SqlStandard
        && matches!(words.first(), Some(Word::Signed { sign: -1, .. }))
        && !words[1..].iter().any(is_signed);
    let usual_sign = if is_all_negative { -1 } else { 1 };
    let mut reader = Reader { sum: Sum::default(), fields, unit: fields.last, seen: Vec::new() };
    for word in words.iter().rev() {
        match *word {
            Word::Name("ago") => {}
            Word::Name(name) => reader.unit = Unit::named(name).ok_or(Flaw::Syntax)?,
            Word::Signed { sign, text } => reader.read(sign, text)?,
            Word::Number(text) | Word::Time(text) | Word::Date(text) => {
                reader.read(usual_sign, text)?;
            }
        }
    }
    if reader.seen.is_empty() {
        return Err(Flaw::Syntax);
    }
    if words.contains(&Word::Name("ago")) {
        return reader.sum.negated().ok_or(Flaw::Range);
    }
    Ok(reader.sum)
}

struct Reader {
    sum: Sum,
    fields: IntervalFields,
    /// The unit of the next number.
    unit: Unit,
    /// Each unit may appear once.
    seen: Vec<Unit>,
}

impl Reader {
    fn read(&mut self, sign: i64, text: &str) -> Parsed<()> {
        // The number before a time or an hour counts days, as in `3 04:05` and `3 4 hours`.
        if text.contains(':') {
            self.unit = Unit::DAY;
            return self.read_time(sign, text);
        }
        if let Some((years, months)) = text.split_once('-') {
            return self.read_years_and_months(sign, years, months);
        }
        self.add(Amount::parse(sign, text)?, self.unit)?;
        if self.unit == Unit::HOUR {
            self.unit = Unit::DAY;
        }
        Ok(())
    }

    fn read_time(&mut self, sign: i64, text: &str) -> Parsed<()> {
        let pair = match self.fields {
            IntervalFields::MINUTE_TO_SECOND => Pair::MinutesAndSeconds,
            _ => Pair::HoursAndMinutes,
        };
        let clock = parse_clock(text, pair)?;
        self.add(Amount::whole(sign * clock.hours), Unit::HOUR)?;
        self.add(Amount::whole(sign * clock.minutes), Unit::MINUTE)?;
        self.add(Amount::whole(sign * clock.seconds), Unit::SECOND)?;
        self.add(Amount::whole(sign * clock.micros), Unit::MICROSECOND)
    }

    fn read_years_and_months(&mut self, sign: i64, years: &str, months: &str) -> Parsed<()> {
        let (years, months) = (parse_long(years)?, parse_long(months)?);
        if months >= 12 {
            return Err(Flaw::Range);
        }
        let total = years.saturating_mul(12).saturating_add(months);
        self.add(Amount::whole(sign * total), Unit::MONTH)
    }

    fn add(&mut self, amount: Amount, unit: Unit) -> Parsed<()> {
        if unit == Unit::QUARTER {
            return Err(Flaw::Syntax);
        }
        self.sum.add(amount, unit)?;
        if self.seen.contains(&unit) {
            return Err(Flaw::Syntax);
        }
        self.seen.push(unit);
        Ok(())
    }
}

/// The notations for the part of ISO 8601 before the `T`, or for that behind it.
struct IsoPart {
    /// As in `1Y2M3D`.
    letters: &'static [(char, Unit)],
    /// As in `0001-02-03`, or without the separator in `00010203`.
    positions: [Unit; 3],
    separator: char,
    compact_digits: usize,
}

const ISO_DATE: IsoPart = IsoPart {
    letters: &[('Y', Unit::YEAR), ('M', Unit::MONTH), ('W', Unit::WEEK), ('D', Unit::DAY)],
    positions: [Unit::YEAR, Unit::MONTH, Unit::DAY],
    separator: '-',
    compact_digits: 8,
};

const ISO_TIME: IsoPart = IsoPart {
    letters: &[('H', Unit::HOUR), ('M', Unit::MINUTE), ('S', Unit::SECOND)],
    positions: [Unit::HOUR, Unit::MINUTE, Unit::SECOND],
    separator: ':',
    compact_digits: 6,
};

/// Parses the text behind the `P`.
fn parse_iso(text: &str) -> Parsed<Sum> {
    if text.is_empty() {
        return Err(Flaw::Syntax);
    }
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut sum = Sum::default();
    for (part, text) in [(ISO_DATE, date), (ISO_TIME, time)] {
        if text.is_empty() || text.ends_with(char::is_alphabetic) {
            part.add_with_letters(text, &mut sum)?;
        } else {
            part.add_by_position(text, &mut sum)?;
        }
    }
    Ok(sum)
}

impl IsoPart {
    fn add_with_letters(&self, mut text: &str, sum: &mut Sum) -> Parsed<()> {
        while !text.is_empty() {
            let amount = take_iso_number(&mut text)?;
            let found = self.letters.iter().find(|(letter, _)| text.starts_with(*letter));
            let (_, unit) = found.ok_or(Flaw::Syntax)?;
            sum.add(amount, *unit)?;
            text = &text[1..];
        }
        Ok(())
    }

    fn add_by_position(&self, mut text: &str, sum: &mut Sum) -> Parsed<()> {
        let digits = text.trim_start_matches('-').bytes().take_while(u8::is_ascii_digit).count();
        let [large, middle, small] = self.positions;
        let first = take_iso_number(&mut text)?;
        if text.is_empty() && digits == self.compact_digits {
            sum.add(Amount::whole(first.whole / 10_000), large)?;
            sum.add(Amount::whole(first.whole / 100 % 100), middle)?;
            sum.add(Amount::whole(first.whole % 100), small)?;
            // PostgreSQL takes the fraction in `T040506.7` for one of a microsecond.
            let unit = if small == Unit::SECOND { Unit::MICROSECOND } else { small };
            return sum.add(Amount { whole: 0, ..first }, unit);
        }
        sum.add(first, large)?;
        for unit in [middle, small] {
            if let Some(rest) = text.strip_prefix(self.separator) {
                text = rest;
                sum.add(take_iso_number(&mut text)?, unit)?;
            }
        }
        if text.is_empty() { Ok(()) } else { Err(Flaw::Syntax) }
    }
}

/// Takes a number, which may have a sign and an exponent.
fn take_iso_number(text: &mut &str) -> Parsed<Amount> {
    let bytes = text.as_bytes();
    let belongs = |position: &usize| match bytes[*position] {
        b'+' | b'-' => *position == 0 || matches!(bytes[position - 1], b'e' | b'E'),
        byte => matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E'),
    };
    let (digits, rest) = text.split_at((0..bytes.len()).take_while(belongs).count());
    *text = rest;
    let number: f64 = digits.parse().map_err(|_| Flaw::Syntax)?;
    if number.abs() > 1e15 {
        return Err(Flaw::Range);
    }
    Ok(Amount { whole: number as i64, fraction: number.fract() })
}
