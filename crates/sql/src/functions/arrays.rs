//! Functions of arrays.

use super::{
    strings::{join, split},
    table::{Body, Call, Table},
};
use crate::{
    error::Result,
    limits::{check_size, check_work},
    types::{Value, row_bytes, text},
};

pub(super) fn add(t: &mut Table) {
    t.add_called_on_null("|| array_cat", "array array > array", |c| {
        if c[0].is_null() { Ok(c[1].clone()) } else { concatenate(c[0].array(), c[1].array()) }
    });
    t.add_called_on_null("|| array_append", "array element > array", |c| {
        concatenate(c[0].array(), &c.arguments[1..])
    });
    t.add_called_on_null("|| array_prepend", "element array > array", |c| {
        concatenate(&c.arguments[..1], c[1].array())
    });
    t.add("cardinality", "vector > int4", |c| Ok(c[0].array().len().into()));
    t.add("array_length array_upper", "array int4 > int4", |c| Ok(length(c).into()));
    t.add("array_lower", "array int4 > int4", |c| Ok(length(c).map(|_| 1).into()));
    t.add("array_ndims", "array > int4", |c| Ok(length(c).map(|_| 1).into()));
    t.add("@>", "array array > bool", |c| Ok((common(c, 1)? == c[1].array().len()).into()));
    t.add("<@", "array array > bool", |c| Ok((common(c, 0)? == c[0].array().len()).into()));
    t.add("&&", "array array > bool", |c| Ok((common(c, 0)? > 0).into()));
    t.add_called_on_null("array_position", "array element > int4", |c| {
        Ok(c[0].array().iter().position(|it| *it == c[1]).map(|at| at + 1).into())
    });
    t.add_called_on_null("array_remove", "array element > array", |c| {
        Ok(c[0]
            .non_null()
            .map(|it| Value::from_iter(it.array().iter().filter(|it| **it != c[1]).cloned()))
            .into())
    });
    t.add_called_on_null("array_to_string", "vector text text? > text", |c| {
        if c[0].is_null() || c[1].is_null() {
            return Ok(Value::Null);
        }
        let (zone, for_null) =
            (&c.namespace.clock.zone, c.arguments.get(2).and_then(Value::non_null));
        join(
            c[1].text(),
            c[0].array().iter().filter_map(|it| {
                Some(text::format(it.non_null().or(for_null)?, c.types[0].scalar(), zone))
            }),
        )
    });
    t.add_called_on_null("string_to_array", "text text text? > _text", |c| {
        let Value::Text(text) = &c[0] else { return Ok(Value::Null) };
        let element = |it| Some(Value::from(it)).filter(|it| Some(it) != c.arguments.get(2));
        let parts: Vec<_> = match c[1].non_null() {
            Some(separator) if !text.is_empty() => {
                split(text, separator.text()).take(1 << 22).collect()
            }
            _ => text.split_inclusive(|_| true).take(1 << 22).collect(),
        };
        check_size(parts.len() * size_of::<Value>())
            .map(|()| parts.into_iter().map(element).collect())
    });
    t.add_body(
        "unnest",
        "vector > element",
        Body::Set(|c| Ok(Box::new(c[0].array().to_vec().into_iter()))),
    );
    let from_zero = Body::Set(|c| Ok(Box::new((0..length(c).unwrap_or(0)).map(Value::from))));
    t.add_body("generate_subscripts", "int2vector int4 > int4, oidvector int4 > int4", from_zero);
    t.add_body(
        "generate_subscripts",
        "array int4 > int4",
        Body::Set(|c| Ok(Box::new((1..=length(c).unwrap_or(0)).map(Value::from)))),
    );
}

fn concatenate(first: &[Value], second: &[Value]) -> Result<Value> {
    check_size(row_bytes(first) + row_bytes(second))
        .map(|()| first.iter().chain(second).cloned().collect())
}

/// Returns the length of the requested dimension. An empty array has none.
fn length(c: &Call<'_>) -> Option<usize> {
    Some(c[0].array().len()).filter(|length| *length > 0 && c.int_or(1, 1) == 1)
}

/// Counts the elements of one argument that the other one has too.
fn common(c: &Call<'_>, at: usize) -> Result<usize> {
    check_work(c[0].array().len(), 8 * c[1].array().len())?;
    Ok(c[at].array().iter().filter(|it| !it.is_null() && c[1 - at].array().contains(it)).count())
}
