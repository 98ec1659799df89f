//! The stored bytes of values, in keys and in rows. They are part of the data format.

mod columns;
mod keys;
mod scaled;

pub use columns::{Composite, Stored, read_column, write_column};
pub(crate) use keys::write_text_key;
pub use keys::{
    Direction, NULL_FIRST, NULL_LAST, is_kept_by_key, read_index_key, read_key, write_key,
};
pub use scaled::{ScaledDigits, is_stored_as_integer};
