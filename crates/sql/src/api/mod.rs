//! SQL within a Rust program, over any client: `mem:`, `file:` or a cluster.
//!
//! The module `palisade::sql` exports these types, and has an example. It gives each [`Connection`]
//! an encrypted disk for its spills.

mod connection;
mod error;
mod row;
mod values;
mod worker;

pub use connection::{Connection, Statement};
pub use error::Error;
pub use row::Row;
pub use values::{FromSql, ToSql};
