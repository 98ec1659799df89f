//! Functions of arrays.

use super::{
    call::{Call, Typed},
    declaration::{Column, Function},
    strings::{split, try_join},
};
use crate::{
    error::{Result, unsupported},
    functions,
    limits::{check_size, check_work},
    types::{Bounds, Dimension, Record, Type, Value, row_bytes, slice},
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        3179 cardinality(array: AnyArray) -> Int4 => array.len();
        748 array_ndims(array: AnyArray) -> Int4
            => (!array.is_empty()).then(|| dimensions(call).len());
        2176 array_length(array: AnyArray, dimension: Int4) -> Int4
            => numbered_dimension(call, dimension).map(|found| found.length);
        2091 array_lower(array: AnyArray, dimension: Int4) -> Int4
            => numbered_dimension(call, dimension).map(|found| found.lower);
        2092 array_upper(array: AnyArray, dimension: Int4) -> Int4
            => numbered_dimension(call, dimension).map(Dimension::upper);
        747 array_dims(array: AnyArray) -> Text => (!array.is_empty())
            .then(|| dimensions(call).iter().map(Dimension::to_string).collect::<String>());
        6172 trim_array(array: AnyArray, count: Int4) -> AnyArray
            => without_last(&call.arguments[0], count)?;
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
            => concatenate(&call.arguments[0], &call.arguments[1])?;
        378 array_append(array: CompatibleArray, element: Compatible)
            -> CompatibleArray, operator(349, "||")
            => extended(&call.arguments[0], &[], &call.arguments[1..])?;
        379 array_prepend(element: Compatible, array: CompatibleArray)
            -> CompatibleArray, operator(374, "||")
            => extended(&call.arguments[1], &call.arguments[..1], &[])?;
        3277 array_position(array: CompatibleArray, element: Compatible) -> Int4
            => positions(call)?.next();
        3278 array_position(array: CompatibleArray, element: Compatible, start: Int4) -> Int4
            => position_from(call, start)?;
        3279 array_positions(array: CompatibleArray, element: Compatible) -> [Int4]
            => array.map(|_| all_positions(call)).transpose()?;
        3168 array_replace(array: CompatibleArray, old: Compatible, new: Compatible)
            -> CompatibleArray
            => array.map(|_| replaced(call, or_null(old), or_null(new))).transpose()?;
        1193 array_fill(element: AnyElement, lengths: [Int4]) -> AnyArray
            => filled(or_null(element), &call.arguments[1], None)?;
        1286 array_fill(element: AnyElement, lengths: [Int4], lower_bounds: [Int4]) -> AnyArray
            => filled(or_null(element), &call.arguments[1], Some(&call.arguments[2]))?;
        3167 array_remove(array: CompatibleArray, element: Compatible) -> CompatibleArray
            => array.map(|_| without(call, or_null(element))).transpose()?;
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
            => subscripts(call, dimension, false);
        1191 generate_subscripts(array: AnyArray, dimension: Int4, reverse: Bool) -> Int4
            => subscripts(call, dimension, reverse);
        13208 _pg_expandarray(array: AnyArray) -> Record, columns(NUMBERED), in_information_schema()
            => numbered(call, array)?;
    }
    Immutable SetCalledOnNull {
        6160 string_to_table(text: Text, separator: Text) -> Text
            => split_to_array(text.unwrap_or(""), separator, None)?.array().to_vec();
        6161 string_to_table(text: Text, separator: Text, null_text: Text) -> Text
            => split_to_array(text.unwrap_or(""), separator, null_text)?.array().to_vec();
    }
};

/// The work of making one element from a part of a text.
const ELEMENT_UNITS: usize = 50;

const NUMBERED: &[Column] = &[Column { name: "x", ty: None }, Column::new("n", Type::Int4)];

/// Returns the dimensions of the first argument.
fn dimensions(call: &Call<'_>) -> Vec<Dimension> {
    call.types[0].dimensions_of(&call.arguments[0])
}

/// The first dimension has the number 1.
fn numbered_dimension(call: &Call<'_>, number: i64) -> Option<Dimension> {
    dimensions(call).get(usize::try_from(number - 1).ok()?).copied()
}

fn subscripts(call: &Call<'_>, number: i64, is_reversed: bool) -> Vec<i64> {
    let all = numbered_dimension(call, number).into_iter().flat_map(|all| all.lower..=all.upper());
    if is_reversed { all.rev().collect() } else { all.collect() }
}

/// Counts the elements of one array that another has too. NULL is in no array.
fn common(elements: &[Value], others: &[Value]) -> Result<usize> {
    check_work(elements.len(), 8 * others.len())?;
    // A search reads about four bytes of the other array in a unit of work.
    let search_units = row_bytes(others) / 4;
    let mut count = 0;
    for element in elements.iter().filter(|element| !element.is_null()) {
        work::spend(search_units)?;
        count += usize::from(others.contains(element));
    }
    Ok(count)
}

fn or_null(element: Option<&Value>) -> &Value {
    element.unwrap_or(&Value::Null)
}

/// Returns the first subscript of an array, or `None` if it has several dimensions.
fn lower_bound_of_list(array: &Value) -> Option<i64> {
    match array.dimensions()[..] {
        [] => Some(1),
        [only] => Some(only.lower),
        _ => None,
    }
}

fn list_from(lower: i64, elements: Vec<Value>) -> Result<Value> {
    Value::with_dimensions(vec![Dimension { lower, length: elements.len() }], elements)
}

/// Adds elements at both ends of an array, which keeps its first subscript. NULL counts as empty.
fn extended(array: &Value, before: &[Value], after: &[Value]) -> Result<Value> {
    let Some(lower) = lower_bound_of_list(array) else {
        fail!(DataException, "argument must be empty or one-dimensional array")
    };
    list_from(lower, [before, array.array(), after].concat())
}

/// Joins arrays along their first dimension. One with a dimension less is one part of the other.
fn concatenate(first: &Value, second: &Value) -> Result<Value> {
    let (left, right) = (first.dimensions(), second.dimensions());
    let (mut dimensions, added) = match (&left[..], &right[..]) {
        ([], []) => return Ok(first.non_null().unwrap_or(second).clone()),
        ([], _) => return Ok(second.clone()),
        (_, []) => return Ok(first.clone()),
        ([_, inner @ ..], [outer, other @ ..]) if inner == other => (left.clone(), outer.length),
        ([_, inner @ ..], _) if inner == right => (left.clone(), 1),
        (_, [_, inner @ ..]) if inner == left => (right.clone(), 1),
        _ => fail!(ArraySubscript, "cannot concatenate incompatible arrays"),
    };
    dimensions[0].length += added;
    check_size(row_bytes(first.array()) + row_bytes(second.array()))?;
    Value::with_dimensions(dimensions, [first.array(), second.array()].concat())
}

/// Fails if the first argument has elements, and their type has no equality.
fn check_comparable(call: &Call<'_>) -> Result<()> {
    if call.arguments[0].array().is_empty() { Ok(()) } else { call.types[0].check_comparable() }
}

/// Returns the subscripts at which the first argument has the second. NULL equals NULL here.
fn positions<'a>(call: &Call<'a>) -> Result<impl Iterator<Item = i64> + 'a> {
    let (array, wanted) = (&call.arguments[0], &call.arguments[1]);
    let Some(lower) = lower_bound_of_list(array) else {
        return unsupported("searching for elements in multidimensional arrays");
    };
    let found = (lower..).zip(array.array()).filter(move |(_, element)| *element == wanted);
    Ok(found.map(|(subscript, _)| subscript))
}

fn all_positions(call: &Call<'_>) -> Result<Value> {
    check_comparable(call)?;
    Ok(positions(call)?.collect())
}

fn position_from(call: &Call<'_>, start: Option<i64>) -> Result<Option<i64>> {
    let (array, mut positions) = (call.arguments[0].array(), positions(call)?);
    // PostgreSQL returns these results before it checks the start.
    if array.is_empty() || call.arguments[1].is_null() && !array.iter().any(Value::is_null) {
        return Ok(None);
    }
    let Some(start) = start else { fail!(NullNotAllowed, "initial position must not be null") };
    check_comparable(call)?;
    Ok(positions.find(|subscript| *subscript >= start))
}

fn replaced(call: &Call<'_>, old: &Value, new: &Value) -> Result<Value> {
    check_comparable(call)?;
    let mut bytes = 0;
    call.arguments[0].map_elements(|element| {
        let element = if element == old { new } else { element };
        bytes += element.memory_bytes();
        check_size(bytes).map(|()| element.clone())
    })
}

fn without_last(array: &Value, count: i64) -> Result<Value> {
    let outer = array.dimensions().first().copied().unwrap_or(Dimension::from_one(0));
    let length = outer.length;
    if !(0..=length as i64).contains(&count) {
        fail!(ArraySubscript, "number of elements to trim must be between 0 and {length}");
    }
    slice(array, &[Bounds { lower: None, upper: Some(outer.upper() - count) }])
}

/// Returns the lengths or the lower bounds for `array_fill`, with one for each dimension.
fn numbers_of_dimensions(numbers: &Value) -> Result<Vec<i64>> {
    if numbers.is_null() {
        fail!(NullNotAllowed, "dimension array or low bound array cannot be null");
    }
    if numbers.dimensions().len() > 1 {
        fail!(ArraySubscript, "wrong number of array subscripts");
    }
    if numbers.array().iter().any(Value::is_null) {
        fail!(NullNotAllowed, "dimension values cannot be null");
    }
    Ok(numbers.array().iter().map(Value::int).collect())
}

fn filled(element: &Value, lengths: &Value, lower_bounds: Option<&Value>) -> Result<Value> {
    let lengths = numbers_of_dimensions(lengths)?;
    let lower_bounds = lower_bounds.map_or(Ok(vec![1; lengths.len()]), numbers_of_dimensions)?;
    if lower_bounds.len() != lengths.len() {
        fail!(ArraySubscript, "wrong number of array subscripts");
    }
    let mut dimensions = Vec::new();
    for (lower, length) in lower_bounds.into_iter().zip(lengths) {
        let Ok(length) = usize::try_from(length) else {
            fail!(LimitExceeded, "the length of an array must not be negative")
        };
        dimensions.push(Dimension { lower, length });
    }
    let count = Dimension::count_elements(&dimensions)?;
    check_size(count.saturating_mul(element.memory_bytes()))?;
    work::spend(count * size_of::<Value>())?;
    Value::with_dimensions(dimensions, vec![element.clone(); count])
}

fn without(call: &Call<'_>, unwanted: &Value) -> Result<Value> {
    let array = &call.arguments[0];
    let Some(lower) = lower_bound_of_list(array) else {
        return unsupported("removing elements from multidimensional arrays");
    };
    list_from(lower, array.array().iter().filter(|element| *element != unwanted).cloned().collect())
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
    let element = |part| {
        work::spend(ELEMENT_UNITS)?;
        Ok(Some(part).filter(|part| Some(*part) != null_text))
    };
    parts().map(element).collect()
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
