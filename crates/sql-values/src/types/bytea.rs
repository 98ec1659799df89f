//! `bytea`.

use std::{borrow::Cow, mem};

use super::{
    context::{Context, Style},
    data_type::Type,
    declaration::{Declaration, routines},
    style::ByteaOutput,
    value::Value,
};
use crate::error::Result;

pub(super) static BYTEA: Declaration = Declaration {
    oid: 17,
    array_oid: 1001,
    name: "bytea",
    sql_name: "bytea",
    routines: routines![1244 byteain, 31 byteaout, 2412 bytearecv, 2413 byteasend],
    parse_text,
    format_text,
    parse_binary: |bytes, _, _| Ok(mem::take(bytes).into()),
    write_binary: |value, _, out| out.extend_from_slice(value.bytes()),
    ..Declaration::USUAL
};

fn parse_text(text: &str, _: Type, _: &dyn Context) -> Result<Value> {
    match text.strip_prefix("\\x") {
        Some(digits) => parse_hex(digits).map(Value::from),
        None => parse_escaped(text).map(Value::from),
    }
}

fn format_text<'a>(value: &'a Value, _: Type, style: &Style) -> Result<Cow<'a, str>> {
    if style.bytea == ByteaOutput::Hex {
        return Ok(format!("\\x{}", hex::encode(value.bytes())).into());
    }
    let mut text = String::new();
    for byte in value.bytes() {
        match byte {
            b'\\' => text.push_str("\\\\"),
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => text.push_str(&format!("\\{byte:03o}")),
        }
    }
    Ok(text.into())
}

/// Parses pairs of hexadecimal digits, which white space may separate.
pub(crate) fn parse_hex(digits: &str) -> Result<Vec<u8>> {
    hex::decode(digits.replace([' ', '\n', '\t', '\r'], ""))
        .map_err(|_| error!(InvalidParameter, "invalid hexadecimal data"))
}

/// Parses a text in which a backslash is followed by another one, or by three octal digits.
pub(crate) fn parse_escaped(text: &str) -> Result<Vec<u8>> {
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::new());
    loop {
        let (byte, length) = match *rest {
            [] => return Ok(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', ..] => {
                ((high & 7) << 6 | (middle & 7) << 3 | low & 7, 4)
            }
            [b'\\', ..] => fail!(InvalidText, "invalid input syntax for type bytea"),
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}
