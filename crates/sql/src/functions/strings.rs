//! Functions of strings and bytes, in the C locale: only ASCII letters have a case.

use std::ops::Range;

use base64::{Engine, prelude::BASE64_STANDARD};
use md5::Md5;
use sha2::{Digest, Sha256};

use super::table::{Call, Table};
use crate::{
    error::{Result, unsupported},
    limits::{check_size, check_work},
    syntax::{quote_identifier, quote_literal},
    types::{Type, Value, text},
};

pub(super) fn add(t: &mut Table) {
    t.add("||", "text text > text, text nonarray > text, nonarray text > text", |c| {
        join("", [c.cast(0, Type::Text)?.text(), c.cast(1, Type::Text)?.text()])
    });
    t.add("length char_length character_length", "text > int4, bpchar > int4", |c| {
        Ok(c.cast(0, Type::Text)?.text().chars().count().into())
    });
    t.add("octet_length", "text > int4, bpchar > int4", |c| Ok(c[0].text().len().into()));
    t.add("lower", "text > text", |c| Ok(c[0].text().to_ascii_lowercase().into()));
    t.add("upper", "text > text", |c| Ok(c[0].text().to_ascii_uppercase().into()));
    t.add("initcap", "text > text", |c| {
        let mut text = c[0].text().as_bytes().to_ascii_lowercase();
        text.split_mut(|it| !it.is_ascii_alphanumeric())
            .flat_map(|it| it.first_mut())
            .for_each(u8::make_ascii_uppercase);
        Ok(text::utf8(&text)?.into())
    });
    t.add("reverse", "text > text", |c| Ok(String::from_iter(c[0].text().chars().rev()).into()));
    t.add("ascii", "text > int4", |c| Ok(c[0].text().chars().next().map_or(0, u32::from).into()));
    t.add("chr", "int4 > text", |c| match u32::try_from(c[0].int()).map(char::from_u32) {
        Ok(Some(character @ '\x01'..)) => Ok(character.to_string().into()),
        Ok(_) => fail!(LimitExceeded, "requested character not valid for encoding: {}", c[0].int()),
        Err(_) => fail!(InvalidParameter, "character number must be positive"),
    });
    t.add("btrim", "text text? > text", |c| {
        Ok(c[0].text().trim_matches(|it| c.text_or(1, " ").contains(it)).into())
    });
    t.add("ltrim", "text text? > text", |c| {
        Ok(c[0].text().trim_start_matches(|it| c.text_or(1, " ").contains(it)).into())
    });
    t.add("rtrim", "text text? > text", |c| {
        Ok(c[0].text().trim_end_matches(|it| c.text_or(1, " ").contains(it)).into())
    });
    t.add("lpad", "text int4 text? > text", |c| {
        join("", [&padding(c)?, characters(c[0].text(), 0..c[1].int())])
    });
    t.add("rpad", "text int4 text? > text", |c| {
        join("", [characters(c[0].text(), 0..c[1].int()), &padding(c)?])
    });
    t.add("repeat", "text int4 > text", |c| {
        let count = c[1].int().max(0) as usize;
        check_size(c[0].text().len() * count).map(|()| c[0].text().repeat(count).into())
    });
    t.add("to_hex", "int4 > text", |c| Ok(format!("{:x}", c[0].int() as i32).into()));
    t.add("to_hex", "int8 > text", |c| Ok(format!("{:x}", c[0].int()).into()));
    add_parts(t);
    add_formats(t);
    add_bytes(t);
}

pub(super) fn join<T: AsRef<str>>(
    separator: &str,
    parts: impl IntoIterator<Item = T>,
) -> Result<Value> {
    try_join(separator, parts.into_iter().map(Ok)).map(Value::from)
}

pub(super) fn try_join<T: AsRef<str>>(
    separator: &str,
    parts: impl Iterator<Item = Result<T>>,
) -> Result<String> {
    let mut text = String::new();
    for (at, part) in parts.enumerate() {
        text.extend([if at > 0 { separator } else { "" }, part?.as_ref()]);
        check_size(text.len())?;
    }
    Ok(text)
}

/// Returns the characters with these numbers, as far as they exist. The first one is 0.
fn characters(text: &str, Range { start, end }: Range<i64>) -> &str {
    let offset =
        |number: i64| text.char_indices().nth(number.max(0) as usize).map_or(text.len(), |it| it.0);
    &text[offset(start)..offset(end.max(start))]
}

fn length(c: &Call<'_>) -> i64 {
    c[0].text().chars().count() as i64
}

fn padding(c: &Call<'_>) -> Result<String> {
    let count = (c[1].int() - length(c)).max(0) as usize;
    check_size(count).map(|()| c.text_or(2, " ").chars().cycle().take(count).collect())
}

fn substring_range(c: &Call<'_>) -> Result<Range<i64>> {
    let (start, count) = (c[1].int() - 1, c.int_or(2, 1 << 40));
    if count < 0 {
        fail!(SubstringError, "negative substring length not allowed");
    }
    Ok(start..start + count)
}

fn add_parts(t: &mut Table) {
    t.add("substr substring", "text int4 int4? > text", |c| {
        Ok(characters(c[0].text(), substring_range(c)?).into())
    });
    t.add("left", "text int4 > text", |c| {
        Ok(characters(c[0].text(), 0..c[1].int() + if c[1].int() < 0 { length(c) } else { 0 })
            .into())
    });
    t.add("right", "text int4 > text", |c| {
        Ok(characters(
            c[0].text(),
            if c[1].int() < 0 { 0 } else { length(c) } - c[1].int()..length(c),
        )
        .into())
    });
    t.add("overlay", "text text int4 int4? > text", |c| {
        let (text, start) = (c[0].text(), c[2].int() - 1);
        if start < 0 {
            fail!(SubstringError, "negative substring length not allowed");
        }
        let end = start + c.int_or(3, c[1].text().chars().count() as i64);
        join("", [characters(text, 0..start), c[1].text(), characters(text, end..length(c))])
    });
    t.add("strpos position", "text text > int4", |c| {
        Ok(c[0]
            .text()
            .find(c[1].text())
            .map_or(0, |at| c[0].text()[..at].chars().count() + 1)
            .into())
    });
    t.add("^@ starts_with", "text text > bool", |c| {
        Ok(c[0].text().starts_with(c[1].text()).into())
    });
    t.add("replace", "text text text > text", |c| {
        join(c[2].text(), split(c[0].text(), c[1].text()))
    });
    t.add("translate", "text text text > text", |c| {
        let translate = |old| {
            c[1].text()
                .chars()
                .position(|it| it == old)
                .map_or(Some(old), |at| c[2].text().chars().nth(at))
        };
        check_work(c[0].text().len(), 4 * c[1].text().len())
            .map(|()| String::from_iter(c[0].text().chars().filter_map(translate)).into())
    });
    t.add("split_part", "text text int4 > text", |c| {
        let parts = || split(c[0].text(), c[1].text());
        let at = match c[2].int() {
            0 => fail!(InvalidParameter, "field position must not be zero"),
            number @ 1.. => number - 1,
            number => parts().count() as i64 + number,
        };
        Ok(at.try_into().ok().and_then(|at| parts().nth(at)).unwrap_or("").into())
    });
}

/// An empty separator is never found.
pub(super) fn split<'a>(text: &'a str, separator: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(if separator.is_empty() { "\0" } else { separator })
}

fn shown(c: &Call<'_>, at: usize) -> Option<String> {
    Some(text::format(c[at].non_null()?, c.types[at], &c.namespace.clock.zone).into_owned())
}

fn add_formats(t: &mut Table) {
    t.add_called_on_null("concat", "any* > text", |c| {
        join("", (0..c.types.len()).filter_map(|at| shown(c, at)))
    });
    t.add_called_on_null("concat_ws", "text any* > text", |c| {
        c[0].non_null().map_or(Ok(Value::Null), |it| {
            join(it.text(), (1..c.types.len()).filter_map(|at| shown(c, at)))
        })
    });
    t.add("quote_ident", "text > text", |c| Ok(quote_identifier(c[0].text()).into()));
    t.add("quote_literal", "any > text", |c| {
        Ok(quote_literal(c.cast(0, Type::Text)?.text()).into())
    });
    t.add_called_on_null("format", "text > text, text any* > text", |c| {
        if c[0].is_null() { Ok(Value::Null) } else { format(c) }
    });
}

fn format(c: &Call<'_>) -> Result<Value> {
    let (mut pattern, mut text, mut next) = (c[0].text().chars(), String::new(), 1..c.types.len());
    while let Some(character) = pattern.next() {
        let mut argument = || {
            next.next()
                .map(|at| shown(c, at))
                .ok_or_else(|| error!(InvalidParameter, "too few arguments for format()"))
        };
        text += &match (character == '%').then(|| pattern.next()) {
            None | Some(Some('%')) => character.to_string(),
            Some(Some('s')) => argument()?.unwrap_or_default(),
            Some(Some('L')) => argument()?.map_or("NULL".to_owned(), |it| quote_literal(&it)),
            Some(Some('I')) => quote_identifier(&argument()?.ok_or_else(|| {
                error!(NullNotAllowed, "null values cannot be formatted as an SQL identifier")
            })?),
            Some(Some('0'..='9' | '-' | '*')) => {
                return unsupported("a position or a width in format()");
            }
            Some(_) => fail!(InvalidParameter, "unrecognized format() type specifier"),
        };
        check_size(text.len())?;
    }
    Ok(text.into())
}

fn check_encoding(c: &Call<'_>) -> Result<()> {
    if ["utf8", "utf-8"].contains(&&*c[1].text().to_lowercase()) {
        Ok(())
    } else {
        unsupported(format_args!("the encoding {}", c[1].text()))
    }
}

fn add_bytes(t: &mut Table) {
    t.add("||", "bytea bytea > bytea", |c| {
        check_size(c[0].bytes().len() + c[1].bytes().len())
            .map(|()| [c[0].bytes(), c[1].bytes()].concat().into())
    });
    t.add("length octet_length", "bytea > int4", |c| Ok(c[0].bytes().len().into()));
    t.add("substr substring", "bytea int4 int4? > bytea", |c| {
        let (Range { start, end }, bytes) = (substring_range(c)?, c[0].bytes());
        let [start, end] = [start, end].map(|it| it.clamp(0, bytes.len() as i64) as usize);
        Ok(bytes[start..end].into())
    });
    t.add(
        "md5",
        "text > text, bytea > text",
        |c| Ok(hex::encode(Md5::digest(c[0].bytes())).into()),
    );
    t.add("sha256", "bytea > bytea", |c| Ok(Sha256::digest(c[0].bytes())[..].into()));
    t.add("convert_to", "text name > bytea", |c| check_encoding(c).map(|()| c[0].bytes().into()));
    t.add("convert_from", "bytea name > text", |c| {
        check_encoding(c).and_then(|()| text::utf8(c[0].bytes())).map(Value::from)
    });
    t.add("encode", "bytea text > text", |c| match &*c[1].text().to_lowercase() {
        "hex" => join("", [hex::encode(c[0].bytes())]),
        "base64" => join(
            "",
            c[0].bytes().chunks(57).map(|line| {
                BASE64_STANDARD.encode(line) + if line.len() == 57 { "\n" } else { "" }
            }),
        ),
        "escape" => join(
            "",
            c[0].bytes().iter().map(|byte| match byte {
                0 | 128.. => format!("\\{byte:03o}"),
                b'\\' => "\\\\".to_owned(),
                _ => char::from(*byte).into(),
            }),
        ),
        other => fail!(InvalidParameter, "unrecognized encoding: \"{other}\""),
    });
    t.add("decode", "text text > bytea", |c| match &*c[1].text().to_lowercase() {
        "hex" => text::parse_hex(c[0].text()),
        "base64" => BASE64_STANDARD
            .decode(String::from_iter(c[0].text().split_ascii_whitespace()))
            .map(Value::from)
            .map_err(|_| error!(InvalidParameter, "invalid base64 data")),
        "escape" => c.cast(0, Type::Bytea),
        other => fail!(InvalidParameter, "unrecognized encoding: \"{other}\""),
    });
}
