//! Arrays, and the vectors of the catalog. A vector has no NULLs, and its subscripts begin at 0.

use std::borrow::Cow;

use bytes::{Buf, BufMut};

use super::{
    context::{Context, Style},
    data_type::Type,
    declaration::{Category, Declaration, Layout, invalid_binary, routines},
    value::Value,
};
use crate::{
    error::{Result, unsupported},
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

const OTHER_SHAPES: &str = "an array with several dimensions or its own lower bound";

impl Type {
    /// Returns the subscript of the first element of an array or a vector.
    pub fn first_subscript(self) -> i64 {
        self.is_array().into()
    }
}

fn element_of(ty: Type) -> Type {
    ty.element().expect("the type is an array or a vector")
}

/// Also counts the vertical tab, as PostgreSQL does.
pub(super) fn is_space(character: char) -> bool {
    character.is_ascii_whitespace() || character == '\x0b'
}

fn parse_text(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    let malformed = || error!(InvalidText, "malformed array literal: \"{text}\"");
    if text.starts_with('[') && text.contains("]=") {
        return unsupported(OTHER_SHAPES);
    }
    let after_brace = text.trim_matches(is_space).strip_prefix('{').ok_or_else(malformed)?;
    let mut rest =
        after_brace.strip_suffix('}').ok_or_else(malformed)?.trim_start_matches(is_space);
    if rest.starts_with('{') {
        return unsupported(OTHER_SHAPES);
    }
    let mut elements = Vec::new();
    let mut has_more = !rest.is_empty();
    while has_more {
        let (element, after) = split_element(rest).ok_or_else(malformed)?;
        let written = rest[..rest.len() - after.len()].trim_end_matches(is_space);
        if written.eq_ignore_ascii_case("null") {
            elements.push(Value::Null);
        } else {
            elements.push(element_of(ty).parse_text(&element, context)?);
        }
        check_size(size_of_val(&elements[..]))?;
        has_more = !after.is_empty();
        if has_more {
            rest = after.strip_prefix(',').ok_or_else(malformed)?.trim_start_matches(is_space);
        }
    }
    Ok(Value::Array(elements.into()))
}

/// Returns the first element without its quotes and escapes, and the text from its comma on.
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
            None | Some(',') if !is_quoted => {
                element.truncate(kept_bytes);
                return (kept_bytes > 0).then_some((element, rest));
            }
            Some('"' | '{' | '}') if !is_quoted => return None,
            Some(character) => element.push(character),
            None => return None,
        }
        if !next.is_some_and(is_space) {
            kept_bytes = element.len();
        }
    }
}

fn format_text<'a>(value: &'a Value, ty: Type, style: &Style) -> Result<Cow<'a, str>> {
    let mut out = String::from("{");
    for (position, element) in value.array().iter().enumerate() {
        if position > 0 {
            out.push(',');
        }
        if element.is_null() {
            out += "NULL";
        } else {
            write_element(&element_of(ty).format_text(element, style)?, &mut out);
        }
        if ty.scalar().is_row() {
            check_size(out.len())?;
        }
    }
    Ok((out + "}").into())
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

/// The header has the number of dimensions, a flag for NULLs, and the type of the elements. Each
/// dimension then has its length and its first subscript.
fn parse_binary(bytes: &mut &[u8], ty: Type, context: &dyn Context) -> Result<Value> {
    let element = element_of(ty);
    let (dimensions, _has_nulls) = (bytes.try_get_u32()?, bytes.try_get_u32()?);
    let oid = bytes.try_get_u32()?;
    if oid != element.oid() {
        fail!(DatatypeMismatch, "binary data has array element type {oid} instead of {element}");
    }
    if dimensions == 0 {
        return Ok(Value::Array([].into()));
    }
    let (count, first_subscript) = (bytes.try_get_u32()?, bytes.try_get_i32()?);
    if dimensions > 1 || count > 0 && i64::from(first_subscript) != ty.first_subscript() {
        return unsupported(OTHER_SHAPES);
    }
    check_size(count as usize * size_of::<Value>())?;
    let array: Value =
        (0..count).map(|_| element.parse_binary_part(bytes, context)).collect::<Result<_>>()?;
    if !ty.is_array() && array.array().iter().any(Value::is_null) {
        return Err(invalid_binary(ty));
    }
    Ok(array)
}

fn write_binary(value: &Value, ty: Type, out: &mut Vec<u8>) {
    let elements = value.array();
    out.put_u32((!elements.is_empty()).into());
    out.put_u32(elements.iter().any(Value::is_null).into());
    out.put_u32(element_of(ty).oid());
    if !elements.is_empty() {
        out.put_u32(elements.len() as u32);
        out.put_i32(ty.first_subscript() as i32);
    }
    for element in elements {
        element_of(ty).write_binary_part(element, out);
    }
}
