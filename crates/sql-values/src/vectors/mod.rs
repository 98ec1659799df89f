//! The values of one column in many rows, and the loops over them.
//!
//! ```text
//! 7  NULL  9          integers   [7, 0, 9]                nulls [false, true]
//! 1.50  2.25          decimals   [150, 225] at scale 2
//! 'ab'  'c'           texts      "abc", ending at [2, 3]
//! 1.5  2.25           values     [1.5, 2.25], because their scales differ
//! ```
//!
//! Invariants:
//! - A vector takes the form of its first value, and holds whole [values](crate::types::Value) once
//!   one does not fit that form.
//! - No result depends on the form: equal values have equal hashes in all of them, and a kernel
//!   gives up wherever its result could differ from that of its function.
//! - A long value is shared and never copied, so repeating a row repeats only a few bytes.

mod codec;
mod column;
mod datum;
pub mod kernels;
mod stored;
#[cfg(test)]
mod tests;
mod vector;

pub use codec::RowCodec;
pub use column::Column;
pub(crate) use datum::Datum;
pub use stored::StoredColumn;
pub use vector::{NO_ROW, Vector};
