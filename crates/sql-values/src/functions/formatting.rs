//! The functions that turn any values into text, and that quote text for a statement.

use bigdecimal::BigDecimal;

use super::{
    call::{Call, Rest},
    declaration::Function,
    strings::try_join,
};
use crate::{
    decimal::{self, Numeric},
    error::{Code, Result},
    functions,
    keywords::{quote_identifier, quote_literal},
    types::{Type, Value, cast},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1282 quote_ident(name: Text) -> Text => quote_identifier(name);
        1283 quote_literal(text: Text) -> Text => quote_literal(text);
        3334 pg_size_bytes(size: Text) -> Int8 => parse_size(size, call)?;
        2288 pg_size_pretty(bytes: Int8) -> Text => pretty_size(&bytes.into())?;
        3166 pg_size_pretty(bytes: Numeric) -> Text => match bytes {
            Numeric::Finite(bytes) => pretty_size(&bytes.big())?,
            Numeric::NonFinite(bytes) => format!("{} PB", bytes.text()),
        };
    }
    Immutable CalledOnNull {
        438 num_nulls(values: [..Any]) -> Int4 => nulls(values);
        440 num_nonnulls(values: [..Any]) -> Int4 => values.values.len() - nulls(values);
        1289 quote_nullable(text: Text) -> Text => quote_nullable(text);
    }
    Stable Strict {
        1285 quote_literal(value: AnyElement) -> Text, follows_arguments()
            => quote_literal(call.cast(0, Type::Text)?.text());
    }
    Stable CalledOnNull {
        3058 concat(values: [..Any]) -> Text => concatenate(call, "", values)?;
        3059 concat_ws(separator: Text, values: [..Any]) -> Text
            => separator.map(|separator| concatenate(call, separator, values)).transpose()?;
        1290 quote_nullable(value: AnyElement) -> Text, follows_arguments()
            => quote_nullable(call.cast(0, Type::Text)?.non_null().map(Value::text));
    }
};

fn nulls(rest: Rest<'_>) -> usize {
    rest.values.iter().filter(|value| value.is_null()).count()
}

/// Leaves out the NULLs.
fn concatenate(call: &Call<'_>, separator: &str, values: Rest<'_>) -> Result<String> {
    try_join(separator, values.typed().filter_map(|value| value.text(call.style()).transpose()))
}

fn quote_nullable(text: Option<&str>) -> String {
    text.map_or_else(|| "NULL".to_owned(), quote_literal)
}

/// Takes the least unit of which there are fewer than 10,240.
fn pretty_size(bytes: &BigDecimal) -> Result<String> {
    let (mut count, mut unit) = (bytes.clone(), "bytes");
    for (larger, shift) in ["kB", "MB", "GB", "TB", "PB"].into_iter().zip((10..).step_by(10)) {
        if count.abs() < 10_240 {
            break;
        }
        let exact = decimal::truncated_quotient(bytes, &(1_u64 << shift).into(), 1)?;
        (count, unit) = (decimal::round(exact, 0)?, larger);
    }
    Ok(format!("{} {unit}", count.to_plain_string()))
}

/// Reads a text such as `1.5 GB`.
fn parse_size(text: &str, call: &Call<'_>) -> Result<Value> {
    const UNITS: [&str; 6] = ["bytes", "kb", "mb", "gb", "tb", "pb"];
    let invalid = || error!(InvalidParameter, "invalid size: \"{text}\"");
    let size = text.trim_ascii().to_ascii_lowercase();
    let digits = size.trim_end_matches(|sign: char| sign.is_ascii_alphabetic());
    let power = match &size[digits.len()..] {
        "" => 0,
        unit => UNITS.iter().position(|known| *known == unit).ok_or_else(invalid)?,
    };
    let number = match Type::Numeric.parse_text(digits, call.context) {
        Ok(Value::Numeric(number)) => number,
        Err(error) if error.code == Code::OutOfRange => return Err(error),
        _ => return Err(invalid()),
    };
    let bytes = Value::from(&*number.big() * BigDecimal::from(1_u64 << (10 * power)));
    cast(&bytes, Type::Numeric, Type::Int8, call.context)
}
