//! `LIKE` and regular expressions.

use std::rc::Rc;

use super::{
    regex::{Match, Regex},
    table::{Call, Table},
};
use crate::{
    error::Result,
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
    t.add("regexp_match", "text text text? > _text", first_groups);
    t.add("substring", "text text > text", |c| {
        Ok(first_groups(c)?.array().first().cloned().into())
    });
    t.add("regexp_replace", "text text text text? > text", replace);
    t.add("regexp_split_to_array", "text text text? > _text", |c| {
        let (text, mut parts, mut start) = (c[0].text(), Vec::new(), 0);
        each_match(c, c.text_or(2, ""), |Match { span, .. }| {
            if span.end > start && span.start < text.len() {
                parts.push(&text[start..span.start]);
                start = span.end;
            }
            check_size(parts.len() * size_of::<Value>()).map(|()| true)
        })?;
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

/// Returns the text with which all matches of a pattern begin.
pub(crate) fn like_prefix(pattern: &str) -> String {
    let mut rest = pattern.chars();
    let literals = std::iter::from_fn(|| match rest.next()? {
        '%' | '_' => None,
        '\\' => rest.next(),
        literal => Some(literal),
    });
    literals.collect()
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

fn regex(c: &Call<'_>, flags: &str) -> Result<Rc<Regex>> {
    check_work(c[0].text().len().max(1 << 16), c[1].text().len())?;
    Regex::cached(c[1].text(), flags)
}

/// Returns the groups of the first match, or the whole match if there are none.
fn first_groups(c: &Call<'_>) -> Result<Value> {
    let Some(found) = regex(c, c.text_or(2, ""))?.find(c[0].text(), 0)? else {
        return Ok(Value::Null);
    };
    (found.groups().min(1)..=found.groups()).map(|number| found.group(number)).collect()
}

/// Calls `visit` with each match, until that returns false.
fn each_match<'a>(
    c: &'a Call<'_>,
    flags: &str,
    mut visit: impl FnMut(&Match<'a>) -> Result<bool>,
) -> Result<()> {
    let (regex, text, mut at) = (regex(c, flags)?, c[0].text(), 0);
    while let Some(found) = regex.find(text, at)?
        && visit(&found)?
    {
        at = found.span.end;
        if found.span.is_empty() {
            let Some(next) = text[at..].chars().next() else { break };
            at += next.len_utf8();
        }
    }
    Ok(())
}

fn replace(c: &Call<'_>) -> Result<Value> {
    let (text, flags, mut out, mut start) = (c[0].text(), c.text_or(3, ""), String::new(), 0);
    each_match(c, &flags.replace('g', ""), |found| {
        let mut replacement = c[2].text().chars();
        out += &text[start..found.span.start];
        while let Some(character) = replacement.next() {
            match (character == '\\').then(|| replacement.next()).flatten() {
                None | Some('\\') => out.push(character),
                Some('&') => out += &text[found.span.clone()],
                Some(digit @ '1'..='9') => out.extend(found.group(digit as usize - '0' as usize)?),
                Some(other) => out.extend([character, other]),
            }
            check_size(out.len())?;
        }
        start = found.span.end;
        Ok(flags.contains('g'))
    })?;
    Ok((out + &text[start..]).into())
}
