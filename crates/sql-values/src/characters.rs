//! The case and the classes of characters.
//!
//! The rules for Unicode are those of the locale `C.UTF-8`: each character has one other case, and
//! that does not depend on its neighbours or on a language. So `upper('ß')` is `ß`, and not `SS`.
//! Neither set of rules changes the order of strings, which is that of their bytes.

use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

/// The characters that have a case, and that can be letters, spaces or punctuation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CharacterRules {
    /// Only those of ASCII, as in the locale `C`.
    #[default]
    Ascii,
    /// All, as in the locale `C.UTF-8`.
    Unicode,
}

impl CharacterRules {
    /// Returns the name of the locale that has these rules.
    pub fn locale(self) -> &'static str {
        match self {
            Self::Ascii => "C",
            Self::Unicode => "C.UTF-8",
        }
    }

    /// Returns a text in lower case.
    pub fn lower(self, text: &str) -> String {
        if self == Self::Ascii || text.is_ascii() {
            return text.to_ascii_lowercase();
        }
        text.chars().map(lowercase).collect()
    }

    /// Returns a text in upper case.
    pub(crate) fn upper(self, text: &str) -> String {
        if self == Self::Ascii || text.is_ascii() {
            return text.to_ascii_uppercase();
        }
        text.chars().map(uppercase).collect()
    }

    /// Returns a text in which only the first letter of each word is in upper case.
    pub(crate) fn capitalized(self, text: &str) -> String {
        let mut is_within_word = false;
        let convert = |character: char| {
            let is_known = self == Self::Unicode || character.is_ascii();
            let converted = match is_within_word {
                _ if !is_known => character,
                true => lowercase(character),
                false => uppercase(character),
            };
            is_within_word = is_known && is_alphanumeric(character);
            converted
        };
        text.chars().map(convert).collect()
    }
}

/// Returns the version of the tables of Unicode, such as `17.0`. The compiler brings those for the
/// case, and a later version may give a case to a character that had none.
pub fn unicode_version() -> String {
    let (major, minor, _) = char::UNICODE_VERSION;
    format!("{major}.{minor}")
}

/// Only `İ` becomes several characters in lower case. The first of them is its simple mapping.
pub(crate) fn lowercase(character: char) -> char {
    character.to_lowercase().next().unwrap_or(character)
}

pub(crate) fn uppercase(character: char) -> char {
    let mut full = character.to_uppercase();
    if let (Some(only), None) = (full.next(), full.next()) {
        return only;
    }
    // Of those that become several characters, only Greek vowels with an iota have a simple
    // mapping.
    let distance = match u32::from(character) {
        0x1f80..=0x1f87 | 0x1f90..=0x1f97 | 0x1fa0..=0x1fa7 => 8,
        0x1fb3 | 0x1fc3 | 0x1ff3 => 9,
        _ => 0,
    };
    char::from_u32(u32::from(character) + distance).expect("it is a Greek letter")
}

/// The digits beyond ASCII count as letters, because the class of digits has only 0 to 9.
pub(crate) fn is_alphanumeric(character: char) -> bool {
    character.is_alphabetic()
        || character.is_numeric() && character.general_category() == GeneralCategory::DecimalNumber
}

/// The spaces at which a line must not break do not count.
pub(crate) fn is_space(character: char) -> bool {
    character.is_whitespace() && !matches!(character, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

pub(crate) fn is_printable(character: char) -> bool {
    use GeneralCategory::{Control, LineSeparator, ParagraphSeparator, Unassigned};
    !matches!(
        character.general_category(),
        Control | LineSeparator | ParagraphSeparator | Unassigned
    )
}

#[cfg(test)]
mod tests {
    use super::{CharacterRules::*, *};

    #[test]
    fn each_character_has_one_other_case() {
        assert_eq!(Unicode.upper("straße ǆ ᾳ ŉ"), "STRAßE Ǆ ᾼ ŉ");
        assert_eq!(Unicode.lower("İ ΟΔΟΣ"), "i οδοσ");
        assert_eq!(Unicode.capitalized("élan vitÄl"), "Élan Vitäl");
    }

    #[test]
    fn rules_of_ascii_leave_other_characters_alone() {
        assert_eq!(Ascii.upper("éa"), "éA");
        assert_eq!(Ascii.capitalized("éa ÄB"), "éA ÄB");
        assert!(is_alphanumeric('٣') && !is_alphanumeric('½'));
    }
}
