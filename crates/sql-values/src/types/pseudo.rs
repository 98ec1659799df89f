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

/// The types that only the signatures of functions name. Some columns of the catalog have the type
/// `anyarray`, whose values are the texts of arrays.
const OF_SIGNATURES: Declaration = Declaration { category: Category::Pseudo, ..Declaration::USUAL };

pub(super) static ANY: Declaration = Declaration {
    oid: 2276,
    name: "any",
    sql_name: "\"any\"",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2294 any_in, 2295 any_out],
    ..OF_SIGNATURES
};

pub(super) static ANYARRAY: Declaration = Declaration {
    oid: 2277,
    name: "anyarray",
    sql_name: "anyarray",
    layout: Layout { bytes: -1, alignment: 'd', storage: 'x' },
    routines: routines![
        2296 anyarray_in, 2297 anyarray_out, 2502 anyarray_recv, 2503 anyarray_send
    ],
    ..OF_SIGNATURES
};

pub(super) static ANYCOMPATIBLE: Declaration = Declaration {
    oid: 5077,
    name: "anycompatible",
    sql_name: "anycompatible",
    layout: Layout::fixed(4, 'i'),
    routines: routines![5086 anycompatible_in, 5087 anycompatible_out],
    ..OF_SIGNATURES
};

pub(super) static ANYCOMPATIBLEARRAY: Declaration = Declaration {
    oid: 5078,
    name: "anycompatiblearray",
    sql_name: "anycompatiblearray",
    layout: Layout { bytes: -1, alignment: 'd', storage: 'x' },
    routines: routines![
        5088 anycompatiblearray_in, 5089 anycompatiblearray_out,
        5090 anycompatiblearray_recv, 5091 anycompatiblearray_send
    ],
    ..OF_SIGNATURES
};

pub(super) static ANYELEMENT: Declaration = Declaration {
    oid: 2283,
    name: "anyelement",
    sql_name: "anyelement",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2312 anyelement_in, 2313 anyelement_out],
    ..OF_SIGNATURES
};

pub(super) static ANYENUM: Declaration = Declaration {
    oid: 3500,
    name: "anyenum",
    sql_name: "anyenum",
    layout: Layout::fixed(4, 'i'),
    routines: routines![3504 anyenum_in, 3505 anyenum_out],
    ..OF_SIGNATURES
};

pub(super) static ANYNONARRAY: Declaration = Declaration {
    oid: 2776,
    name: "anynonarray",
    sql_name: "anynonarray",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2777 anynonarray_in, 2778 anynonarray_out],
    ..OF_SIGNATURES
};

pub(super) static CSTRING: Declaration = Declaration {
    oid: 2275,
    array_oid: 1263,
    name: "cstring",
    sql_name: "cstring",
    layout: Layout::fixed(-2, 'c'),
    routines: routines![2292 cstring_in, 2293 cstring_out, 2500 cstring_recv, 2501 cstring_send],
    ..OF_SIGNATURES
};

pub(super) static EVENT_TRIGGER: Declaration = Declaration {
    oid: 3838,
    name: "event_trigger",
    sql_name: "event_trigger",
    layout: Layout::fixed(4, 'i'),
    routines: routines![3594 event_trigger_in, 3595 event_trigger_out],
    ..OF_SIGNATURES
};

pub(super) static INTERNAL: Declaration = Declaration {
    oid: 2281,
    name: "internal",
    sql_name: "internal",
    layout: Layout::fixed(8, 'd'),
    routines: routines![2304 internal_in, 2305 internal_out],
    ..OF_SIGNATURES
};

pub(super) static TRIGGER: Declaration = Declaration {
    oid: 2279,
    name: "trigger",
    sql_name: "trigger",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2300 trigger_in, 2301 trigger_out],
    ..OF_SIGNATURES
};
