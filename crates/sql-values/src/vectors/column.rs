//! The finished values of one column, which operators share.

use std::rc::Rc;

use super::{
    datum::Datum,
    vector::{Data, NO_ROW, Vector, mixed},
};
use crate::{rows::Direction, types::Value};

/// The values of a column in some rows, whose number its batch knows. A clone shares them.
#[derive(Clone, Debug)]
pub enum Column {
    /// All rows have this value. So a single row allocates nothing.
    Constant(Value),
    /// Each row has its own value.
    Vector(Rc<Vector>),
}

impl From<Vector> for Column {
    fn from(vector: Vector) -> Self {
        Self::Vector(Rc::new(vector))
    }
}

impl Column {
    #[inline(always)]
    pub(crate) fn datum(&self, row: usize) -> Datum<'_> {
        match self {
            Self::Constant(value) => Datum::of(value),
            Self::Vector(vector) => vector.datum(row),
        }
    }

    /// Returns the value of a row.
    #[inline]
    pub fn value(&self, row: usize) -> Value {
        match self {
            Self::Constant(value) => value.clone(),
            Self::Vector(vector) => vector.value(row),
        }
    }

    /// Returns true if a row is NULL.
    #[inline]
    pub fn is_null(&self, row: usize) -> bool {
        match self {
            Self::Constant(value) => value.is_null(),
            Self::Vector(vector) => vector.is_null(row),
        }
    }

    /// Returns false only if no row is NULL.
    pub fn may_have_nulls(&self) -> bool {
        match self {
            Self::Constant(value) => value.is_null(),
            Self::Vector(vector) => !vector.nulls.is_empty(),
        }
    }

    /// Returns false for a boolean that is false or NULL.
    #[inline]
    pub fn is_true(&self, row: usize) -> bool {
        matches!(self.datum(row), Datum::Int(1))
    }

    /// Returns those of its first `rows` rows that are true.
    pub fn true_rows(&self, rows: usize) -> Vec<u32> {
        let Self::Vector(vector) = self else {
            return if self.is_true(0) { (0..rows as u32).collect() } else { Vec::new() };
        };
        let (Data::Ints(truths), []) = (&vector.data, &vector.nulls[..]) else {
            return (0..rows as u32).filter(|row| self.is_true(*row as usize)).collect();
        };
        // This loop has no branch that depends on the data.
        let (mut found, mut count) = (vec![0; rows], 0);
        for (row, truth) in (0..).zip(truths) {
            found[count] = row;
            count += usize::from(*truth == 1);
        }
        found.truncate(count);
        found
    }

    /// Returns the values of some rows, in the order of the list. A row may be [`NO_ROW`].
    pub fn take(&self, rows: &[u32]) -> Self {
        match (self, rows) {
            (_, [NO_ROW]) => Self::Constant(Value::Null),
            (_, [row]) => Self::Constant(self.value(*row as usize)),
            (Self::Vector(vector), _) => vector.take(rows).into(),
            (Self::Constant(_), _) if !rows.contains(&NO_ROW) => self.clone(),
            (Self::Constant(value), _) => {
                let value_of = |row: &u32| if *row == NO_ROW { Value::Null } else { value.clone() };
                Vector::from_iter(rows.iter().map(value_of)).into()
            }
        }
    }

    /// Appends the values of some rows to a vector.
    #[inline]
    pub fn append_to(&self, out: &mut Vector, rows: impl Iterator<Item = usize>) {
        match self {
            Self::Constant(value) => rows.for_each(|_| out.push(value.clone())),
            Self::Vector(vector) => rows.for_each(|row| out.push_from(vector, row)),
        }
    }

    /// Returns true if a row equals one of a vector. NULL equals NULL.
    #[inline]
    pub fn equals(&self, row: usize, other: &Vector, other_row: usize) -> bool {
        self.datum(row).compare(other.datum(other_row)).is_eq()
    }

    /// Returns true if a row equals the one before it. NULL equals NULL.
    #[inline]
    pub fn repeats(&self, row: usize) -> bool {
        self.datum(row).compare(self.datum(row - 1)).is_eq()
    }

    /// Mixes the value of each row into its hash. The result is the same in each run.
    pub fn mix_into(&self, hashes: &mut [u64]) {
        match self {
            Self::Vector(vector) => vector.mix_into(hashes),
            Self::Constant(value) => {
                hashes.iter_mut().for_each(|hash| *hash = mixed(*hash, Datum::of(value)));
            }
        }
    }

    /// Appends the [key](crate::rows::write_key) of a row.
    #[inline]
    pub fn write_key(&self, row: usize, direction: Direction, out: &mut Vec<u8>) {
        self.datum(row).write_key(direction, out);
    }
}
