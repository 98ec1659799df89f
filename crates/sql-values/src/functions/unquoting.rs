//! The functions that read names and escapes as a statement has them.

use super::declaration::Function;
use crate::{
    error::{Error, Result},
    functions,
    limits::check_size,
    types::Value,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1268 parse_ident(str: Text, strict: Bool = "true") -> [Text], named()
            => qualified_name(str, strict)?;
        6198 unistr(text: Text) -> Text => unescaped(text)?;
    }
};

/// Returns the parts of a name such as `a."B"`. Unless it is strict, any text may follow them.
fn qualified_name(text: &str, is_strict: bool) -> Result<Value> {
    let invalid = || error!(InvalidParameter, "string is not a valid identifier: \"{text}\"");
    let (mut rest, mut parts) = (text, Vec::new());
    loop {
        let (part, after) = split_identifier(rest.trim_ascii_start()).ok_or_else(invalid)?;
        parts.push(part);
        check_size(parts.len() * size_of::<Value>())?;
        match after.trim_ascii_start().strip_prefix('.') {
            Some(after_dot) => rest = after_dot,
            None if is_strict && !after.trim_ascii_start().is_empty() => return Err(invalid()),
            None => return Ok(parts.into_iter().collect()),
        }
    }
}

/// Returns the first identifier and the text behind it.
fn split_identifier(text: &str) -> Option<(String, &str)> {
    if let Some(quoted) = text.strip_prefix('"') {
        let mut end = quoted.find('"')?;
        while let Some(after_pair) = quoted[end..].strip_prefix("\"\"") {
            end += 2 + after_pair.find('"')?;
        }
        return (end > 0).then(|| (quoted[..end].replace("\"\"", "\""), &quoted[end + 1..]));
    }
    let may_begin = |first: char| first.is_ascii_alphabetic() || first == '_' || !first.is_ascii();
    let may_follow = |next: char| may_begin(next) || next.is_ascii_digit() || next == '$';
    let (word, after) = text.split_at(text.find(|next| !may_follow(next)).unwrap_or(text.len()));
    word.starts_with(may_begin).then(|| (word.to_ascii_lowercase(), after))
}

/// Replaces `\\` and the escapes for code points. Two escapes may form a surrogate pair of UTF-16.
fn unescaped(mut rest: &str) -> Result<String> {
    let mut out = String::new();
    while let Some(backslash) = rest.find('\\') {
        out += &rest[..backslash];
        rest = &rest[backslash..];
        if let Some(after) = rest.strip_prefix("\\\\") {
            out.push('\\');
            rest = after;
            continue;
        }
        let mut code = take_code_point(&mut rest)?;
        if let 0xd800..0xdc00 = code {
            let is_escape = rest.starts_with('\\') && !rest.starts_with("\\\\");
            let Some(low @ 0xdc00..0xe000) =
                is_escape.then(|| take_code_point(&mut rest)).transpose()?
            else {
                return Err(invalid_pair());
            };
            code = 0x10000 + ((code & 0x3ff) << 10 | low & 0x3ff);
        }
        out.push(char::from_u32(code).ok_or_else(invalid_pair)?);
    }
    Ok(out + rest)
}

fn invalid_pair() -> Error {
    error!(Syntax, "invalid Unicode surrogate pair")
}

/// Takes `\XXXX`, `\uXXXX`, `\+XXXXXX` or `\UXXXXXXXX`.
fn take_code_point(rest: &mut &str) -> Result<u32> {
    let digits = match rest.as_bytes().get(1) {
        Some(b'u') => 2..6,
        Some(b'+') => 2..8,
        Some(b'U') => 2..10,
        _ => 1..5,
    };
    let written = rest.get(digits.clone()).filter(|written| !written.starts_with('+'));
    let Some(Ok(code)) = written.map(|written| u32::from_str_radix(written, 16)) else {
        fail!(Syntax, "invalid Unicode escape")
    };
    if code == 0 || code > char::MAX.into() {
        fail!(InvalidParameter, "invalid Unicode code point: {code:04X}");
    }
    *rest = &rest[digits.end..];
    Ok(code)
}
