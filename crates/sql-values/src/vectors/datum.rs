//! A value that is borrowed from a vector of any form.

use std::{
    cmp::Ordering,
    hash::{Hash, Hasher},
};

use crate::{
    decimal::{Decimal, Small},
    rows::{Direction, write_key, write_text_key},
    types::Value,
};

/// It has the order and the hash of its [`Value`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Datum<'a> {
    Null,
    Int(i64),
    Decimal(Small),
    Text(&'a str),
    Padded(&'a str),
    /// A value that none of the other variants can stand for.
    Other(&'a Value),
}

fn unpadded(text: &str) -> &[u8] {
    let length = text.bytes().rposition(|byte| byte != b' ').map_or(0, |last| last + 1);
    &text.as_bytes()[..length]
}

impl<'a> Datum<'a> {
    #[inline]
    pub(super) fn of(value: &'a Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Int(number) => Self::Int(*number),
            Value::Numeric(number) => number.small().map_or(Self::Other(value), Self::Decimal),
            Value::Text(text) => Self::Text(text),
            Value::Padded(text) => Self::Padded(text),
            _ => Self::Other(value),
        }
    }

    #[inline]
    pub(crate) fn to_value(self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Int(number) => Value::Int(number),
            Self::Decimal(number) => Decimal::from(number).into(),
            Self::Text(text) => Value::Text(text.into()),
            Self::Padded(text) => Value::Padded(text.into()),
            Self::Other(value) => value.clone(),
        }
    }

    #[inline]
    pub(super) fn compare(self, other: Self) -> Ordering {
        match (self, other) {
            (Self::Int(left), Self::Int(right)) => left.cmp(&right),
            (Self::Text(left), Self::Text(right)) => left.cmp(right),
            (Self::Padded(left), Self::Padded(right)) => unpadded(left).cmp(unpadded(right)),
            (Self::Decimal(left), Self::Decimal(right)) => left.compare(right),
            _ => self.compare_values(other),
        }
    }

    fn compare_values(self, other: Self) -> Ordering {
        match (self, other) {
            (Self::Null, Self::Null) => Ordering::Equal,
            (Self::Null, _) => Ordering::Greater,
            (_, Self::Null) => Ordering::Less,
            _ => self.to_value().cmp(&other.to_value()),
        }
    }

    #[inline]
    pub(super) fn write_key(self, direction: Direction, out: &mut Vec<u8>) {
        match self {
            Self::Text(text) => write_text_key(text.as_bytes(), direction, out),
            Self::Padded(text) => write_text_key(unpadded(text), direction, out),
            Self::Other(value) => write_key(value, direction, out),
            _ => write_key(&self.to_value(), direction, out),
        }
    }
}

impl Hash for Datum<'_> {
    #[inline]
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match *self {
            Self::Null => hasher.write_u8(0),
            Self::Int(number) => number.hash(hasher),
            Self::Decimal(number) => Decimal::from(number).hash(hasher),
            Self::Text(text) => text.as_bytes().hash(hasher),
            Self::Padded(text) => unpadded(text).hash(hasher),
            Self::Other(value) => value.hash(hasher),
        }
    }
}
