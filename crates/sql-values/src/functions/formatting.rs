//! The functions that turn any values into text, and that quote text for a statement.

use super::{
    call::{Call, Rest},
    declaration::Function,
    strings::try_join,
};
use crate::{
    error::{Result, unsupported},
    functions,
    keywords::{quote_identifier, quote_literal},
    limits::check_size,
    types::Type,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1282 quote_ident(name: Text) -> Text => quote_identifier(name);
        1283 quote_literal(text: Text) -> Text => quote_literal(text);
        2288 pg_size_pretty(bytes: Int8) -> Text => pretty_size(bytes);
        3166 pg_size_pretty(bytes: Numeric) -> Text => pretty_size(call.cast(0, Type::Int8)?.int());
    }
    Immutable CalledOnNull {
        438 num_nulls(values: [..Any]) -> Int4 => nulls(values);
        440 num_nonnulls(values: [..Any]) -> Int4 => values.values.len() - nulls(values);
    }
    Stable Strict {
        1285 quote_literal(value: AnyElement) -> Text, follows_arguments()
            => quote_literal(call.cast(0, Type::Text)?.text());
    }
    Stable CalledOnNull {
        3058 concat(values: [..Any]) -> Text => concatenate(call, "", values)?;
        3059 concat_ws(separator: Text, values: [..Any]) -> Text
            => separator.map(|separator| concatenate(call, separator, values)).transpose()?;
        3540 format(pattern: Text) -> Text
            => pattern.map(|pattern| format(call, pattern, None)).transpose()?;
        3539 format(pattern: Text, values: [..Any]) -> Text
            => pattern.map(|pattern| format(call, pattern, Some(values))).transpose()?;
    }
};

fn nulls(rest: Rest<'_>) -> usize {
    rest.values.iter().filter(|value| value.is_null()).count()
}

/// Leaves out the NULLs.
fn concatenate(call: &Call<'_>, separator: &str, values: Rest<'_>) -> Result<String> {
    try_join(separator, values.typed().filter_map(|value| value.text(call.style()).transpose()))
}

fn format(call: &Call<'_>, pattern: &str, values: Option<Rest<'_>>) -> Result<String> {
    let mut values = values.into_iter().flat_map(Rest::typed);
    let mut next_text = || match values.next() {
        Some(value) => value.text(call.style()),
        None => fail!(InvalidParameter, "too few arguments for format()"),
    };
    let (mut pattern, mut out) = (pattern.chars(), String::new());
    while let Some(character) = pattern.next() {
        if character != '%' {
            out.push(character);
            continue;
        }
        out += &match pattern.next() {
            Some('%') => "%".to_owned(),
            Some('s') => next_text()?.unwrap_or_default().into_owned(),
            Some('L') => next_text()?.map_or("NULL".to_owned(), |text| quote_literal(&text)),
            Some('I') => match next_text()? {
                Some(name) => quote_identifier(&name),
                None => {
                    fail!(NullNotAllowed, "null values cannot be formatted as an SQL identifier")
                }
            },
            Some('0'..='9' | '-' | '*') => return unsupported("a position or a width in format()"),
            _ => fail!(InvalidParameter, "unrecognized format() type specifier"),
        };
        check_size(out.len())?;
    }
    Ok(out)
}

/// Takes the least unit of which there are fewer than 10,240.
fn pretty_size(bytes: i64) -> String {
    let rounded = |shift: u32| (bytes.unsigned_abs() + (1 << shift >> 1)) >> shift;
    let mut units = ["bytes", "kB", "MB", "GB", "TB", "PB"].into_iter().zip((0..).step_by(10));
    let (unit, shift) =
        units.find(|(_, shift)| rounded(*shift) < 10_240).expect("8,192 PB are the most");
    format!("{} {unit}", bytes.signum() * rounded(shift) as i64)
}
