//! Functions of strings. Their positions and lengths count characters.

use std::ops::Range;

use super::{call::Call, declaration::Function};
use crate::{
    error::Result,
    functions,
    limits::{check_size, check_work},
    types::Type,
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1258 textcat(a: Text, b: Text) -> Text, operator(654, "||") => join("", [a, b])?;
        1317 length(text: Text) -> Int4, never_fails() => length(text);
        1381 char_length(text: Text) -> Int4 => length(text);
        1369 character_length(text: Text) -> Int4 => length(text);
        1318 length(text: Bpchar) -> Int4 => length(text.trim_end_matches(' '));
        1372 char_length(text: Bpchar) -> Int4 => length(text.trim_end_matches(' '));
        1367 character_length(text: Bpchar) -> Int4 => length(text.trim_end_matches(' '));
        1374 octet_length(text: Text) -> Int4 => text.len();
        1375 octet_length(text: Bpchar) -> Int4 => text.len();
        1811 bit_length(text: Text) -> Int4 => 8 * text.len();
        1620 ascii(text: Text) -> Int4 => text.chars().next().map_or(0, u32::from);
        1621 chr(code: Int4) -> Text => character(code)?;

        3062 reverse(text: Text) -> Text => text.chars().rev().collect::<String>();

        885 btrim(text: Text) -> Text => text.trim_matches(' ');
        881 ltrim(text: Text) -> Text => text.trim_start_matches(' ');
        882 rtrim(text: Text) -> Text => text.trim_end_matches(' ');
        884 btrim(text: Text, characters: Text) -> Text
            => trim_end(trim_start(text, characters)?, characters)?;
        875 ltrim(text: Text, characters: Text) -> Text
            => trim_start(text, characters)?;
        876 rtrim(text: Text, characters: Text) -> Text
            => trim_end(text, characters)?;
        879 lpad(text: Text, length: Int4) -> Text => pad_left(text, length, " ")?;
        873 lpad(text: Text, length: Int4, fill: Text) -> Text => pad_left(text, length, fill)?;
        880 rpad(text: Text, length: Int4) -> Text => pad_right(text, length, " ")?;
        874 rpad(text: Text, length: Int4, fill: Text) -> Text => pad_right(text, length, fill)?;
        1622 repeat(text: Text, count: Int4) -> Text => repeat(text, count)?;

        883 substr(text: Text, start: Int4) -> Text => characters(text, start - 1..i64::MAX);
        937 substring(text: Text, start: Int4) -> Text => characters(text, start - 1..i64::MAX);
        877 substr(text: Text, start: Int4, count: Int4) -> Text
            => characters(text, substring_range(start, count)?);
        936 substring(text: Text, start: Int4, count: Int4) -> Text
            => characters(text, substring_range(start, count)?);
        3060 left(text: Text, count: Int4) -> Text => left(text, count);
        3061 right(text: Text, count: Int4) -> Text => right(text, count);
        1405 overlay(text: Text, new: Text, start: Int4) -> Text
            => overlay(text, new, start, length(new))?;
        1404 overlay(text: Text, new: Text, start: Int4, count: Int4) -> Text
            => overlay(text, new, start, count)?;
        868 strpos(text: Text, part: Text) -> Int4 => position(text, part);
        849 position(text: Text, part: Text) -> Int4 => position(text, part);
        3696 starts_with(text: Text, prefix: Text) -> Bool, operator(3877, "^@")
            => text.starts_with(prefix);
        2087 replace(text: Text, from: Text, to: Text) -> Text => join(to, split(text, from))?;
        878 translate(text: Text, from: Text, to: Text) -> Text => translate(text, from, to)?;
        2088 split_part(text: Text, separator: Text, number: Int4) -> Text
            => split_part(text, separator, number)?;
    }
    Stable Strict {
        2003 textanycat(a: Text, b: AnyNonArray) -> Text, operator(2779, "||"), follows_arguments()
            => concatenate_as_text(call)?;
        2004 anytextcat(a: AnyNonArray, b: Text) -> Text, operator(2780, "||"), follows_arguments()
            => concatenate_as_text(call)?;
    }
};

/// The work of looking at one character by itself.
const CHARACTER_UNITS: usize = 5;

/// The work of making one part of a text, beside that for its bytes.
const PART_UNITS: usize = 40;

/// Joins texts, within the limit on the size of a value.
pub(super) fn join<T: AsRef<str>>(
    separator: &str,
    parts: impl IntoIterator<Item = T>,
) -> Result<String> {
    try_join(separator, parts.into_iter().map(Ok))
}

/// Like [`join`], for parts that may fail.
pub(super) fn try_join<T: AsRef<str>>(
    separator: &str,
    parts: impl Iterator<Item = Result<T>>,
) -> Result<String> {
    let mut text = String::new();
    for (position, part) in parts.enumerate() {
        let part = part?;
        work::spend(PART_UNITS + separator.len() + part.as_ref().len())?;
        text.extend([if position > 0 { separator } else { "" }, part.as_ref()]);
        check_size(text.len())?;
    }
    Ok(text)
}

/// An empty separator is never found, because no text has a zero byte.
pub(super) fn split<'a>(text: &'a str, separator: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(if separator.is_empty() { "\0" } else { separator })
}

fn concatenate_as_text(call: &Call<'_>) -> Result<String> {
    join("", [call.cast(0, Type::Text)?.text(), call.cast(1, Type::Text)?.text()])
}

fn length(text: &str) -> i64 {
    text.chars().count() as i64
}

fn character(code: i64) -> Result<String> {
    match u32::try_from(code).map(char::from_u32) {
        Ok(Some(character @ '\x01'..)) => Ok(character.into()),
        Ok(_) => fail!(LimitExceeded, "requested character not valid for encoding: {code}"),
        Err(_) => fail!(InvalidParameter, "character number must be positive"),
    }
}

fn trim_start<'a>(text: &'a str, removed: &str) -> Result<&'a str> {
    Ok(&text[trimmed_bytes(text.len(), text.chars(), removed)?..])
}

fn trim_end<'a>(text: &'a str, removed: &str) -> Result<&'a str> {
    Ok(&text[..text.len() - trimmed_bytes(text.len(), text.chars().rev(), removed)?])
}

/// Returns the size of the characters of a text before the first one that is not in `removed`.
fn trimmed_bytes(
    text_bytes: usize,
    text: impl Iterator<Item = char>,
    removed: &str,
) -> Result<usize> {
    // A search for one character covers about 16 bytes in a step.
    let steps = removed.len() / 16;
    check_work(text_bytes, steps)?;
    let mut bytes = 0;
    for character in text {
        work::spend(CHARACTER_UNITS + steps)?;
        if !removed.contains(character) {
            break;
        }
        bytes += character.len_utf8();
    }
    Ok(bytes)
}

/// Returns the characters with these numbers, as far as they exist. The first one is 0.
pub(super) fn characters(text: &str, Range { start, end }: Range<i64>) -> &str {
    let offset = |number: i64| {
        text.char_indices().nth(number.max(0) as usize).map_or(text.len(), |(offset, _)| offset)
    };
    &text[offset(start)..offset(end.max(start))]
}

/// Returns the positions, from 0 on, of `count` characters or bytes from the number `start` on.
pub(super) fn substring_range(start: i64, count: i64) -> Result<Range<i64>> {
    if count < 0 {
        fail!(SubstringError, "negative substring length not allowed");
    }
    Ok(start - 1..start - 1 + count)
}

fn padding(text: &str, to_length: i64, fill: &str) -> Result<String> {
    let count = (to_length - length(text)).max(0) as usize;
    check_size(count)?;
    work::spend(CHARACTER_UNITS * count)?;
    Ok(fill.chars().cycle().take(count).collect())
}

fn pad_left(text: &str, length: i64, fill: &str) -> Result<String> {
    join("", [&padding(text, length, fill)?, characters(text, 0..length)])
}

fn pad_right(text: &str, length: i64, fill: &str) -> Result<String> {
    join("", [characters(text, 0..length), &padding(text, length, fill)?])
}

fn repeat(text: &str, count: i64) -> Result<String> {
    let count = count.max(0) as usize;
    check_size(text.len() * count)?;
    work::spend(text.len() * count)?;
    Ok(text.repeat(count))
}

/// A negative count leaves out so many characters at the other end, also in [`right`].
fn left(text: &str, count: i64) -> &str {
    characters(text, 0..if count < 0 { length(text) + count } else { count })
}

fn right(text: &str, count: i64) -> &str {
    characters(text, if count < 0 { -count } else { length(text) - count }..i64::MAX)
}

/// The positions of the characters or bytes that `overlay` keeps.
pub(super) struct Kept {
    pub(super) before: Range<i64>,
    pub(super) after: Range<i64>,
}

impl Kept {
    pub(super) fn around(start: i64, count: i64) -> Result<Self> {
        let before = substring_range(1, start - 1)?;
        Ok(Self { after: before.end + count..i64::MAX, before })
    }
}

pub(super) fn overlay(text: &str, new: &str, start: i64, count: i64) -> Result<String> {
    let Kept { before, after } = Kept::around(start, count)?;
    join("", [characters(text, before), new, characters(text, after)])
}

/// Returns the number of the character at which a part begins, or 0.
pub(super) fn position(text: &str, part: &str) -> i64 {
    text.find(part).map_or(0, |offset| length(&text[..offset]) + 1)
}

/// A character of `from` without a partner in `to` is removed.
pub(super) fn translate(text: &str, from: &str, to: &str) -> Result<String> {
    check_work(text.len(), 4 * from.len())?;
    let mut translated = String::new();
    for old in text.chars() {
        work::spend(CHARACTER_UNITS + 2 * from.len())?;
        translated.extend(match from.chars().position(|character| character == old) {
            Some(position) => to.chars().nth(position),
            None => Some(old),
        });
    }
    Ok(translated)
}

/// A negative number counts from the end.
pub(super) fn split_part<'a>(text: &'a str, separator: &'a str, number: i64) -> Result<&'a str> {
    let position = match number {
        0 => fail!(InvalidParameter, "field position must not be zero"),
        1.. => number - 1,
        ..0 => split(text, separator).count() as i64 + number,
    };
    let part = position.try_into().ok().and_then(|position| split(text, separator).nth(position));
    Ok(part.unwrap_or(""))
}
