//! `oid` and `xid`.

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::Type,
    declaration::{Cast, Category, Coercion::Implicit, Declaration, Layout, routines},
    integer::{INTEGER, checked_integer},
    value::Value,
};
use crate::error::Result;

pub(super) const UNSIGNED: Declaration = Declaration {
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
        Cast::new(10052, Type::Regprocedure, Implicit, from_bits),
        Cast::new(10059, Type::Regoper, Implicit, from_bits),
        Cast::new(10068, Type::Regoperator, Implicit, from_bits),
        Cast::new(10096, Type::Regconfig, Implicit, from_bits),
        Cast::new(10103, Type::Regdictionary, Implicit, from_bits),
        Cast::new(10112, Type::Regrole, Implicit, from_bits),
        Cast::new(10082, Type::Regcollation, Implicit, from_bits),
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
    parse_text: |text, _, _| Ok(parse_xid(text).into()),
    ..UNSIGNED
};

/// PostgreSQL 15 reads the longest number in the notation of C, and takes any other text for 0.
fn parse_xid(text: &str) -> u32 {
    let signed = text.trim_start().to_ascii_lowercase();
    let unsigned = signed.strip_prefix(['+', '-']).unwrap_or(&signed);
    let (digits, radix) = match unsigned.strip_prefix("0x") {
        Some(digits) => (digits, 16),
        None => (unsigned, if unsigned.starts_with('0') { 8 } else { 10 }),
    };
    let number = digits
        .chars()
        .map_while(|digit| digit.to_digit(radix))
        .try_fold(0_u64, |sum, digit| sum.checked_mul(radix.into())?.checked_add(digit.into()));
    match number {
        Some(number) if signed.starts_with('-') => number.wrapping_neg() as u32,
        number => number.unwrap_or(u64::MAX) as u32,
    }
}

/// A negative integer stands for the OID with the same bits.
fn from_bits(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok(value.oid().into())
}

pub(super) fn from_bigint(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    checked_integer(Some(value.int()), to)
}
