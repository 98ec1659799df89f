//! Which casts exist, and what they do.
//!
//! The declaration of a type lists the casts to it. Beyond those, as in PostgreSQL:
//! - A constant without a type becomes any type by its text.
//! - An array is cast element by element, also to a vector of the catalog.
//! - Any type can be assigned to a string, and a string can be cast to any type, by its text.
//! - A composite value is a `record`, and a `record` is cast to a composite type field by field.

use super::{
    context::Context,
    data_type::{Modifier, Type},
    declaration::{Cast, Category, Coercion, TextDependency, Volatility},
    value::{Record, Value},
};
use crate::{error::Result, limits::check_size, work};

/// The work of casting one element of an array.
const ELEMENT_UNITS: usize = 50;

/// The work of writing and reading one byte, in a cast by way of text.
const TEXT_BYTE_UNITS: usize = 4;

/// The way in which a value gets from one type to another.
enum Path {
    Relabel,
    Declared(&'static Cast),
    Elements { from: Type, to: Type },
    Vector { from: Type, to: Type },
    Fields,
    Text(Coercion),
}

fn path(from: Type, to: Type) -> Option<Path> {
    if from == to || from.is_row() && to == Type::Record {
        return Some(Path::Relabel);
    }
    if let Some(cast) = to.declaration().casts.iter().find(|cast| cast.from == from) {
        return Some(Path::Declared(cast));
    }
    Some(match from.element() {
        _ if from == Type::Unknown => Path::Text(Coercion::Implicit),
        None if from == Type::Record && to.is_row() => Path::Fields,
        Some(element) if to.is_array() => Path::Elements { from: element, to: to.scalar() },
        Some(element) if let Some(to) = to.element() => Path::Vector { from: element, to },
        _ if to.category() == Category::String => Path::Text(Coercion::Assignment),
        _ if from.category() == Category::String => Path::Text(Coercion::Explicit),
        _ => return None,
    })
}

/// Returns the first place that allows a cast, or `None` if there is no such cast.
pub fn coercion(from: Type, to: Type) -> Option<Coercion> {
    match path(from, to)? {
        Path::Relabel | Path::Fields => Some(Coercion::Implicit),
        Path::Declared(cast) => Some(cast.coercion),
        Path::Elements { from, to } => coercion(from, to),
        Path::Vector { from, to } => coercion(from, to).map(|_| Coercion::Explicit),
        Path::Text(coercion) => Some(coercion),
    }
}

/// Returns true if any expression allows a cast.
pub fn is_implicit(from: Type, to: Type) -> bool {
    coercion(from, to) == Some(Coercion::Implicit)
}

/// Returns true if a cast leaves every value as it is.
pub fn is_relabeling(from: Type, to: Type) -> bool {
    matches!(path(from, to), Some(Path::Relabel | Path::Declared(Cast { convert: None, .. })))
}

/// Returns what the result of a cast depends on.
pub fn cast_volatility(from: Type, to: Type) -> Volatility {
    let varies = |ty: Type| ty.text_dependency() != TextDependency::None;
    match path(from, to) {
        Some(Path::Declared(cast)) => cast.volatility,
        Some(Path::Elements { from, to } | Path::Vector { from, to }) => cast_volatility(from, to),
        Some(Path::Text(_)) if varies(from) || varies(to) => Volatility::Stable,
        Some(Path::Fields) => Volatility::Stable,
        Some(Path::Text(_) | Path::Relabel) | None => Volatility::Immutable,
    }
}

/// Casts a value.
///
/// # Errors
///
/// An error of the class `22` if the value does not fit the type, and `42846` if there is no such
/// cast.
pub fn cast(value: &Value, from: Type, to: Type, context: &dyn Context) -> Result<Value> {
    if value.is_null() {
        return Ok(Value::Null);
    }
    match path(from, to) {
        Some(Path::Relabel | Path::Declared(Cast { convert: None, .. })) => Ok(value.clone()),
        Some(Path::Vector { .. }) if value.array().iter().any(Value::is_null) => {
            fail!(DatatypeMismatch, "array is not a valid {to}")
        }
        Some(Path::Declared(Cast { convert: Some(convert), .. })) => convert(value, to, context),
        Some(Path::Elements { from: element, to }) => {
            let elements = value.array().iter().map(|value| {
                work::spend(ELEMENT_UNITS)?;
                cast(value, element, to, context)
            });
            Value::with_dimensions(from.dimensions_of(value), elements.collect::<Result<_>>()?)
        }
        Some(Path::Vector { from, to }) => {
            value.array().iter().map(|element| cast(element, from, to, context)).collect()
        }
        Some(Path::Fields) => cast_fields(value.record(), to, context),
        Some(Path::Text(_)) => {
            let text = from.format_text(value, context.style())?;
            work::spend(TEXT_BYTE_UNITS * text.len())?;
            to.parse_text(&text, context)
        }
        None => fail!(CannotCoerce, "cannot cast type {from} to {to}"),
    }
}

fn cast_fields(record: &Record, to: Type, context: &dyn Context) -> Result<Value> {
    let fields = context.fields(to.oid())?;
    if fields.len() != record.fields().len() {
        fail!(CannotCoerce, "cannot cast a record to a type with another number of fields");
    }
    let mut values = Vec::new();
    for ((old, value), new) in record.entries().zip(fields.iter()) {
        let value = cast(value, old.ty, new.ty, context)?;
        values.push(fit(value, new.ty, new.modifier, Coercion::Assignment)?);
    }
    Record::new(fields, values).map(Value::from)
}

/// Pads, cuts or rounds a value for the modifier of its type.
///
/// # Errors
///
/// An error of the class `22` if it does not fit. An explicit cast cuts a string instead.
pub fn fit(value: Value, ty: Type, modifier: Modifier, coercion: Coercion) -> Result<Value> {
    let Some(rules) = ty.scalar().declaration().modifier else { return Ok(value) };
    match &value {
        _ if value.is_null() || modifier == Modifier::NONE => Ok(value),
        Value::Array(_) | Value::Shaped(_) => {
            if matches!(ty.scalar(), Type::Bpchar | Type::Bit) {
                check_size(value.array().len().saturating_mul(modifier.0 as usize))?;
            }
            value.map_elements(|element| fit(element.clone(), ty.scalar(), modifier, coercion))
        }
        _ => (rules.fit)(value, ty, modifier, coercion),
    }
}
