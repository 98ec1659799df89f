//! The settings `bytea_output` and `extra_float_digits`. Each is displayed as `SHOW` gives it.

use std::fmt;

/// The setting `bytea_output`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteaOutput {
    /// `\x4100`
    Hex,
    /// `A\000`
    Escape,
}

impl ByteaOutput {
    /// Returns the format with a name, in any case.
    pub fn parse(value: &str) -> Option<Self> {
        let formats = [Self::Hex, Self::Escape];
        formats.into_iter().find(|format| format.to_string().eq_ignore_ascii_case(value))
    }
}

impl fmt::Display for ByteaOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hex => "hex",
            Self::Escape => "escape",
        })
    }
}

/// The setting `extra_float_digits`. Above 0, a float has the shortest text that is read as the
/// same number. Otherwise, this is added to the 6 digits of a `real` or the 15 of a `float8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExtraFloatDigits(i8);

impl ExtraFloatDigits {
    /// The shortest exact text.
    pub const DEFAULT: Self = Self(1);

    /// Parses a number from -15 to 3. A fraction is rounded.
    pub fn parse(value: &str) -> Option<Self> {
        let number = value.trim_ascii().parse::<f64>().ok()?.round_ties_even();
        (-15.0..=3.0).contains(&number).then_some(Self(number as i8))
    }

    /// Returns the digits to which a float is rounded, or `None` if it is not.
    pub(super) fn significant(self, digits_of_type: u32) -> Option<u32> {
        (self.0 <= 0).then(|| digits_of_type.saturating_add_signed(self.0.into()).max(1))
    }
}

impl fmt::Display for ExtraFloatDigits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
