//! `LIKE` and regular expressions.

use std::{iter, rc::Rc};

use super::{
    declaration::Function,
    regex::{Match, Regex},
};
use crate::{
    error::Result,
    functions,
    limits::{check_size, check_work},
    types::Value,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        850 textlike(text: Text, pattern: Text) -> Bool, operator(1209, "~~")
            => like(text, pattern, u8::eq)?;
        1631 bpcharlike(text: Bpchar, pattern: Text) -> Bool, operator(1211, "~~")
            => like(text, pattern, u8::eq)?;
        858 namelike(text: Name, pattern: Text) -> Bool, operator(1207, "~~")
            => like(text, pattern, u8::eq)?;
        851 textnlike(text: Text, pattern: Text) -> Bool, operator(1210, "!~~")
            => !like(text, pattern, u8::eq)?;
        1632 bpcharnlike(text: Bpchar, pattern: Text) -> Bool, operator(1212, "!~~")
            => !like(text, pattern, u8::eq)?;
        859 namenlike(text: Name, pattern: Text) -> Bool, operator(1208, "!~~")
            => !like(text, pattern, u8::eq)?;
        1633 texticlike(text: Text, pattern: Text) -> Bool, operator(1627, "~~*")
            => like(text, pattern, u8::eq_ignore_ascii_case)?;
        1660 bpchariclike(text: Bpchar, pattern: Text) -> Bool, operator(1629, "~~*")
            => like(text, pattern, u8::eq_ignore_ascii_case)?;
        1635 nameiclike(text: Name, pattern: Text) -> Bool, operator(1625, "~~*")
            => like(text, pattern, u8::eq_ignore_ascii_case)?;
        1634 texticnlike(text: Text, pattern: Text) -> Bool, operator(1628, "!~~*")
            => !like(text, pattern, u8::eq_ignore_ascii_case)?;
        1661 bpcharicnlike(text: Bpchar, pattern: Text) -> Bool, operator(1630, "!~~*")
            => !like(text, pattern, u8::eq_ignore_ascii_case)?;
        1636 nameicnlike(text: Name, pattern: Text) -> Bool, operator(1626, "!~~*")
            => !like(text, pattern, u8::eq_ignore_ascii_case)?;
        1637 like_escape(pattern: Text, escape: Text) -> Text => with_backslashes(pattern, escape)?;

        1254 textregexeq(text: Text, pattern: Text) -> Bool, operator(641, "~")
            => matches(text, pattern, "")?;
        1658 bpcharregexeq(text: Bpchar, pattern: Text) -> Bool, operator(1055, "~")
            => matches(text, pattern, "")?;
        79 nameregexeq(text: Name, pattern: Text) -> Bool, operator(639, "~")
            => matches(text, pattern, "")?;
        1256 textregexne(text: Text, pattern: Text) -> Bool, operator(642, "!~")
            => !matches(text, pattern, "")?;
        1659 bpcharregexne(text: Bpchar, pattern: Text) -> Bool, operator(1056, "!~")
            => !matches(text, pattern, "")?;
        1252 nameregexne(text: Name, pattern: Text) -> Bool, operator(640, "!~")
            => !matches(text, pattern, "")?;
        1238 texticregexeq(text: Text, pattern: Text) -> Bool, operator(1228, "~*")
            => matches(text, pattern, "i")?;
        1656 bpcharicregexeq(text: Bpchar, pattern: Text) -> Bool, operator(1234, "~*")
            => matches(text, pattern, "i")?;
        1240 nameicregexeq(text: Name, pattern: Text) -> Bool, operator(1226, "~*")
            => matches(text, pattern, "i")?;
        1239 texticregexne(text: Text, pattern: Text) -> Bool, operator(1229, "!~*")
            => !matches(text, pattern, "i")?;
        1657 bpcharicregexne(text: Bpchar, pattern: Text) -> Bool, operator(1235, "!~*")
            => !matches(text, pattern, "i")?;
        1241 nameicregexne(text: Name, pattern: Text) -> Bool, operator(1227, "!~*")
            => !matches(text, pattern, "i")?;
        6263 regexp_like(text: Text, pattern: Text) -> Bool => matches(text, pattern, "")?;
        6264 regexp_like(text: Text, pattern: Text, flags: Text) -> Bool
            => matches(text, pattern, flags)?;
        3396 regexp_match(text: Text, pattern: Text) -> [Text] => first_groups(text, pattern, "")?;
        3397 regexp_match(text: Text, pattern: Text, flags: Text) -> [Text]
            => first_groups(text, pattern, flags)?;
        2073 substring(text: Text, pattern: Text) -> Text
            => first_groups(text, pattern, "")?.array().first();
        2284 regexp_replace(text: Text, pattern: Text, replacement: Text) -> Text
            => replace(text, pattern, replacement, "")?;
        2285 regexp_replace(text: Text, pattern: Text, replacement: Text, flags: Text) -> Text
            => replace(text, pattern, replacement, flags)?;
        2767 regexp_split_to_array(text: Text, pattern: Text) -> [Text]
            => split(text, pattern, "")?;
        2768 regexp_split_to_array(text: Text, pattern: Text, flags: Text) -> [Text]
            => split(text, pattern, flags)?;
    }
    Immutable Unsupported {
        6253 regexp_replace(a: Text, b: Text, c: Text, d: Int4) -> Text => ();
        6252 regexp_replace(a: Text, b: Text, c: Text, d: Int4, e: Int4) -> Text => ();
        6251 regexp_replace(a: Text, b: Text, c: Text, d: Int4, e: Int4, f: Text) -> Text => ();
        2074 substring(a: Text, b: Text, c: Text) -> Text => ();
    }
};

/// Matches from left to right, and after a mismatch lets the last `%` take one more character.
fn like(text: &str, pattern: &str, are_equal: fn(&u8, &u8) -> bool) -> Result<bool> {
    check_work(text.len(), pattern.len())?;
    let (mut text, mut pattern) = (text.as_bytes(), pattern.as_bytes());
    let character_bytes = |first: u8| first.leading_ones().max(1) as usize;
    // The text and the pattern behind the last `%`.
    let mut retry = None;
    loop {
        (text, pattern) = match (text, pattern) {
            (_, [b'%', rest @ ..]) => *retry.insert((text, rest)),
            ([], _) => return Ok(pattern.is_empty()),
            (_, [b'\\']) => fail!(InvalidEscape, "LIKE pattern must not end with escape character"),
            ([first, ..], [b'_', rest @ ..]) => (&text[character_bytes(*first)..], rest),
            (
                [first, others @ ..],
                [b'\\', wanted, rest @ ..] | [wanted @ (..b'\\' | b']'..), rest @ ..],
            ) if are_equal(first, wanted) => (others, rest),
            _ => match retry {
                Some((text @ [first, ..], pattern)) => {
                    *retry.insert((&text[character_bytes(*first)..], pattern))
                }
                _ => return Ok(false),
            },
        };
    }
}

/// Returns the text with which all matches of a pattern of `LIKE` begin.
pub fn like_prefix(pattern: &str) -> String {
    let mut rest = pattern.chars();
    let literals = iter::from_fn(|| match rest.next()? {
        '%' | '_' => None,
        '\\' => rest.next(),
        literal => Some(literal),
    });
    literals.collect()
}

/// Makes the backslash the escape character of a pattern.
fn with_backslashes(pattern: &str, escape: &str) -> Result<String> {
    if escape.chars().count() > 1 {
        fail!(InvalidEscape, "invalid escape string");
    }
    let (mut out, mut is_escaped) = (String::new(), false);
    for character in pattern.chars() {
        let escapes = !is_escaped && escape.starts_with(character);
        if character == '\\' && !escapes && !is_escaped {
            out.push('\\');
        }
        out.push(if escapes { '\\' } else { character });
        is_escaped = escapes;
    }
    check_size(out.len())?;
    Ok(out)
}

fn compile(text: &str, pattern: &str, flags: &str) -> Result<Rc<Regex>> {
    check_work(text.len().max(1 << 16), pattern.len())?;
    Regex::cached(pattern, flags)
}

fn matches(text: &str, pattern: &str, flags: &str) -> Result<bool> {
    Ok(compile(text, pattern, flags)?.is_match(text))
}

/// Returns the groups of the first match, or the whole match if there are none.
fn first_groups(text: &str, pattern: &str, flags: &str) -> Result<Value> {
    let Some(found) = compile(text, pattern, flags)?.find(text, 0)? else {
        return Ok(Value::Null);
    };
    (found.groups().min(1)..=found.groups()).map(|number| found.group(number)).collect()
}

/// Returns the matches that do not overlap. After an empty one, the search skips a character.
fn all_matches<'a>(regex: &Regex, text: &'a str) -> impl Iterator<Item = Result<Match<'a>>> {
    let mut next_start = Some(0);
    iter::from_fn(move || {
        let found = regex.find(text, next_start.take()?).transpose()?;
        if let Ok(Match { span, .. }) = &found {
            next_start = match text[span.end..].chars().next() {
                _ if !span.is_empty() => Some(span.end),
                next => next.map(|character| span.end + character.len_utf8()),
            };
        }
        Some(found)
    })
}

fn replace(text: &str, pattern: &str, replacement: &str, flags: &str) -> Result<String> {
    let regex = compile(text, pattern, &flags.replace('g', ""))?;
    let most = if flags.contains('g') { usize::MAX } else { 1 };
    let (mut out, mut start) = (String::new(), 0);
    for found in all_matches(&regex, text).take(most) {
        let found = found?;
        out += &text[start..found.span.start];
        write_replacement(replacement, &found, &mut out)?;
        start = found.span.end;
    }
    Ok(out + &text[start..])
}

/// `\&` stands for the match, and `\1` to `\9` for its groups.
fn write_replacement(replacement: &str, found: &Match<'_>, out: &mut String) -> Result<()> {
    let mut characters = replacement.chars();
    while let Some(character) = characters.next() {
        let escaped = if character == '\\' { characters.next() } else { None };
        match escaped {
            None | Some('\\') => out.push(character),
            Some('&') => out.extend(found.group(0)?),
            Some(digit @ '1'..='9') => out.extend(found.group(digit as usize - '0' as usize)?),
            Some(other) => out.extend([character, other]),
        }
        check_size(out.len())?;
    }
    Ok(())
}

/// An empty match at the beginning of a part, or at the end of the text, separates nothing.
fn split(text: &str, pattern: &str, flags: &str) -> Result<Value> {
    let regex = compile(text, pattern, flags)?;
    let (mut parts, mut start) = (Vec::new(), 0);
    for found in all_matches(&regex, text) {
        let span = found?.span;
        if span.end > start && span.start < text.len() {
            parts.push(&text[start..span.start]);
            start = span.end;
        }
        check_size(parts.len() * size_of::<Value>())?;
    }
    Ok(parts.into_iter().chain([&text[start..]]).collect())
}
