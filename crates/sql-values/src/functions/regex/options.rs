//! The letters that change the meaning of a pattern, as flags of a function or within `(?…)`.

use super::alphabet::Alphabet;
use crate::{
    characters::CharacterRules,
    error::{Result, unsupported},
};

/// The default is the meaning without any letter.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::functions) struct Options {
    pub(super) ignores_case: bool,
    /// True if `.` and `[^…]` do not match a newline.
    pub(super) stops_at_newline: bool,
    /// True if `^` and `$` also match at a newline.
    pub(super) anchors_at_newline: bool,
    /// True if white space and comments from `#` on are skipped.
    pub(super) is_expanded: bool,
    /// True if no character is special.
    pub(super) is_literal: bool,
    /// The characters beyond ASCII that have a case and classes.
    pub(super) alphabet: Alphabet,
}

impl Options {
    /// Returns the options for the flags of a function, other than `g`.
    pub(in crate::functions) fn of_flags(flags: &str) -> Result<Self> {
        let mut options = Self::default();
        for flag in flags.chars().filter(|flag| *flag != 'g') {
            if !options.apply(flag)? {
                fail!(InvalidParameter, "invalid regular expression option: \"{flag}\"");
            }
        }
        Ok(options)
    }

    /// Returns them for a search in a text.
    pub(in crate::functions) fn for_text(self, text: &str, rules: CharacterRules) -> Self {
        match rules {
            CharacterRules::Ascii => self,
            CharacterRules::Unicode => Self { alphabet: Alphabet::of(text), ..self },
        }
    }

    /// Returns false if the letter is no option. A later letter overrides an earlier one.
    pub(super) fn apply(&mut self, letter: char) -> Result<bool> {
        match letter {
            'i' | 'c' => self.ignores_case = letter == 'i',
            'x' | 't' => self.is_expanded = letter == 'x',
            'q' => self.is_literal = true,
            'n' | 'm' | 'p' | 'w' | 's' => {
                self.stops_at_newline = matches!(letter, 'n' | 'm' | 'p');
                self.anchors_at_newline = matches!(letter, 'n' | 'm' | 'w');
            }
            'b' | 'e' => {
                return unsupported(format_args!("the option {letter} of a regular expression"));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
