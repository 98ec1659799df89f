//! The text format of values.

use std::{borrow::Cow, num::IntErrorKind};

use super::{
    Clock, Interval, Type, Unit, Value, Zone, array, calendar::SECOND_US, datetime, json, numeric,
};
use crate::error::{Result, unsupported};

/// Returns text that a client has sent.
///
/// # Errors
///
/// `22021` if it is not UTF-8, or has a zero byte.
pub fn utf8(bytes: &[u8]) -> Result<&str> {
    let wrong = match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => return Ok(text),
        Ok(_) => 0,
        Err(error) => bytes[error.valid_up_to()],
    };
    fail!(InvalidEncoding, "invalid byte sequence for encoding \"UTF8\": {wrong:#04x}")
}

/// Cuts an identifier to its greatest length.
pub(crate) fn name(text: &str) -> &str {
    &text[..text.floor_char_boundary(63)]
}

/// The value must not be NULL.
pub(crate) fn write(value: &Value, ty: Type, zone: &Zone, out: &mut Vec<u8>) {
    match value {
        Value::Int(number) if ty.is_integer() => {
            out.extend(itoa::Buffer::new().format(*number).bytes());
        }
        _ => out.extend_from_slice(format(value, ty, zone).as_bytes()),
    }
}

/// Returns `null` for NULL.
pub(crate) fn format<'a>(value: &'a Value, ty: Type, zone: &Zone) -> Cow<'a, str> {
    Cow::Owned(match (value, ty) {
        (Value::Null, _) => return "null".into(),
        (Value::Text(_) | Value::Padded(_) | Value::Jsonb(_) | Value::Named(..), _) => {
            return value.text().into();
        }
        (_, Type::Bool) => return if value.is_true() { "t" } else { "f" }.into(),
        (_, Type::Date | Type::Time | Type::Timestamp | Type::Timestamptz) => {
            datetime::format(value.int(), ty, zone)
        }
        (Value::Int(number), _) => number.to_string(),
        (Value::Float(number), _) => format_float(*number, ty),
        (Value::Numeric(number), _) => number.to_plain_string(),
        (Value::Bytes(bytes), Type::Uuid) => {
            [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&bytes[part])).join("-")
        }
        (Value::Bytes(bytes), _) => format!("\\x{}", hex::encode(bytes)),
        (Value::Interval(interval), _) => interval.to_string(),
        (Value::Array(elements), Type::Int2vector | Type::Oidvector) => {
            elements.iter().map(|it| it.int().to_string()).collect::<Vec<_>>().join(" ")
        }
        (Value::Array(elements), _) => {
            let mut out = vec![b'{'];
            for (at, element) in elements.iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                match element {
                    Value::Null => out.extend(b"NULL"),
                    _ => array::write_element(&format(element, ty.scalar(), zone), &mut out),
                }
            }
            String::from_utf8(out).expect("its parts are text") + "}"
        }
    })
}

/// Returns the shortest text that is read as the same number.
fn format_float(number: f64, ty: Type) -> String {
    let (plain, scientific, digits) = match ty {
        Type::Float4 => ((number as f32).to_string(), format!("{:e}", number as f32), 6),
        _ => (number.to_string(), format!("{number:e}"), 15),
    };
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return plain.replace("inf", "Infinity");
    };
    let exponent: i32 = exponent.parse().expect("it was just formatted");
    if (-4..digits).contains(&exponent) { plain } else { format!("{mantissa}e{exponent:+03}") }
}

/// Parses any type that needs no catalog.
pub(crate) fn parse(text: &str, ty: Type, clock: &Clock) -> Result<Value> {
    let trimmed = text.trim_ascii();
    let parsed = match ty {
        Type::Text | Type::Varchar | Type::Unknown => Some(text.into()),
        Type::Bpchar => Some(Value::Padded(text.into())),
        Type::Name => Some(name(text).into()),
        Type::Char if let Some(first) = text.get(..text.len().min(1)) => Some(first.into()),
        Type::Void => Some("".into()),
        Type::Bool => parse_bool(trimmed).map(Value::from),
        Type::Int2 | Type::Int4 | Type::Int8 | Type::Oid => {
            parse_integer(trimmed, ty).transpose()?
        }
        Type::Float4 | Type::Float8 => parse_float(trimmed, ty).transpose()?,
        Type::Numeric => numeric::parse(trimmed).transpose()?,
        Type::Bytea if let Some(digits) = text.strip_prefix("\\x") => Some(parse_hex(digits)?),
        Type::Bytea => parse_escaped(text.as_bytes()),
        Type::Uuid => parse_uuid(text),
        Type::Json | Type::Jsonb => Some(json::parse(text, ty)?),
        Type::Date | Type::Time | Type::Timestamp | Type::Timestamptz => {
            Some(datetime::parse(text, ty, clock)?.into())
        }
        Type::Interval => Some(Interval::parse(text, Unit::Micros(SECOND_US))?.into()),
        Type::Array(element) => Some(array::parse(text, &|text| parse(text, *element, clock))?),
        _ => return unsupported(format_args!("this input of type {ty}")),
    };
    parsed.ok_or_else(|| error!(InvalidText, "invalid input syntax for type {ty}: \"{text}\""))
}

pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    let begins =
        |word: &&str| word.get(..text.len()).is_some_and(|it| it.eq_ignore_ascii_case(text));
    let is_true = ["true", "yes", "on", "1"].iter().any(begins);
    (is_true != ["false", "no", "off", "0"].iter().any(begins)).then_some(is_true)
}

fn parse_integer(text: &str, ty: Type) -> Option<Result<Value>> {
    let number = match text.parse::<i64>() {
        Ok(number @ -0x8000_0000..0) if ty == Type::Oid => Some((number as u32).into()),
        Ok(number) => Some(number),
        Err(error) if matches!(error.kind(), IntErrorKind::Empty | IntErrorKind::InvalidDigit) => {
            return None;
        }
        Err(_) => None,
    };
    Some(
        numeric::integer(number, ty)
            .map_err(|_| error!(OutOfRange, "value \"{text}\" is out of range for type {ty}")),
    )
}

fn parse_float(text: &str, ty: Type) -> Option<Result<Value>> {
    let number =
        if ty == Type::Float4 { text.parse::<f32>().ok()?.into() } else { text.parse().ok()? };
    let is_special = !text.split(['e', 'E']).next()?.contains(|c| matches!(c, '1'..='9'));
    Some(numeric::float(number, ty, is_special, is_special))
}

pub(crate) fn parse_hex(digits: &str) -> Result<Value> {
    let decoded = hex::decode(digits.replace([' ', '\n', '\t', '\r'], ""));
    decoded.map(Value::from).map_err(|_| error!(InvalidParameter, "invalid hexadecimal data"))
}

pub(crate) fn parse_escaped(mut text: &[u8]) -> Option<Value> {
    let mut bytes = Vec::new();
    loop {
        let (byte, length) = match *text {
            [] => return Some(bytes.into()),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => {
                ((a & 7) << 6 | (b & 7) << 3 | c & 7, 4)
            }
            [b'\\', ..] => return None,
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        text = &text[length..];
    }
}

fn parse_uuid(text: &str) -> Option<Value> {
    let text = text.strip_prefix('{').and_then(|it| it.strip_suffix('}')).unwrap_or(text);
    let are_groups = text.split('-').all(|group| !group.is_empty() && group.len() % 4 == 0);
    hex::decode(text.replace('-', ""))
        .ok()
        .filter(|it| are_groups && it.len() == 16)
        .map(Value::from)
}
