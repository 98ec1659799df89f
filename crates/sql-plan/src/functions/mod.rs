//! All functions by their names: those of `palisade-sql-values`, and those about the catalog.

mod registry;
mod system;

pub use registry::{all, named, with_symbol};
pub(crate) use registry::{id_by_name, shortest_name};
