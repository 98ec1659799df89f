//! The types of strings, and those of the catalog that are kept as text.

use std::mem;

use bytes::Buf;

use super::{
    context::Context,
    data_type::{Modifier, Type},
    declaration::{
        Cast, Category,
        Coercion::{self, Assignment, Explicit, Implicit},
        Declaration, Layout, ModifierRules, Storage, routines,
    },
    network::Address,
    value::Value,
};
use crate::{
    encoding::utf8,
    error::{Result, unsupported},
};

/// The bytes of an identifier, at most.
const MAX_NAME_BYTES: usize = 63;

/// The length in the modifier of a string, at most.
const MAX_LENGTH: i32 = 10 << 20;

const STRING: Declaration = Declaration {
    category: Category::String,
    parse_text: |text, _, _| Ok(text.into()),
    parse_binary: parse_binary_as_text,
    storage: Storage::Text,
    ..Declaration::USUAL
};

pub(super) static TEXT: Declaration = Declaration {
    oid: 25,
    array_oid: 1009,
    name: "text",
    sql_name: "text",
    routines: routines![46 textin, 47 textout, 2414 textrecv, 2415 textsend],
    is_preferred: true,
    casts: &[
        Cast::relabel(10129, Type::Varchar, Implicit),
        Cast::relabel(10134, Type::Name, Implicit).by(406, "text"),
        Cast::new(10127, Type::Bpchar, Implicit, from_padded).by(401, "text"),
        Cast::new(10131, Type::Char, Implicit, from_string).by(946, "text"),
        Cast::new(10145, Type::NodeTree, Implicit, from_string),
        Cast::new(10191, Type::Bool, Assignment, from_bool).by(2971, "text"),
        Cast::new(10190, Type::Inet, Assignment, from_address).by(730, "text"),
        Cast::new(10189, Type::Cidr, Assignment, from_address).by(730, "text"),
        Cast::new(0, Type::Citext, Implicit, from_string),
    ],
    ..STRING
};

pub(super) static VARCHAR: Declaration = Declaration {
    oid: 1043,
    array_oid: 1015,
    name: "varchar",
    sql_name: "character varying",
    routines: routines![1046 varcharin, 1047 varcharout, 2432 varcharrecv, 2433 varcharsend],
    modifier: Some(LENGTH),
    casts: &[
        Cast::relabel(10126, Type::Text, Implicit),
        Cast::relabel(10136, Type::Name, Assignment).by(1401, "varchar"),
        Cast::new(10128, Type::Bpchar, Implicit, from_padded).by(401, "text"),
        Cast::new(10133, Type::Char, Assignment, from_string).by(946, "text"),
        Cast::new(10196, Type::Bool, Assignment, from_bool).by(2971, "text"),
        Cast::new(10194, Type::Cidr, Assignment, from_address).by(730, "text"),
        Cast::new(10195, Type::Inet, Assignment, from_address).by(730, "text"),
        Cast::new(0, Type::Citext, Implicit, from_string),
    ],
    ..STRING
};

pub(super) static BPCHAR: Declaration = Declaration {
    oid: 1042,
    array_oid: 1014,
    name: "bpchar",
    sql_name: "character",
    routines: routines![1044 bpcharin, 1045 bpcharout, 2430 bpcharrecv, 2431 bpcharsend],
    parse_text: |text, _, _| Ok(Value::Padded(text.into())),
    modifier: Some(LENGTH),
    casts: &[
        Cast::new(10125, Type::Text, Implicit, from_string),
        Cast::new(10130, Type::Varchar, Implicit, from_string),
        Cast::new(10135, Type::Name, Assignment, from_string).by(408, "bpchar"),
        Cast::new(10132, Type::Char, Assignment, from_string).by(860, "bpchar"),
        Cast::new(10201, Type::Bool, Assignment, from_bool).by(2971, "text"),
        Cast::new(10199, Type::Cidr, Assignment, from_address).by(730, "text"),
        Cast::new(10200, Type::Inet, Assignment, from_address).by(730, "text"),
        Cast::new(0, Type::Citext, Assignment, from_string),
    ],
    ..STRING
};

pub(super) static NAME: Declaration = Declaration {
    oid: 19,
    array_oid: 1003,
    name: "name",
    sql_name: "name",
    layout: Layout::fixed(64, 'c'),
    routines: routines![34 namein, 35 nameout, 2422 namerecv, 2423 namesend],
    parse_text: |text, _, _| Ok(truncate_name(text).into()),
    casts: &[
        Cast::new(10140, Type::Text, Implicit, from_string).by(407, "name"),
        Cast::new(10142, Type::Varchar, Implicit, from_string).by(1400, "name"),
        Cast::new(10141, Type::Bpchar, Implicit, from_padded).by(409, "name"),
    ],
    ..STRING
};

/// The type of the extension `citext`. In PostgreSQL its OIDs differ between databases.
pub(super) static CITEXT: Declaration = Declaration {
    oid: 16_000,
    array_oid: 16_001,
    name: "citext",
    sql_name: "citext",
    routines: routines![16_002 citextin, 16_003 citextout, 16_004 citextrecv, 16_005 citextsend],
    parse_text: |text, _, _| Ok(Value::Caseless(text.into())),
    casts: &[
        Cast::new(0, Type::Bpchar, Assignment, from_padded),
        Cast::new(0, Type::Bool, Assignment, from_bool),
        Cast::new(0, Type::Inet, Assignment, from_address),
    ],
    ..STRING
};

/// One byte, which is kept as a text of at most one character.
pub(super) static CHAR: Declaration = Declaration {
    oid: 18,
    array_oid: 1002,
    name: "char",
    sql_name: "\"char\"",
    layout: Layout::fixed(1, 'c'),
    routines: routines![1245 charin, 33 charout, 2434 charrecv, 2435 charsend],
    category: Category::Internal,
    parse_text: |text, _, _| parse_char(text),
    parse_binary: |bytes, _, _| char_of(bytes.try_get_u8()?),
    write_binary: |value, _, out| out.push(value.bytes().first().copied().unwrap_or(0)),
    casts: &[
        Cast::new(10137, Type::Text, Assignment, from_string).by(944, "char"),
        Cast::new(10139, Type::Varchar, Assignment, from_string).by(944, "char"),
        Cast::new(10138, Type::Bpchar, Assignment, from_string).by(944, "char"),
        Cast::new(10144, Type::Int4, Explicit, char_from_integer).by(78, "char"),
    ],
    ..Declaration::USUAL
};

/// An expression in the catalog. Only `pg_get_expr` knows its text.
pub(super) static NODE_TREE: Declaration = Declaration {
    oid: 194,
    name: "pg_node_tree",
    sql_name: "pg_node_tree",
    routines: routines![
        195 pg_node_tree_in, 196 pg_node_tree_out, 197 pg_node_tree_recv, 198 pg_node_tree_send
    ],
    category: Category::Internal,
    ..Declaration::USUAL
};

/// The rights of one role.
pub(super) static ACLITEM: Declaration = Declaration {
    oid: 1033,
    array_oid: 1034,
    name: "aclitem",
    sql_name: "aclitem",
    layout: Layout::fixed(12, 'i'),
    routines: routines![1031 aclitemin, 1032 aclitemout],
    ..Declaration::USUAL
};

const LENGTH: ModifierRules = ModifierRules { parse: parse_length, format: format_length, fit };

/// Cuts an identifier to its greatest length.
pub fn truncate_name(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_NAME_BYTES)]
}

/// The binary input of a type whose binary format is its text.
pub(super) fn parse_binary_as_text(
    bytes: &mut &[u8],
    ty: Type,
    context: &dyn Context,
) -> Result<Value> {
    ty.parse_text(utf8(mem::take(bytes))?, context)
}

/// A backslash with three octal digits is one byte. Of any other text, only the first byte counts.
fn parse_char(text: &str) -> Result<Value> {
    char_of(match *text.as_bytes() {
        [b'\\', high @ b'0'..=b'7', middle @ b'0'..=b'7', low @ b'0'..=b'7'] => {
            (high & 3) << 6 | (middle & 7) << 3 | low & 7
        }
        [first, ..] => first,
        [] => 0,
    })
}

fn char_of(byte: u8) -> Result<Value> {
    match byte {
        0 => Ok("".into()),
        1..128 => Ok(char::from(byte).to_string().into()),
        _ => unsupported("a \"char\" beyond ASCII"),
    }
}

fn parse_length(numbers: &[i32]) -> Result<Option<Modifier>> {
    Ok(match *numbers {
        [length @ 1..=MAX_LENGTH] => Some(Modifier::of_length(length)),
        _ => None,
    })
}

fn format_length(declaration: &Declaration, modifier: Modifier) -> String {
    match modifier.length() {
        Some(length) => format!("{}({length})", declaration.sql_name),
        // `character` without a length means `character(1)`.
        None if declaration.oid == BPCHAR.oid => declaration.name.to_owned(),
        None => declaration.sql_name.to_owned(),
    }
}

/// Only an explicit cast may cut off other characters than spaces.
fn fit(value: Value, ty: Type, modifier: Modifier, coercion: Coercion) -> Result<Value> {
    let Some(length) = modifier.length() else { return Ok(value) };
    let text = value.text();
    if ty != Type::Bpchar && text.len() <= length {
        return Ok(value);
    }
    let end = text.char_indices().nth(length).map_or(text.len(), |(offset, _)| offset);
    let (kept, cut) = text.split_at(end);
    if coercion != Explicit && cut.contains(|character| character != ' ') {
        fail!(StringTruncation, "value too long for type {}", ty.format(modifier));
    }
    if ty != Type::Bpchar {
        return Ok(kept.into());
    }
    let padding = " ".repeat(length - kept.chars().count());
    Ok(Value::Padded([kept, &padding].concat().into()))
}

fn from_string(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    to.parse_text(value.text(), context)
}

fn from_padded(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    to.parse_text(value.text().trim_end_matches(' '), context)
}

fn from_bool(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    to.parse_text(if value.is_true() { "true" } else { "false" }, context)
}

/// Unlike the text of an `inet`, this always has the length of the mask.
fn from_address(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    to.parse_text(&Address::of(value).to_string(), context)
}

fn char_from_integer(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    match i8::try_from(value.int()) {
        Ok(byte) => char_of(byte as u8),
        Err(_) => fail!(OutOfRange, "\"char\" out of range"),
    }
}
