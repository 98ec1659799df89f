//! Writes a number by a template.
//!
//! The digits and the point of a template are its *places*. The number is rounded, and aligned with
//! them. A sign without a place of its own goes before the first digit, or behind the last place.
//! These are the texts of -485.5:
//!
//! ```text
//! S99,999.99     "   -485.50"
//! 99,999.99PR    "   <485.50>"
//! ```

use std::mem;

use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive, Zero};

use super::{
    literals::Item,
    number_patterns::{Pattern, Template},
    spelling::{Case, ordinal_suffix, roman},
};
use crate::{decimal, error::Result};

/// The letters of the longest Roman numeral, which is 3888.
const ROMAN_WIDTH: usize = 15;

/// No template may have more digits, which bounds the work.
const MAX_PLACES: usize = decimal::MAX_SCALE as usize;

#[derive(Clone, Copy)]
pub(crate) enum Number<'a> {
    Exact(&'a BigDecimal),
    /// It is exact, but `EEEE` rounds it like a float.
    Int4(i64),
    Float4(f32),
    Float8(f64),
}

pub(crate) fn write_number(number: Number<'_>, template: &str) -> Result<String> {
    let template = Template::parse(template)?;
    if template.whole_digits + template.fraction_digits > MAX_PLACES {
        fail!(LimitExceeded, "a template may have at most {MAX_PLACES} digits");
    }
    if template.has(Pattern::Exponent) {
        return Ok(scientific(number, &template));
    }
    let mut writer = Writer::new(number, &template);
    for item in &template.items {
        match *item {
            Item::Plain(character) | Item::Quoted(character) => writer.text.push(character),
            // PostgreSQL ends the text at a place for which the number has nothing.
            Item::Pattern(pattern) if writer.lacks_digit_for(pattern) => break,
            Item::Pattern(pattern) => writer.write(pattern)?,
        }
    }
    Ok(writer.text)
}

/// Returns the text for a number that does not fit.
fn hashes(whole_digits: usize, fraction_digits: usize) -> String {
    format!("{}.{}", "#".repeat(whole_digits), "#".repeat(fraction_digits))
}

fn scientific(number: Number<'_>, template: &Template) -> String {
    let digits = template.fraction_digits;
    let float = match number {
        Number::Exact(number) => {
            let exponent = if number.is_zero() { 0 } else { decimal::magnitude(number) - 1 };
            let mantissa = rounded(&times_power_of_ten(number, -exponent), digits);
            return with_exponent(&mantissa.to_plain_string(), exponent);
        }
        Number::Int4(number) => number as f64,
        Number::Float4(number) => number.into(),
        Number::Float8(number) => number,
    };
    match format!("{float:.digits$e}").split_once('e') {
        Some((mantissa, exponent)) => {
            with_exponent(mantissa, exponent.parse().expect("it was just formatted"))
        }
        None => format!(" {}", hashes(template.whole_digits, digits + "e+00".len())),
    }
}

fn with_exponent(mantissa: &str, exponent: i64) -> String {
    format!("{}{mantissa}e{exponent:+03}", if mantissa.starts_with('-') { "" } else { " " })
}

fn times_power_of_ten(number: &BigDecimal, exponent: i64) -> BigDecimal {
    let (digits, scale) = number.as_bigint_and_exponent();
    BigDecimal::new(digits, scale - exponent)
}

fn rounded(number: &BigDecimal, digits: usize) -> BigDecimal {
    number.with_scale_round(digits as i64, RoundingMode::HalfUp)
}

fn numeral(number: Number<'_>) -> String {
    let whole = match number {
        Number::Exact(number) => rounded(number, 0).to_i64(),
        Number::Int4(number) => Some(number),
        Number::Float4(number) => number.round_ties_even().to_i64(),
        Number::Float8(number) => number.round_ties_even().to_i64(),
    };
    whole.and_then(roman).unwrap_or_else(|| "#".repeat(ROMAN_WIDTH))
}

/// A number as the template rounds it.
struct Rounded {
    is_negative: bool,
    /// With a point, if there is a fraction.
    digits: String,
    /// For a float, it may be less than the template has.
    fraction_digits: usize,
}

impl Rounded {
    fn new(number: Number<'_>, template: &Template) -> Self {
        let factor = 10_f64.powi(template.shift as i32);
        match number {
            Number::Exact(number) => Self::of_exact(number, template),
            Number::Int4(number) => Self::of_exact(&number.into(), template),
            Number::Float4(number) => {
                Self::of_float((number * factor as f32).into(), f32::DIGITS, template)
            }
            Number::Float8(number) => Self::of_float(number * factor, f64::DIGITS, template),
        }
    }

    fn of_exact(number: &BigDecimal, template: &Template) -> Self {
        let Template { shift, fraction_digits, .. } = *template;
        let number = rounded(&times_power_of_ten(number, shift as i64), fraction_digits);
        let digits = number.abs().to_plain_string();
        Self { is_negative: number.is_negative(), digits, fraction_digits }
    }

    /// The fraction of the shifted number ends with the significant digits of its type.
    fn of_float(shifted: f64, significant_digits: u32, template: &Template) -> Self {
        let text = |digits: usize| format!("{:.digits$}", shifted.abs()).replace("inf", "Infinity");
        let room = (significant_digits as usize).saturating_sub(text(0).len());
        let fraction_digits = template.fraction_digits.min(room);
        let is_negative = shifted.is_sign_negative() && !shifted.is_nan();
        Self { is_negative, digits: text(fraction_digits), fraction_digits }
    }
}

struct Writer<'a> {
    template: &'a Template,
    number: Rounded,
    /// A template with a Roman numeral writes no digits and no sign.
    numeral: Option<String>,
    /// The places before the first digit of the number.
    padding: usize,
    /// The position in the digits behind which `FM` drops those of the fraction.
    last_needed: Option<usize>,
    is_filled: bool,
    /// The sign before the first digit, until it is written.
    opening: &'static str,
    /// The sign behind the last place.
    closing: &'static str,
    /// The next place.
    place: usize,
    /// True if the last place got a digit, so that a separator of groups may follow.
    is_within_digits: bool,
    text: String,
}

impl<'a> Writer<'a> {
    fn new(number: Number<'_>, template: &'a Template) -> Self {
        let numeral = template.is_roman().then(|| numeral(number));
        let mut number = Rounded::new(number, template);
        let whole_digits = number.digits.find('.').unwrap_or(number.digits.len());
        if whole_digits > template.whole_digits {
            number.digits = hashes(template.whole_digits, number.fraction_digits);
        }
        let padding = template.whole_digits.saturating_sub(whole_digits);
        let is_filled = template.has(Pattern::Fill);
        let has_fraction = template.has(Pattern::Point) && number.digits.contains('.');
        let last_needed = (is_filled && has_fraction).then(|| {
            let last_significant = number.digits.trim_end_matches('0').len() - 1;
            let last_zero = template.last_zero.saturating_sub(padding);
            last_significant.max(last_zero.min(number.digits.len() - 1))
        });
        let [opening, closing] = attached_signs(template, number.is_negative);
        Self {
            template,
            number,
            numeral,
            padding,
            last_needed,
            is_filled,
            opening,
            closing,
            place: 0,
            is_within_digits: false,
            text: String::new(),
        }
    }

    fn pad(&mut self) {
        if !self.is_filled {
            self.text.push(' ');
        }
    }

    fn lacks_digit_for(&self, pattern: Pattern) -> bool {
        let is_needed = match pattern {
            Pattern::Zero => true,
            Pattern::Nine | Pattern::Point => self.last_needed.is_none(),
            _ => false,
        };
        is_needed && self.place >= self.padding + self.number.digits.len()
    }

    fn write(&mut self, pattern: Pattern) -> Result<()> {
        let is_negative = self.number.is_negative;
        match pattern {
            Pattern::Nine | Pattern::Zero | Pattern::Point if self.numeral.is_none() => {
                self.write_place(pattern);
            }
            Pattern::GroupSeparator if self.is_within_digits => self.text.push(','),
            Pattern::Minus | Pattern::Plus if self.numeral.is_some() => self.pad(),
            Pattern::Minus | Pattern::PlusOrMinus if is_negative => self.text.push('-'),
            Pattern::Plus | Pattern::PlusOrMinus if !is_negative => self.text.push('+'),
            Pattern::GroupSeparator | Pattern::Minus | Pattern::Plus => self.pad(),
            Pattern::Currency => self.text.push(' '),
            Pattern::Roman(case) if let Some(numeral) = &self.numeral => {
                let width = if self.is_filled { 0 } else { ROMAN_WIDTH };
                self.text += &format!("{:>width$}", case.apply(numeral));
            }
            Pattern::Ordinal(case) => self.write_ordinal(case)?,
            _ => {}
        }
        Ok(())
    }

    /// Only a whole number that is not negative gets a suffix.
    fn write_ordinal(&mut self, case: Case) -> Result<()> {
        let Rounded { digits, is_negative, .. } = &self.number;
        let is_whole = !self.template.has(Pattern::Point) && !self.template.is_roman();
        if is_whole && !is_negative && !digits.starts_with('#') {
            if !digits.ends_with(|last: char| last.is_ascii_digit()) {
                fail!(InvalidText, "\"{digits}\" is not a number");
            }
            self.text += &ordinal_suffix(digits, case);
        }
        Ok(())
    }

    fn write_place(&mut self, pattern: Pattern) {
        self.is_within_digits = false;
        match self.place.checked_sub(self.padding) {
            Some(position) => self.write_digit(position, pattern),
            None if self.template.first_zero.is_some_and(|first| first <= self.place) => {
                self.write_visible('0');
            }
            None => self.pad(),
        }
        self.place += 1;
        let point = usize::from(self.template.has(Pattern::Point));
        if self.place == self.template.whole_digits + point + self.number.fraction_digits {
            self.text += self.closing;
        }
    }

    fn write_digit(&mut self, position: usize, pattern: Pattern) {
        let digits = self.number.digits.as_bytes();
        let is_dropped = self.last_needed.is_some_and(|last| position > last);
        let is_optional_zero = position == 0
            && digits[0] == b'0'
            && self.template.first_zero.is_none()
            && self.number.fraction_digits > 0;
        let ends_with_point = self.last_needed.is_some_and(|last| digits[last] == b'.');
        match digits.get(position) {
            _ if is_dropped && pattern != Pattern::Zero => {}
            // A half is `.5`, but zero is `0.` instead of a bare point.
            _ if is_optional_zero && !ends_with_point => self.pad(),
            _ if is_optional_zero => {
                self.write_visible('0');
                self.is_within_digits = false;
            }
            Some(digit) => self.write_visible(char::from(*digit)),
            None => {}
        }
    }

    fn write_visible(&mut self, character: char) {
        self.text += mem::take(&mut self.opening);
        self.text.push(character);
        self.is_within_digits = character != '.';
    }
}

/// Returns the texts before the first digit and behind the last place.
fn attached_signs(template: &Template, is_negative: bool) -> [&'static str; 2] {
    let space = if template.has(Pattern::Fill) { "" } else { " " };
    if template.has(Pattern::Sign) {
        let sign = if is_negative { "-" } else { "+" };
        let is_leading =
            template.digits_before_sign.is_some_and(|digits| digits < template.whole_digits);
        return if is_leading { [sign, ""] } else { ["", sign] };
    }
    if template.has(Pattern::Brackets) {
        return if is_negative { ["<", ">"] } else { [space, space] };
    }
    if template.has(Pattern::Minus) || template.has(Pattern::PlusOrMinus) {
        return ["", ""];
    }
    [if is_negative { "-" } else { space }, ""]
}
