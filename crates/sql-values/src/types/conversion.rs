//! Which casts exist, and what they do.
//!
//! The declaration of a type lists the casts to it. Beyond those, as in PostgreSQL:
//! - A constant without a type becomes any type by its text.
//! - An array is cast element by element, also to a vector of the catalog.
//! - Any type can be assigned to a string, and a string can be cast to any type, by its text.
//! - A composite value is a `record`.

use super::{
    context::Context,
    data_type::{Modifier, Type},
    declaration::{Cast, Category, Coercion, TextDependency, Volatility},
    value::Value,
};
use crate::{error::Result, limits::check_size};

/// The way in which a value gets from one type to another.
enum Path {
    Relabel,
    Declared(&'static Cast),
    Elements { from: Type, to: Type },
    Vector { from: Type, to: Type },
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
        Path::Relabel => Some(Coercion::Implicit),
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
        Some(Path::Elements { from, to } | Path::Vector { from, to }) => {
            value.array().iter().map(|element| cast(element, from, to, context)).collect()
        }
        Some(Path::Text(_)) => to.parse_text(&from.format_text(value, context.style())?, context),
        None => fail!(CannotCoerce, "cannot cast type {from} to {to}"),
    }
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
        Value::Array(elements) => {
            if ty.scalar() == Type::Bpchar {
                check_size(elements.len() * modifier.length().unwrap_or(0))?;
            }
            let fit_element =
                |element: &Value| fit(element.clone(), ty.scalar(), modifier, coercion);
            elements.iter().map(fit_element).collect()
        }
        _ => (rules.fit)(value, ty, modifier, coercion),
    }
}
