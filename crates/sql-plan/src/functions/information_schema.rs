//! The functions by which `information_schema` describes a type with its modifier.

use palisade_sql_values::{
    functions,
    functions::Function,
    types::{Category, Modifier, Oid, Type},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        13212 _pg_char_max_length(typid: Oid, typmod: Int4) -> Int4, in_information_schema()
            => max_length(typid, typmod);
        13213 _pg_char_octet_length(typid: Oid, typmod: Int4) -> Int4, in_information_schema()
            => octet_length(typid, typmod);
        13215 _pg_numeric_precision(typid: Oid, typmod: Int4) -> Int4, in_information_schema()
            => precision(typid, typmod);
        13216 _pg_numeric_precision_radix(typid: Oid, typmod: Int4) -> Int4, in_information_schema()
            => radix(typid);
        13217 _pg_numeric_scale(typid: Oid, typmod: Int4) -> Int4, in_information_schema()
            => scale(typid, typmod);
        13218 _pg_datetime_precision(typid: Oid, typmod: Int4) -> Int4, in_information_schema()
            => second_digits(typid, typmod);
    }
};

/// The bytes of a string without a length, as PostgreSQL states them.
const UNLIMITED_BYTES: usize = 1 << 30;

/// The digits of a second that a time keeps, unless its modifier has fewer.
const ALL_SECOND_DIGITS: i64 = 6;

fn max_length(oid: Oid, modifier: i64) -> Option<usize> {
    match Type::builtin(oid)? {
        Type::Bpchar | Type::Varchar => Modifier(modifier as i32).length(),
        Type::Bit | Type::Varbit => modifier.try_into().ok(),
        _ => None,
    }
}

fn octet_length(oid: Oid, modifier: i64) -> Option<usize> {
    let is_string = matches!(Type::builtin(oid)?, Type::Text | Type::Bpchar | Type::Varchar);
    let bytes =
        max_length(oid, modifier).map_or(UNLIMITED_BYTES, |length| char::MAX_LEN_UTF8 * length);
    is_string.then_some(bytes)
}

fn precision(oid: Oid, modifier: i64) -> Option<i64> {
    match Type::builtin(oid)? {
        Type::Float4 => Some(f32::MANTISSA_DIGITS.into()),
        Type::Float8 => Some(f64::MANTISSA_DIGITS.into()),
        Type::Numeric => Modifier(modifier as i32).digits().map(|(precision, _)| precision),
        ty => ty.is_integer().then(|| 8 * i64::from(ty.layout().bytes)),
    }
}

fn radix(oid: Oid) -> Option<i64> {
    match Type::builtin(oid)? {
        Type::Int2 | Type::Int4 | Type::Int8 | Type::Float4 | Type::Float8 => Some(2),
        Type::Numeric => Some(10),
        _ => None,
    }
}

/// A negative scale is shown as the bits by which the modifier holds it, as in PostgreSQL.
fn scale(oid: Oid, modifier: i64) -> Option<usize> {
    match Type::builtin(oid)? {
        Type::Numeric => Modifier(modifier as i32).length().map(|bits| bits & 0xffff),
        ty => ty.is_integer().then_some(0),
    }
}

/// The modifier of an interval has its fields above 16 bits for the digits.
fn second_digits(oid: Oid, modifier: i64) -> Option<i64> {
    match Type::builtin(oid)? {
        Type::Date => Some(0),
        ty if matches!(ty.category(), Category::Datetime | Category::Timespan) => {
            Some((modifier & 0xffff).min(ALL_SECOND_DIGITS))
        }
        _ => None,
    }
}
