//! `LIKE`, and the comparisons that serve its indexes.

use std::{cmp::Ordering, iter, mem};

use super::{
    call::Call,
    declaration::{Function, classifying_characters},
};
use crate::{
    error::Result,
    functions,
    limits::{check_size, check_work},
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        850 textlike(text: Text, pattern: Text) -> Bool, operator(1209, "~~"), never_fails()
            => like(text, pattern)?;
        1631 bpcharlike(text: Bpchar, pattern: Text) -> Bool, operator(1211, "~~"), never_fails()
            => like(text, pattern)?;
        858 namelike(text: Name, pattern: Text) -> Bool, operator(1207, "~~"), never_fails()
            => like(text, pattern)?;
        851 textnlike(text: Text, pattern: Text) -> Bool, operator(1210, "!~~"), never_fails()
            => !like(text, pattern)?;
        1632 bpcharnlike(text: Bpchar, pattern: Text) -> Bool, operator(1212, "!~~"), never_fails()
            => !like(text, pattern)?;
        859 namenlike(text: Name, pattern: Text) -> Bool, operator(1208, "!~~"), never_fails()
            => !like(text, pattern)?;
        1637 like_escape(pattern: Text, escape: Text) -> Text
            => with_backslashes::<_, String>(pattern.chars(), escape.chars())?;
        1569 like(text: Text, pattern: Text) -> Bool => like(text, pattern)?;
        1571 like(text: Name, pattern: Text) -> Bool => like(text, pattern)?;
        1570 notlike(text: Text, pattern: Text) -> Bool => !like(text, pattern)?;
        1572 notlike(text: Name, pattern: Text) -> Bool => !like(text, pattern)?;

        2005 bytealike(bytes: Bytea, pattern: Bytea) -> Bool, operator(2016, "~~"), never_fails()
            => bytes_like(bytes, pattern)?;
        2006 byteanlike(bytes: Bytea, pattern: Bytea) -> Bool, operator(2017, "!~~"), never_fails()
            => !bytes_like(bytes, pattern)?;
        2007 like(bytes: Bytea, pattern: Bytea) -> Bool => bytes_like(bytes, pattern)?;
        2008 notlike(bytes: Bytea, pattern: Bytea) -> Bool => !bytes_like(bytes, pattern)?;
        2009 like_escape(pattern: Bytea, escape: Bytea) -> Bytea
            => with_backslashes::<_, Vec<u8>>(pattern.iter().copied(), escape.iter().copied())?;

        // These have the order of bytes in each collation.
        2160 text_pattern_lt(a: Text, b: Text) -> Bool, operator(2314, "~<~")
            => order(call).is_lt();
        2161 text_pattern_le(a: Text, b: Text) -> Bool, operator(2315, "~<=~")
            => order(call).is_le();
        2163 text_pattern_ge(a: Text, b: Text) -> Bool, operator(2317, "~>=~")
            => order(call).is_ge();
        2164 text_pattern_gt(a: Text, b: Text) -> Bool, operator(2318, "~>~")
            => order(call).is_gt();
        2174 bpchar_pattern_lt(a: Bpchar, b: Bpchar) -> Bool, operator(2326, "~<~")
            => order(call).is_lt();
        2175 bpchar_pattern_le(a: Bpchar, b: Bpchar) -> Bool, operator(2327, "~<=~")
            => order(call).is_le();
        2177 bpchar_pattern_ge(a: Bpchar, b: Bpchar) -> Bool, operator(2329, "~>=~")
            => order(call).is_ge();
        2178 bpchar_pattern_gt(a: Bpchar, b: Bpchar) -> Bool, operator(2330, "~>~")
            => order(call).is_gt();
    }
};

pub(super) const IN_ANY_CASE: &[Function] = &classifying_characters(functions! { |call|
    Immutable Strict {
        1633 texticlike(text: Text, pattern: Text) -> Bool, operator(1627, "~~*"), never_fails()
            => like_in_any_case(call, text, pattern)?;
        1660 bpchariclike(text: Bpchar, pattern: Text) -> Bool, operator(1629, "~~*"), never_fails()
            => like_in_any_case(call, text, pattern)?;
        1635 nameiclike(text: Name, pattern: Text) -> Bool, operator(1625, "~~*"), never_fails()
            => like_in_any_case(call, text, pattern)?;
        1634 texticnlike(text: Text, pattern: Text) -> Bool, operator(1628, "!~~*"), never_fails()
            => !like_in_any_case(call, text, pattern)?;
        1661 bpcharicnlike(text: Bpchar, pattern: Text) -> Bool, operator(1630, "!~~*"), never_fails()
            => !like_in_any_case(call, text, pattern)?;
        1636 nameicnlike(text: Name, pattern: Text) -> Bool, operator(1626, "!~~*"), never_fails()
            => !like_in_any_case(call, text, pattern)?;
    }
});

fn order(call: &Call<'_>) -> Ordering {
    call.arguments[0].cmp(&call.arguments[1])
}

fn like(text: &str, pattern: &str) -> Result<bool> {
    let character_bytes = |first: u8| first.leading_ones().max(1) as usize;
    matches(text.as_bytes(), pattern.as_bytes(), character_bytes)
}

pub(super) fn like_in_any_case(call: &Call<'_>, text: &str, pattern: &str) -> Result<bool> {
    like(&call.lower(text)?, &call.lower(pattern)?)
}

fn bytes_like(bytes: &[u8], pattern: &[u8]) -> Result<bool> {
    matches(bytes, pattern, |_| 1)
}

/// The work of comparing one byte.
const STEP_UNITS: usize = 2;

/// The steps that `LIKE` counts by itself, which is cheaper than spending each one.
const UNSPENT_STEPS: usize = 1 << 10;

/// Matches from left to right, and after a mismatch lets the last `%` take one more character.
/// `character_bytes` returns the size of a character from its first byte.
fn matches(
    mut text: &[u8],
    mut pattern: &[u8],
    character_bytes: impl Fn(u8) -> usize,
) -> Result<bool> {
    check_work(text.len(), pattern.len())?;
    // The text and the pattern behind the last `%`.
    let mut retry = None;
    let mut steps = 0;
    loop {
        (text, pattern) = match (text, pattern) {
            (_, [b'%', rest @ ..]) => *retry.insert((text, rest)),
            ([], _) => return Ok(pattern.is_empty()),
            (_, [b'\\']) => fail!(InvalidEscape, "LIKE pattern must not end with escape character"),
            ([first, ..], [b'_', rest @ ..]) => (&text[character_bytes(*first)..], rest),
            (
                [first, others @ ..],
                [b'\\', wanted, rest @ ..] | [wanted @ (..b'\\' | b']'..), rest @ ..],
            ) if first == wanted => (others, rest),
            _ => match retry {
                Some((start @ [first, ..], pattern)) => {
                    steps += 1 + start.len() - text.len();
                    if steps > UNSPENT_STEPS {
                        work::spend(STEP_UNITS * mem::take(&mut steps))?;
                    }
                    *retry.insert((&start[character_bytes(*first)..], pattern))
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

/// Makes the backslash the escape character of a pattern of characters or of bytes.
fn with_backslashes<Unit: Copy + Eq + From<u8>, Out: Default + Extend<Unit> + AsRef<[u8]>>(
    pattern: impl Iterator<Item = Unit>,
    mut escape: impl Iterator<Item = Unit>,
) -> Result<Out> {
    let (escape, None) = (escape.next(), escape.next()) else {
        fail!(InvalidEscape, "invalid escape string")
    };
    let (backslash, mut out, mut is_escaped) = (Unit::from(b'\\'), Out::default(), false);
    for unit in pattern {
        let escapes = !is_escaped && escape == Some(unit);
        if unit == backslash && !escapes && !is_escaped {
            out.extend([backslash]);
        }
        out.extend([if escapes { backslash } else { unit }]);
        is_escaped = escapes;
    }
    check_size(out.as_ref().len())?;
    Ok(out)
}
