//! Selects and replaces the fields, elements and slices of values.

use palisade_sql_values::{
    error::Result,
    functions::with_json_part,
    types::{Bounds, Field, Record, Type, Value, element, slice, with_element, with_slice},
};

use super::tree::{OPEN_BOUND, Part};
use crate::syntax::ast::Form;

/// A later row of a recursive query may have other fields than the binder has seen in the first.
pub(super) fn field_of(row: &Value, position: usize, expected: &Field) -> Result<Value> {
    let Value::Record(record) = row else { return Ok(Value::Null) };
    match record.entries().nth(position) {
        Some((field, value)) if field.ty == expected.ty => Ok(value.clone()),
        _ => fail!(
            DatatypeMismatch,
            "the record has no field {} of type {}",
            expected.name,
            expected.ty
        ),
    }
}

/// Applies the subscripts behind the first operand, which has the given type.
pub(super) fn select(form: Form, ty: Type, operands: &[Value]) -> Result<Value> {
    let (container, subscripts) = operands.split_first().expect("it has operands");
    Ok(match container {
        _ if operands.iter().any(Value::is_null) => Value::Null,
        Value::Text(name) => byte_of_name(name, subscripts[0].int()).into(),
        array if form == Form::Slice => slice(array, &bounds(subscripts))?,
        array => element(array, ty, &numbers(subscripts)),
    })
}

/// The operands are those of [`Kind::Replace`](super::Kind::Replace).
pub(super) fn replace(part: &Part, operands: &[Value]) -> Result<Value> {
    let [new, container, subscripts @ ..] = operands else { unreachable!("it has both") };
    if subscripts.iter().any(Value::is_null) {
        fail!(NullNotAllowed, "subscript in assignment must not be null");
    }
    match part {
        Part::Element => with_element(container, &numbers(subscripts), new),
        Part::Slice => with_slice(container, &bounds(subscripts), new),
        Part::Json => with_json_part(container, subscripts, new),
        Part::Field { position, fields } => {
            let mut values = match container.non_null() {
                Some(row) => row.record().values().to_vec(),
                None => vec![Value::Null; fields.len()],
            };
            values[*position] = new.clone();
            Record::new(fields.clone(), values).map(Value::from)
        }
    }
}

fn numbers(subscripts: &[Value]) -> Vec<i64> {
    subscripts.iter().map(Value::int).collect()
}

fn bounds(operands: &[Value]) -> Vec<Bounds> {
    let bound = |value: &Value| Some(value.int()).filter(|bound| *bound != OPEN_BOUND);
    let (pairs, _) = operands.as_chunks();
    pairs.iter().map(|[lower, upper]| Bounds { lower: bound(lower), upper: bound(upper) }).collect()
}

/// A name is an array of 64 bytes, which are zero behind its text.
fn byte_of_name(name: &str, position: i64) -> Option<&str> {
    let position = usize::try_from(position).ok().filter(|position| *position < 64)?;
    Some(name.get(position..=position).unwrap_or(""))
}
