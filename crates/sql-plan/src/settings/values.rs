//! The values that a setting takes, and the one spelling of each.

use palisade_sql_values::{
    error::{Error, Result},
    types::parse_bool,
};

/// The type of a setting.
#[derive(Clone, Copy, Debug)]
pub(super) enum Values {
    Boolean,
    /// The least and the greatest value, in the unit.
    Integer(i64, i64, Unit),
    Real(f64, f64, Unit),
    /// If `on` is among them, so are the other spellings of a boolean.
    OneOf(&'static [&'static str]),
    Text,
}

/// The unit of a number that is written without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    None,
    Bytes,
    Kilobytes,
    Blocks,
    Milliseconds,
    Seconds,
}

/// The suffixes of numbers from the largest one, in bytes and in microseconds.
const SIZES: &[(&str, i64)] =
    &[("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10), ("B", 1)];
const TIMES: &[(&str, i64)] = &[
    ("d", 86_400_000_000),
    ("h", 3_600_000_000),
    ("min", 60_000_000),
    ("s", 1_000_000),
    ("ms", 1000),
    ("us", 1),
];

impl Unit {
    pub(super) fn name(self) -> Option<&'static str> {
        Some(match self {
            Self::None => return None,
            Self::Bytes => "B",
            Self::Kilobytes => "kB",
            Self::Blocks => "8kB",
            Self::Milliseconds => "ms",
            Self::Seconds => "s",
        })
    }

    /// Returns the suffixes of its kind, and its own size in their measure.
    fn scale(self) -> (&'static [(&'static str, i64)], f64) {
        match self {
            Self::None => (&[], 1.0),
            Self::Bytes => (SIZES, 1.0),
            Self::Kilobytes => (SIZES, 1024.0),
            Self::Blocks => (SIZES, 8192.0),
            Self::Milliseconds => (TIMES, 1e3),
            Self::Seconds => (TIMES, 1e6),
        }
    }

    /// Parses a number with an optional suffix, and converts it to this unit.
    pub(super) fn parse(self, text: &str) -> Option<f64> {
        let text = text.trim_ascii();
        let digits = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
        let number: f64 = digits.trim_ascii_end().parse().ok()?;
        let (suffixes, own_size) = self.scale();
        match &text[digits.len()..] {
            "" => Some(number),
            suffix => {
                let (_, size) = suffixes.iter().find(|(name, _)| *name == suffix)?;
                Some(number * *size as f64 / own_size)
            }
        }
    }

    /// Shows a positive number with the largest suffix that keeps it whole.
    fn show(self, number: f64) -> String {
        let (suffixes, own_size) = self.scale();
        let scaled = suffixes.iter().map(|(name, size)| (number * own_size / *size as f64, *name));
        let mut whole = scaled.filter(|(count, _)| *count > 0.0 && count.fract() == 0.0);
        let (count, suffix) = whole.next().unwrap_or((number, ""));
        format!("{count}{suffix}")
    }
}

impl Values {
    /// Returns a value of the setting `name` as `SHOW` gives it.
    pub(super) fn spell(self, name: &str, value: &str) -> Result<String> {
        let on_or_off = || parse_bool(value).map(|is_on| if is_on { "on" } else { "off" });
        let spelled = match self {
            Self::Text => Some(value),
            Self::Boolean => on_or_off(),
            Self::OneOf(choices) => {
                let find = |value: &str| {
                    choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(value))
                };
                find(value).or_else(|| find(on_or_off()?))
            }
            Self::Integer(.., unit) | Self::Real(.., unit) => {
                return self
                    .spell_number(name, unit.parse(value).ok_or_else(|| invalid(name, value))?);
            }
        };
        spelled.map(str::to_owned).ok_or_else(|| invalid(name, value))
    }

    fn spell_number(self, name: &str, number: f64) -> Result<String> {
        let is_integer = matches!(self, Self::Integer(..));
        // The sum turns -0 into 0.
        let number = if is_integer { number.round_ties_even() } else { number } + 0.0;
        let [min, max] = self.bounds().expect("a number has bounds");
        if !(min..=max).contains(&number) {
            fail!(
                InvalidParameter,
                "{number} is outside the valid range for parameter \"{name}\" ({} .. {})",
                show_bound(min),
                show_bound(max)
            );
        }
        Ok(self.unit().show(number))
    }

    pub(super) fn bounds(self) -> Option<[f64; 2]> {
        match self {
            Self::Integer(min, max, _) => Some([min as f64, max as f64]),
            Self::Real(min, max, _) => Some([min, max]),
            _ => None,
        }
    }

    pub(super) fn unit(self) -> Unit {
        match self {
            Self::Integer(.., unit) | Self::Real(.., unit) => unit,
            _ => Unit::None,
        }
    }

    /// Returns the word of `pg_settings.vartype`.
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::Boolean => "bool",
            Self::Integer(..) => "integer",
            Self::Real(..) => "real",
            Self::OneOf(_) => "enum",
            Self::Text => "string",
        }
    }

    /// Returns a spelled value without its suffix, in the unit of the setting.
    pub(super) fn in_own_unit(self, spelled: &str) -> String {
        let number = self.bounds().and_then(|_| self.unit().parse(spelled));
        number.map_or_else(|| spelled.to_owned(), |number| number.to_string())
    }
}

pub(super) fn show_bound(bound: f64) -> String {
    if bound == f64::MAX { "1.79769e+308".to_owned() } else { bound.to_string() }
}

pub(super) fn invalid(name: &str, value: &str) -> Error {
    error!(InvalidParameter, "invalid value for parameter \"{name}\": \"{value}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_is_shown_in_its_largest_whole_unit() {
        let size = Values::Integer(-1, i32::MAX.into(), Unit::Blocks);
        for (value, shown) in [("128", "1MB"), (" 1.5 GB", "1536MB"), ("-1", "-1"), ("-0.2", "0")] {
            assert_eq!(size.spell("size", value).unwrap(), shown);
        }
        assert_eq!(size.in_own_unit("1MB"), "128");
    }

    #[test]
    fn number_needs_a_unit_of_its_kind_and_a_value_in_its_range() {
        let time = Values::Integer(0, 1000, Unit::Milliseconds);
        for value in ["1kB", "1 S", "2s", "-1", "nan", "inf", "1e999", "", "s"] {
            assert!(time.spell("time", value).is_err(), "{value}");
        }
    }
}
