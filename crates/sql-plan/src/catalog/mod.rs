//! The objects of a database: their descriptors, their keys and rows, and their names.

mod dependencies;
mod descriptors;
pub mod keys;
mod namespace;
mod objects;
pub mod rows;
pub mod stored;
pub mod system;
mod system_rows;

pub use descriptors::*;
pub use namespace::Namespace;
pub use objects::Catalog;
pub use system_rows::{Progress, SystemRows};
