//! The order of values whose strings have a collation.
//!
//! The elements of an array have the collation of that array, and each field of a record has its
//! own. Strings that the language does not tell apart have the order of their bytes.

use std::{borrow::Cow, cmp::Ordering};

use super::icu;
use crate::{
    characters::CharacterRules,
    collation::Collation,
    error::Result,
    limits::check_size,
    rows::{Direction, write_key},
    types::{Record, Value},
};

/// Compares two values of one type.
///
/// # Errors
///
/// `0A000` for a linguistic collation in a build without the feature `icu`.
#[inline]
pub fn compare(collation: Collation, left: &Value, right: &Value) -> Result<Ordering> {
    let may_have_fields = matches!(left, Value::Array(_) | Value::Shaped(_) | Value::Record(_));
    if collation.is_linguistic() || may_have_fields {
        return compare_parts(collation, left, right);
    }
    Ok(left.cmp(right))
}

fn compare_parts(collation: Collation, left: &Value, right: &Value) -> Result<Ordering> {
    match (left, right) {
        (Value::Null, _) | (_, Value::Null) => {}
        (Value::Record(left), Value::Record(right)) => {
            for ((field, a), (other, b)) in left.entries().zip(right.entries()) {
                if field.ty != other.ty {
                    break;
                }
                if a != b {
                    return compare(field.collation, a, b);
                }
            }
        }
        (Value::Array(_) | Value::Shaped(_), _) => {
            if let Some((a, b)) = left.array().iter().zip(right.array()).find(|(a, b)| a != b) {
                return compare(collation, a, b);
            }
        }
        _ => {
            let order = icu::compare(collation, &compared_text(left), &compared_text(right))?;
            return Ok(order.then_with(|| left.cmp(right)));
        }
    }
    Ok(left.cmp(right))
}

/// Returns a `bytea` that has the order of [`compare`], or NULL for NULL.
///
/// # Errors
///
/// Those of [`compare`], and `54000` if it gets too large.
pub fn sort_key(collation: Collation, value: &Value) -> Result<Value> {
    if value.is_null() {
        return Ok(Value::Null);
    }
    let mut key = Vec::new();
    write_key(&with_sort_keys(collation, value, &mut 0)?, Direction::default(), &mut key);
    check_size(key.len())?;
    Ok(key.into())
}

/// Replaces each string that has a linguistic collation by the pair of its key and itself.
fn with_sort_keys(collation: Collation, value: &Value, used_bytes: &mut usize) -> Result<Value> {
    Ok(match value {
        Value::Record(record) => {
            let values = record
                .entries()
                .map(|(field, part)| with_sort_keys(field.collation, part, used_bytes));
            Record::new(record.fields().into(), values.collect::<Result<_>>()?)?.into()
        }
        Value::Array(_) | Value::Shaped(_) => {
            value.map_elements(|element| with_sort_keys(collation, element, used_bytes))?
        }
        _ if value.is_null() || !collation.is_linguistic() => value.clone(),
        _ => {
            let key = icu::sort_key(collation, &compared_text(value), used_bytes)?;
            Value::from_iter([key.into(), value.clone()])
        }
    })
}

fn compared_text(string: &Value) -> Cow<'_, str> {
    match string {
        Value::Padded(text) => text.trim_end_matches(' ').into(),
        Value::Caseless(text) => CharacterRules::Unicode.lower(text).into(),
        _ => string.text().into(),
    }
}
