//! Functions of `bytea`: its parts, its encodings as text, and digests.

use std::{borrow::Cow, ops::Range};

use base64::{Engine, prelude::BASE64_STANDARD};
use md5::Md5;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::{
    declaration::Function,
    strings::{Kept, join, substring_range},
};
use crate::{
    encoding::Encoding,
    error::Result,
    functions,
    limits::{check_size, check_work},
    types::{parse_escaped, parse_hex},
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        2011 byteacat(a: Bytea, b: Bytea) -> Bytea, operator(2018, "||") => concatenate(&[a, b])?;
        2010 length(bytes: Bytea) -> Int4 => bytes.len();
        720 octet_length(bytes: Bytea) -> Int4 => bytes.len();
        1810 bit_length(bytes: Bytea) -> Int4 => 8 * bytes.len();
        6163 bit_count(bytes: Bytea) -> Int8
            => bytes.iter().map(|byte| byte.count_ones()).sum::<u32>();
        2086 substr(bytes: Bytea, start: Int4) -> Bytea => part(bytes, start - 1..i64::MAX);
        2013 substring(bytes: Bytea, start: Int4) -> Bytea => part(bytes, start - 1..i64::MAX);
        2085 substr(bytes: Bytea, start: Int4, count: Int4) -> Bytea
            => part(bytes, substring_range(start, count)?);
        2012 substring(bytes: Bytea, start: Int4, count: Int4) -> Bytea
            => part(bytes, substring_range(start, count)?);
        752 overlay(bytes: Bytea, new: Bytea, start: Int4) -> Bytea
            => overlay(bytes, new, start, new.len() as i64)?;
        749 overlay(bytes: Bytea, new: Bytea, start: Int4, count: Int4) -> Bytea
            => overlay(bytes, new, start, count)?;
        2014 position(bytes: Bytea, part: Bytea) -> Int4 => position(bytes, part)?;
        2015 btrim(bytes: Bytea, removed: Bytea) -> Bytea
            => trim_end(trim_start(bytes, removed), removed);
        6195 ltrim(bytes: Bytea, removed: Bytea) -> Bytea => trim_start(bytes, removed);
        6196 rtrim(bytes: Bytea, removed: Bytea) -> Bytea => trim_end(bytes, removed);

        721 get_byte(bytes: Bytea, index: Int4) -> Int4
            => u32::from(bytes[checked_index(index, bytes.len())?]);
        722 set_byte(bytes: Bytea, index: Int4, byte: Int4) -> Bytea
            => with_byte(bytes, checked_index(index, bytes.len())?, byte as u8);
        723 get_bit(bytes: Bytea, index: Int8) -> Int4 => bit(bytes, index)?;
        724 set_bit(bytes: Bytea, index: Int8, bit: Int4) -> Bytea => with_bit(bytes, index, bit)?;

        1946 encode(bytes: Bytea, format: Text) -> Text => encode(bytes, format)?;
        1947 decode(text: Text, format: Text) -> Bytea => decode(text, format)?;
        2311 md5(text: Text) -> Text => hex::encode(digest::<Md5>(text.as_bytes())?);
        2321 md5(bytes: Bytea) -> Text => hex::encode(digest::<Md5>(bytes)?);
        3419 sha224(bytes: Bytea) -> Bytea => digest::<Sha224>(bytes)?;
        3420 sha256(bytes: Bytea) -> Bytea => digest::<Sha256>(bytes)?;
        3421 sha384(bytes: Bytea) -> Bytea => digest::<Sha384>(bytes)?;
        3422 sha512(bytes: Bytea) -> Bytea => digest::<Sha512>(bytes)?;
    }
    Stable Strict {
        1717 convert_to(text: Text, encoding: Name) -> Bytea, follows_arguments()
            => &*Encoding::named(encoding)?.encode(text)?;
        1714 convert_from(bytes: Bytea, encoding: Name) -> Text, follows_arguments()
            => &*decode_text(bytes, encoding)?;
        1813 convert(bytes: Bytea, from: Name, to: Name) -> Bytea
            => &*Encoding::named(to)?.encode(&decode_text(bytes, from)?)?;
        1713 length(bytes: Bytea, encoding: Name) -> Int4
            => decode_text(bytes, encoding)?.chars().count();
    }
};

/// The bytes that one line of base64 encodes.
const BASE64_LINE_BYTES: usize = 57;

/// The work of starting a comparison at one offset.
const OFFSET_UNITS: usize = 4;

fn concatenate(parts: &[&[u8]]) -> Result<Vec<u8>> {
    check_size(parts.iter().map(|part| part.len()).sum())?;
    Ok(parts.concat())
}

/// Returns the bytes at these positions, as far as they exist.
fn part(bytes: &[u8], Range { start, end }: Range<i64>) -> &[u8] {
    let [start, end] = [start, end].map(|position| position.clamp(0, bytes.len() as i64) as usize);
    &bytes[start..end]
}

fn overlay(bytes: &[u8], new: &[u8], start: i64, count: i64) -> Result<Vec<u8>> {
    let Kept { before, after } = Kept::around(start, count)?;
    concatenate(&[part(bytes, before), new, part(bytes, after)])
}

/// Returns the number of the byte at which a part begins, or 0.
fn position(bytes: &[u8], part: &[u8]) -> Result<usize> {
    // A comparison covers about 16 bytes in a step.
    check_work(bytes.len(), part.len() / 16)?;
    for offset in 0..=bytes.len() {
        work::spend(OFFSET_UNITS + part.len() / 16)?;
        if bytes[offset..].starts_with(part) {
            return Ok(offset + 1);
        }
    }
    Ok(0)
}

pub(super) fn digest<D: Digest>(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut hasher = D::new();
    hash_in_pieces(bytes, |piece| hasher.update(piece))?;
    Ok(hasher.finalize().to_vec())
}

/// Passes bytes to a hash function, which may take several slices.
pub(super) fn hash_in_pieces(bytes: &[u8], mut update: impl FnMut(&[u8])) -> Result<()> {
    const PIECE_BYTES: usize = 64 << 10;
    const BYTE_UNITS: usize = 2;
    for piece in bytes.chunks(PIECE_BYTES) {
        work::spend(BYTE_UNITS * piece.len())?;
        update(piece);
    }
    Ok(())
}

fn one_of(bytes: &[u8]) -> impl Fn(&&u8) -> bool {
    let mut is_listed = [false; 256];
    for byte in bytes {
        is_listed[usize::from(*byte)] = true;
    }
    move |byte| is_listed[usize::from(**byte)]
}

fn trim_start<'a>(bytes: &'a [u8], removed: &[u8]) -> &'a [u8] {
    &bytes[bytes.iter().take_while(one_of(removed)).count()..]
}

fn trim_end<'a>(bytes: &'a [u8], removed: &[u8]) -> &'a [u8] {
    &bytes[..bytes.len() - bytes.iter().rev().take_while(one_of(removed)).count()]
}

/// Checks the index of a byte or a bit among so many. The first one is 0.
fn checked_index(index: i64, count: usize) -> Result<usize> {
    let last = count as i64 - 1;
    if !(0..=last).contains(&index) {
        fail!(ArraySubscript, "index {index} out of valid range, 0..{last}");
    }
    Ok(index as usize)
}

fn with_byte(bytes: &[u8], index: usize, byte: u8) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    changed[index] = byte;
    changed
}

/// The bits of a byte are counted from the least significant one on, also in [`with_bit`].
fn bit(bytes: &[u8], index: i64) -> Result<u32> {
    let index = checked_index(index, 8 * bytes.len())?;
    Ok(u32::from(bytes[index / 8] >> (index % 8) & 1))
}

fn with_bit(bytes: &[u8], index: i64, bit: i64) -> Result<Vec<u8>> {
    let index = checked_index(index, 8 * bytes.len())?;
    let (old, mask) = (bytes[index / 8], 1 << (index % 8));
    match bit {
        0 => Ok(with_byte(bytes, index / 8, old & !mask)),
        1 => Ok(with_byte(bytes, index / 8, old | mask)),
        _ => fail!(InvalidParameter, "new bit must be 0 or 1"),
    }
}

fn decode_text<'a>(bytes: &'a [u8], encoding: &str) -> Result<Cow<'a, str>> {
    let text = Encoding::named(encoding)?.decode(bytes)?;
    check_size(text.len()).map(|()| text)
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
