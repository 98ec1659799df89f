//! The functions and operators that take a regular expression.

use std::ops::Range;

use super::{
    call::Call,
    declaration::{Function, classifying_characters},
    regex::{Matches, Options, Regex},
    similar,
};
use crate::{
    error::Result,
    functions,
    limits::{check_size, check_work},
    types::Value,
    work,
};

pub(super) const FUNCTIONS: &[Function] = &classifying_characters(functions! { |call|
    Immutable Strict {
        1254 textregexeq(text: Text, pattern: Text) -> Bool, operator(641, "~")
            => is_match(call, text, pattern, "")?;
        1658 bpcharregexeq(text: Bpchar, pattern: Text) -> Bool, operator(1055, "~")
            => is_match(call, text, pattern, "")?;
        79 nameregexeq(text: Name, pattern: Text) -> Bool, operator(639, "~")
            => is_match(call, text, pattern, "")?;
        1256 textregexne(text: Text, pattern: Text) -> Bool, operator(642, "!~")
            => !is_match(call, text, pattern, "")?;
        1659 bpcharregexne(text: Bpchar, pattern: Text) -> Bool, operator(1056, "!~")
            => !is_match(call, text, pattern, "")?;
        1252 nameregexne(text: Name, pattern: Text) -> Bool, operator(640, "!~")
            => !is_match(call, text, pattern, "")?;
        1238 texticregexeq(text: Text, pattern: Text) -> Bool, operator(1228, "~*")
            => is_match(call, text, pattern, "i")?;
        1656 bpcharicregexeq(text: Bpchar, pattern: Text) -> Bool, operator(1234, "~*")
            => is_match(call, text, pattern, "i")?;
        1240 nameicregexeq(text: Name, pattern: Text) -> Bool, operator(1226, "~*")
            => is_match(call, text, pattern, "i")?;
        1239 texticregexne(text: Text, pattern: Text) -> Bool, operator(1229, "!~*")
            => !is_match(call, text, pattern, "i")?;
        1657 bpcharicregexne(text: Bpchar, pattern: Text) -> Bool, operator(1235, "!~*")
            => !is_match(call, text, pattern, "i")?;
        1241 nameicregexne(text: Name, pattern: Text) -> Bool, operator(1227, "!~*")
            => !is_match(call, text, pattern, "i")?;
        6263 regexp_like(text: Text, pattern: Text) -> Bool => is_match(call, text, pattern, "")?;
        6264 regexp_like(text: Text, pattern: Text, flags: Text) -> Bool
            => is_match(call, text, pattern, flags)?;
        3396 regexp_match(text: Text, pattern: Text) -> [Text]
            => first_groups(call, text, pattern, "")?;
        3397 regexp_match(text: Text, pattern: Text, flags: Text) -> [Text]
            => first_groups(call, text, pattern, flags)?;
        2073 substring(text: Text, pattern: Text) -> Text
            => first_groups(call, text, pattern, "")?.array().first();
        2074 substring(text: Text, pattern: Text, escape: Text) -> Text
            => first_groups(call, text, &similar::translate(pattern, escape)?, "")?.array().first();
        2767 regexp_split_to_array(text: Text, pattern: Text) -> [Text]
            => Value::from_iter(split(call, text, pattern, "")?);
        2768 regexp_split_to_array(text: Text, pattern: Text, flags: Text) -> [Text]
            => Value::from_iter(split(call, text, pattern, flags)?);

        2284 regexp_replace(text: Text, pattern: Text, replacement: Text) -> Text
            => replace(call, text, pattern, replacement, Search::FIRST)?;
        2285 regexp_replace(text: Text, pattern: Text, replacement: Text, flags: Text) -> Text
            => replace(call, text, pattern, replacement, Search::first_or_all(flags))?;
        6253 regexp_replace(text: Text, pattern: Text, replacement: Text, start: Int4) -> Text
            => replace(call, text, pattern, replacement, Search { start, ..Search::FIRST })?;
        6252 regexp_replace(text: Text, pattern: Text, replacement: Text, start: Int4, n: Int4)
            -> Text
            => replace(call, text, pattern, replacement, Search { start, n, flags: "" })?;
        6251 regexp_replace(
            text: Text, pattern: Text, replacement: Text, start: Int4, n: Int4, flags: Text,
        ) -> Text
            => replace(call, text, pattern, replacement, Search { start, n, flags })?;

        6254 regexp_count(text: Text, pattern: Text) -> Int4
            => count(call, text, pattern, Search::FIRST)?;
        6255 regexp_count(text: Text, pattern: Text, start: Int4) -> Int4
            => count(call, text, pattern, Search { start, ..Search::FIRST })?;
        6256 regexp_count(text: Text, pattern: Text, start: Int4, flags: Text) -> Int4
            => count(call, text, pattern, Search { start, flags, ..Search::FIRST })?;

        6265 regexp_substr(text: Text, pattern: Text) -> Text
            => substring(call, text, pattern, Search::FIRST, 0)?;
        6266 regexp_substr(text: Text, pattern: Text, start: Int4) -> Text
            => substring(call, text, pattern, Search { start, ..Search::FIRST }, 0)?;
        6267 regexp_substr(text: Text, pattern: Text, start: Int4, n: Int4) -> Text
            => substring(call, text, pattern, Search { start, n, ..Search::FIRST }, 0)?;
        6268 regexp_substr(text: Text, pattern: Text, start: Int4, n: Int4, flags: Text) -> Text
            => substring(call, text, pattern, Search { start, n, flags }, 0)?;
        6269 regexp_substr(
            text: Text, pattern: Text, start: Int4, n: Int4, flags: Text, group: Int4,
        ) -> Text
            => substring(call, text, pattern, Search { start, n, flags }, group)?;

        6257 regexp_instr(text: Text, pattern: Text) -> Int4
            => position(call, text, pattern, Search::FIRST, 0, 0)?;
        6258 regexp_instr(text: Text, pattern: Text, start: Int4) -> Int4
            => position(call, text, pattern, Search { start, ..Search::FIRST }, 0, 0)?;
        6259 regexp_instr(text: Text, pattern: Text, start: Int4, n: Int4) -> Int4
            => position(call, text, pattern, Search { start, n, ..Search::FIRST }, 0, 0)?;
        6260 regexp_instr(text: Text, pattern: Text, start: Int4, n: Int4, end: Int4) -> Int4
            => position(call, text, pattern, Search { start, n, ..Search::FIRST }, end, 0)?;
        6261 regexp_instr(text: Text, pattern: Text, start: Int4, n: Int4, end: Int4, flags: Text)
            -> Int4
            => position(call, text, pattern, Search { start, n, flags }, end, 0)?;
        6262 regexp_instr(
            text: Text, pattern: Text, start: Int4, n: Int4, end: Int4, flags: Text, group: Int4,
        ) -> Int4
            => position(call, text, pattern, Search { start, n, flags }, end, group)?;
    }
    Immutable Set {
        2763 regexp_matches(text: Text, pattern: Text) -> [Text]
            => groups_of_matches(call, text, pattern, "")?;
        2764 regexp_matches(text: Text, pattern: Text, flags: Text) -> [Text]
            => groups_of_matches(call, text, pattern, flags)?;
        2765 regexp_split_to_table(text: Text, pattern: Text) -> Text
            => split(call, text, pattern, "")?;
        2766 regexp_split_to_table(text: Text, pattern: Text, flags: Text) -> Text
            => split(call, text, pattern, flags)?;
    }
});

/// The optional arguments that select matches.
#[derive(Clone, Copy)]
pub(super) struct Search<'a> {
    /// The number of the character at which the search begins, from 1 on.
    start: i64,
    /// The number of the match, from 1 on. For `regexp_replace`, 0 stands for all.
    n: i64,
    flags: &'a str,
}

impl<'a> Search<'a> {
    const FIRST: Self = Self { start: 1, n: 1, flags: "" };

    pub(super) fn first_or_all(flags: &'a str) -> Self {
        Self { start: 1, n: (!flags.contains('g')).into(), flags }
    }

    /// Returns the byte at which the search begins, or `None` if that lies beyond the text's end.
    fn start_offset(self, text: &str) -> Result<Option<usize>> {
        check_parameter("start", self.start, self.start > 0)?;
        let offsets = text.char_indices().map(|(offset, _)| offset);
        Ok(offsets.chain([text.len()]).nth(self.start as usize - 1))
    }
}

fn check_parameter(name: &str, value: i64, is_valid: bool) -> Result<()> {
    if !is_valid {
        fail!(InvalidParameter, "invalid value for parameter \"{name}\": {value}");
    }
    Ok(())
}

/// Returns the options for a function that does not take the flag `g`.
fn without_global(flags: &str) -> Result<Options> {
    if flags.contains('g') {
        fail!(InvalidParameter, "this function does not support the \"global\" option");
    }
    Options::of_flags(flags)
}

pub(super) fn is_match(call: &Call<'_>, text: &str, pattern: &str, flags: &str) -> Result<bool> {
    Regex::with(pattern, without_global(flags)?.for_text(text, call.rules), |regex| {
        regex.is_match(text)
    })
}

pub(super) fn first_groups(
    call: &Call<'_>,
    text: &str,
    pattern: &str,
    flags: &str,
) -> Result<Value> {
    without_global(flags)?;
    Ok(groups_of_matches(call, text, pattern, flags)?.pop().into())
}

/// Returns an array for the first match, or for each with the flag `g`. It has the groups, or the
/// whole match if the pattern has none.
pub(super) fn groups_of_matches(
    call: &Call<'_>,
    text: &str,
    pattern: &str,
    flags: &str,
) -> Result<Vec<Value>> {
    Regex::with(pattern, Options::of_flags(flags)?.for_text(text, call.rules), |regex| {
        let mut matches = regex.matches(text, Some(0));
        let (mut arrays, mut bytes) = (Vec::new(), 0);
        while let Some(found) = matches.next()? {
            let groups = matches.groups(&found)?;
            let shown = &groups[usize::from(groups.len() > 1)..];
            bytes += shown.iter().flatten().map(Range::len).sum::<usize>();
            bytes += (1 + shown.len()) * size_of::<Value>();
            check_size(bytes)?;
            arrays.push(shown.iter().map(|group| Some(&text[group.clone()?])).collect());
            if !flags.contains('g') {
                break;
            }
        }
        Ok(arrays)
    })
}

fn count(call: &Call<'_>, text: &str, pattern: &str, search: Search<'_>) -> Result<usize> {
    let start = search.start_offset(text)?;
    Regex::with(pattern, without_global(search.flags)?.for_text(text, call.rules), |regex| {
        let (mut matches, mut count) = (regex.matches(text, start), 0);
        while matches.next()?.is_some() {
            count += 1;
        }
        Ok(count)
    })
}

/// Skips the matches before the one with the number `n`.
fn skip_to(matches: &mut Matches<'_>, n: i64) -> Result<()> {
    for _ in 1..n {
        if matches.next()?.is_none() {
            break;
        }
    }
    Ok(())
}

/// Returns the bytes of a group of one match. Without groups, the group 1 is the whole match.
fn locate(
    call: &Call<'_>,
    text: &str,
    pattern: &str,
    search: Search<'_>,
    group: i64,
) -> Result<Option<Range<usize>>> {
    let start = search.start_offset(text)?;
    check_parameter("n", search.n, search.n > 0)?;
    check_parameter("subexpr", group, group >= 0)?;
    Regex::with(pattern, without_global(search.flags)?.for_text(text, call.rules), |regex| {
        let mut matches = regex.matches(text, start);
        skip_to(&mut matches, search.n)?;
        let Some(found) = matches.next()? else { return Ok(None) };
        if group == 0 {
            return Ok(Some(found));
        }
        Ok(match &matches.groups(&found)?[..] {
            [whole] if group == 1 => whole.clone(),
            groups => groups.get(group as usize).cloned().flatten(),
        })
    })
}

fn substring(
    call: &Call<'_>,
    text: &str,
    pattern: &str,
    search: Search<'_>,
    group: i64,
) -> Result<Value> {
    Ok(locate(call, text, pattern, search, group)?.map(|found| &text[found]).into())
}

/// Returns the number of the first character of a match, or 0. If `end` is 1, it returns that of
/// the character behind the match.
fn position(
    call: &Call<'_>,
    text: &str,
    pattern: &str,
    search: Search<'_>,
    end: i64,
    group: i64,
) -> Result<usize> {
    check_parameter("endoption", end, matches!(end, 0 | 1))?;
    let Some(found) = locate(call, text, pattern, search, group)? else { return Ok(0) };
    Ok(text[..if end == 1 { found.end } else { found.start }].chars().count() + 1)
}

pub(super) fn replace(
    call: &Call<'_>,
    text: &str,
    pattern: &str,
    replacement: &str,
    search: Search<'_>,
) -> Result<String> {
    let start = search.start_offset(text)?;
    check_parameter("n", search.n, search.n >= 0)?;
    let needs_groups =
        replacement.as_bytes().windows(2).any(|pair| matches!(pair, [b'\\', b'1'..=b'9']));
    Regex::with(pattern, Options::of_flags(search.flags)?.for_text(text, call.rules), |regex| {
        let mut matches = regex.matches(text, start);
        skip_to(&mut matches, search.n)?;
        let (mut out, mut copied, mut read_bytes) = (String::new(), 0, 0);
        while let Some(found) = matches.next()? {
            out += &text[copied..found.start];
            copied = found.end;
            // References to empty groups take time, although they add nothing to the result.
            read_bytes += replacement.len();
            check_work(read_bytes, 1)?;
            work::spend(replacement.len())?;
            let groups = if needs_groups { matches.groups(&found)? } else { vec![Some(found)] };
            let group = |number: usize| Some(&text[groups.get(number)?.clone()?]);
            write_replacement(replacement, group, &mut out)?;
            if search.n > 0 {
                break;
            }
        }
        Ok(out + &text[copied..])
    })
}

/// `\&` stands for the match, and `\1` to `\9` for its groups.
fn write_replacement<'a>(
    replacement: &str,
    group: impl Fn(usize) -> Option<&'a str>,
    out: &mut String,
) -> Result<()> {
    let mut characters = replacement.chars();
    while let Some(character) = characters.next() {
        let escaped = if character == '\\' { characters.next() } else { None };
        match escaped {
            None | Some('\\') => out.push(character),
            Some('&') => out.extend(group(0)),
            Some(digit @ '1'..='9') => out.extend(group(digit as usize - '0' as usize)),
            Some(other) => out.extend([character, other]),
        }
        check_size(out.len())?;
    }
    Ok(())
}

/// An empty match at the beginning of a part, or at the end of the text, separates nothing.
pub(super) fn split(call: &Call<'_>, text: &str, pattern: &str, flags: &str) -> Result<Vec<Value>> {
    Regex::with(pattern, without_global(flags)?.for_text(text, call.rules), |regex| {
        let mut matches = regex.matches(text, Some(0));
        let (mut parts, mut start) = (Vec::new(), 0);
        while let Some(found) = matches.next()? {
            if found.end > start && found.start < text.len() {
                parts.push(text[start..found.start].into());
                start = found.end;
            }
            check_size(size_of_val::<[Value]>(&parts))?;
        }
        parts.push(text[start..].into());
        Ok(parts)
    })
}
