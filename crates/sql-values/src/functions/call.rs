//! What the body of a function receives.

use std::{borrow::Cow, cmp::Ordering, ops::Range};

use crate::{
    characters::CharacterRules,
    collation::Collation,
    error::Result,
    linguistic,
    types::{Context, Style, Type, Value, cast, checked_integer},
    work,
};

/// The rows of a function that returns a set.
pub type Values = Box<dyn Iterator<Item = Value>>;

/// One call of a function.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// With the defaults of those that the text has left out.
    pub arguments: &'a [Value],
    /// The type of each argument, also where the parameter is polymorphic.
    pub types: &'a [Type],
    /// The type of the result.
    pub result: Type,
    /// True if one array has all arguments of a variadic parameter.
    pub is_packed: bool,
    /// The meaning of the characters beyond ASCII.
    pub rules: CharacterRules,
    /// A linguistic collation of the arguments, or else the default.
    pub collation: Collation,
    /// The session and the catalog.
    pub context: &'a dyn Context,
}

impl<'a> Call<'a> {
    /// Returns the settings of the session.
    pub fn style(&self) -> &'a Style {
        self.context.style()
    }

    /// Returns an argument with its type.
    pub fn typed(&self, position: usize) -> Typed<'a> {
        Typed { value: &self.arguments[position], ty: self.types[position] }
    }

    /// Casts an argument.
    pub fn cast(&self, position: usize, to: Type) -> Result<Value> {
        cast(&self.arguments[position], self.types[position], to, self.context)
    }

    /// Compares two values in the collation of the call.
    #[inline]
    pub(super) fn compare(&self, left: &Value, right: &Value) -> Result<Ordering> {
        linguistic::compare(self.collation, left, right)
    }

    /// Returns a text in lower case, by the collation of the call.
    pub(super) fn lower(&self, text: &str) -> Result<String> {
        if self.collation.is_linguistic() {
            return linguistic::lower(self.collation, text);
        }
        convert_in_pieces(text, |piece| self.rules.lower(piece))
    }

    /// Checks that a result fits its integer type. `None` stands for an overflow.
    #[inline]
    pub(super) fn integer(&self, number: Option<i64>) -> Result<Value> {
        checked_integer(number, self.result)
    }
}

/// Applies a conversion of single characters to a text, which may take several slices.
#[inline]
pub(super) fn convert_in_pieces(text: &str, convert: impl Fn(&str) -> String) -> Result<String> {
    const PIECE_BYTES: usize = 32 << 10;
    const BYTE_UNITS: usize = 4;
    if text.len() <= PIECE_BYTES {
        return Ok(convert(text));
    }
    let (mut rest, mut converted) = (text, String::with_capacity(text.len()));
    while !rest.is_empty() {
        let (piece, after) = rest.split_at(rest.floor_char_boundary(PIECE_BYTES));
        work::spend(BYTE_UNITS * piece.len())?;
        converted += &convert(piece);
        rest = after;
    }
    Ok(converted)
}

/// A value with its type.
#[derive(Clone, Copy, Debug)]
pub struct Typed<'a> {
    /// It may be NULL.
    pub value: &'a Value,
    /// `unknown` for a constant that no place has given a type.
    pub ty: Type,
}

impl<'a> Typed<'a> {
    /// Returns its text, or `None` for NULL.
    pub fn text(self, style: &Style) -> Result<Option<Cow<'a, str>>> {
        self.value.non_null().map(|value| self.ty.format_text(value, style)).transpose()
    }
}

/// The arguments of a variadic parameter. They may be NULL.
#[derive(Clone, Copy)]
pub struct Rest<'a> {
    /// In the order of the call.
    pub values: &'a [Value],
    /// One for each value, or only the type of the array that has held them.
    types: &'a [Type],
    is_packed: bool,
}

impl<'a> Rest<'a> {
    /// Returns each value with its type.
    pub fn typed(self) -> impl Iterator<Item = Typed<'a>> {
        self.values.iter().enumerate().map(move |(position, value)| {
            let ty = if self.is_packed {
                self.types[0].element().unwrap_or(Type::Unknown)
            } else {
                self.types[position]
            };
            Typed { value, ty }
        })
    }
}

/// Hands out the arguments of a call in their order. Only the macro `functions!` uses it.
pub struct Arguments<'a> {
    call: &'a Call<'a>,
    position: usize,
}

impl<'a> Arguments<'a> {
    /// Begins at the first argument.
    #[inline]
    pub fn of(call: &'a Call<'a>) -> Self {
        Self { call, position: 0 }
    }

    /// Takes the next argument.
    #[inline]
    pub fn value(&mut self) -> &'a Value {
        self.position += 1;
        &self.call.arguments[self.position - 1]
    }

    /// Takes the next argument, with its type.
    pub fn typed(&mut self) -> Typed<'a> {
        self.position += 1;
        self.call.typed(self.position - 1)
    }

    /// Takes all that are left.
    pub fn rest(&mut self) -> Rest<'a> {
        let Call { arguments, types, is_packed, .. } = *self.call;
        let left = &arguments[self.position..];
        let values = match left {
            [Value::Null] if is_packed => &[],
            [array] if is_packed => array.array(),
            _ => left,
        };
        Rest { values, types: &types[self.position..], is_packed }
    }
}

/// Returns the text of an argument, after the work of one pass. Only `functions!` uses it.
#[inline]
pub fn counted_text(value: &Value) -> Result<&str> {
    let text = value.text();
    work::spend(text.len()).map(|()| text)
}

/// Like [`counted_text`], for a `bytea`.
#[inline]
pub fn counted_bytes(value: &Value) -> Result<&[u8]> {
    let bytes = value.bytes();
    work::spend(bytes.len()).map(|()| bytes)
}

/// Like [`counted_text`], for an array.
#[inline]
pub fn counted_array(value: &Value) -> Result<&[Value]> {
    const ELEMENT_UNITS: usize = 10;
    let elements = value.array();
    work::spend(ELEMENT_UNITS * elements.len()).map(|()| elements)
}

/// The place of a row in its partition, for a window function.
pub struct Position<'a> {
    /// Those of the row.
    pub arguments: &'a [Value],
    /// Those of the first row of the partition.
    pub first_arguments: &'a [Value],
    /// The number of the row, from 0 on.
    pub row: usize,
    /// The number of the rows in the partition.
    pub rows: usize,
    /// The rows that are equal to it in the order.
    pub peers: Range<usize>,
    /// The number of such groups before them.
    pub group: usize,
    /// The rows of its frame.
    pub frame: Range<usize>,
}

/// The result of a window function. It reads no other row itself, because that may be on the disk.
#[derive(Clone, Debug)]
pub enum WindowValue {
    /// This value.
    Known(Value),
    /// The first argument in this row of the partition.
    ArgumentIn(usize),
}

impl<T: Into<Value>> From<T> for WindowValue {
    fn from(value: T) -> Self {
        Self::Known(value.into())
    }
}
