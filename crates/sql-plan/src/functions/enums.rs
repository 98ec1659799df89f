//! The functions that list the labels of an enum. Most use only the type of their argument.

use palisade_sql_values::{
    error::Error,
    functions,
    functions::{Call, Function},
    types::Value,
};

use crate::catalog::Namespace;

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable CalledOnNull {
        3528 enum_first(value: AnyEnum) -> AnyEnum => labels(call).next().ok_or_else(empty)?;
        3529 enum_last(value: AnyEnum) -> AnyEnum => labels(call).last().ok_or_else(empty)?;
        3531 enum_range(value: AnyEnum) -> AnyArray => labels(call).collect::<Value>();
        3530 enum_range(first: AnyEnum, last: AnyEnum) -> AnyArray => labels(call)
            .filter(|label| first.is_none_or(|first| first <= label))
            .filter(|label| last.is_none_or(|last| label <= last))
            .collect::<Value>();
    }
};

fn labels<'a>(call: &Call<'a>) -> impl Iterator<Item = Value> + 'a {
    let object = Namespace::of(call).catalog.get(call.types[0].oid());
    let labels = object.and_then(|object| object.labels()).into_iter().flatten();
    labels.map(|(rank, label)| Value::Named(*rank, label.as_str().into()))
}

fn empty() -> Error {
    error!(WrongState, "the enum contains no values")
}
