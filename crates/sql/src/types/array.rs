//! The braces and quotes of an array as text.

use std::mem;

use super::Value;
use crate::{
    error::{Result, unsupported},
    limits::check_size,
};

pub(crate) const OTHER_SHAPES: &str = "an array with several dimensions or its own lower bound";

fn is_space(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

pub(crate) fn write_element(element: &str, out: &mut Vec<u8>) {
    let is_special = |c| matches!(c, '{' | '}' | ',' | '"' | '\\') || is_space(c);
    if element.is_empty() || element.eq_ignore_ascii_case("null") || element.contains(is_special) {
        out.extend(format!("\"{}\"", element.replace('\\', "\\\\").replace('"', "\\\"")).bytes());
    } else {
        out.extend(element.bytes());
    }
}

pub(crate) fn parse(text: &str, parse_element: &dyn Fn(&str) -> Result<Value>) -> Result<Value> {
    let malformed = || error!(InvalidText, "malformed array literal: \"{text}\"");
    if text.starts_with('[') && text.contains("]=") {
        return unsupported(OTHER_SHAPES);
    }
    let inner = text.trim_matches(is_space).strip_prefix('{').and_then(|it| it.strip_suffix('}'));
    let mut rest = inner.ok_or_else(malformed)?.trim_start_matches(is_space);
    if rest.starts_with('{') {
        return unsupported(OTHER_SHAPES);
    }
    let (mut elements, mut has_more) = (Vec::new(), !rest.is_empty());
    while mem::take(&mut has_more) {
        let (element, after) = split_element(rest).ok_or_else(malformed)?;
        let is_null = rest[..rest.len() - after.len()]
            .trim_end_matches(is_space)
            .eq_ignore_ascii_case("null");
        elements.push(if is_null { Value::Null } else { parse_element(&element)? });
        check_size(size_of_val(&elements[..]))?;
        if !after.is_empty() {
            (rest, has_more) =
                (after.strip_prefix(',').ok_or_else(malformed)?.trim_start_matches(is_space), true);
        }
    }
    Ok(Value::Array(elements.into()))
}

/// Returns the first element without its quotes and escapes, and the text from its comma on.
fn split_element(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('"');
    let (mut chars, mut element, mut kept_bytes) =
        (quoted.unwrap_or(text).chars(), String::new(), 0);
    loop {
        let rest = chars.as_str();
        let next = chars.next();
        match (next, quoted.is_some()) {
            (Some('\\'), _) => element.push(chars.next()?),
            (Some('"'), true) => {
                return Some((element, chars.as_str().trim_start_matches(is_space)));
            }
            (None | Some(','), false) => {
                element.truncate(kept_bytes);
                return (kept_bytes > 0).then_some((element, rest));
            }
            (None, true) | (Some('"' | '{' | '}'), false) => return None,
            (Some(c), _) => element.push(c),
        }
        if !next.is_some_and(is_space) {
            kept_bytes = element.len();
        }
    }
}
