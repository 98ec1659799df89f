//! Reads a number by a template.
//!
//! Each digit of the template takes one character of the text, after a space and a sign. That
//! character is skipped if it is no digit. A literal skips one character, whichever it is.

use bigdecimal::BigDecimal;

use super::{
    literals::Item,
    number_patterns::{Pattern, Template},
};
use crate::{
    decimal,
    error::{Result, unsupported},
};

/// The most digits that the type `numeric` can declare.
const MAX_PRECISION: usize = 1000;

pub(crate) fn read_number(text: &str, template: &str) -> Result<BigDecimal> {
    let template = Template::parse(template)?;
    if template.has(Pattern::Exponent) || template.is_roman() {
        return unsupported("the pattern EEEE or RN in an input");
    }
    let mut reader = Reader {
        template: &template,
        rest: text,
        sign: None,
        whole: String::new(),
        fraction: None,
    };
    for item in &template.items {
        match *item {
            _ if reader.rest.is_empty() => break,
            Item::Pattern(pattern) => reader.read(pattern),
            Item::Plain(_) | Item::Quoted(_) => reader.skip(|_| true),
        }
    }
    reader.finish()
}

struct Reader<'a> {
    template: &'a Template,
    rest: &'a str,
    sign: Option<char>,
    whole: String,
    /// `None` before the point.
    fraction: Option<String>,
}

/// A pattern for a word never skips a character of a number.
fn is_no_data(character: char) -> bool {
    !matches!(character, '0'..='9' | '.' | ',' | '+' | '-')
}

impl Reader<'_> {
    fn skip(&mut self, is_skipped: impl Fn(char) -> bool) {
        self.rest = self.rest.strip_prefix(is_skipped).unwrap_or(self.rest);
    }

    /// Returns true if one of these signs came next.
    fn take_sign(&mut self, signs: &[char]) -> bool {
        let Some(rest) = self.rest.strip_prefix(signs) else { return false };
        self.sign = Some(if self.rest.starts_with('+') { '+' } else { '-' });
        self.rest = rest;
        true
    }

    fn has_digits(&self) -> bool {
        !self.whole.is_empty() || self.fraction.as_ref().is_some_and(|digits| !digits.is_empty())
    }

    fn read(&mut self, pattern: Pattern) {
        let template = self.template;
        match pattern {
            Pattern::Nine | Pattern::Zero | Pattern::Point => self.read_place(pattern),
            Pattern::GroupSeparator if !template.has(Pattern::Fill) => {
                self.skip(|character| character == ',');
            }
            Pattern::Minus => self.read_placed_sign(&['-']),
            Pattern::Plus => self.read_placed_sign(&['+']),
            Pattern::PlusOrMinus => self.read_placed_sign(&['+', '-']),
            Pattern::Currency => self.skip(is_no_data),
            Pattern::Ordinal(_) if !template.has(Pattern::Point) => {
                self.skip(is_no_data);
                self.skip(is_no_data);
            }
            _ => {}
        }
    }

    fn read_placed_sign(&mut self, signs: &[char]) {
        if !self.take_sign(signs) {
            self.skip(is_no_data);
        }
    }

    fn read_place(&mut self, pattern: Pattern) {
        let template = self.template;
        self.skip(|character| character == ' ');
        if pattern != Pattern::Point && self.sign.is_none() && !self.has_digits() {
            let has_brackets = template.has(Pattern::Brackets);
            self.take_sign(if has_brackets { &['+', '-', '<'] } else { &['+', '-'] });
        }
        let Some(character) = self.rest.chars().next() else { return };
        self.skip(|_| true);
        let may_end_with_sign = match (character, &mut self.fraction) {
            ('0'..='9', Some(digits)) if digits.len() == template.fraction_digits => false,
            ('0'..='9', digits) => {
                digits.as_mut().unwrap_or(&mut self.whole).push(character);
                template.has(Pattern::Sign)
            }
            ('.', None) if template.has(Pattern::Point) => {
                self.fraction = Some(String::new());
                template.has(Pattern::Sign)
            }
            ('+' | '-', _) if template.has_placed_sign() => {
                self.sign = self.sign.or(self.has_digits().then_some(character));
                false
            }
            _ => false,
        };
        if may_end_with_sign && self.sign.is_none() && self.has_digits() {
            self.take_sign(&['+', '-']);
        }
    }

    fn finish(self) -> Result<BigDecimal> {
        let Template { whole_digits, shift, .. } = *self.template;
        let (sign, fraction) = (self.sign.unwrap_or('+'), self.fraction.unwrap_or_default());
        let Some(number) = decimal::parse(&format!("{sign}{}.{fraction}", self.whole))? else {
            fail!(InvalidText, "invalid input syntax for type numeric: the text has no digits")
        };
        if self.whole.trim_start_matches('0').len() > whole_digits {
            fail!(OutOfRange, "numeric field overflow");
        }
        if !self.template.has(Pattern::Shift) {
            return Ok(number);
        }
        // PostgreSQL multiplies by a power of ten, which has the scale of an inexact result.
        let power = decimal::scaled(1, shift.min(MAX_PRECISION) as u16);
        decimal::multiply(&number, &decimal::round(power, decimal::MIN_SIGNIFICANT)?)
    }
}
