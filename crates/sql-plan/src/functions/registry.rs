//! Finds functions by their names and their symbols.

use std::sync::OnceLock;

use hashbrown::HashMap;
use palisade_sql_values::functions::{Function, TABLES};

#[derive(Default)]
struct Registry {
    by_name: HashMap<&'static str, Vec<&'static Function>>,
    by_symbol: HashMap<&'static str, Vec<&'static Function>>,
}

fn registry() -> &'static Registry {
    static REGISTRY: OnceLock<Registry> = OnceLock::new();
    REGISTRY.get_or_init(|| {
        let mut registry = Registry::default();
        for function in all() {
            registry.by_name.entry(function.name).or_default().push(function);
            if let Some(operator) = function.operator {
                registry.by_symbol.entry(operator.symbol).or_default().push(function);
            }
        }
        registry
    })
}

/// Returns all declared functions.
pub fn all() -> impl Iterator<Item = &'static Function> + Clone {
    TABLES.iter().chain(super::TABLES).copied().flatten()
}

/// Returns the functions with a name.
pub fn named(name: &str) -> &'static [&'static Function] {
    registry().by_name.get(name).map_or(&[], Vec::as_slice)
}

/// Returns the functions of the operators with a symbol.
pub fn with_symbol(symbol: &str) -> &'static [&'static Function] {
    registry().by_symbol.get(symbol).map_or(&[], Vec::as_slice)
}
