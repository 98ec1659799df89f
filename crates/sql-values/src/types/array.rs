//! Arrays, and the vectors of the catalog. A vector has no NULLs, and its subscripts begin at 0.

use std::{borrow::Cow, mem};

use bytes::{Buf, BufMut};

use super::{
    context::{Context, Style},
    data_type::{FIRST_OID, Oid, Type},
    declaration::{Category, Declaration, Layout, invalid_binary, routines},
    dimensions::check_dimension_count,
    value::{Dimension, Value},
};
use crate::{
    error::{Error, Result},
    limits::check_size,
};

pub(super) static ARRAY: Declaration = Declaration {
    category: Category::Array,
    routines: routines![750 array_in, 751 array_out, 2400 array_recv, 2401 array_send],
    parse_text,
    format_text,
    parse_binary,
    write_binary,
    ..Declaration::USUAL
};

const VECTOR: Declaration = Declaration {
    category: Category::Array,
    parse_text: parse_vector,
    format_text: format_vector,
    parse_binary,
    write_binary,
    ..Declaration::USUAL
};

pub(super) static INT2VECTOR: Declaration = Declaration {
    oid: 22,
    array_oid: 1006,
    name: "int2vector",
    sql_name: "int2vector",
    layout: Layout { bytes: -1, alignment: 'i', storage: 'p' },
    routines: routines![
        40 int2vectorin, 41 int2vectorout, 2410 int2vectorrecv, 2411 int2vectorsend
    ],
    element: Some(Type::Int2),
    ..VECTOR
};

pub(super) static OIDVECTOR: Declaration = Declaration {
    oid: 30,
    array_oid: 1013,
    name: "oidvector",
    sql_name: "oidvector",
    layout: Layout { bytes: -1, alignment: 'i', storage: 'p' },
    routines: routines![54 oidvectorin, 55 oidvectorout, 2420 oidvectorrecv, 2421 oidvectorsend],
    element: Some(Type::Oid),
    ..VECTOR
};

fn element_of(ty: Type) -> Type {
    ty.element().expect("the type is an array or a vector")
}

/// Also counts the vertical tab, as PostgreSQL does.
pub(super) fn is_space(character: char) -> bool {
    character.is_ascii_whitespace() || character == '\x0b'
}

fn parse_text(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    let mut reader = Reader { text, rest: text, lengths: Vec::new(), elements: Vec::new() };
    let stated = reader.bounds()?;
    reader.list(0)?;
    let mut dimensions: Vec<_> = reader.lengths.iter().copied().map(Dimension::from_one).collect();
    let has_stated_lengths = stated.iter().map(|dimension| &dimension.length).eq(&reader.lengths);
    if !reader.rest.chars().all(is_space) || !stated.is_empty() && !has_stated_lengths {
        return Err(reader.malformed());
    }
    if !stated.is_empty() {
        dimensions = stated;
    }
    if Dimension::count_elements(&dimensions)? != reader.elements.len() {
        return Err(reader.malformed());
    }
    let parse = |element: &Option<String>| match element {
        Some(text) => element_of(ty).parse_text(text, context),
        None => Ok(Value::Null),
    };
    Value::with_dimensions(dimensions, reader.elements.iter().map(parse).collect::<Result<_>>()?)
}

/// Splits a text such as `[0:1][1:2]={{a,"b c"},{NULL,d}}`.
struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    /// The length of the lists at each depth. It is 0 until the first of them has ended.
    lengths: Vec<usize>,
    elements: Vec<Option<String>>,
}

impl Reader<'_> {
    fn malformed(&self) -> Error {
        error!(InvalidText, "malformed array literal: \"{}\"", self.text)
    }

    /// Skips spaces, and takes a character if it comes next.
    fn eat(&mut self, character: char) -> bool {
        self.rest = self.rest.trim_start_matches(is_space);
        self.rest.strip_prefix(character).map(|after| self.rest = after).is_some()
    }

    fn expect(&mut self, character: char) -> Result<()> {
        if self.eat(character) { Ok(()) } else { Err(self.malformed()) }
    }

    /// Takes the dimensions before the `=`, if the text states them.
    fn bounds(&mut self) -> Result<Vec<Dimension>> {
        let mut dimensions = Vec::new();
        while self.eat('[') {
            check_dimension_count(dimensions.len() + 1)?;
            let (bounds, after) = self.rest.split_once(']').ok_or_else(|| self.malformed())?;
            let (lower, upper) = bounds.split_once(':').unwrap_or(("1", bounds));
            let (Ok(lower), Ok(upper)) = (lower.parse::<i32>(), upper.parse::<i32>()) else {
                return Err(self.malformed());
            };
            if upper < lower {
                fail!(ArraySubscript, "upper bound cannot be less than lower bound");
            }
            dimensions.push(Dimension::between(lower.into(), upper.into()));
            self.rest = after;
        }
        if !dimensions.is_empty() {
            self.expect('=')?;
        }
        Ok(dimensions)
    }

    /// Takes a list in braces. All lists of one depth must have one length.
    fn list(&mut self, depth: usize) -> Result<()> {
        self.expect('{')?;
        check_dimension_count(depth + 1)?;
        if depth == self.lengths.len() {
            if !self.elements.is_empty() {
                return Err(self.malformed());
            }
            self.lengths.push(0);
        }
        let mut length = 0;
        while !self.eat('}') {
            if length > 0 {
                self.expect(',')?;
            }
            self.rest = self.rest.trim_start_matches(is_space);
            if self.rest.starts_with('{') { self.list(depth + 1) } else { self.element(depth) }?;
            length += 1;
        }
        let known = mem::replace(&mut self.lengths[depth], length);
        if known != 0 && known != length { Err(self.malformed()) } else { Ok(()) }
    }

    fn element(&mut self, depth: usize) -> Result<()> {
        let split = split_element(self.rest).filter(|_| depth + 1 == self.lengths.len());
        let (element, after) = split.ok_or_else(|| self.malformed())?;
        let written = self.rest[..self.rest.len() - after.len()].trim_end_matches(is_space);
        self.elements.push((!written.eq_ignore_ascii_case("null")).then_some(element));
        self.rest = after;
        check_size(size_of_val(&self.elements[..]))
    }
}

/// Returns the first element without its quotes and escapes, and the text behind it.
fn split_element(text: &str) -> Option<(String, &str)> {
    let after_quote = text.strip_prefix('"');
    let is_quoted = after_quote.is_some();
    let mut characters = after_quote.unwrap_or(text).chars();
    let mut element = String::new();
    // An element without quotes ends before its trailing spaces, unless they are escaped.
    let mut kept_bytes = 0;
    loop {
        let rest = characters.as_str();
        let next = characters.next();
        match next {
            Some('\\') => element.push(characters.next()?),
            Some('"') if is_quoted => {
                return Some((element, characters.as_str().trim_start_matches(is_space)));
            }
            Some(',' | '}') if !is_quoted => {
                element.truncate(kept_bytes);
                return (kept_bytes > 0).then_some((element, rest));
            }
            Some('"' | '{') if !is_quoted => return None,
            Some(character) => element.push(character),
            None => return None,
        }
        if !next.is_some_and(is_space) {
            kept_bytes = element.len();
        }
    }
}

fn format_text<'a>(value: &'a Value, ty: Type, style: &Style) -> Result<Cow<'a, str>> {
    let (dimensions, mut out) = (value.dimensions(), String::new());
    if dimensions.iter().any(|dimension| dimension.lower != 1) {
        out.extend(dimensions.iter().map(Dimension::to_string));
        out.push('=');
    }
    write_list(value.array(), &dimensions, element_of(ty), style, &mut out)?;
    Ok(out.into())
}

fn write_list(
    elements: &[Value],
    dimensions: &[Dimension],
    ty: Type,
    style: &Style,
    out: &mut String,
) -> Result<()> {
    let inner = dimensions.get(1..).unwrap_or_default();
    let part_length = inner.iter().map(|dimension| dimension.length).product();
    out.push('{');
    for (position, part) in elements.chunks(part_length).enumerate() {
        if position > 0 {
            out.push(',');
        }
        match part {
            _ if !inner.is_empty() => write_list(part, inner, ty, style, out)?,
            [Value::Null] => *out += "NULL",
            _ => write_element(&ty.format_text(&part[0], style)?, out),
        }
        if ty.is_row() {
            check_size(out.len())?;
        }
    }
    out.push('}');
    Ok(())
}

fn write_element(element: &str, out: &mut String) {
    let is_special = |character| "{},\"\\".contains(character) || is_space(character);
    if element.is_empty() || element.eq_ignore_ascii_case("null") || element.contains(is_special) {
        out.extend(["\"", &element.replace('\\', "\\\\").replace('"', "\\\""), "\""]);
    } else {
        *out += element;
    }
}

fn parse_vector(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    let words = text.split_ascii_whitespace();
    check_size(words.clone().count() * size_of::<Value>())?;
    words.map(|word| element_of(ty).parse_text(word, context)).collect()
}

fn format_vector<'a>(value: &'a Value, _: Type, _: &Style) -> Result<Cow<'a, str>> {
    let numbers: Vec<_> = value.array().iter().map(|element| element.int().to_string()).collect();
    Ok(numbers.join(" ").into())
}

impl Type {
    /// Returns true if binary data may name it by an OID. That of a user's type differs between
    /// databases, and may be that of a domain, so only those of built-in types are compared.
    pub(super) fn may_have_oid(self, oid: Oid) -> bool {
        oid == self.oid() || oid >= FIRST_OID || self.oid() >= FIRST_OID
    }
}

/// The header has the number of dimensions, a flag for NULLs, and the type of the elements. Each
/// dimension then has its length and its first subscript.
fn parse_binary(bytes: &mut &[u8], ty: Type, context: &dyn Context) -> Result<Value> {
    let element = element_of(ty);
    let (dimension_count, _has_nulls) = (bytes.try_get_u32()?, bytes.try_get_u32()?);
    check_dimension_count(dimension_count as usize)?;
    let oid = bytes.try_get_u32()?;
    if !element.may_have_oid(oid) {
        fail!(DatatypeMismatch, "binary data has array element type {oid} instead of {element}");
    }
    let mut dimensions = Vec::new();
    for _ in 0..dimension_count {
        let (length, lower) = (bytes.try_get_u32()? as usize, bytes.try_get_i32()?.into());
        dimensions.push(Dimension { lower, length });
    }
    let count = Dimension::count_elements(&dimensions)?;
    let elements: Vec<_> =
        (0..count).map(|_| element.parse_binary_part(bytes, context)).collect::<Result<_>>()?;
    if ty.is_array() {
        return Value::with_dimensions(dimensions, elements);
    }
    let is_list = matches!(dimensions[..], [] | [Dimension { lower: 0, .. }]);
    if !is_list || elements.iter().any(Value::is_null) {
        return Err(invalid_binary(ty));
    }
    Ok(Value::Array(elements.into()))
}

fn write_binary(value: &Value, ty: Type, out: &mut Vec<u8>) {
    let (dimensions, elements) = (ty.dimensions_of(value), value.array());
    out.put_u32(dimensions.len() as u32);
    out.put_u32(elements.iter().any(Value::is_null).into());
    out.put_u32(element_of(ty).oid());
    for Dimension { lower, length } in dimensions {
        out.put_u32(length as u32);
        out.put_i32(lower as i32);
    }
    for element in elements {
        element_of(ty).write_binary_part(element, out);
    }
}
