//! `LIKE` and regular expressions.

use std::{cell::RefCell, rc::Rc};

use regex::{Captures, Regex, RegexBuilder};

use super::table::{Call, Table};
use crate::{
    error::{Result, unsupported},
    limits::{check_size, check_work},
    types::Value,
};

pub(super) fn add(t: &mut Table) {
    let test = "text text > bool, bpchar text > bool, name text > bool";
    t.add("~~", test, |c| Ok(like(c, u8::eq)?.into()));
    t.add("!~~", test, |c| Ok((!like(c, u8::eq)?).into()));
    t.add("~~*", test, |c| Ok(like(c, u8::eq_ignore_ascii_case)?.into()));
    t.add("!~~*", test, |c| Ok((!like(c, u8::eq_ignore_ascii_case)?).into()));
    t.add("like_escape", "text text > text", like_escape);
    t.add("~", test, |c| Ok(regex(c, "")?.is_match(c[0].text()).into()));
    t.add("!~", test, |c| Ok((!regex(c, "")?.is_match(c[0].text())).into()));
    t.add("~*", test, |c| Ok(regex(c, "i")?.is_match(c[0].text()).into()));
    t.add("!~*", test, |c| Ok((!regex(c, "i")?.is_match(c[0].text())).into()));
    t.add("regexp_like", "text text text? > bool", |c| {
        Ok(regex(c, c.text_or(2, ""))?.is_match(c[0].text()).into())
    });
    t.add("regexp_match", "text text text? > _text", |c| {
        Ok(extractor(c, c.text_or(2, ""))?
            .captures(c[0].text())
            .map(|it| Value::from_iter(groups(&it)))
            .into())
    });
    t.add("substring", "text text > text", |c| {
        Ok(extractor(c, "")?.captures(c[0].text()).and_then(|it| groups(&it).next()?).into())
    });
    t.add("regexp_replace", "text text text text? > text", replace);
    t.add("regexp_split_to_array", "text text text? > _text", |c| {
        let (text, mut parts, mut start) = (c[0].text(), Vec::new(), 0);
        for found in extractor(c, c.text_or(2, ""))?.find_iter(text) {
            if found.end() > start && found.start() < text.len() {
                parts.push(&text[start..found.start()]);
                start = found.end();
            }
            check_size(parts.len() * size_of::<Value>())?;
        }
        Ok(parts.into_iter().chain([&text[start..]]).collect())
    });
}

/// Matches from left to right, and after a mismatch lets the last `%` take one more character.
fn like(c: &Call<'_>, are_equal: fn(&u8, &u8) -> bool) -> Result<bool> {
    let (mut text, mut pattern) = (c[0].text().as_bytes(), c[1].text().as_bytes());
    check_work(text.len(), pattern.len())?;
    let character_bytes = |first: u8| first.leading_ones().max(1) as usize;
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

/// Makes the backslash the escape character of a pattern.
fn like_escape(c: &Call<'_>) -> Result<Value> {
    if c[1].text().chars().count() > 1 {
        fail!(InvalidEscape, "invalid escape string");
    }
    let (escape, mut pattern, mut is_escaped) = (c[1].text().chars().next(), String::new(), false);
    for character in c[0].text().chars() {
        let escapes = !is_escaped && Some(character) == escape;
        if character == '\\' && !escapes && !is_escaped {
            pattern.push('\\');
        }
        pattern.push(if escapes { '\\' } else { character });
        is_escaped = escapes;
    }
    check_size(pattern.len()).map(|()| pattern.into())
}

/// Compiles the second argument, unless this thread has done so recently.
fn regex(c: &Call<'_>, flags: &str) -> Result<Rc<Regex>> {
    thread_local!(static RECENT: RefCell<Vec<(String, bool, Rc<Regex>)>> = RefCell::default());
    if let Some(flag) = flags.chars().find(|it| *it != 'i') {
        return unsupported(format_args!("the flag {flag} of a regular expression"));
    }
    let (pattern, ignores_case) = (c[1].text(), !flags.is_empty());
    check_work(c[0].text().len().max(1 << 16), pattern.len())?;
    RECENT.with_borrow_mut(|recent| {
        if let Some((.., regex)) = recent.iter().find(|it| it.0 == pattern && it.1 == ignores_case)
        {
            return Ok(regex.clone());
        }
        let built = RegexBuilder::new(&translate(pattern)?)
            .dot_matches_new_line(true)
            .case_insensitive(ignores_case)
            .size_limit(1 << 20)
            .build();
        let regex = Rc::new(built.map_err(|_| {
            error!(InvalidRegex, "the regular expression is invalid, or too large")
        })?);
        recent.insert(0, (pattern.to_owned(), ignores_case, regex.clone()));
        recent.truncate(16);
        Ok(regex)
    })
}

/// Like [`regex`], for a caller that uses the extent of the match. PostgreSQL takes the longest
/// alternative, and the library the first one. They agree if no alternative begins another.
fn extractor(c: &Call<'_>, flags: &str) -> Result<Rc<Regex>> {
    let pattern = c[1].text();
    let parts = Vec::from_iter(
        pattern.split(['(', '|', ')']).map(|it| it.trim_start_matches("?:").to_lowercase()),
    );
    let is_plain = |it: &str| !it.is_empty() && !it.contains(|c| "\\.[*+?{".contains(c));
    let may_begin = |at: usize| {
        parts[..at]
            .iter()
            .any(|it| is_plain(it) && parts[at].starts_with(&**it) && parts[at] != *it)
    };
    let bars = pattern.matches(['(', '|', ')']).enumerate().filter(|it| it.1 == "|");
    if bars.take(256).any(|(at, _)| parts[at].is_empty() || may_begin(at + 1)) {
        return unsupported("an alternative that begins a later one, in the extent of a match,");
    }
    // In PostgreSQL, the first quantifier decides whether the whole match is greedy.
    let lazy: usize = ["*?", "+?", "??", "}?"].iter().map(|it| pattern.matches(it).count()).sum();
    if lazy > 0 && pattern.replace("(?", "").matches(['*', '+', '?', '}']).count() > 2 * lazy {
        return unsupported("a mix of greedy and lazy quantifiers, in the extent of a match,");
    }
    regex(c, flags)
}

/// Writes a pattern of PostgreSQL in the syntax of the library.
fn translate(pattern: &str) -> Result<String> {
    let (mut out, mut rest, mut is_in_class) = (String::new(), pattern, false);
    while let Some(first) = rest.chars().next() {
        let begins =
            |starts: &[&str]| starts.iter().find(|it| rest.starts_with(**it)).map(|it| it.len());
        let (bytes, text) = match first {
            '\\' if let Some(next) = rest[1..].chars().next() => {
                (1 + next.len_utf8(), Some(escape(next)?))
            }
            _ if is_in_class && let Some(bytes) = begins(&["[.", "[=", "[:<:]", "[:>:]", "--"]) => {
                return unsupported(format_args!("{} in a bracket expression", &rest[..bytes]));
            }
            '[' if is_in_class && rest.starts_with("[:") => {
                (rest.find(":]").map_or(2, |at| at + 2), None)
            }
            '[' if !is_in_class => {
                is_in_class = true;
                (begins(&["[^]", "[]"]).unwrap_or(1), None)
            }
            ']' => {
                is_in_class = false;
                (1, None)
            }
            '[' | '&' | '~' if is_in_class => (1, Some(format!("\\{first}"))),
            '{' if !is_in_class && !rest[1..].starts_with(|it: char| it.is_ascii_digit()) => {
                (1, Some("\\{".to_owned()))
            }
            '(' if !is_in_class && rest.starts_with("(?") && begins(&["(?:", "(?i)"]).is_none() => {
                return unsupported("a lookaround or an embedded option");
            }
            _ => (first.len_utf8(), None),
        };
        out += text.as_deref().unwrap_or(&rest[..bytes]);
        rest = &rest[bytes..];
    }
    Ok(out)
}

fn escape(letter: char) -> Result<String> {
    Ok(match letter {
        'd' => "[0-9]",
        'D' => "[^0-9]",
        's' => "[[:space:]]",
        'S' => "[^[:space:]]",
        'w' => "[[:word:]]",
        'W' => "[^[:word:]]",
        'y' => r"(?-u:\b)",
        'Y' => r"(?-u:\B)",
        'm' => r"(?-u:\<)",
        'M' => r"(?-u:\>)",
        'Z' => r"\z",
        'A' | 'n' | 'r' | 't' | 'f' | 'v' => return Ok(format!("\\{letter}")),
        _ if letter.is_ascii_alphanumeric() => {
            return unsupported(format_args!("\\{letter} in a regular expression"));
        }
        _ => return Ok(regex::escape(&letter.to_string())),
    }
    .to_owned())
}

/// Returns the groups, or the whole match if there are none.
fn groups<'a>(found: &Captures<'a>) -> impl Iterator<Item = Option<&'a str>> {
    found.iter().skip((found.len() > 1).into()).map(|it| Some(it?.as_str()))
}

fn replace(c: &Call<'_>) -> Result<Value> {
    let (text, flags, mut out, mut start) = (c[0].text(), c.text_or(3, ""), String::new(), 0);
    let regex = extractor(c, &flags.replace('g', ""))?;
    let mut at = Some(0);
    while let Some(found) = at.and_then(|at| regex.captures_at(text, at)) {
        let (whole, mut replacement) = (found.get_match(), c[2].text().chars());
        out += &text[start..whole.start()];
        while let Some(character) = replacement.next() {
            let group = |number: u32| found.get(number as usize).map_or("", |it| it.as_str());
            match (character == '\\').then(|| replacement.next()).flatten() {
                None | Some('\\') => out.push(character),
                Some('&') => out += whole.as_str(),
                Some(digit @ '1'..='9') => out += group(u32::from(digit) - u32::from('0')),
                Some(other) => out.extend([character, other]),
            }
            check_size(out.len())?;
        }
        start = whole.end();
        at = if whole.is_empty() {
            text[start..].chars().next().map(|it| start + it.len_utf8())
        } else {
            Some(start)
        };
        at = at.filter(|_| flags.contains('g'));
    }
    Ok((out + &text[start..]).into())
}
