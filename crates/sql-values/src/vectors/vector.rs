//! A growing list of the values of one column.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;

use super::datum::Datum;
use crate::{decimal::Small, types::Value};

/// In a list of rows, this stands for a row of NULLs.
pub const NO_ROW: u32 = u32::MAX;

/// A longer text is not copied into the buffer of a vector.
const MAX_INLINE_BYTES: usize = 256;

/// The values of one column.
///
/// ```
/// use palisade_sql_values::{types::Value, vectors::{NO_ROW, Vector}};
///
/// let vector = Vector::from_iter([7, 8].map(Value::from));
/// let taken = vector.take(&[1, NO_ROW]);
/// assert_eq!([taken.value(0), taken.value(1)], [Value::Int(8), Value::Null]);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Vector {
    /// A NULL has an arbitrary entry here.
    pub(super) data: Data,
    /// True for each NULL. The rows beyond its end have values.
    pub(super) nulls: Vec<bool>,
}

#[derive(Clone, Debug, Default)]
pub(super) enum Data {
    /// All rows so far are NULL.
    #[default]
    Unknown,
    Ints(Vec<i64>),
    Decimals {
        digits: Vec<i64>,
        scale: u32,
    },
    Texts(Texts),
    Values {
        values: Vec<Value>,
        bytes: usize,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Texts {
    buffer: String,
    ends: Vec<u32>,
    /// True for the values of a `character(n)`.
    is_padded: bool,
}

impl Texts {
    #[inline]
    fn get(&self, row: usize) -> &str {
        let start = row.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.buffer[start as usize..self.ends[row] as usize]
    }

    #[inline]
    fn push(&mut self, text: &str) {
        self.buffer.push_str(text);
        self.ends.push(self.buffer.len().try_into().expect("a statement has less memory"));
    }

    #[inline]
    fn admits(&self, text: &str, is_padded: bool) -> bool {
        self.is_padded == is_padded && text.len() <= MAX_INLINE_BYTES
    }
}

impl Data {
    /// Returns the form that suits a value, with so many NULLs.
    fn suited_to(datum: Datum<'_>, nulls: usize) -> Self {
        match datum {
            Datum::Int(_) => Self::Ints(vec![0; nulls]),
            Datum::Decimal(Small { scale, .. }) => Self::Decimals { digits: vec![0; nulls], scale },
            Datum::Text(_) | Datum::Padded(_) => Self::Texts(Texts {
                buffer: String::new(),
                ends: vec![0; nulls],
                is_padded: matches!(datum, Datum::Padded(_)),
            }),
            Datum::Null | Datum::Other(_) => {
                Self::Values { values: vec![Value::Null; nulls], bytes: nulls * size_of::<Value>() }
            }
        }
    }

    /// Returns false if the value does not have this form, or if the form holds whole values.
    #[inline(always)]
    fn try_push(&mut self, datum: Datum<'_>) -> bool {
        match (self, datum) {
            (Self::Ints(numbers), Datum::Int(number)) => numbers.push(number),
            (Self::Decimals { digits, scale }, Datum::Decimal(number))
                if number.scale == *scale =>
            {
                digits.push(number.digits);
            }
            (Self::Texts(texts), Datum::Text(text)) if texts.admits(text, false) => {
                texts.push(text);
            }
            (Self::Texts(texts), Datum::Padded(text)) if texts.admits(text, true) => {
                texts.push(text);
            }
            _ => return false,
        }
        true
    }
}

impl Vector {
    /// Returns the number of its rows.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.data {
            Data::Unknown => self.nulls.len(),
            Data::Ints(digits) | Data::Decimals { digits, .. } => digits.len(),
            Data::Texts(texts) => texts.ends.len(),
            Data::Values { values, .. } => values.len(),
        }
    }

    /// Returns true if it has no rows.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns about how much memory it takes. A shared value counts for each use.
    pub fn memory_bytes(&self) -> usize {
        self.nulls.len()
            + match &self.data {
                Data::Unknown => 0,
                Data::Ints(digits) | Data::Decimals { digits, .. } => size_of_val(&digits[..]),
                Data::Texts(texts) => texts.buffer.len() + size_of_val(&texts.ends[..]),
                Data::Values { bytes, .. } => *bytes,
            }
    }

    /// Returns true if a row is NULL.
    #[inline]
    pub fn is_null(&self, row: usize) -> bool {
        self.nulls.get(row) == Some(&true)
    }

    #[inline(always)]
    pub(super) fn datum(&self, row: usize) -> Datum<'_> {
        match &self.data {
            _ if self.is_null(row) => Datum::Null,
            Data::Ints(numbers) => Datum::Int(numbers[row]),
            Data::Decimals { digits, scale } => {
                Datum::Decimal(Small { digits: digits[row], scale: *scale })
            }
            Data::Texts(texts) if texts.is_padded => Datum::Padded(texts.get(row)),
            Data::Texts(texts) => Datum::Text(texts.get(row)),
            Data::Values { values, .. } => Datum::of(&values[row]),
            Data::Unknown => unreachable!("the vector has fewer rows"),
        }
    }

    /// Returns the value of a row.
    #[inline]
    pub fn value(&self, row: usize) -> Value {
        match &self.data {
            Data::Values { values, .. } => values[row].clone(),
            _ => self.datum(row).to_value(),
        }
    }

    /// Mixes the value of each row into its hash. The result is the same in each run.
    pub(super) fn mix_into(&self, hashes: &mut [u64]) {
        for (row, hash) in hashes.iter_mut().enumerate() {
            *hash = mixed(*hash, self.datum(row));
        }
    }

    /// Appends a value.
    pub fn push(&mut self, value: Value) {
        let datum = Datum::of(&value);
        if value.is_null() {
            return self.push_null();
        }
        if let Data::Unknown = self.data {
            self.data = Data::suited_to(datum, self.nulls.len());
        }
        if !self.data.try_push(datum) {
            self.push_whole(value);
        }
    }

    /// Appends a NULL.
    pub fn push_null(&mut self) {
        self.nulls.resize(self.len(), false);
        self.nulls.push(true);
        match &mut self.data {
            Data::Unknown => {}
            Data::Ints(digits) | Data::Decimals { digits, .. } => digits.push(0),
            Data::Texts(texts) => texts.push(""),
            Data::Values { .. } => self.push_whole(Value::Null),
        }
    }

    #[inline(always)]
    pub(super) fn push_datum(&mut self, datum: Datum<'_>) {
        if !self.data.try_push(datum) {
            self.push(datum.to_value());
        }
    }

    /// Appends the value that another vector has in a row.
    #[inline]
    pub fn push_from(&mut self, other: &Self, row: usize) {
        if !self.data.try_push(other.datum(row)) {
            self.push(other.value(row));
        }
    }

    fn push_whole(&mut self, value: Value) {
        if !matches!(self.data, Data::Values { .. }) {
            let values = Vec::from_iter((0..self.len()).map(|row| self.value(row)));
            self.data =
                Data::Values { bytes: values.iter().map(Value::memory_bytes).sum(), values };
        }
        let Data::Values { values, bytes } = &mut self.data else { unreachable!("see above") };
        *bytes += value.memory_bytes();
        values.push(value);
    }

    /// Returns the values of some rows, in the order of the list. A row may be [`NO_ROW`].
    pub fn take(&self, rows: &[u32]) -> Self {
        let take_digits = |digits: &[i64]| {
            Vec::from_iter(rows.iter().map(|row| digits.get(*row as usize).copied().unwrap_or(0)))
        };
        let is_null = |row: &u32| *row == NO_ROW || self.is_null(*row as usize);
        let data = match &self.data {
            Data::Ints(numbers) => Data::Ints(take_digits(numbers)),
            Data::Decimals { digits, scale } => {
                Data::Decimals { digits: take_digits(digits), scale: *scale }
            }
            _ => {
                let mut taken = Self::default();
                for row in rows {
                    if is_null(row) { taken.push_null() } else { taken.push_from(self, *row as _) }
                }
                return taken;
            }
        };
        let may_have_nulls = !self.nulls.is_empty() || rows.contains(&NO_ROW);
        let nulls = if may_have_nulls { rows.iter().map(is_null).collect() } else { Vec::new() };
        Self { data, nulls }
    }
}

/// Returns the hash of a list of values from that of all but the last.
#[inline(always)]
pub(super) fn mixed(hash: u64, datum: Datum<'_>) -> u64 {
    FixedState::with_seed(hash).hash_one(datum)
}

impl FromIterator<Value> for Vector {
    fn from_iter<I: IntoIterator<Item = Value>>(values: I) -> Self {
        let mut vector = Self::default();
        values.into_iter().for_each(|value| vector.push(value));
        vector
    }
}

impl From<Vec<i64>> for Vector {
    fn from(numbers: Vec<i64>) -> Self {
        Self { data: Data::Ints(numbers), nulls: Vec::new() }
    }
}
