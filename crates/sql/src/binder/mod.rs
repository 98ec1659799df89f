//! Resolves the names and the types of a statement, and builds its plan.

mod calls;
mod coercion;
mod definitions;
mod expressions;
mod from;
mod grouping;
mod queries;
mod scope;
mod state;
mod statements;
mod subqueries;
mod writes;

pub(crate) use definitions::{define_check, define_default, define_view};
pub(crate) use statements::bind;
