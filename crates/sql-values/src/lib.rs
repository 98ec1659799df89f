//! The types and the functions of SQL, without a catalog and without I/O.
//!
//! ```text
//! error, limits, memory, work ── characters, collation, decimal, json, time
//!     ── types ── rows ── vectors ── linguistic ── functions
//! ```
//!
//! A type is one [declaration](types::Declaration), and so is a [function](functions::Function).
//! The rows of `pg_type`, `pg_cast`, `pg_proc` and `pg_operator` are generated from them.
//!
//! Invariants:
//! - A value depends only on its arguments and on the [context](types::Context) of the call.
//! - No input panics, and no result exceeds the [limits].
//!
//! Left out: expressions and names, which are `palisade-sql-plan`. These types are internal, and
//! change with each release. See `docs/design/sql.md`.

#[macro_use]
pub mod error;

pub mod characters;
pub mod collation;
pub mod decimal;
pub mod encoding;
pub mod functions;
pub mod integer_encoding;
pub mod json;
pub mod keywords;
pub mod limits;
pub mod linguistic;
pub mod memory;
pub mod rows;
mod templates;
pub mod time;
pub mod types;
pub mod vectors;
pub mod work;
