//! The functions and operators, with one line of a table for each signature.
//!
//! A line has PostgreSQL's OID, the name, the typed parameters, the result, and the body:
//!
//! ```text
//! Immutable Strict {
//!     870 lower(text: Text) -> Text => call.lower(text)?;
//!     177 int4pl(a: Int4, b: Int4) -> Int4, operator(551, "+") => call.integer(a.checked_add(b))?;
//! }
//! ```
//!
//! As in PostgreSQL, an operator is another name of a function. See
//! [`functions!`](crate::functions!) for the syntax. The functions about the catalog are declared
//! where the catalog is known.

mod accumulator;
mod aggregates;
mod arrays;
mod bits;
mod buckets;
mod bytes;
mod call;
mod citext;
mod comparisons;
mod declaration;
mod effects;
mod extensions;
mod floats;
mod format;
mod formatting;
mod integers;
mod internals;
mod json_building;
mod json_changes;
mod json_reading;
mod json_records;
mod logarithms;
mod macros;
mod networks;
mod numerics;
mod patterns;
mod percentiles;
mod periods;
mod ranks;
mod regex;
mod regex_functions;
mod regression;
mod resolution;
mod similar;
mod strings;
mod time_fields;
mod times;
mod to_char;
mod trigonometry;
mod unicode;
mod unquoting;
mod windows;
mod zoned_times;

pub use accumulator::{Accumulator, GroupedRow};
pub use call::{
    Arguments, Call, Position, Rest, Typed, Values, WindowValue, counted_array, counted_bytes,
    counted_text,
};
pub use declaration::{
    Aggregate, Body, Column, Effect, Extension, Function, Operator, Parameter, ParameterType, Rank,
    Scalar,
};
pub use extensions::{EXTENSIONS, uuid_with_version};
pub use json_changes::with_json_part;
pub use patterns::like_prefix;
pub use regex::forget_patterns;
pub use regression::Moments;
pub use resolution::{Callee, Notation, common_type, resolve};

/// The tables of all functions that need no catalog.
pub const TABLES: &[&[Function]] = &[
    aggregates::FUNCTIONS,
    arrays::FUNCTIONS,
    bits::FUNCTIONS,
    buckets::FUNCTIONS,
    bytes::FUNCTIONS,
    citext::FUNCTIONS,
    citext::WITH_CITEXT_PATTERNS,
    citext::WITH_TEXT_PATTERNS,
    comparisons::FUNCTIONS,
    comparisons::OF_RECORDS,
    effects::FUNCTIONS,
    extensions::FUNCTIONS,
    floats::FUNCTIONS,
    format::FUNCTIONS,
    formatting::FUNCTIONS,
    integers::FUNCTIONS,
    internals::FUNCTIONS,
    json_building::FUNCTIONS,
    json_changes::FUNCTIONS,
    json_reading::FUNCTIONS,
    json_records::FUNCTIONS,
    logarithms::FUNCTIONS,
    networks::FUNCTIONS,
    numerics::FUNCTIONS,
    patterns::FUNCTIONS,
    patterns::IN_ANY_CASE,
    regex_functions::FUNCTIONS,
    similar::FUNCTIONS,
    percentiles::FUNCTIONS,
    ranks::FUNCTIONS,
    periods::FUNCTIONS,
    strings::FUNCTIONS,
    time_fields::FUNCTIONS,
    times::FUNCTIONS,
    to_char::FUNCTIONS,
    trigonometry::FUNCTIONS,
    unicode::OF_CASE,
    unicode::OF_FORMS,
    unquoting::FUNCTIONS,
    windows::FUNCTIONS,
    zoned_times::FUNCTIONS,
];
