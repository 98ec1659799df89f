//! `oid`, `xid`, and the aliases of OIDs such as `regclass`.
//!
//! The value of an alias holds the name of its object, so its output needs no catalog.

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::{Oid, Type},
    declaration::{
        Cast, Category, Coercion::Implicit, Declaration, Layout, TextDependency, routines,
    },
    integer::{INTEGER, checked_integer},
    value::Value,
};
use crate::error::Result;

const UNSIGNED: Declaration = Declaration {
    parse_binary: |bytes, _, _| Ok(bytes.try_get_u32()?.into()),
    write_binary: |value, _, out| out.put_u32(value.oid()),
    ..INTEGER
};

pub(super) static OID: Declaration = Declaration {
    oid: 26,
    array_oid: 1028,
    name: "oid",
    sql_name: "oid",
    layout: Layout::fixed(4, 'i'),
    routines: routines![1798 oidin, 1799 oidout, 2418 oidrecv, 2419 oidsend],
    is_preferred: true,
    casts: &[
        Cast::new(10038, Type::Int2, Implicit, from_bits).by(313, "int4"),
        Cast::new(10039, Type::Int4, Implicit, from_bits),
        Cast::new(10037, Type::Int8, Implicit, from_bigint).by(1287, "oid"),
        Cast::new(10075, Type::Regclass, Implicit, from_bits),
        Cast::new(10119, Type::Regnamespace, Implicit, from_bits),
        Cast::new(10043, Type::Regproc, Implicit, from_bits),
        Cast::new(10089, Type::Regtype, Implicit, from_bits),
    ],
    ..UNSIGNED
};

pub(super) static XID: Declaration = Declaration {
    oid: 28,
    array_oid: 1011,
    name: "xid",
    sql_name: "xid",
    layout: Layout::fixed(4, 'i'),
    routines: routines![50 xidin, 51 xidout, 2440 xidrecv, 2441 xidsend],
    category: Category::User,
    parse_text: |text, _, context| Type::Oid.parse_text(text, context),
    ..UNSIGNED
};

const ALIAS: Declaration = Declaration {
    text_dependency: TextDependency::Session,
    parse_text: parse_alias,
    format_text: |value, _, _| Ok(value.text().into()),
    parse_binary: |bytes, ty, context| named(bytes.try_get_u32()?, ty, context),
    ..UNSIGNED
};

pub(super) static REGCLASS: Declaration = Declaration {
    oid: 2205,
    array_oid: 2210,
    name: "regclass",
    sql_name: "regclass",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2218 regclassin, 2219 regclassout, 2452 regclassrecv, 2453 regclasssend],
    casts: &[
        Cast::new(10074, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10077, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10078, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10076, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
        Cast::new(10109, Type::Text, Implicit, from_text).by(1079, "regclass").stable(),
        Cast::new(10110, Type::Varchar, Implicit, from_text).by(1079, "regclass").stable(),
    ],
    ..ALIAS
};

pub(super) static REGNAMESPACE: Declaration = Declaration {
    oid: 4089,
    array_oid: 4090,
    name: "regnamespace",
    sql_name: "regnamespace",
    layout: Layout::fixed(4, 'i'),
    routines: routines![
        4084 regnamespacein, 4085 regnamespaceout, 4087 regnamespacerecv, 4088 regnamespacesend
    ],
    casts: &[
        Cast::new(10118, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10121, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10122, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10120, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
    ],
    ..ALIAS
};

pub(super) static REGPROC: Declaration = Declaration {
    oid: 24,
    array_oid: 1008,
    name: "regproc",
    sql_name: "regproc",
    layout: Layout::fixed(4, 'i'),
    routines: routines![44 regprocin, 45 regprocout, 2444 regprocrecv, 2445 regprocsend],
    casts: &[
        Cast::new(10042, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10045, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10046, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10044, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
    ],
    ..ALIAS
};

pub(super) static REGTYPE: Declaration = Declaration {
    oid: 2206,
    array_oid: 2211,
    name: "regtype",
    sql_name: "regtype",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2220 regtypein, 2221 regtypeout, 2454 regtyperecv, 2455 regtypesend],
    casts: &[
        Cast::new(10088, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10091, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10092, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10090, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
    ],
    ..ALIAS
};

/// Returns an OID as a value of its type. An alias without an object shows its number, or `-` for 0.
fn named(oid: Oid, ty: Type, context: &dyn Context) -> Result<Value> {
    let name = match oid {
        _ if ty == Type::Oid => return Ok(oid.into()),
        0 => "-".to_owned(),
        _ => context.object_name(ty, oid)?.unwrap_or_else(|| oid.to_string()),
    };
    Ok(Value::Named(oid, name.into()))
}

fn parse_alias(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    let oid = match text.parse() {
        Ok(oid) => oid,
        Err(_) if text == "-" => 0,
        Err(_) => context.object_id(ty, text)?,
    };
    named(oid, ty, context)
}

/// A negative integer stands for the OID with the same bits.
fn from_bits(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    named(value.oid(), to, context)
}

fn from_bigint(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    from_bits(&checked_integer(Some(value.int()), Type::Oid)?, to, context)
}

fn from_text(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    parse_alias(value.text(), to, context)
}
