//! Values, with their order and their hash.

use std::{
    borrow::Cow,
    cmp::Ordering,
    hash::{Hash, Hasher},
    rc::Rc,
};

use bigdecimal::BigDecimal;

use super::data_type::{Modifier, Oid, Type};
use crate::{
    characters::lowercase,
    collation::Collation,
    decimal::{Decimal, NonFinite, Numeric},
    error::Result,
    json::{Json, Member},
    limits::{MAX_NESTED_RECORDS, check_size},
    time::Interval,
    work,
};

/// The values of some columns.
pub type Row = Vec<Value>;

/// A value, whose type the plan knows. Several types share a variant.
///
/// Values of one type are ordered as by `ORDER BY`: NULL equals NULL, and comes last. The accessors
/// panic for another variant, which the binder rules out.
#[derive(Clone, Debug, Default)]
pub enum Value {
    /// The NULL of any type.
    #[default]
    Null,
    /// Also a boolean, an OID, the days of a date, or the microseconds of a time or timestamp.
    Int(i64),
    /// A `real` is kept as the equal `double precision`.
    Float(f64),
    /// Its scale is never negative, and is the number of digits that are shown.
    Numeric(Decimal),
    /// A `numeric` that is NaN or infinite.
    NonFinite(NonFinite),
    /// A string, a `json`, or the digits of a bit string.
    Text(Rc<str>),
    /// A `citext`, in which the case of letters does not count.
    Caseless(Rc<str>),
    /// A `character(n)`, whose trailing spaces do not count.
    Padded(Rc<str>),
    /// The normal text of a `jsonb`.
    Jsonb(Rc<str>),
    /// A `bytea`, a `uuid`, or a network address.
    Bytes(Rc<[u8]>),
    /// An `interval`.
    Interval(Interval),
    /// An OID with the name of its object, or the rank of an enum's label with that label.
    Named(u32, Rc<str>),
    /// An array that is empty, or has one dimension from 1 on. Also a vector of the catalog.
    Array(Rc<[Value]>),
    /// Any other array.
    Shaped(Rc<ShapedArray>),
    /// A row as one value.
    Record(Rc<Record>),
}

/// The subscripts of an array in one of its dimensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dimension {
    /// The first subscript.
    pub lower: i64,
    /// The number of subscripts.
    pub length: usize,
}

/// An array with several dimensions, or with a first subscript other than 1. It is never empty.
#[derive(Debug)]
pub struct ShapedArray {
    pub(super) dimensions: Box<[Dimension]>,
    /// The last subscript changes fastest.
    pub(super) elements: Box<[Value]>,
}

/// The name and the type of a part of a [`Record`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// `f1`, `f2` and so on in a `ROW`.
    pub name: String,
    /// The type of its values.
    pub ty: Type,
    /// The modifier of that type.
    pub modifier: Modifier,
    /// The OID of its domain or of an array of one, which the binary format has for it.
    pub domain_oid: Option<Oid>,
    /// That of its strings, by which records are ordered.
    pub collation: Collation,
}

/// A row that knows its fields, because the type `record` does not state them.
#[derive(Debug)]
pub struct Record {
    fields: Rc<[Field]>,
    values: Row,
    /// 1 if no value holds a record. It is bounded, so that no walk over a value overflows the
    /// stack.
    depth: usize,
    memory_bytes: usize,
}

impl Record {
    /// Returns a record with one value for each field.
    ///
    /// # Errors
    ///
    /// `54001` if records nest too deeply, and `54000` if it is too large.
    pub fn new(fields: Rc<[Field]>, values: Row) -> Result<Self> {
        assert_eq!(fields.len(), values.len(), "each field has a value");
        let depth = 1 + nested_records(&values);
        if depth > MAX_NESTED_RECORDS {
            fail!(TooComplex, "a record may nest {MAX_NESTED_RECORDS} levels");
        }
        let memory_bytes = size_of::<Self>() + row_bytes(&values);
        check_size(memory_bytes)?;
        Ok(Self { fields, values, depth, memory_bytes })
    }

    /// Returns the names and the types of its values.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// Returns its values, in the order of the fields.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// Returns each field with its value.
    pub fn entries(&self) -> impl Iterator<Item = (&Field, &Value)> {
        self.fields.iter().zip(&self.values)
    }

    /// Returns what decides its order. Records of different types can meet in a sort, so the type
    /// of a field comes before its value.
    fn ordered(&self) -> impl Iterator<Item = (Oid, &Value)> {
        self.entries().map(|(field, value)| (field.ty.oid(), value))
    }
}

fn nested_records(values: &[Value]) -> usize {
    let depth_of = |value: &Value| match value {
        Value::Record(record) => record.depth,
        Value::Array(_) | Value::Shaped(_) => nested_records(value.array()),
        _ => 0,
    };
    values.iter().map(depth_of).max().unwrap_or(0)
}

macro_rules! accessors {
    ($($(#[$doc:meta])* $name:ident -> $result:ty { $($pattern:pat => $value:expr),+ })*) => {$(
        $(#[$doc])*
        #[inline]
        pub fn $name(&self) -> $result {
            match self {
                $($pattern => $value,)+
                _ => unreachable!("the value is no {}", stringify!($name)),
            }
        }
    )*};
}

impl Value {
    accessors! {
        /// Returns the number of an `Int` or a `Named`.
        int -> i64 { Self::Int(number) => *number, Self::Named(oid, _) => i64::from(*oid) }
        /// Returns an OID, with or without its name.
        oid -> Oid { Self::Int(oid) => *oid as Oid, Self::Named(oid, _) => *oid }
        /// Returns a float of either size.
        float -> f64 { Self::Float(number) => *number }
        /// Returns a `numeric`.
        numeric -> Numeric<'_> {
            Self::Numeric(number) => Numeric::Finite(number),
            Self::NonFinite(number) => Numeric::NonFinite(*number)
        }
        /// Returns a `numeric` that is known to be finite.
        finite -> Cow<'_, BigDecimal> { Self::Numeric(number) => number.big() }
        /// Returns the text of a value that is kept as one.
        text -> &str {
            Self::Text(text) | Self::Padded(text) | Self::Caseless(text) => text,
            Self::Jsonb(text) | Self::Named(_, text) => text
        }
        /// Returns bytes, or those of a text.
        bytes -> &[u8] { Self::Bytes(bytes) => bytes, Self::Text(text) => text.as_bytes() }
        /// Returns an `interval`.
        interval -> Interval { Self::Interval(interval) => *interval }
        /// Returns the elements of an array in all its dimensions, and none for NULL.
        array -> &[Self] {
            Self::Array(elements) => elements,
            Self::Shaped(array) => &array.elements,
            Self::Null => &[]
        }
        /// Returns a row.
        record -> &Record { Self::Record(record) => record }
    }

    /// Returns true for NULL itself, and not for a record of NULLs.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns false for a boolean that is false or NULL.
    #[inline]
    pub fn is_true(&self) -> bool {
        matches!(self, Self::Int(1))
    }

    /// Returns `None` for NULL.
    #[inline]
    pub fn non_null(&self) -> Option<&Self> {
        (!self.is_null()).then_some(self)
    }

    /// Returns true if it is equal and also has the same text, unlike `1.0` and `1.00`.
    pub fn is_identical(&self, other: &Self) -> bool {
        let are_identical = |left: &[Self], right: &[Self]| {
            left.len() == right.len() && left.iter().zip(right).all(|(a, b)| a.is_identical(b))
        };
        match (self, other) {
            (Self::Float(a), Self::Float(b)) => a.to_bits() == b.to_bits(),
            (Self::Numeric(a), Self::Numeric(b)) => a == b && a.scale() == b.scale(),
            (Self::Padded(a) | Self::Caseless(a) | Self::Jsonb(a), _) if !other.is_null() => {
                **a == *other.text()
            }
            (Self::Interval(a), Self::Interval(b)) => a.parts() == b.parts(),
            (Self::Array(a), Self::Array(b)) => are_identical(a, b),
            (Self::Shaped(a), Self::Shaped(b)) => {
                a.dimensions == b.dimensions && are_identical(&a.elements, &b.elements)
            }
            (Self::Record(a), Self::Record(b)) => {
                a.fields == b.fields && are_identical(&a.values, &b.values)
            }
            _ => self == other,
        }
    }

    /// Returns about how much memory it takes. A shared part counts for each use.
    pub fn memory_bytes(&self) -> usize {
        const COUNTERS_BYTES: usize = 16;
        let heap_bytes = match self {
            Self::Null | Self::Int(_) | Self::Float(_) | Self::NonFinite(_) => 0,
            Self::Interval(_) => 0,
            Self::Numeric(number) => number.heap_bytes(),
            Self::Text(text)
            | Self::Padded(text)
            | Self::Caseless(text)
            | Self::Jsonb(text)
            | Self::Named(_, text) => COUNTERS_BYTES + text.len(),
            Self::Bytes(bytes) => COUNTERS_BYTES + bytes.len(),
            Self::Array(elements) => row_bytes(elements),
            Self::Shaped(array) => size_of_val(&*array.dimensions) + row_bytes(&array.elements),
            Self::Record(record) => record.memory_bytes,
        };
        size_of::<Self>() + heap_bytes
    }

    /// Returns what orders the arrays with equal elements: the number of dimensions, their lengths,
    /// and their first subscripts. A plain array has none of those, and comes first.
    pub(crate) fn shape_order(&self) -> Vec<i64> {
        let Self::Shaped(array) = self else { return Vec::new() };
        let lengths = array.dimensions.iter().map(|dimension| dimension.length as i64);
        let lowers = array.dimensions.iter().map(|dimension| dimension.lower);
        [array.dimensions.len() as i64].into_iter().chain(lengths).chain(lowers).collect()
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

/// Returns about how much memory a row takes.
pub fn row_bytes(row: &[Value]) -> usize {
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
            (Self::Numeric(_) | Self::NonFinite(_), _) => self.numeric().cmp(&other.numeric()),
            (Self::Caseless(text), _) => {
                text.chars().map(lowercase).cmp(other.text().chars().map(lowercase))
            }
            (Self::Text(_) | Self::Bytes(_), _) => self.bytes().cmp(other.bytes()),
            (Self::Padded(text), _) => {
                text.trim_end_matches(' ').cmp(other.text().trim_end_matches(' '))
            }
            (Self::Jsonb(text), _) => jsonb_key(text).cmp(&jsonb_key(other.text())),
            (Self::Interval(interval), _) => interval.total_us().cmp(&other.interval().total_us()),
            (Self::Array(_) | Self::Shaped(_), _) => {
                let by_elements = self.array().cmp(other.array());
                by_elements.then_with(|| self.shape_order().cmp(&other.shape_order()))
            }
            (Self::Record(record), _) => record.ordered().cmp(other.record().ordered()),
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
            Self::Numeric(number) => number.hash(hasher),
            Self::NonFinite(number) => number.hash(hasher),
            Self::Text(_) | Self::Bytes(_) => self.bytes().hash(hasher),
            Self::Caseless(text) => String::from_iter(text.chars().map(lowercase)).hash(hasher),
            Self::Padded(text) => text.trim_end_matches(' ').hash(hasher),
            Self::Interval(interval) => interval.total_us().hash(hasher),
            Self::Jsonb(text) => jsonb_key(text).hash(hasher),
            Self::Array(_) | Self::Shaped(_) => self.array().hash(hasher),
            Self::Record(record) => record.values.hash(hasher),
        }
    }
}

macro_rules! conversions {
    ($($variant:ident: $($from:ty),+;)*) => {$($(
        impl From<$from> for Value {
            #[inline]
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        }
    )+)*};
}

conversions! {
    Int: bool, i16, i32, u32, i64;
    Float: f64;
    Numeric: Decimal, BigDecimal;
    NonFinite: NonFinite;
    Text: &str, String;
    Bytes: &[u8], Vec<u8>;
    Interval: Interval;
    Record: Record;
}

impl From<usize> for Value {
    fn from(count: usize) -> Self {
        Self::Int(count as i64)
    }
}

impl From<Numeric<'_>> for Value {
    fn from(number: Numeric<'_>) -> Self {
        match number {
            Numeric::Finite(number) => number.clone().into(),
            Numeric::NonFinite(number) => number.into(),
        }
    }
}

impl From<char> for Value {
    fn from(character: char) -> Self {
        character.to_string().into()
    }
}

impl From<&Self> for Value {
    fn from(value: &Self) -> Self {
        value.clone()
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

/// Returns a value that has the order and the equality of a `jsonb`. Indexes store its key.
pub(crate) fn jsonb_key(text: &str) -> Value {
    // PostgreSQL sorts an empty array first, but only at the first level.
    if text == "[]" {
        return Value::Array([].into());
    }
    // A comparison can't fail.
    work::uninterrupted(|| key_of_part(text)).unwrap_or_default()
}

/// A key has the rank of the kind, and then a scalar, or a length and the parts.
fn key_of_part(text: &str) -> Result<Value> {
    let ranked = |rank: i32, value: Value| [Ok(rank.into()), Ok(value)].into_iter();
    match Json::open(text)? {
        Json::Null => ranked(0, Value::Null).collect(),
        Json::String(text) => ranked(1, text.into()).collect(),
        Json::Number(digits) => ranked(2, digits.parse::<BigDecimal>().ok().into()).collect(),
        Json::Bool(truth) => ranked(3, truth.into()).collect(),
        Json::Array(elements) => {
            ranked(4, elements.len().into()).chain(elements.into_iter().map(key_of_part)).collect()
        }
        Json::Object(members) => {
            let parts = members
                .iter()
                .flat_map(|Member { key, value }| [Ok(key.as_str().into()), key_of_part(value)]);
            ranked(5, members.len().into()).chain(parts).collect()
        }
    }
}
