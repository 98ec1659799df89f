//! TPC-C on Palisade's typed tables.

mod check;
mod dataset;
mod delivery;
mod load;
mod new_order;
mod payment;
mod queries;
mod reads;
mod scenario;
pub(crate) mod tables;

pub use dataset::Dataset;
pub use scenario::{PalisadeTpcc, Store};
