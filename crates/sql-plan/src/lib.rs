//! From the text of a statement to its plan, without I/O.
//!
//! ```text
//! text ── syntax ── binder ── logical ── rules ── optimizer ── physical ── batches
//!                     │                               │
//!          catalog, settings, functions, system    statistics
//! ```
//!
//! Invariants:
//! - A logical plan depends only on its text and on its [namespace](catalog::Namespace).
//! - All its physical plans have the same answer. Statistics and parameters only choose among them.
//! - No clause is ignored. What is not supported fails with `0A000`.
//!
//! Left out: types and functions, which are `palisade-sql-values`, and all that runs a plan, which
//! is `palisade-sql`. These types are internal, and change with each release. See
//! `docs/design/sql.md`.

#[macro_use]
extern crate palisade_sql_values;

pub mod batches;
pub mod binder;
pub mod catalog;
mod context;
pub mod copy;
#[expect(missing_docs, reason = "a field that has the name of its clause is not documented")]
pub mod expr;
pub mod functions;
#[expect(missing_docs, reason = "a field that has the name of its clause is not documented")]
pub mod logical;
#[cfg(test)]
mod manual;
mod missing;
pub mod optimizer;
#[expect(missing_docs, reason = "a field that has the name of its clause is not documented")]
pub mod physical;
pub mod rules;
pub mod settings;
pub mod statistics;
#[expect(missing_docs, reason = "a field that has the name of its clause is not documented")]
pub mod syntax;
pub mod system;
