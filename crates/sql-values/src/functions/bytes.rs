//! Functions of `bytea`: its parts, its encodings as text, and digests.

use std::ops::Range;

use base64::{Engine, prelude::BASE64_STANDARD};
use md5::Md5;
use sha2::{Digest, Sha256};

use super::{
    declaration::Function,
    strings::{join, substring_range},
};
use crate::{
    error::{Result, unsupported},
    functions,
    limits::check_size,
    types::{parse_escaped, parse_hex, utf8},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        2011 byteacat(a: Bytea, b: Bytea) -> Bytea, operator(2018, "||") => concatenate(a, b)?;
        2010 length(bytes: Bytea) -> Int4 => bytes.len();
        720 octet_length(bytes: Bytea) -> Int4 => bytes.len();
        2086 substr(bytes: Bytea, start: Int4) -> Bytea => part(bytes, start - 1..i64::MAX);
        2013 substring(bytes: Bytea, start: Int4) -> Bytea => part(bytes, start - 1..i64::MAX);
        2085 substr(bytes: Bytea, start: Int4, count: Int4) -> Bytea
            => part(bytes, substring_range(start, count)?);
        2012 substring(bytes: Bytea, start: Int4, count: Int4) -> Bytea
            => part(bytes, substring_range(start, count)?);
        1946 encode(bytes: Bytea, format: Text) -> Text => encode(bytes, format)?;
        1947 decode(text: Text, format: Text) -> Bytea => decode(text, format)?;
        2311 md5(text: Text) -> Text => hex::encode(Md5::digest(text));
        2321 md5(bytes: Bytea) -> Text => hex::encode(Md5::digest(bytes));
        3420 sha256(bytes: Bytea) -> Bytea => Sha256::digest(bytes).to_vec();
    }
    Stable Strict {
        1717 convert_to(text: Text, encoding: Name) -> Bytea, follows_arguments()
            => check_encoding(encoding).map(|()| text.as_bytes())?;
        1714 convert_from(bytes: Bytea, encoding: Name) -> Text, follows_arguments()
            => check_encoding(encoding).and_then(|()| utf8(bytes))?;
    }
    Immutable Unsupported {
        2015 btrim(a: Bytea, b: Bytea) -> Bytea => ();
        6195 ltrim(a: Bytea, b: Bytea) -> Bytea => ();
        752 overlay(a: Bytea, b: Bytea, c: Int4) -> Bytea => ();
        749 overlay(a: Bytea, b: Bytea, c: Int4, d: Int4) -> Bytea => ();
        2014 position(a: Bytea, b: Bytea) -> Int4 => ();
        6196 rtrim(a: Bytea, b: Bytea) -> Bytea => ();
    }
    Stable Unsupported {
        1713 length(a: Bytea, b: Name) -> Int4 => ();
    }
};

/// The bytes that one line of base64 encodes.
const BASE64_LINE_BYTES: usize = 57;

fn concatenate(first: &[u8], second: &[u8]) -> Result<Vec<u8>> {
    check_size(first.len() + second.len())?;
    Ok([first, second].concat())
}

/// Returns the bytes at these positions, as far as they exist.
fn part(bytes: &[u8], Range { start, end }: Range<i64>) -> &[u8] {
    let [start, end] = [start, end].map(|position| position.clamp(0, bytes.len() as i64) as usize);
    &bytes[start..end]
}

fn check_encoding(encoding: &str) -> Result<()> {
    match &*encoding.to_lowercase() {
        "utf8" | "utf-8" => Ok(()),
        _ => unsupported(format_args!("the encoding {encoding}")),
    }
}

fn encode(bytes: &[u8], format: &str) -> Result<String> {
    let base64_line = |line: &[u8]| {
        BASE64_STANDARD.encode(line) + if line.len() == BASE64_LINE_BYTES { "\n" } else { "" }
    };
    let escaped = |byte: &u8| match byte {
        0 | 128.. => format!("\\{byte:03o}"),
        b'\\' => "\\\\".to_owned(),
        _ => char::from(*byte).into(),
    };
    match &*format.to_lowercase() {
        "hex" => join("", [hex::encode(bytes)]),
        "base64" => join("", bytes.chunks(BASE64_LINE_BYTES).map(base64_line)),
        "escape" => join("", bytes.iter().map(escaped)),
        other => fail!(InvalidParameter, "unrecognized encoding: \"{other}\""),
    }
}

fn decode(text: &str, format: &str) -> Result<Vec<u8>> {
    match &*format.to_lowercase() {
        "hex" => parse_hex(text),
        "base64" => BASE64_STANDARD
            .decode(text.split_ascii_whitespace().collect::<String>())
            .map_err(|_| error!(InvalidParameter, "invalid base64 data")),
        "escape" => parse_escaped(text),
        other => fail!(InvalidParameter, "unrecognized encoding: \"{other}\""),
    }
}
