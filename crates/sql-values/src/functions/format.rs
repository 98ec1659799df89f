//! The function `format`. A specifier is `%[position$][-][width]type`, and its width may be `*` or
//! `*position$`, which takes it from an argument.

use std::iter;

use super::{
    call::{Call, Rest, Typed},
    declaration::Function,
};
use crate::{
    error::Result,
    functions,
    keywords::{quote_identifier, quote_literal},
    limits::{check_size, check_work},
    types::Type,
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable CalledOnNull {
        3540 format(pattern: Text) -> Text
            => pattern.map(|pattern| format(call, pattern, None)).transpose()?;
        3539 format(pattern: Text, values: [..Any]) -> Text
            => pattern.map(|pattern| format(call, pattern, Some(values))).transpose()?;
    }
};

/// The work of one specifier, beside that for its text.
const SPECIFIER_UNITS: usize = 50;

/// The argument that a specifier takes its value or its width from.
#[derive(Clone, Copy)]
enum Source {
    /// The one behind the argument that was used last.
    Next,
    /// The first one is 1.
    Numbered(usize),
}

#[derive(Clone, Copy)]
enum Width {
    Fixed(usize),
    Argument(Source),
}

#[derive(Clone, Copy)]
struct Specifier {
    source: Source,
    is_left_aligned: bool,
    width: Width,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Plain,
    Identifier,
    Literal,
}

impl Specifier {
    /// Takes a specifier from behind its `%` on.
    fn parse(rest: &mut &str) -> Result<Self> {
        let source = take_position(rest)?;
        let is_left_aligned = rest.starts_with('-');
        *rest = rest.trim_start_matches('-');
        let width = match rest.strip_prefix('*') {
            Some(after) => {
                *rest = after;
                Width::Argument(take_position(rest)?)
            }
            None => Width::Fixed(take_number(rest)?.unwrap_or(0)),
        };
        let kind = match rest.chars().next() {
            Some('s') => Kind::Plain,
            Some('I') => Kind::Identifier,
            Some('L') => Kind::Literal,
            Some(other) => {
                fail!(InvalidParameter, "unrecognized format() type specifier \"{other}\"")
            }
            None => fail!(InvalidParameter, "unterminated format() type specifier"),
        };
        *rest = &rest[1..];
        Ok(Self { source, is_left_aligned, width, kind })
    }
}

fn take_number(rest: &mut &str) -> Result<Option<usize>> {
    let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    *rest = after;
    match digits.parse::<i32>() {
        Ok(number) => Ok(Some(number as usize)),
        Err(_) if digits.is_empty() => Ok(None),
        Err(_) => fail!(OutOfRange, "number is out of range"),
    }
}

/// Takes a number only if a `$` follows it.
fn take_position(rest: &mut &str) -> Result<Source> {
    let mut after = *rest;
    let (Some(number), Some(after)) = (take_number(&mut after)?, after.strip_prefix('$')) else {
        return Ok(Source::Next);
    };
    if number == 0 {
        fail!(InvalidParameter, "format specifies argument 0, but arguments are numbered from 1");
    }
    *rest = after;
    Ok(Source::Numbered(number))
}

struct Formatter<'a> {
    call: &'a Call<'a>,
    values: Vec<Typed<'a>>,
    /// The number of the argument that was used last.
    last: usize,
    /// The size of all arguments that were read as widths. They need not add to the result.
    width_bytes: usize,
    out: String,
}

impl<'a> Formatter<'a> {
    fn take(&mut self, source: Source) -> Result<Typed<'a>> {
        self.last = match source {
            Source::Next => self.last + 1,
            Source::Numbered(number) => number,
        };
        let value = self.values.get(self.last - 1).copied();
        value.ok_or_else(|| error!(InvalidParameter, "too few arguments for format()"))
    }

    /// A negative width aligns to the left, and NULL is 0.
    fn width(&mut self, width: Width) -> Result<i64> {
        let source = match width {
            Width::Fixed(width) => return Ok(width as i64),
            Width::Argument(source) => source,
        };
        let Some(text) = self.take(source)?.text(self.call.style())? else { return Ok(0) };
        self.width_bytes += text.len();
        check_work(self.width_bytes, 1)?;
        work::spend(text.len())?;
        let width = Type::Int4.parse_text(&text, self.call.context)?.int();
        if width == i64::from(i32::MIN) {
            fail!(OutOfRange, "number is out of range");
        }
        Ok(width)
    }

    fn write(&mut self, specifier: Specifier) -> Result<()> {
        let width = self.width(specifier.width)?;
        let text = match (specifier.kind, self.take(specifier.source)?.text(self.call.style())?) {
            (Kind::Plain, text) => text.unwrap_or_default(),
            (Kind::Literal, Some(text)) => quote_literal(&text).into(),
            (Kind::Literal, None) => "NULL".into(),
            (Kind::Identifier, Some(name)) => quote_identifier(&name).into(),
            (Kind::Identifier, None) => {
                fail!(NullNotAllowed, "null values cannot be formatted as an SQL identifier")
            }
        };
        let spaces = (width.unsigned_abs() as usize).saturating_sub(text.chars().count());
        check_size(self.out.len() + text.len() + spaces)?;
        work::spend(SPECIFIER_UNITS + text.len() + spaces)?;
        let leading = if specifier.is_left_aligned || width < 0 { 0 } else { spaces };
        self.out.extend(iter::repeat_n(' ', leading));
        self.out += &text;
        self.out.extend(iter::repeat_n(' ', spaces - leading));
        Ok(())
    }
}

fn format<'a>(call: &'a Call<'a>, mut pattern: &str, values: Option<Rest<'a>>) -> Result<String> {
    let values = values.into_iter().flat_map(Rest::typed).collect();
    let mut formatter = Formatter { call, values, last: 0, width_bytes: 0, out: String::new() };
    while let Some((before, after)) = pattern.split_once('%') {
        formatter.out += before;
        pattern = after;
        if let Some(after) = pattern.strip_prefix('%') {
            formatter.out.push('%');
            pattern = after;
        } else {
            formatter.write(Specifier::parse(&mut pattern)?)?;
        }
    }
    check_size(formatter.out.len() + pattern.len())?;
    Ok(formatter.out + pattern)
}
