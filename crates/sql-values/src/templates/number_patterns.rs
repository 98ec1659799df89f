//! The patterns of numbers, and the rules for combining them.

use super::{
    literals::{self, Item},
    spelling::{Case, take_word},
};
use crate::error::Result;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pattern {
    /// A digit that is dropped if it is insignificant.
    Nine,
    /// A digit that is always written.
    Zero,
    Point,
    GroupSeparator,
    Currency,
    /// `S`: a sign that is attached to the digits.
    Sign,
    /// `MI`: a minus in this place.
    Minus,
    /// `PL`: a plus in this place.
    Plus,
    /// `SG`: either sign in this place.
    PlusOrMinus,
    /// `PR`: angle brackets around a negative number.
    Brackets,
    /// `V`: multiplies by ten for each digit that follows.
    Shift,
    Exponent,
    Roman(Case),
    Ordinal(Case),
    /// `FM`: no padding in the whole template.
    Fill,
    /// `B`, `C` and `SP` have no effect.
    Ignored,
}

fn take_pattern(template: &mut &str) -> Option<Pattern> {
    const NAMES: [(&str, Pattern); 18] = [
        ("9", Pattern::Nine),
        ("0", Pattern::Zero),
        (".", Pattern::Point),
        ("D", Pattern::Point),
        (",", Pattern::GroupSeparator),
        ("G", Pattern::GroupSeparator),
        ("L", Pattern::Currency),
        ("MI", Pattern::Minus),
        ("PL", Pattern::Plus),
        ("PR", Pattern::Brackets),
        ("SG", Pattern::PlusOrMinus),
        ("SP", Pattern::Ignored),
        ("S", Pattern::Sign),
        ("V", Pattern::Shift),
        ("EEEE", Pattern::Exponent),
        ("FM", Pattern::Fill),
        ("B", Pattern::Ignored),
        ("C", Pattern::Ignored),
    ];
    let named = NAMES.iter().find(|(name, _)| take_word(template, name).is_some());
    named
        .map(|(_, pattern)| *pattern)
        .or_else(|| take_word(template, "RN").map(Pattern::Roman))
        .or_else(|| take_word(template, "TH").map(Pattern::Ordinal))
}

/// A template, with the facts about it as a whole.
#[derive(Default)]
pub(super) struct Template {
    pub(super) items: Vec<Item<Pattern>>,
    /// The digits before the point, with those that follow `V`.
    pub(super) whole_digits: usize,
    pub(super) fraction_digits: usize,
    /// The power of ten by which `V` multiplies.
    pub(super) shift: usize,
    /// The digits before the first `0`, if that comes before the point.
    pub(super) first_zero: Option<usize>,
    /// The digits up to and including the last `0`.
    pub(super) last_zero: usize,
    /// The digits before `S`, if that comes before the point. Like `first_zero`, it does not count
    /// those that shift.
    pub(super) digits_before_sign: Option<usize>,
    /// Each pattern that it has, once.
    kinds: Vec<Pattern>,
}

impl Template {
    /// Fails with `42601` for patterns that contradict each other.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let items = literals::split(text, take_pattern)?;
        let mut template = Self::default();
        for item in &items {
            if let Item::Pattern(pattern) = *item {
                if let Some(reason) = template.objection_to(pattern) {
                    fail!(Syntax, "invalid template for a number: {reason}");
                }
                template.add(pattern);
            }
        }
        Ok(Self { items, ..template })
    }

    pub(super) fn has(&self, pattern: Pattern) -> bool {
        self.kinds.contains(&pattern)
    }

    pub(super) fn is_roman(&self) -> bool {
        self.kinds.iter().any(|pattern| matches!(pattern, Pattern::Roman(_)))
    }

    /// Returns true if it has `MI`, `PL` or `SG`.
    pub(super) fn has_placed_sign(&self) -> bool {
        self.has(Pattern::Minus) || self.has(Pattern::Plus) || self.has(Pattern::PlusOrMinus)
    }

    fn objection_to(&self, pattern: Pattern) -> Option<&'static str> {
        let has_any_sign =
            self.has(Pattern::Sign) || self.has(Pattern::Brackets) || self.has_placed_sign();
        Some(match pattern {
            _ if self.has(Pattern::Exponent) => "\"EEEE\" must be the last pattern",
            Pattern::Nine | Pattern::Zero if self.has(Pattern::Brackets) => {
                "digits must come before \"PR\""
            }
            Pattern::Point if self.has(Pattern::Point) => "it has two decimal points",
            Pattern::Point if self.has(Pattern::Shift) => "a decimal point can't follow \"V\"",
            Pattern::Shift if self.has(Pattern::Point) => "\"V\" can't follow a decimal point",
            Pattern::Sign if has_any_sign => "\"S\" can't follow another sign",
            Pattern::Minus | Pattern::Plus | Pattern::PlusOrMinus | Pattern::Brackets
                if self.has(Pattern::Sign) =>
            {
                "another sign can't follow \"S\""
            }
            Pattern::Brackets if self.has_placed_sign() => "\"PR\" can't follow another sign",
            Pattern::Exponent
                if has_any_sign
                    || self.has(Pattern::Fill)
                    || self.has(Pattern::Shift)
                    || self.is_roman() =>
            {
                "\"EEEE\" can only follow digits and a decimal point"
            }
            _ => return None,
        })
    }

    fn add(&mut self, pattern: Pattern) {
        let is_in_fraction = self.has(Pattern::Point);
        match pattern {
            Pattern::Nine | Pattern::Zero if is_in_fraction => self.fraction_digits += 1,
            Pattern::Nine => {
                self.shift += usize::from(self.has(Pattern::Shift));
                self.whole_digits += 1;
            }
            Pattern::Zero => {
                self.first_zero.get_or_insert(self.whole_digits - self.shift);
                self.whole_digits += 1;
            }
            Pattern::Sign if !is_in_fraction => {
                self.digits_before_sign = Some(self.whole_digits - self.shift);
            }
            _ => {}
        }
        if pattern == Pattern::Zero {
            self.last_zero = self.whole_digits + self.fraction_digits;
        }
        if !self.has(pattern) {
            self.kinds.push(pattern);
        }
    }
}
