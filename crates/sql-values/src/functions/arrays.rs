//! Functions of arrays.

use std::{ops::RangeInclusive, slice};

use super::{
    call::{Call, Typed},
    declaration::{Column, Function},
    strings::{split, try_join},
};
use crate::{
    error::Result,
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
            => array.and_then(|array| position(array, element));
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
        2331 unnest(array: AnyArray) -> AnyElement => array.to_vec();
        1192 generate_subscripts(array: AnyArray, dimension: Int4) -> Int4
            => subscripts(call, dimension).into_iter().flatten();
        13208 _pg_expandarray(array: AnyArray) -> Record, columns(NUMBERED), in_information_schema()
            => numbered(call, array)?;
    }
    Immutable Unsupported {
        3278 array_position(a: CompatibleArray, b: Compatible, c: Int4) -> Int4 => ();
        1191 generate_subscripts(a: AnyArray, b: Int4, c: Bool) -> Int4 => ();
    }
};

const NUMBERED: &[Column] = &[Column { name: "x", ty: None }, Column::new("n", Type::Int4)];

/// Returns the subscripts of the first argument in a dimension. An empty array has no dimension.
fn subscripts(call: &Call<'_>, dimension: i64) -> Option<RangeInclusive<i64>> {
    let Typed { value, ty } = call.typed(0);
    let (first, length) = (ty.first_subscript(), value.array().len() as i64);
    (dimension == 1 && length > 0).then_some(first..=first + length - 1)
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

fn position(array: &[Value], wanted: Option<&Value>) -> Option<usize> {
    array.iter().position(|element| element == or_null(wanted)).map(|position| position + 1)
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
