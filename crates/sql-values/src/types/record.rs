//! `record`, and the composite types that are the rows of relations.
//!
//! The text of a row is `(1,"a b",)`, where a missing field is NULL.

use std::{borrow::Cow, rc::Rc};

use bytes::{Buf, BufMut};

use super::{
    array::is_space,
    context::{Context, Style},
    conversion::fit,
    data_type::Type,
    declaration::{Category, Coercion, Declaration, Layout, TextDependency, routines},
    value::{Field, Record, Value},
};
use crate::{
    error::{Result, unsupported},
    limits::check_size,
};

pub(super) static RECORD: Declaration = Declaration {
    oid: 2249,
    array_oid: 2287,
    name: "record",
    sql_name: "record",
    layout: Layout { bytes: -1, alignment: 'd', storage: 'x' },
    routines: routines![2290 record_in, 2291 record_out, 2402 record_recv, 2403 record_send],
    category: Category::Pseudo,
    ..ROW
};

pub(super) static COMPOSITE: Declaration = Declaration {
    name: "record",
    sql_name: "record",
    category: Category::Composite,
    layout: RECORD.layout,
    routines: RECORD.routines,
    ..ROW
};

const ROW: Declaration = Declaration {
    // A field may have any type.
    text_dependency: TextDependency::Session,
    parse_text,
    format_text,
    parse_binary,
    write_binary,
    ..Declaration::USUAL
};

fn fields_of(ty: Type, context: &dyn Context) -> Result<Rc<[Field]>> {
    match ty {
        Type::Composite(id) => context.fields(id),
        _ => unsupported("the input of a record without a type"),
    }
}

fn fit_field(value: Value, field: &Field) -> Result<Value> {
    fit(value, field.ty, field.modifier, Coercion::Assignment)
}

fn parse_text(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    let fields = fields_of(ty, context)?;
    let malformed = || error!(InvalidText, "malformed record literal: \"{text}\"");
    let mut rest = text.trim_start_matches(is_space).strip_prefix('(').ok_or_else(malformed)?;
    let mut values = Vec::new();
    for (position, field) in fields.iter().enumerate() {
        if position > 0 {
            rest = rest.strip_prefix(',').ok_or_else(malformed)?;
        }
        if rest.starts_with([',', ')']) {
            values.push(Value::Null);
        } else {
            let part = take_field(&mut rest).ok_or_else(malformed)?;
            values.push(fit_field(field.ty.parse_text(&part, context)?, field)?);
        }
    }
    if rest.trim_end_matches(is_space) != ")" {
        return Err(malformed());
    }
    Record::new(fields, values).map(Value::from)
}

/// Takes the text up to the next comma or parenthesis, and removes its quotes and escapes.
fn take_field(rest: &mut &str) -> Option<String> {
    let (mut field, mut is_quoted) = (String::new(), false);
    let mut characters = rest.chars();
    loop {
        *rest = characters.as_str();
        match characters.next()? {
            ',' | ')' if !is_quoted => return Some(field),
            '\\' => field.push(characters.next()?),
            '"' if is_quoted && characters.as_str().starts_with('"') => {
                field.push(characters.next()?);
            }
            '"' => is_quoted = !is_quoted,
            character => field.push(character),
        }
    }
}

fn format_text<'a>(value: &'a Value, _: Type, style: &Style) -> Result<Cow<'a, str>> {
    let is_special = |character| "(),\"\\".contains(character) || is_space(character);
    let mut out = String::from("(");
    for (position, (field, value)) in value.record().entries().enumerate() {
        if position > 0 {
            out.push(',');
        }
        if value.is_null() {
            continue;
        }
        let text = field.ty.format_text(value, style)?;
        if text.is_empty() || text.contains(is_special) {
            out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\"\""), "\""]);
        } else {
            out += &text;
        }
        check_size(out.len())?;
    }
    Ok((out + ")").into())
}

/// The number of fields comes first. Each field then has its type, its length and its bytes.
fn parse_binary(bytes: &mut &[u8], ty: Type, context: &dyn Context) -> Result<Value> {
    let fields = fields_of(ty, context)?;
    let count = bytes.try_get_u32()?;
    if count as usize != fields.len() {
        fail!(DatatypeMismatch, "wrong number of columns: {count}, expected {}", fields.len());
    }
    let mut values = Vec::new();
    for field in fields.iter() {
        let oid = bytes.try_get_u32()?;
        if !field.ty.may_have_oid(oid) {
            fail!(DatatypeMismatch, "binary data has type {oid} instead of {}", field.ty);
        }
        values.push(fit_field(field.ty.parse_binary_part(bytes, context)?, field)?);
    }
    Record::new(fields, values).map(Value::from)
}

fn write_binary(value: &Value, _: Type, out: &mut Vec<u8>) {
    out.put_u32(value.record().fields().len() as u32);
    for (field, value) in value.record().entries() {
        out.put_u32(field.domain_oid.unwrap_or(field.ty.oid()));
        field.ty.write_binary_part(value, out);
    }
}

/// Checks the fields of two records that a comparison reaches: those up to the first difference.
pub(crate) fn check_comparable_fields(left: &Record, right: &Record) -> Result<()> {
    for (number, ((field, value), (other_field, other_value))) in
        (1..).zip(left.entries().zip(right.entries()))
    {
        if field.ty != other_field.ty {
            fail!(
                DatatypeMismatch,
                "cannot compare dissimilar column types {} and {} at record column {number}",
                field.ty,
                other_field.ty
            );
        }
        field.ty.check_comparable()?;
        if value != other_value {
            return Ok(());
        }
    }
    if left.fields().len() != right.fields().len() {
        fail!(DatatypeMismatch, "cannot compare record types with different numbers of columns");
    }
    Ok(())
}
