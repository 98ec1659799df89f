//! The types that no column has.

use super::{
    declaration::{Category, Declaration, Layout, routines},
    string::parse_binary_as_text,
};

/// A string constant or a parameter, before its place has given it a type.
pub(super) static UNKNOWN: Declaration = Declaration {
    oid: 705,
    name: "unknown",
    sql_name: "unknown",
    layout: Layout::fixed(-2, 'c'),
    routines: routines![109 unknownin, 110 unknownout, 2416 unknownrecv, 2417 unknownsend],
    category: Category::Unknown,
    parse_text: |text, _, _| Ok(text.into()),
    parse_binary: parse_binary_as_text,
    ..Declaration::USUAL
};

/// The result of a function that returns nothing. It is kept as an empty text.
pub(super) static VOID: Declaration = Declaration {
    oid: 2278,
    name: "void",
    sql_name: "void",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2298 void_in, 2299 void_out, 3120 void_recv, 3121 void_send],
    category: Category::Pseudo,
    is_comparable: false,
    parse_text: |_, _, _| Ok("".into()),
    ..Declaration::USUAL
};

/// Some columns of the catalog have it, and all of those are NULL.
pub(super) static ANYARRAY: Declaration = Declaration {
    oid: 2277,
    name: "anyarray",
    sql_name: "anyarray",
    layout: Layout { bytes: -1, alignment: 'd', storage: 'x' },
    routines: routines![
        2296 anyarray_in, 2297 anyarray_out, 2502 anyarray_recv, 2503 anyarray_send
    ],
    category: Category::Pseudo,
    ..Declaration::USUAL
};
