//! `smallint`, `integer` and `bigint`. All are kept in 64 bits, so widening changes no value.

use std::num::IntErrorKind;

use bigdecimal::ToPrimitive;
use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::Type,
    declaration::{
        Cast, Category,
        Coercion::{Assignment, Explicit, Implicit},
        Declaration, Layout, Storage, invalid_text, routines,
    },
    json::number_of_jsonb,
    value::Value,
};
use crate::{decimal::Numeric, error::Result};

/// What the integers have in common, also with `oid`.
pub(super) const INTEGER: Declaration = Declaration {
    category: Category::Number,
    parse_text,
    format_text: |value, _, _| Ok(value.int().to_string().into()),
    storage: Storage::Integer,
    ..Declaration::USUAL
};

pub(super) static INT2: Declaration = Declaration {
    oid: 21,
    array_oid: 1005,
    name: "int2",
    sql_name: "smallint",
    layout: Layout::fixed(2, 's'),
    routines: routines![38 int2in, 39 int2out, 2404 int2recv, 2405 int2send],
    parse_binary: |bytes, _, _| Ok(bytes.try_get_i16()?.into()),
    write_binary: |value, _, out| out.put_i16(value.int() as i16),
    casts: &[
        Cast::new(10011, Type::Int4, Assignment, from_integer).by(314, "int2"),
        Cast::new(10000, Type::Int8, Assignment, from_integer).by(714, "int2"),
        Cast::new(10016, Type::Float4, Assignment, from_float).by(238, "int2"),
        Cast::new(10021, Type::Float8, Assignment, from_float).by(237, "int2"),
        Cast::new(10026, Type::Numeric, Assignment, from_numeric).by(1783, "int2"),
        Cast::new(10218, Type::Jsonb, Explicit, from_jsonb).by(3450, "int2"),
    ],
    ..INTEGER
};

pub(super) static INT4: Declaration = Declaration {
    oid: 23,
    array_oid: 1007,
    name: "int4",
    sql_name: "integer",
    layout: Layout::fixed(4, 'i'),
    routines: routines![42 int4in, 43 int4out, 2406 int4recv, 2407 int4send],
    parse_binary: |bytes, _, _| Ok(bytes.try_get_i32()?.into()),
    write_binary: |value, _, out| out.put_i32(value.int() as i32),
    casts: &[
        Cast::relabel(10006, Type::Int2, Implicit).by(313, "int4"),
        Cast::new(10001, Type::Int8, Assignment, from_integer).by(480, "int4"),
        Cast::new(10017, Type::Float4, Assignment, from_float).by(319, "int4"),
        Cast::new(10022, Type::Float8, Assignment, from_float).by(317, "int4"),
        Cast::new(10027, Type::Numeric, Assignment, from_numeric).by(1744, "int4"),
        Cast::new(10188, Type::Bit, Explicit, from_bit_string).by(1684, "int4"),
        Cast::new(10035, Type::Bool, Explicit, from_integer).by(2558, "int4"),
        Cast::new(10143, Type::Char, Explicit, from_char).by(77, "int4"),
        Cast::new(10219, Type::Jsonb, Explicit, from_jsonb).by(3451, "int4"),
        Cast::new(10041, Type::Oid, Assignment, from_oid_bits),
        Cast::new(10080, Type::Regclass, Assignment, from_oid_bits),
        Cast::new(10124, Type::Regnamespace, Assignment, from_oid_bits),
        Cast::new(10048, Type::Regproc, Assignment, from_oid_bits),
        Cast::new(10094, Type::Regtype, Assignment, from_oid_bits),
        Cast::new(10057, Type::Regprocedure, Assignment, from_oid_bits),
        Cast::new(10064, Type::Regoper, Assignment, from_oid_bits),
        Cast::new(10073, Type::Regoperator, Assignment, from_oid_bits),
        Cast::new(10101, Type::Regconfig, Assignment, from_oid_bits),
        Cast::new(10108, Type::Regdictionary, Assignment, from_oid_bits),
        Cast::new(10117, Type::Regrole, Assignment, from_oid_bits),
        Cast::new(10087, Type::Regcollation, Assignment, from_oid_bits),
    ],
    ..INTEGER
};

pub(super) static INT8: Declaration = Declaration {
    oid: 20,
    array_oid: 1016,
    name: "int8",
    sql_name: "bigint",
    layout: Layout::fixed(8, 'd'),
    routines: routines![460 int8in, 461 int8out, 2408 int8recv, 2409 int8send],
    parse_binary: |bytes, _, _| Ok(bytes.try_get_i64()?.into()),
    write_binary: |value, _, out| out.put_i64(value.int()),
    casts: &[
        Cast::relabel(10005, Type::Int2, Implicit).by(754, "int8"),
        Cast::relabel(10010, Type::Int4, Implicit).by(481, "int8"),
        Cast::new(10015, Type::Float4, Assignment, from_float).by(653, "int8"),
        Cast::new(10020, Type::Float8, Assignment, from_float).by(483, "int8"),
        Cast::new(10025, Type::Numeric, Assignment, from_numeric).by(1779, "int8"),
        Cast::new(10187, Type::Bit, Explicit, from_bit_string).by(2076, "int8"),
        Cast::new(10220, Type::Jsonb, Explicit, from_jsonb).by(3452, "int8"),
        Cast::new(10040, Type::Oid, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10079, Type::Regclass, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10123, Type::Regnamespace, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10047, Type::Regproc, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10093, Type::Regtype, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10056, Type::Regprocedure, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10063, Type::Regoper, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10072, Type::Regoperator, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10100, Type::Regconfig, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10107, Type::Regdictionary, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10116, Type::Regrole, Assignment, from_integer).by(1288, "int8"),
        Cast::new(10086, Type::Regcollation, Assignment, from_integer).by(1288, "int8"),
    ],
    ..INTEGER
};

/// Checks that a number fits an integer type or an OID. `None` stands for an overflow.
#[inline]
pub(crate) fn checked_integer(number: Option<i64>, ty: Type) -> Result<Value> {
    let fits = |number: &i64| match ty {
        Type::Int2 => i16::try_from(*number).is_ok(),
        Type::Int4 => i32::try_from(*number).is_ok(),
        Type::Oid => u32::try_from(*number).is_ok(),
        _ => true,
    };
    number.filter(fits).map(Value::Int).ok_or_else(|| error!(OutOfRange, "{ty} out of range"))
}

fn parse_text(text: &str, ty: Type, _: &dyn Context) -> Result<Value> {
    let digits = text.trim_ascii();
    let number = match digits.parse::<i64>() {
        // An OID may be written as the `integer` with the same bits.
        Ok(number @ -0x8000_0000..0) if ty == Type::Oid => Some((number as u32).into()),
        Ok(number) => Some(number),
        Err(error) if matches!(error.kind(), IntErrorKind::Empty | IntErrorKind::InvalidDigit) => {
            return Err(invalid_text(text, ty));
        }
        Err(_) => None,
    };
    checked_integer(number, ty)
        .map_err(|_| error!(OutOfRange, "value \"{digits}\" is out of range for type {ty}"))
}

fn from_integer(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    checked_integer(Some(value.int()), to)
}

fn from_oid_bits(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok((value.oid() as i32).into())
}

fn from_char(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok(value.bytes().first().map_or(0, |byte| i32::from(*byte)).into())
}

fn from_float(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    checked_integer(value.float().round_ties_even().to_i64(), to)
}

fn from_numeric(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    match value.numeric() {
        Numeric::Finite(number) => checked_integer(number.to_integer()?, to),
        Numeric::NonFinite(number) => {
            fail!(NotSupported, "cannot convert {} to {to}", number.text())
        }
    }
}

/// A string that has all bits of the type begins with the sign.
fn from_bit_string(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    let digits = value.bytes();
    if digits.len() > 8 * to.layout().bytes as usize {
        return checked_integer(None, to);
    }
    let bits = digits.iter().fold(0_i64, |bits, digit| bits << 1 | i64::from(*digit == b'1'));
    Ok(if to == Type::Int4 { (bits as i32).into() } else { bits.into() })
}

fn from_jsonb(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    from_numeric(&number_of_jsonb(value, to)?, to, context)
}
