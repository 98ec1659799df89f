//! The objects of a database: their descriptors, their keys and rows, and their names.

mod dependencies;
mod descriptors;
pub(crate) mod keys;
mod namespace;
mod objects;
pub(crate) mod rows;
pub(crate) mod system;
mod system_rows;

pub(crate) use descriptors::*;
pub(crate) use namespace::Namespace;
pub(crate) use objects::Catalog;
pub(crate) use system_rows::{Progress, SystemRows};
