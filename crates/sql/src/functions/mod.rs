//! The functions and operators, which are rows of one table.

mod aggregates;
mod arrays;
mod json_building;
mod json_changes;
mod json_reading;
mod logarithms;
mod numbers;
mod patterns;
mod regex;
mod resolution;
mod strings;
mod system;
mod table;
mod times;
mod to_char;
mod windows;

use std::sync::LazyLock;

pub(crate) use aggregates::Accumulator;
pub(crate) use patterns::like_prefix;
pub(crate) use resolution::{Callee, common_type, resolve};
pub(crate) use table::{Aggregate, Body, Call, Effect, Function, Position, Values};

/// Returns the functions or the operators with a name.
pub(crate) fn named(name: &str) -> &'static [Function] {
    static TABLE: LazyLock<table::Table> = LazyLock::new(|| {
        let mut table = table::Table::default();
        for add in [
            aggregates::add,
            arrays::add,
            json_building::add,
            json_changes::add,
            json_reading::add,
            logarithms::add,
            numbers::add,
            patterns::add,
            strings::add,
            times::add,
            to_char::add,
            windows::add,
        ] {
            add(&mut table);
        }
        table.stable(system::add);
        table
    });
    TABLE.get(name)
}
