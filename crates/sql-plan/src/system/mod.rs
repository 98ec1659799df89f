//! The tables and views of `pg_catalog` and `information_schema`.
//!
//! A table is one declaration, which gives each column its value. Its
//! rows are computed from the descriptors and from the declarations of types and functions, once
//! for each statement that reads it, or for each [key](CatalogKey) that this looks up. A view
//! is a query in `views.sql`.
//!
//! Invariants:
//! - Each table has the OID and the columns that it has in PostgreSQL 15, if that has it.
//! - A table is empty only if Palisade has no such object. Any other table that PostgreSQL has
//!   fails with `0A000`.

mod access_methods;
mod activity;
mod constraints;
mod declaration;
mod dependencies;
mod empty;
mod extensions;
mod keys;
mod listing;
mod ranges;
mod registry;
mod relations;
mod routines;
mod server;
mod session;
mod sessions;
mod statement_totals;
mod statements;
mod statistics;
mod stored_range;
mod types;

pub use declaration::{Databases, Progress, Source, SystemTable};
pub use keys::CatalogKey;
pub use listing::{Entry, EntryKind, Listing};
pub(crate) use registry::{estimated_rows, rows_of_object};
pub use registry::{new_catalog, table};
pub use sessions::Sessions;
pub use statement_totals::{StatementRecord, StatementTotals};
pub use stored_range::StoredRange;
