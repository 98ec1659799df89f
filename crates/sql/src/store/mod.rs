//! Reads and writes the keys of SQL through a client.

mod counters;
mod databases;
mod descriptors;
mod errors;
mod reads;
mod transaction;

pub use counters::Counters;
pub use databases::{Fault, Store};
pub(crate) use reads::{Cursor, Pair};
pub(crate) use transaction::{Shortcut, Transaction};
