//! The dimensions of arrays.
//!
//! An array keeps its elements in one list, in which the last subscript changes fastest. The array
//! `[0:1][1:3]={{a,b,c},{d,e,f}}` has the dimensions 0 to 1 and 1 to 3, and `e` is its `[1][2]`.
//!
//! Invariant: equal arrays have the same variant of [`Value`]. An array without elements has no
//! dimension.

use std::{fmt, rc::Rc};

use super::{
    data_type::Type,
    value::{Dimension, ShapedArray, Value, row_bytes},
};
use crate::{
    error::Result,
    limits::{MAX_DIMENSIONS, check_size},
};

impl Dimension {
    /// Returns the subscripts from 1 to a length.
    pub fn from_one(length: usize) -> Self {
        Self { lower: 1, length }
    }

    /// Returns the subscripts between two bounds, and none if those are in the wrong order.
    pub fn between(lower: i64, upper: i64) -> Self {
        Self { lower, length: (upper - lower + 1).max(0) as usize }
    }

    /// Returns its last subscript.
    pub fn upper(self) -> i64 {
        self.lower + self.length as i64 - 1
    }

    /// Returns the position of a subscript from 0 on, if it lies within the bounds.
    pub(super) fn position(self, subscript: i64) -> Option<usize> {
        usize::try_from(subscript - self.lower).ok().filter(|position| *position < self.length)
    }

    /// Returns the number of elements of an array with these dimensions.
    ///
    /// # Errors
    ///
    /// `54000` if no array may have them.
    pub(crate) fn count_elements(dimensions: &[Self]) -> Result<usize> {
        check_dimension_count(dimensions.len())?;
        let mut count = usize::from(!dimensions.is_empty());
        for dimension in dimensions {
            count = count.saturating_mul(dimension.length);
            if dimension.lower < i32::MIN.into() || dimension.upper() >= i32::MAX.into() {
                fail!(LimitExceeded, "array lower bound is too large: {}", dimension.lower);
            }
        }
        check_size(count.saturating_mul(size_of::<Value>()))?;
        Ok(count)
    }
}

impl fmt::Display for Dimension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}:{}]", self.lower, self.upper())
    }
}

/// Fails with `54000` for more dimensions than an array may have.
pub fn check_dimension_count(count: usize) -> Result<()> {
    if count > MAX_DIMENSIONS {
        fail!(
            LimitExceeded,
            "number of array dimensions ({count}) exceeds the maximum allowed ({MAX_DIMENSIONS})"
        );
    }
    Ok(())
}

impl Value {
    /// Returns an array with one element for each combination of subscripts.
    ///
    /// # Errors
    ///
    /// `54000` if it is too large, or has too many dimensions.
    pub fn with_dimensions(dimensions: Vec<Dimension>, elements: Vec<Self>) -> Result<Self> {
        assert_eq!(Dimension::count_elements(&dimensions)?, elements.len(), "they fill the array");
        check_size(row_bytes(&elements))?;
        if elements.is_empty() || matches!(dimensions[..], [Dimension { lower: 1, .. }]) {
            return Ok(Self::Array(elements.into()));
        }
        let array = ShapedArray { dimensions: dimensions.into(), elements: elements.into() };
        Ok(Self::Shaped(Rc::new(array)))
    }

    /// Returns the dimensions of an array. An empty one has none, and so has NULL.
    pub fn dimensions(&self) -> Vec<Dimension> {
        match self {
            Self::Shaped(array) => array.dimensions.to_vec(),
            _ if self.array().is_empty() => Vec::new(),
            _ => vec![Dimension::from_one(self.array().len())],
        }
    }

    /// Returns an array of the same dimensions, in which each element is converted.
    pub fn map_elements(&self, convert: impl FnMut(&Self) -> Result<Self>) -> Result<Self> {
        let elements = self.array().iter().map(convert);
        match self {
            Self::Shaped(_) => {
                Self::with_dimensions(self.dimensions(), elements.collect::<Result<_>>()?)
            }
            _ => elements.collect(),
        }
    }

    /// Returns the array that has some arrays as the parts of a new first dimension. A NULL counts
    /// as an empty array.
    ///
    /// # Errors
    ///
    /// `2202E` if their dimensions differ, and `54000` if the result is too large.
    pub fn stack(arrays: &[Self]) -> Result<Self> {
        let mut dimensions = arrays.first().map(Self::dimensions).unwrap_or_default();
        if arrays.iter().any(|array| array.dimensions() != dimensions) {
            fail!(
                ArraySubscript,
                "multidimensional arrays must have array expressions with matching dimensions"
            );
        }
        if !dimensions.is_empty() {
            dimensions.insert(0, Dimension::from_one(arrays.len()));
        }
        Dimension::count_elements(&dimensions)?;
        Self::with_dimensions(dimensions, arrays.iter().flat_map(Self::array).cloned().collect())
    }

    /// Like [`Value::stack`] for the rows of a query, each of which must have elements.
    pub fn stack_rows(arrays: &[Self]) -> Result<Self> {
        if arrays.iter().any(Self::is_null) {
            fail!(NullNotAllowed, "cannot accumulate null arrays");
        }
        if arrays.first().is_some_and(|first| first.array().is_empty()) {
            fail!(ArraySubscript, "cannot accumulate empty arrays");
        }
        Self::stack(arrays)
    }
}

impl Type {
    /// Returns the dimensions of an array, or of a vector, whose subscripts begin at 0.
    pub fn dimensions_of(self, value: &Value) -> Vec<Dimension> {
        let mut dimensions = value.dimensions();
        if let [only] = &mut dimensions[..]
            && !self.is_array()
        {
            only.lower = 0;
        }
        dimensions
    }
}
