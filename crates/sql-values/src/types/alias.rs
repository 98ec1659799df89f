//! The aliases of OIDs, such as `regclass`.
//!
//! A value holds the name of its object, so its output needs no catalog.

use bytes::Buf;

use super::{
    context::Context,
    data_type::{Oid, Type},
    declaration::{Cast, Coercion::Implicit, Declaration, Layout, TextDependency, routines},
    oid::{UNSIGNED, from_bigint as oid_from_bigint},
    value::Value,
};
use crate::error::Result;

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

pub(super) static REGCOLLATION: Declaration = Declaration {
    oid: 4191,
    array_oid: 4192,
    name: "regcollation",
    sql_name: "regcollation",
    layout: Layout::fixed(4, 'i'),
    routines: routines![
        4193 regcollationin, 4194 regcollationout, 4196 regcollationrecv, 4197 regcollationsend
    ],
    casts: &[
        Cast::new(10081, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10084, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10085, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10083, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
    ],
    ..ALIAS
};

pub(super) static REGCONFIG: Declaration = Declaration {
    oid: 3734,
    array_oid: 3735,
    name: "regconfig",
    sql_name: "regconfig",
    layout: Layout::fixed(4, 'i'),
    routines: routines![
        3736 regconfigin, 3737 regconfigout, 3738 regconfigrecv, 3739 regconfigsend
    ],
    casts: &[
        Cast::new(10095, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10098, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10099, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10097, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
    ],
    ..ALIAS
};

pub(super) static REGDICTIONARY: Declaration = Declaration {
    oid: 3769,
    array_oid: 3770,
    name: "regdictionary",
    sql_name: "regdictionary",
    layout: Layout::fixed(4, 'i'),
    routines: routines![
        3771 regdictionaryin, 3772 regdictionaryout, 3773 regdictionaryrecv, 3774 regdictionarysend
    ],
    casts: &[
        Cast::new(10102, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10105, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10106, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10104, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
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

pub(super) static REGOPER: Declaration = Declaration {
    oid: 2203,
    array_oid: 2208,
    name: "regoper",
    sql_name: "regoper",
    layout: Layout::fixed(4, 'i'),
    routines: routines![2214 regoperin, 2215 regoperout, 2448 regoperrecv, 2449 regopersend],
    casts: &[
        Cast::new(10058, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10061, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10062, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10060, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
        Cast::new(10066, Type::Regoperator, Implicit, from_bits).stable(),
    ],
    ..ALIAS
};

pub(super) static REGOPERATOR: Declaration = Declaration {
    oid: 2204,
    array_oid: 2209,
    name: "regoperator",
    sql_name: "regoperator",
    layout: Layout::fixed(4, 'i'),
    routines: routines![
        2216 regoperatorin, 2217 regoperatorout, 2450 regoperatorrecv, 2451 regoperatorsend
    ],
    casts: &[
        Cast::new(10067, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10070, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10071, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10069, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
        Cast::new(10065, Type::Regoper, Implicit, from_bits).stable(),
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
        Cast::new(10050, Type::Regprocedure, Implicit, from_bits).stable(),
    ],
    ..ALIAS
};

pub(super) static REGPROCEDURE: Declaration = Declaration {
    oid: 2202,
    array_oid: 2207,
    name: "regprocedure",
    sql_name: "regprocedure",
    layout: Layout::fixed(4, 'i'),
    routines: routines![
        2212 regprocedurein, 2213 regprocedureout, 2446 regprocedurerecv, 2447 regproceduresend
    ],
    casts: &[
        Cast::new(10051, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10054, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10055, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10053, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
        Cast::new(10049, Type::Regproc, Implicit, from_bits).stable(),
    ],
    ..ALIAS
};

pub(super) static REGROLE: Declaration = Declaration {
    oid: 4096,
    array_oid: 4097,
    name: "regrole",
    sql_name: "regrole",
    layout: Layout::fixed(4, 'i'),
    routines: routines![4098 regrolein, 4092 regroleout, 4094 regrolerecv, 4095 regrolesend],
    casts: &[
        Cast::new(10111, Type::Oid, Implicit, from_bits).stable(),
        Cast::new(10114, Type::Int2, Implicit, from_bits).by(313, "int4").stable(),
        Cast::new(10115, Type::Int4, Implicit, from_bits).stable(),
        Cast::new(10113, Type::Int8, Implicit, from_bigint).by(1287, "oid").stable(),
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

/// Gives an OID its name. One without an object shows its number, or `-` for 0.
fn named(oid: Oid, ty: Type, context: &dyn Context) -> Result<Value> {
    let name = match oid {
        0 if matches!(ty, Type::Regoper | Type::Regoperator) => "0".to_owned(),
        0 => "-".to_owned(),
        _ => context.object_name(ty, oid)?.unwrap_or_else(|| oid.to_string()),
    };
    Ok(Value::Named(oid, name.into()))
}

fn parse_alias(text: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    let oid = match text.parse() {
        Ok(oid) => oid,
        Err(_) if text == "-" && ty != Type::Regoper => 0,
        Err(_) => context.object_id(ty, text)?,
    };
    named(oid, ty, context)
}

fn from_bits(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    named(value.oid(), to, context)
}

fn from_bigint(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    from_bits(&oid_from_bigint(value, Type::Oid, context)?, to, context)
}

fn from_text(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    parse_alias(value.text(), to, context)
}
