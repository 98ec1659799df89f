//! The objects of a database: their descriptors, their keys and rows, and their names.

mod buckets;
pub mod builtin;
mod changes;
mod data_types;
mod dependencies;
mod descriptors;
pub mod keys;
mod namespace;
mod objects;
pub(crate) mod operator_classes;
mod properties;
pub mod rows;
pub mod stored;
mod type_names;

pub use buckets::Buckets;
pub use changes::CatalogLock;
pub use data_types::{DataType, Domain};
pub(crate) use dependencies::Dependency;
pub use descriptors::*;
pub use namespace::Namespace;
pub use objects::Catalog;
pub use operator_classes::OperatorClass;
pub use properties::{Database, Properties};
