//! Translates the patterns of `SIMILAR TO` to regular expressions.
//!
//! Two escaped quotes mark the part that `substring` returns. The part before them is lazy, and the
//! marked part is greedy: `a%\"b_\"c` becomes `^(?:a.*){1,1}?(b.){1,1}(?:c)$`.

use super::declaration::Function;
use crate::{error::Result, functions, limits::check_size};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1987 similar_to_escape(pattern: Text) -> Text => translate(pattern, "\\")?;
        1986 similar_to_escape(pattern: Text, escape: Text) -> Text => translate(pattern, escape)?;
    }
    Immutable CalledOnNull {
        1623 similar_escape(pattern: Text, escape: Text) -> Text
            => pattern.map(|pattern| translate(pattern, escape.unwrap_or("\\"))).transpose()?;
    }
};

/// The translations of the first and the second escaped quote.
const MARKERS: [&str; 2] = ["){1,1}?(", "){1,1}(?:"];

/// Follows the brackets of a pattern. Within them, `%` and `_` are ordinary characters.
#[derive(Default)]
struct Brackets {
    /// It is 2 within a class such as `[[:alpha:]]`.
    depth: usize,
    place: Place,
}

/// A `]` is an ordinary character until the brackets have an item.
#[derive(Default, PartialEq)]
enum Place {
    #[default]
    Start,
    BehindNegation,
    BehindItem,
}

impl Brackets {
    fn advance(&mut self, character: char) {
        match character {
            '[' => self.depth += 1,
            ']' if self.place == Place::BehindItem => self.depth -= 1,
            _ => {}
        }
        let negates = character == '^' && self.place == Place::Start;
        self.place = if negates { Place::BehindNegation } else { Place::BehindItem };
    }
}

/// An empty `escape` stands for no escape character.
pub(super) fn translate(pattern: &str, escape: &str) -> Result<String> {
    if escape.chars().count() > 1 {
        fail!(InvalidEscape, "invalid escape string");
    }
    let (mut out, mut markers) = ("^(?:".to_owned(), MARKERS.into_iter());
    let (mut characters, mut brackets) = (pattern.chars(), Brackets::default());
    while let Some(character) = characters.next() {
        match character {
            _ if escape.starts_with(character) => match characters.next() {
                Some('"') if brackets.depth == 0 => match markers.next() {
                    Some(marker) => out += marker,
                    None => fail!(
                        InvalidUseOfEscape,
                        "SQL regular expression may not contain more than two \
                         escape-double-quote separators"
                    ),
                },
                Some(escaped) => {
                    out.extend(['\\', escaped]);
                    brackets.place = Place::BehindItem;
                }
                None => {}
            },
            _ if brackets.depth > 0 => {
                out.extend((character == '\\').then_some('\\').into_iter().chain([character]));
                brackets.advance(character);
            }
            '[' => {
                out.push('[');
                brackets = Brackets { depth: 1, place: Place::Start };
            }
            '%' => out += ".*",
            '_' => out.push('.'),
            '(' => out += "(?:",
            '\\' | '.' | '^' | '$' => out.extend(['\\', character]),
            _ => out.push(character),
        }
        check_size(out.len())?;
    }
    Ok(out + ")$")
}
