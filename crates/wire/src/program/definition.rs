//! The parts of a program. They are encoded with postcard, so the order of the fields and of the
//! variants is part of the protocol.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::number::Number;

/// What a program does. The default returns each row as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The bytes of a key before its first field.
    pub key_prefix_bytes: u16,
    /// The first fields of a key, as far as the filter or the totals read them.
    pub key_fields: Vec<Format>,
    /// The same for the columns of a value.
    pub value_fields: Vec<Format>,
    /// A condition in postfix order. Without steps, each row passes.
    pub filter: Vec<Step>,
    /// What becomes of the rows that pass.
    pub output: Output,
}

/// How a field is stored and compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    /// An integer of variable length, which counts as a number with the scale 0.
    Integer,
    /// A scale and digits. Only in a value.
    Numeric,
    /// A string of bytes.
    Bytes,
    /// A string whose trailing spaces do not count. Only in a value.
    Padded,
    /// A string that is only tested for NULL.
    Opaque,
}

/// A field of a row, by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    /// Among [`Definition::key_fields`].
    Key(u8),
    /// Among [`Definition::value_fields`].
    Value(u8),
}

/// A value that fields are compared with. Two of one kind have the order of SQL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Constant {
    /// For an integer or a numeric.
    Number(Number),
    /// For a string.
    Bytes(Vec<u8>),
}

/// A value of three-valued logic. `AND` yields the lower of two, and `OR` the higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names are those of SQL")]
pub enum Truth {
    False,
    Unknown,
    True,
}

impl From<bool> for Truth {
    #[inline]
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

/// The relation that a comparison tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say all")]
pub enum Comparator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparator {
    #[inline]
    pub(super) fn accepts(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}

/// A step of a filter, which works on a stack of truth values. A comparison with a NULL is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Pushes a value that is the same for all rows.
    Push(Truth),
    /// Pushes whether a field is NULL.
    IsNull(Field),
    /// Pushes the comparison of a field with a constant.
    Compare(Field, Comparator, Constant),
    /// Pushes the comparison of two fields.
    CompareFields(Field, Comparator, Field),
    /// Pushes whether a field equals one of some constants, which ascend strictly.
    In(Field, Vec<Constant>),
    /// Negates the top value.
    Not,
    /// Replaces the two top values by their conjunction.
    And,
    /// Replaces them by their disjunction.
    Or,
}

/// What a program makes of the rows that pass its filter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Output {
    /// Returns them as they are.
    #[default]
    Rows,
    /// Returns each key with some of the first columns of its value. All others become NULL.
    Columns(Vec<Column>),
    /// Adds them to totals.
    Totals(Vec<Total>),
}

/// A column of a value, for a projection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// False if it is stored as a length and bytes.
    pub is_integer: bool,
    /// False if it becomes NULL.
    pub is_kept: bool,
}

/// An aggregate. One of a field skips the rows in which that is NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Total {
    /// The number of rows.
    Rows,
    /// The number of values.
    Count(Field),
    /// The sum of numbers, with the highest of their scales.
    Sum(Field),
    /// The least number.
    Min(Field),
    /// The greatest number.
    Max(Field),
}
