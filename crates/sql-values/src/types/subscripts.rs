//! Reads and replaces the elements and the slices of arrays.
//!
//! A read beyond the bounds gives NULL, or a smaller slice. A write beyond the bounds extends an
//! array that has at most one dimension, and NULLs fill the gap. Any other array keeps its size.

use super::{
    data_type::Type,
    value::{Dimension, Value},
};
use crate::error::{Error, Result};

/// The bounds of a slice in one dimension. A missing one stands for that of the array.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The first subscript.
    pub lower: Option<i64>,
    /// The last subscript.
    pub upper: Option<i64>,
}

impl Bounds {
    const ALL: Self = Self { lower: None, upper: None };

    fn of(self, whole: Dimension) -> (i64, i64) {
        (self.lower.unwrap_or(whole.lower), self.upper.unwrap_or(whole.upper()))
    }
}

/// Returns the bounds for each dimension. Those that the text leaves out are whole.
fn each_dimension<'a>(
    bounds: &'a [Bounds],
    dimensions: &'a [Dimension],
) -> impl Iterator<Item = (Bounds, Dimension)> + 'a {
    let of_position = |position| bounds.get(position).copied().unwrap_or(Bounds::ALL);
    (0..).map(of_position).zip(dimensions.iter().copied())
}

/// Returns the positions of the elements of a slice that lies within an array, in their order.
fn positions(slice: &[Dimension], whole: &[Dimension]) -> Vec<usize> {
    let mut positions = vec![0];
    for (part, dimension) in slice.iter().zip(whole) {
        let first = dimension.position(part.lower).expect("the slice lies within the array");
        let continued = |outer: usize| {
            let start = outer * dimension.length + first;
            start..start + part.length
        };
        positions = positions.into_iter().flat_map(continued).collect();
    }
    positions
}

/// Returns an element of an array or a vector, or NULL if there is none with these subscripts.
pub fn element(array: &Value, ty: Type, subscripts: &[i64]) -> Value {
    let dimensions = ty.dimensions_of(array);
    let step = |outer: usize, (dimension, subscript): (&Dimension, &i64)| {
        Some(outer * dimension.length + dimension.position(*subscript)?)
    };
    let position = dimensions.iter().zip(subscripts).try_fold(0, step);
    position.filter(|_| dimensions.len() == subscripts.len()).map(|at| &array.array()[at]).into()
}

/// Returns the part of an array within some bounds. Its subscripts begin at 1.
pub fn slice(array: &Value, bounds: &[Bounds]) -> Result<Value> {
    let whole = array.dimensions();
    let cut = |(bounds, dimension): (Bounds, Dimension)| {
        let (lower, upper) = bounds.of(dimension);
        Dimension::between(lower.max(dimension.lower), upper.min(dimension.upper()))
    };
    let parts: Vec<_> = each_dimension(bounds, &whole).map(cut).collect();
    if bounds.len() > whole.len() || parts.iter().any(|part| part.length == 0) {
        return Ok(Value::Array([].into()));
    }
    let elements = positions(&parts, &whole).into_iter().map(|at| array.array()[at].clone());
    let dimensions = parts.iter().map(|part| Dimension::from_one(part.length));
    Value::with_dimensions(dimensions.collect(), elements.collect())
}

fn wrong_count() -> Error {
    error!(ArraySubscript, "wrong number of array subscripts")
}

/// Returns an array with another element. NULL counts as an empty array.
///
/// # Errors
///
/// `2202E` if the subscripts do not fit the dimensions, and `54000` if the result is too large.
pub fn with_element(array: &Value, subscripts: &[i64], new: &Value) -> Result<Value> {
    if !array.array().is_empty() && array.dimensions().len() != subscripts.len() {
        return Err(wrong_count());
    }
    let only = |subscript: &i64| Dimension::between(*subscript, *subscript);
    overwritten(array, subscripts.iter().map(only).collect(), std::slice::from_ref(new))
}

/// Returns an array in which a slice has the first elements of another array.
///
/// # Errors
///
/// As for [`with_element`], and `2202E` if the other array is too small.
pub fn with_slice(array: &Value, bounds: &[Bounds], new: &Value) -> Result<Value> {
    if new.is_null() {
        return Ok(if array.is_null() { Value::Array([].into()) } else { array.clone() });
    }
    let whole = array.dimensions();
    let ends: Vec<_> = if whole.is_empty() {
        let given = bounds.iter().map(|bounds| bounds.lower.zip(bounds.upper));
        given.collect::<Option<_>>().ok_or_else(|| {
            error!(ArraySubscript, "array slice subscript must provide both boundaries")
        })?
    } else if bounds.len() <= whole.len() {
        each_dimension(bounds, &whole).map(|(bounds, dimension)| bounds.of(dimension)).collect()
    } else {
        return Err(wrong_count());
    };
    if ends.iter().any(|(lower, upper)| upper < lower) {
        fail!(ArraySubscript, "upper bound cannot be less than lower bound");
    }
    let parts = ends.into_iter().map(|(lower, upper)| Dimension::between(lower, upper));
    overwritten(array, parts.collect(), new.array())
}

/// `parts` has one entry for each dimension of the array, unless that is empty.
fn overwritten(array: &Value, parts: Vec<Dimension>, new: &[Value]) -> Result<Value> {
    let Some(new) = new.get(..Dimension::count_elements(&parts)?) else {
        fail!(ArraySubscript, "source array too small")
    };
    let (mut whole, mut elements) = (array.dimensions(), array.array().to_vec());
    match (&whole[..], &parts[..]) {
        ([], _) => return Value::with_dimensions(parts, new.to_vec()),
        (&[old], &[part]) => {
            let (lower, upper) = (old.lower.min(part.lower), old.upper().max(part.upper()));
            whole = vec![Dimension::between(lower, upper)];
            let length = Dimension::count_elements(&whole)?;
            elements.splice(..0, (lower..old.lower).map(|_| Value::Null));
            elements.resize(length, Value::Null);
        }
        _ => {
            let exceeds = |(part, dimension): (&Dimension, &Dimension)| {
                part.lower < dimension.lower || part.upper() > dimension.upper()
            };
            if parts.iter().zip(&whole).any(exceeds) {
                fail!(ArraySubscript, "array subscript out of range");
            }
        }
    }
    for (position, value) in positions(&parts, &whole).into_iter().zip(new) {
        elements[position] = value.clone();
    }
    Value::with_dimensions(whole, elements)
}
