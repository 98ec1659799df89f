//! The description of a function.

use std::ops::{Index, Range};

use hashbrown::HashMap;

use crate::{
    catalog::Namespace,
    error::Result,
    types::{Row, Type, Value},
};

/// The arguments of a call.
pub(crate) struct Call<'a> {
    pub(crate) arguments: &'a [Value],
    pub(crate) types: &'a [Type],
    pub(crate) result: Type,
    pub(crate) namespace: &'a Namespace,
}

impl Index<usize> for Call<'_> {
    type Output = Value;

    fn index(&self, at: usize) -> &Value {
        &self.arguments[at]
    }
}

impl Call<'_> {
    pub(super) fn int_or(&self, at: usize, default: i64) -> i64 {
        self.arguments.get(at).map_or(default, Value::int)
    }

    pub(super) fn text_or<'a>(&'a self, at: usize, default: &'a str) -> &'a str {
        self.arguments.get(at).map_or(default, Value::text)
    }

    pub(super) fn cast(&self, at: usize, to: Type) -> Result<Value> {
        self.namespace.cast(&self[at], self.types[at], to)
    }
}

/// The place of a row in its partition, for a window function.
pub(crate) struct Position<'a> {
    /// Those of each row of the partition.
    pub(crate) arguments: &'a [Row],
    pub(crate) row: usize,
    /// The rows that are equal to it in the order, and the number of such groups before them.
    pub(crate) peers: Range<usize>,
    pub(crate) group: usize,
    pub(crate) frame: Range<usize>,
}

pub(super) type Scalar = fn(&Call<'_>) -> Result<Value>;

pub(crate) type Values = Box<dyn Iterator<Item = Value>>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Body {
    /// Returns NULL if an argument is NULL.
    Strict(Scalar),
    CalledOnNull(Scalar),
    /// Returns no rows if an argument is NULL.
    Set(fn(&Call<'_>) -> Result<Values>),
    Aggregate(Aggregate),
    Effect(Effect),
    Window(fn(&Position<'_>) -> Result<Value>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Aggregate {
    Count,
    Sum,
    Average,
    Fold(fn(Value, &Value) -> Value),
    /// Receives the arguments of all rows, with their NULLs.
    Collect(Scalar),
    Join,
    Variance {
        is_sample: bool,
        takes_root: bool,
    },
}

/// A function that the executor evaluates. It counts as volatile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Random,
    Uuid,
    Clock,
    StatementTime,
    Sleep,
    NextValue,
    CurrentValue,
    LastValue,
    SetValue,
    GetSetting,
    SetSetting,
    ProcessId,
    ShowExpression,
    ShowIndex,
    ShowConstraint,
    ShowView,
    ReservedValue,
    Lock { waits: bool, is_of_session: bool },
    Unlock,
    UnlockAll,
    Size { of_own: bool, of_indexes: bool },
}

/// The type of a parameter or a result. The last four share one type of elements in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parameter {
    Exact(Type),
    Any,
    NonArray,
    Enum,
    Element,
    Array,
    Vector,
}

#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) name: &'static str,
    pub(super) parameters: Vec<Parameter>,
    /// True if the last parameter may repeat.
    pub(super) is_variadic: bool,
    pub(super) result: Parameter,
    pub(crate) body: Body,
    /// True if its result depends on the time, the session or the catalog.
    pub(crate) is_stable: bool,
}

#[derive(Default)]
pub(super) struct Table {
    functions: HashMap<&'static str, Vec<Function>>,
    adds_stable: bool,
}

/// Letters that stand for each of several types.
const FAMILIES: [(&str, &str); 6] = [
    ("J", "json jsonb"),
    ("I", "int2 int4 int8"),
    ("F", "float4 float8"),
    ("N", "int2 int4 int8 float4 float8 numeric"),
    ("T", "timestamp timestamptz"),
    (
        "O",
        "int2 int4 int8 float4 float8 numeric text bpchar oid date time timestamp timestamptz \
         interval array enum",
    ),
];

impl Table {
    pub(super) fn get(&self, name: &str) -> &[Function] {
        self.functions.get(name).map_or(&[], |it| it)
    }

    /// Adds functions that are [stable](Function::is_stable).
    pub(super) fn stable(&mut self, add: impl FnOnce(&mut Self)) {
        self.adds_stable = true;
        add(self);
        self.adds_stable = false;
    }

    pub(super) fn add(&mut self, names: &'static str, signatures: &str, body: Scalar) {
        self.add_body(names, signatures, Body::Strict(body));
    }

    pub(super) fn add_called_on_null(
        &mut self,
        names: &'static str,
        signatures: &str,
        body: Scalar,
    ) {
        self.add_body(names, signatures, Body::CalledOnNull(body));
    }

    /// Adds a function for both types of JSON. `J` stands for the type, also in the name.
    pub(super) fn add_for_json(&mut self, name: &str, signatures: &str, body: Body) {
        for ty in ["json", "jsonb"] {
            self.add_body(name.replace('J', ty).leak(), &signatures.replace('J', ty), body);
        }
    }

    /// Adds each name with each signature of a list such as `I I > I, text int4? any* > text`. A
    /// parameter with `?` is optional, and one with `*` may repeat.
    pub(super) fn add_body(&mut self, names: &'static str, signatures: &str, body: Body) {
        for signature in signatures.split(',') {
            if let Some((letter, types)) = FAMILIES.iter().find(|it| signature.contains(it.0)) {
                types
                    .split(' ')
                    .for_each(|ty| self.add_body(names, &signature.replace(letter, ty), body));
                continue;
            }
            let (list, result) = signature.split_once('>').expect("a signature has a result");
            let all: Vec<_> = list.split_whitespace().map(parameter).collect();
            let (is_variadic, result) = (list.contains('*'), parameter(result.trim()));
            for count in all.len() - list.matches('?').count()..=all.len() {
                for name in names.split(' ') {
                    let parameters = all[..count].to_vec();
                    self.functions.entry(name).or_default().push(Function {
                        name,
                        parameters,
                        is_variadic,
                        result,
                        body,
                        is_stable: self.adds_stable,
                    });
                }
            }
        }
    }
}

fn parameter(word: &str) -> Parameter {
    match word.trim_end_matches(['?', '*']) {
        "any" => Parameter::Any,
        "nonarray" => Parameter::NonArray,
        "enum" => Parameter::Enum,
        "element" => Parameter::Element,
        "array" => Parameter::Array,
        "vector" => Parameter::Vector,
        name => Parameter::Exact(Type::named(name).expect("a signature names types")),
    }
}
