//! Functions of arrays.

use std::{iter, ops::RangeInclusive, slice};

use super::{
    call::{Call, Typed},
    declaration::{Column, Function},
    strings::{split, try_join},
};
use crate::{
    error::{Result, unsupported},
    functions,
    limits::{check_size, check_work},
    types::{Record, Type, Value, row_bytes},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        3179 cardinality(array: AnyArray) -> Int4 => array.len();
        748 array_ndims(array: AnyArray) -> Int4 => subscripts(call, 1).map(|_| 1);
        2176 array_length(array: AnyArray, dimension: Int4) -> Int4
            => subscripts(call, dimension).map(|_| array.len());
        2091 array_lower(array: AnyArray, dimension: Int4) -> Int4
            => subscripts(call, dimension).map(|all| *all.start());
        2092 array_upper(array: AnyArray, dimension: Int4) -> Int4
            => subscripts(call, dimension).map(|all| *all.end());
        747 array_dims(array: AnyArray) -> Text
            => subscripts(call, 1).map(|all| format!("[{}:{}]", all.start(), all.end()));
        6172 trim_array(array: AnyArray, count: Int4) -> AnyArray => without_last(array, count)?;
        2748 arraycontains(a: AnyArray, b: AnyArray) -> Bool, operator(2751, "@>")
            => common(b, a)? == b.len();
        2749 arraycontained(a: AnyArray, b: AnyArray) -> Bool, operator(2752, "<@")
            => common(a, b)? == a.len();
        2747 arrayoverlap(a: AnyArray, b: AnyArray) -> Bool, operator(2750, "&&")
            => common(a, b)? > 0;
    }
    Immutable CalledOnNull {
        383 array_cat(a: CompatibleArray, b: CompatibleArray)
            -> CompatibleArray, operator(375, "||")
            => a.or(b).map(|_| concatenate(a, b)).transpose()?;
        378 array_append(array: CompatibleArray, element: Compatible)
            -> CompatibleArray, operator(349, "||")
            => concatenate(array, Some(only(element)))?;
        379 array_prepend(element: Compatible, array: CompatibleArray)
            -> CompatibleArray, operator(374, "||")
            => concatenate(Some(only(element)), array)?;
        3277 array_position(array: CompatibleArray, element: Compatible) -> Int4
            => positions(call).next();
        3278 array_position(array: CompatibleArray, element: Compatible, start: Int4) -> Int4
            => position_from(call, start)?;
        3279 array_positions(array: CompatibleArray, element: Compatible) -> [Int4]
            => array.map(|_| all_positions(call)).transpose()?;
        3168 array_replace(array: CompatibleArray, old: Compatible, new: Compatible)
            -> CompatibleArray
            => array.map(|array| replaced(call, array, or_null(old), or_null(new))).transpose()?;
        1193 array_fill(element: AnyElement, lengths: [Int4]) -> AnyArray
            => filled(element, lengths)?;
        1286 array_fill(element: AnyElement, lengths: [Int4], lower_bounds: [Int4]) -> AnyArray
            => filled_from(element, lengths, lower_bounds)?;
        3167 array_remove(array: CompatibleArray, element: Compatible) -> CompatibleArray
            => array.map(|array| without(array, element));
        394 string_to_array(text: Text, separator: Text) -> [Text]
            => text.map(|text| split_to_array(text, separator, None)).transpose()?;
        376 string_to_array(text: Text, separator: Text, null_text: Text) -> [Text]
            => text.map(|text| split_to_array(text, separator, null_text)).transpose()?;
    }
    Stable Strict {
        395 array_to_string(array: AnyArray, separator: Text) -> Text
            => join_elements(call, separator, None)?;
    }
    Stable CalledOnNull {
        384 array_to_string(array: AnyArray, separator: Text, null_text: Text) -> Text
            => array.and(separator).map(|text| join_elements(call, text, null_text)).transpose()?;
    }
    Immutable Set {
        2331 unnest(array: AnyArray) -> AnyElement => Vec::from(array);
        1192 generate_subscripts(array: AnyArray, dimension: Int4) -> Int4
            => subscripts(call, dimension).into_iter().flatten();
        1191 generate_subscripts(array: AnyArray, dimension: Int4, reverse: Bool) -> Int4
            => ordered_subscripts(call, dimension, reverse);
        13208 _pg_expandarray(array: AnyArray) -> Record, columns(NUMBERED), in_information_schema()
            => numbered(call, array)?;
    }
};

const NUMBERED: &[Column] = &[Column { name: "x", ty: None }, Column::new("n", Type::Int4)];

/// Returns the subscripts of the first argument in a dimension. An empty array has no dimension.
fn subscripts(call: &Call<'_>, dimension: i64) -> Option<RangeInclusive<i64>> {
    let Typed { value, ty } = call.typed(0);
    let (first, length) = (ty.first_subscript(), value.array().len() as i64);
    (dimension == 1 && length > 0).then_some(first..=first + length - 1)
}

fn ordered_subscripts(call: &Call<'_>, dimension: i64, is_reversed: bool) -> Vec<i64> {
    let all = subscripts(call, dimension).into_iter().flatten();
    if is_reversed { all.rev().collect() } else { all.collect() }
}

/// Counts the elements of one array that another has too. NULL is in no array.
fn common(elements: &[Value], others: &[Value]) -> Result<usize> {
    check_work(elements.len(), 8 * others.len())?;
    Ok(elements.iter().filter(|element| !element.is_null() && others.contains(element)).count())
}

fn or_null(element: Option<&Value>) -> &Value {
    element.unwrap_or(&Value::Null)
}

fn only(element: Option<&Value>) -> &[Value] {
    slice::from_ref(or_null(element))
}

/// A NULL counts as an empty array.
fn concatenate(first: Option<&[Value]>, second: Option<&[Value]>) -> Result<Value> {
    let (first, second) = (first.unwrap_or_default(), second.unwrap_or_default());
    check_size(row_bytes(first) + row_bytes(second))?;
    Ok(first.iter().chain(second).collect())
}

/// Fails if the first argument has elements, and their type has no equality.
fn check_comparable(call: &Call<'_>) -> Result<()> {
    if call.arguments[0].array().is_empty() { Ok(()) } else { call.types[0].check_comparable() }
}

/// Returns the subscripts at which the first argument has the second. NULL equals NULL here.
fn positions<'a>(call: &Call<'a>) -> impl Iterator<Item = i64> + 'a {
    let (array, wanted) = (call.arguments[0].array(), &call.arguments[1]);
    (1..).zip(array).filter(move |(_, element)| *element == wanted).map(|(subscript, _)| subscript)
}

fn all_positions(call: &Call<'_>) -> Result<Value> {
    check_comparable(call)?;
    Ok(positions(call).collect())
}

fn position_from(call: &Call<'_>, start: Option<i64>) -> Result<Option<i64>> {
    let array = call.arguments[0].array();
    // PostgreSQL returns these results before it checks the start.
    if array.is_empty() || call.arguments[1].is_null() && !array.iter().any(Value::is_null) {
        return Ok(None);
    }
    let Some(start) = start else { fail!(NullNotAllowed, "initial position must not be null") };
    check_comparable(call)?;
    Ok(positions(call).find(|subscript| *subscript >= start))
}

fn replaced(call: &Call<'_>, array: &[Value], old: &Value, new: &Value) -> Result<Value> {
    check_comparable(call)?;
    let elements = array.iter().map(|element| if element == old { new } else { element });
    check_size(elements.clone().map(Value::memory_bytes).sum())?;
    Ok(elements.collect())
}

fn without_last(array: &[Value], count: i64) -> Result<Value> {
    let length = array.len();
    match usize::try_from(count) {
        Ok(count) if count <= length => Ok(array[..length - count].iter().collect()),
        _ => fail!(ArraySubscript, "number of elements to trim must be between 0 and {length}"),
    }
}

/// Returns the lengths or the lower bounds for `array_fill`, with one for each dimension.
fn dimensions(numbers: Option<&[Value]>) -> Result<Vec<i64>> {
    match numbers {
        None => fail!(NullNotAllowed, "dimension array or low bound array cannot be null"),
        Some(numbers) if numbers.iter().any(Value::is_null) => {
            fail!(NullNotAllowed, "dimension values cannot be null")
        }
        Some(numbers) => Ok(numbers.iter().map(Value::int).collect()),
    }
}

fn filled(element: Option<&Value>, lengths: Option<&[Value]>) -> Result<Value> {
    let (element, lengths) = (or_null(element), dimensions(lengths)?);
    let length = match lengths[..] {
        _ if lengths.iter().any(|length| *length < 0) => {
            fail!(LimitExceeded, "the length of an array must not be negative")
        }
        [length] => length as usize,
        _ if lengths.is_empty() || lengths.contains(&0) => 0,
        _ => return unsupported("an array with several dimensions"),
    };
    check_size(length.saturating_mul(element.memory_bytes()))?;
    Ok(iter::repeat_n(element, length).collect())
}

fn filled_from(
    element: Option<&Value>,
    lengths: Option<&[Value]>,
    lower_bounds: Option<&[Value]>,
) -> Result<Value> {
    let lower_bounds = dimensions(lower_bounds)?;
    if lower_bounds.len() != dimensions(lengths)?.len() {
        fail!(ArraySubscript, "wrong number of array subscripts");
    }
    let array = filled(element, lengths)?;
    if !array.array().is_empty() && lower_bounds != [1] {
        return unsupported("an array with its own lower bound");
    }
    Ok(array)
}

fn without(array: &[Value], unwanted: Option<&Value>) -> Value {
    array.iter().filter(|element| *element != or_null(unwanted)).collect()
}

/// Without a separator, each character is an element.
fn split_to_array(text: &str, separator: Option<&str>, null_text: Option<&str>) -> Result<Value> {
    let parts = || -> Box<dyn Iterator<Item = &str>> {
        match separator {
            Some(separator) if !text.is_empty() => Box::new(split(text, separator)),
            _ => Box::new(text.split_inclusive(|_| true)),
        }
    };
    check_size(parts().count() * size_of::<Value>())?;
    Ok(parts().map(|part| Some(part).filter(|part| Some(*part) != null_text)).collect())
}

/// Leaves out the NULLs, unless there is a text for them.
fn join_elements(call: &Call<'_>, separator: &str, null_text: Option<&str>) -> Result<String> {
    let array = call.typed(0);
    let ty = array.ty.element().expect("the argument is an array");
    let texts = array.value.array().iter().filter_map(|value| {
        let text = Typed { value, ty }.text(call.style()).transpose();
        text.or_else(|| null_text.map(|text| Ok(text.into())))
    });
    try_join(separator, texts)
}

/// Returns each element with its number, from 1 on.
fn numbered(call: &Call<'_>, array: &[Value]) -> Result<Vec<Record>> {
    let fields = Column::fields(NUMBERED, call.types);
    let record = |(element, number): (&Value, i32)| {
        Record::new(fields.clone(), vec![element.clone(), number.into()])
    };
    array.iter().zip(1..).map(record).collect()
}
