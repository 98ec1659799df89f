//! Values, and their order.

use std::{
    cmp::Ordering,
    hash::{Hash, Hasher},
    rc::Rc,
};

use bigdecimal::BigDecimal;

use super::{interval::Interval, json_level::Json};
use crate::error::Result;

pub(crate) type Row = Vec<Value>;

/// A value, whose type the plan knows. Values of one type are ordered as by `ORDER BY`: NULL equals
/// NULL, and comes last. The accessors panic for another variant, which the binder rules out.
#[derive(Clone, Debug, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    /// Also a boolean, an OID, the days of a date, or the microseconds of a time or timestamp.
    Int(i64),
    Float(f64),
    /// Its scale is never negative, and is the number of digits that are shown.
    Numeric(Rc<BigDecimal>),
    Text(Rc<str>),
    /// A `character(n)`, whose trailing spaces do not count.
    Padded(Rc<str>),
    /// Its [normal text](super::json). A `json` is a text.
    Jsonb(Rc<str>),
    /// A `bytea` or a `uuid`.
    Bytes(Rc<[u8]>),
    Interval(Interval),
    /// An OID with the name of its object, or the rank of an enum's label with that label.
    Named(u32, Rc<str>),
    Array(Rc<[Value]>),
}

macro_rules! accessors {
    ($($name:ident -> $result:ty { $($pattern:pat => $value:expr),+ })*) => {$(
        pub(crate) fn $name(&self) -> $result {
            match self {
                $($pattern => $value,)+
                _ => unreachable!("the value is no {}", stringify!($name)),
            }
        }
    )*};
}

impl Value {
    accessors! {
        int -> i64 { Self::Int(number) => *number, Self::Named(oid, _) => i64::from(*oid) }
        float -> f64 { Self::Float(number) => *number }
        numeric -> &BigDecimal { Self::Numeric(number) => number }
        text -> &str {
            Self::Text(it) | Self::Padded(it) | Self::Jsonb(it) | Self::Named(_, it) => it
        }
        bytes -> &[u8] { Self::Bytes(bytes) => bytes, Self::Text(text) => text.as_bytes() }
        interval -> Interval { Self::Interval(interval) => *interval }
        array -> &[Self] { Self::Array(elements) => elements, Self::Null => &[] }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub(crate) fn is_true(&self) -> bool {
        matches!(self, Self::Int(1))
    }

    pub(crate) fn non_null(&self) -> Option<&Self> {
        (!self.is_null()).then_some(self)
    }

    /// Returns true if it is equal and also has the same text, unlike `1.0` and `1.00`.
    pub(crate) fn is_identical(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Float(a), Self::Float(b)) => a.to_bits() == b.to_bits(),
            (Self::Numeric(a), Self::Numeric(b)) => {
                a.as_bigint_and_scale() == b.as_bigint_and_scale()
            }
            (Self::Padded(a), Self::Padded(b)) | (Self::Jsonb(a), Self::Jsonb(b)) => a == b,
            (Self::Interval(a), Self::Interval(b)) => a.parts() == b.parts(),
            (Self::Array(a), Self::Array(b)) => {
                a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| a.is_identical(b))
            }
            _ => self == other,
        }
    }

    /// Returns about how much memory it takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Null | Self::Int(_) | Self::Float(_) | Self::Interval(_) => 0,
                Self::Numeric(number) => 64 + number.as_bigint_and_scale().0.bits() as usize / 8,
                Self::Text(text)
                | Self::Padded(text)
                | Self::Jsonb(text)
                | Self::Named(_, text) => 16 + text.len(),
                Self::Bytes(bytes) => 16 + bytes.len(),
                Self::Array(elements) => row_bytes(elements),
            }
    }

    /// Returns bits that have the order of floats in SQL: the zeros are equal, and NaN is highest.
    pub(crate) fn ordered_bits(number: f64) -> u64 {
        match number {
            _ if number.is_nan() => u64::MAX,
            ..0.0 => !number.to_bits(),
            _ => number.to_bits() | 1 << 63,
        }
    }
}

pub(crate) fn row_bytes(row: &[Value]) -> usize {
    size_of::<Row>() + row.iter().map(Value::memory_bytes).sum::<usize>()
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Null, _) | (_, Self::Null) => self.is_null().cmp(&other.is_null()),
            (Self::Int(_) | Self::Named(..), _) => self.int().cmp(&other.int()),
            (Self::Float(number), _) => {
                Self::ordered_bits(*number).cmp(&Self::ordered_bits(other.float()))
            }
            (Self::Numeric(_), _) => self.numeric().cmp(other.numeric()),
            (Self::Text(_) | Self::Bytes(_), _) => self.bytes().cmp(other.bytes()),
            (Self::Padded(text), _) => {
                text.trim_end_matches(' ').cmp(other.text().trim_end_matches(' '))
            }
            (Self::Jsonb(text), _) => jsonb_key(text).cmp(&jsonb_key(other.text())),
            (Self::Interval(interval), _) => interval.total_us().cmp(&other.interval().total_us()),
            (Self::Array(_), _) => self.array().cmp(other.array()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            Self::Null => hasher.write_u8(0),
            Self::Int(_) | Self::Named(..) => self.int().hash(hasher),
            Self::Float(number) => Self::ordered_bits(*number).hash(hasher),
            Self::Numeric(number) => number.normalized().as_bigint_and_scale().hash(hasher),
            Self::Text(_) | Self::Bytes(_) => self.bytes().hash(hasher),
            Self::Padded(text) => text.trim_end_matches(' ').hash(hasher),
            Self::Interval(interval) => interval.total_us().hash(hasher),
            Self::Jsonb(text) => jsonb_key(text).hash(hasher),
            Self::Array(elements) => elements.hash(hasher),
        }
    }
}

macro_rules! conversions {
    ($($variant:ident: $($from:ty),+;)*) => {$($(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        }
    )+)*};
}

conversions! {
    Int: bool, i32, u32, i64;
    Float: f64;
    Text: &str, String;
    Bytes: &[u8], Vec<u8>;
    Interval: Interval;
}

impl From<usize> for Value {
    fn from(count: usize) -> Self {
        Self::Int(count as i64)
    }
}

impl<T: Into<Self>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, T::into)
    }
}

impl<T: Into<Self>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self::Array(elements.into_iter().map(T::into).collect())
    }
}

/// Returns a value that has the order and the equality of a `jsonb`.
pub(crate) fn jsonb_key(text: &str) -> Value {
    // PostgreSQL sorts an empty array first, but only at the first level.
    if text == "[]" { Value::Array([].into()) } else { key_of(text).unwrap_or_default() }
}

/// A key has the rank of the kind, and then a scalar, or a length and the parts.
fn key_of(text: &str) -> Result<Value> {
    let ranked = |rank: i32, value: Value| [Ok(rank.into()), Ok(value)].into_iter();
    match Json::open(text)? {
        Json::Null => ranked(0, Value::Null).collect(),
        Json::String(text) => ranked(1, text.into()).collect(),
        Json::Number(digits) => {
            ranked(2, digits.parse().map_or(Value::Null, |it| Value::Numeric(Rc::new(it))))
                .collect()
        }
        Json::Bool(truth) => ranked(3, truth.into()).collect(),
        Json::Array(all) => {
            ranked(4, all.len().into()).chain(all.into_iter().map(key_of)).collect()
        }
        Json::Object(all) => {
            let parts =
                all.iter().flat_map(|(key, value)| [Ok(key.as_str().into()), key_of(value)]);
            ranked(5, all.len().into()).chain(parts).collect()
        }
    }
}
