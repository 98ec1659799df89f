//! The parts of a pattern that match one character or none: escapes and bracket expressions.
//!
//! Each function takes its part from the front of `rest`. Translations have the library's syntax.

use super::options::Options;
use crate::{
    characters::{is_alphanumeric, is_printable, is_space, lowercase, uppercase},
    error::{Error, Result, unsupported},
};

/// Each condition on the border of a word begins with this. It knows only the letters of ASCII.
pub(super) const ONLY_ASCII: &str = "(?-u:";

pub(super) const WORD_START: &str = r"(?-u:\<)";
pub(super) const WORD_END: &str = r"(?-u:\>)";

/// The meaning of an escape, or of an item of a bracket expression.
pub(super) enum Item {
    Character(char),
    /// The translation of a set of characters. It is valid within brackets too.
    Class(String),
    /// The translation of a condition on a place.
    Constraint(&'static str),
    BackReference(usize),
}

pub(super) fn invalid(reason: &str) -> Error {
    error!(InvalidRegex, "invalid regular expression: {reason}")
}

fn invalid_escape() -> Error {
    invalid("invalid escape \\ sequence")
}

fn unbalanced() -> Error {
    invalid("brackets [] not balanced")
}

pub(super) fn take(rest: &mut &str) -> Option<char> {
    let first = rest.chars().next()?;
    *rest = &rest[first.len_utf8()..];
    Some(first)
}

/// Skips a prefix, and returns true if it was there.
pub(super) fn eat(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

/// Takes at most so many digits.
pub(super) fn take_digits<'a>(rest: &mut &'a str, radix: u32, most: usize) -> &'a str {
    let count = rest.chars().take(most).take_while(|digit| digit.is_digit(radix)).count();
    let (digits, after) = rest.split_at(count);
    *rest = after;
    digits
}

/// Translates one character.
pub(super) fn literal(character: char, options: Options) -> String {
    match character {
        'a'..='z' | 'A'..='Z' if options.ignores_case => {
            format!("[{character}{}]", other_case(character))
        }
        _ if character.is_ascii_alphanumeric() => character.into(),
        _ if options.ignores_case && options.alphabet.size() > 0 => {
            let cases = [character, lowercase(character), uppercase(character)];
            format!("[{}]", String::from_iter(cases.into_iter().flat_map(char::escape_unicode)))
        }
        _ => character.escape_unicode().to_string(),
    }
}

fn other_case(letter: char) -> char {
    char::from(letter as u8 ^ 0x20)
}

/// Reads an escape from behind its backslash on. `groups` is the number of groups before it.
pub(super) fn escape(rest: &mut &str, groups: usize, options: Options) -> Result<Item> {
    if rest.starts_with(|first: char| first.is_ascii_digit()) {
        return numeric_escape(rest, groups);
    }
    let class = |translation: &str| Item::Class(translation.to_owned());
    Ok(match take(rest).ok_or_else(invalid_escape)? {
        'd' => class("[0-9]"),
        'D' => class("[^0-9]"),
        's' => class(&format!("[{}]", named_class("space", options))),
        'S' => class(&format!("[^{}]", named_class("space", options))),
        'w' => class(&format!("[{}]", named_class("word", options))),
        'W' => class(&format!("[^{}]", named_class("word", options))),
        'A' => Item::Constraint(r"\A"),
        'Z' => Item::Constraint(r"\z"),
        'm' => Item::Constraint(WORD_START),
        'M' => Item::Constraint(WORD_END),
        'y' => Item::Constraint(r"(?-u:\b)"),
        'Y' => Item::Constraint(r"(?-u:\B)"),
        letter => Item::Character(escaped_character(letter, rest)?),
    })
}

fn escaped_character(letter: char, rest: &mut &str) -> Result<char> {
    Ok(match letter {
        'a' => '\x07',
        'b' => '\x08',
        'B' => '\\',
        'c' => char::from(take(rest).ok_or_else(invalid_escape)? as u8 & 0x1f),
        'e' => '\x1b',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        'u' => hexadecimal(rest, Some(4))?,
        'U' => hexadecimal(rest, Some(8))?,
        'x' => hexadecimal(rest, None)?,
        _ if letter.is_ascii_alphanumeric() => return Err(invalid_escape()),
        _ => letter,
    })
}

/// Reads the code of a character. Without a length, it has all digits that follow.
fn hexadecimal(rest: &mut &str, length: Option<usize>) -> Result<char> {
    let digits = take_digits(rest, 16, length.unwrap_or(usize::MAX));
    match i32::from_str_radix(digits, 16) {
        Ok(code) if length.is_none_or(|length| length == digits.len()) => {
            char::from_u32(code as u32)
                .map_or_else(|| unsupported("an escape for a code that is no character"), Ok)
        }
        _ => Err(invalid_escape()),
    }
}

/// One digit other than 0 refers to a group, and so does the number of an earlier group. Other
/// digits are the octal code of a character below 256.
fn numeric_escape(rest: &mut &str, groups: usize) -> Result<Item> {
    let digits = take_digits(&mut { *rest }, 10, usize::MAX);
    if let Ok(number) = digits.parse()
        && !digits.starts_with('0')
        && (digits.len() == 1 || number <= groups)
    {
        return Ok(Item::BackReference(number));
    }
    let most = if digits.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
    let code = u8::from_str_radix(take_digits(rest, 8, most), 8).map_err(|_| invalid_escape())?;
    Ok(Item::Character(code.into()))
}

/// Translates a bracket expression from behind its `[` on.
pub(super) fn bracket(rest: &mut &str, options: Options) -> Result<String> {
    let is_negated = eat(rest, "^");
    let mut items = String::new();
    // The first item may be a `]`.
    while items.is_empty() || !eat(rest, "]") {
        let first = bracket_item(rest, options)?;
        let is_range = !rest.starts_with("-]") && eat(rest, "-");
        let last = is_range.then(|| bracket_item(rest, options)).transpose()?;
        items += &match (first, last) {
            (Item::Character(only), None) => range(only, only, options),
            (Item::Character(low), Some(Item::Character(high))) if low <= high => {
                range(low, high, options)
            }
            (Item::Class(class), None) => class,
            (Item::Constraint(_) | Item::BackReference(_), _) => return Err(invalid_escape()),
            _ => return Err(invalid("invalid character range")),
        };
    }
    Ok(match is_negated {
        true if options.stops_at_newline => format!("[^{items}\\n]"),
        true => format!("[^{items}]"),
        false => format!("[{items}]"),
    })
}

fn bracket_item(rest: &mut &str, options: Options) -> Result<Item> {
    if let Some((name, after)) = rest.strip_prefix("[:").and_then(|name| name.split_once(":]")) {
        *rest = after;
        return Ok(Item::Class(named_class(name, options)));
    }
    for (opening, closing) in [("[.", ".]"), ("[=", "=]")] {
        if eat(rest, opening) {
            let (mut name, after) = rest.split_once(closing).ok_or_else(unbalanced)?;
            *rest = after;
            return match take(&mut name) {
                Some(only) if name.is_empty() => Ok(Item::Character(only)),
                _ => unsupported("the name of a character in a bracket expression"),
            };
        }
    }
    match take(rest).ok_or_else(unbalanced)? {
        '\\' => escape(rest, 0, options),
        character => Ok(Item::Character(character)),
    }
}

fn named_class(name: &str, options: Options) -> String {
    let with_others =
        |is_member: fn(char) -> bool| format!("[:{name}:]{}", options.alphabet.ranges(is_member));
    match name {
        "lower" | "upper" if options.ignores_case => named_class("alpha", options),
        "alnum" | "alpha" | "word" => with_others(is_alphanumeric),
        "lower" => with_others(|other| other.is_lowercase() || uppercase(other) != other),
        "upper" => with_others(|other| other.is_uppercase() || lowercase(other) != other),
        "space" => with_others(is_space),
        "print" => with_others(is_printable),
        "graph" => with_others(|other| is_printable(other) && !is_space(other)),
        "punct" => {
            with_others(|other| is_printable(other) && !is_space(other) && !is_alphanumeric(other))
        }
        "cntrl" => r"[:cntrl:]\x80-\x9f".to_owned(),
        "ascii" | "blank" | "digit" | "xdigit" => format!("[:{name}:]"),
        // PostgreSQL refuses other names. In release 4 they stand for their characters.
        _ => format!(":{name}").escape_unicode().to_string(),
    }
}

fn range(low: char, high: char, options: Options) -> String {
    let mut items = format!("{}-{}", low.escape_unicode(), high.escape_unicode());
    if options.ignores_case {
        items.extend((low..=high.min('z')).filter(char::is_ascii_alphabetic).map(other_case));
        if !high.is_ascii() {
            let is_within = |case: char| !case.is_ascii() && (low..=high).contains(&case);
            let has_case_within =
                |other| is_within(lowercase(other)) || is_within(uppercase(other));
            items += &options.alphabet.ranges(has_case_within);
        }
    }
    items
}
