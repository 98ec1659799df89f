//! Finds functions by their names, their symbols and their OIDs.

use std::sync::LazyLock;

use hashbrown::HashMap;
use palisade_sql_values::{
    error::Result,
    functions::{Function, TABLES},
    keywords::quote_identifier,
    types::{CastMethod, Oid, Routine, Type},
};

use super::system;
use crate::{
    catalog::Namespace,
    missing::{self, Missing},
    syntax::ast::Name,
};

#[derive(Default)]
struct Registry {
    by_name: HashMap<&'static str, Vec<&'static Function>>,
    by_symbol: HashMap<&'static str, Vec<&'static Function>>,
}

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let mut registry = Registry::default();
    for function in all() {
        registry.by_name.entry(function.name).or_default().push(function);
        if let Some(operator) = function.operator {
            registry.by_symbol.entry(operator.symbol).or_default().push(function);
        }
    }
    registry
});

/// Returns all declared functions.
pub fn all() -> impl Iterator<Item = &'static Function> + Clone {
    TABLES.iter().copied().chain([system::FUNCTIONS]).flatten()
}

/// Returns the functions with a name.
pub fn named(name: &str) -> &'static [&'static Function] {
    REGISTRY.by_name.get(name).map_or(&[], Vec::as_slice)
}

/// Returns the functions of the operators with a symbol.
pub fn with_symbol(symbol: &str) -> &'static [&'static Function] {
    REGISTRY.by_symbol.get(symbol).map_or(&[], Vec::as_slice)
}

/// Returns each row of `pg_proc`, some of them several times: the declared functions, and those
/// that types and casts name.
fn routines() -> impl Iterator<Item = Routine> {
    let declared = all().map(|function| Routine { oid: function.oid, name: function.name });
    let types = Type::builtins().chain([Type::Enum(0)]).map(Type::declaration);
    let of_types = types.flat_map(|declaration| {
        let of_casts = declaration.casts.iter().filter_map(|cast| match cast.method {
            CastMethod::Function(routine) => Some(routine),
            CastMethod::Binary | CastMethod::Text => None,
        });
        declaration.routines.iter().copied().chain(of_casts)
    });
    declared.filter(|routine| routine.oid != 0).chain(of_types)
}

/// Returns the OID of the only function with a name.
pub(crate) fn id_by_name(namespace: &Namespace, name: &Name) -> Result<Oid> {
    let is_builtin = namespace.is_builtin(name)?;
    let mut namesakes = routines().filter(|routine| is_builtin && routine.name == name.name);
    let Some(first) = namesakes.next() else {
        missing::check(Missing::Function, &name.name)?;
        fail!(UndefinedFunction, "function \"{name}\" does not exist")
    };
    if namesakes.any(|other| other.oid != first.oid) {
        fail!(AmbiguousFunction, "more than one function named \"{name}\"");
    }
    Ok(first.oid)
}

/// Returns the name of a function, with its schema if other functions have that name too.
pub(crate) fn shortest_name(id: Oid) -> Option<String> {
    let Routine { name, .. } = routines().find(|routine| routine.oid == id)?;
    let is_overloaded = routines().any(|other| other.name == name && other.oid != id);
    Some([if is_overloaded { "pg_catalog." } else { "" }, &quote_identifier(name)].concat())
}
