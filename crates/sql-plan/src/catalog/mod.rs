//! The objects of a database: their descriptors, their keys and rows, and their names.

pub mod builtin;
mod dependencies;
mod descriptors;
pub mod keys;
mod namespace;
mod objects;
pub mod rows;
pub mod stored;

pub(crate) use dependencies::Dependency;
pub use descriptors::*;
pub use namespace::Namespace;
pub use objects::Catalog;
