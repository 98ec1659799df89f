//! From the text of a statement to its plan, without I/O.
//!
//! ```text
//! text ── syntax ── binder ── plan
//!                     │
//!          catalog, settings, functions, system
//! ```
//!
//! Invariants:
//! - A plan depends only on its text and on its [namespace](catalog::Namespace).
//! - No clause is ignored. What is not supported fails with `0A000`.
//!
//! Left out: types and functions, which are `palisade-sql-values`, and all that runs a plan, which
//! is `palisade-sql`. These types are internal, and change with each release. See
//! `docs/design/sql.md`.

#[macro_use]
extern crate palisade_sql_values;

pub mod binder;
pub mod catalog;
mod context;
pub mod copy;
pub mod functions;
#[cfg(test)]
mod manual;
mod missing;
#[expect(missing_docs, reason = "a field that has the name of its clause is not documented")]
pub mod plan;
pub mod settings;
#[expect(missing_docs, reason = "a field that has the name of its clause is not documented")]
pub mod syntax;
pub mod system;
