//! Resolves the names and the types of a statement, and builds its logical plan.

mod assignments;
mod calls;
mod coercion;
mod collations;
mod copy;
mod definitions;
mod depth;
mod domains;
mod edits;
mod expressions;
mod extensions;
mod from;
mod grouping;
mod json_rows;
mod origins;
mod positions;
mod queries;
mod ranks;
mod records;
mod restatement;
mod scope;
mod state;
mod statements;
mod subqueries;
mod subscripts;
mod tables;
mod windows;
mod writes;

pub(crate) use definitions::columns_of_view;
pub use definitions::{
    Role, bind_default, bind_definition, copy_definition, define, define_view, show_definition,
};
pub use edits::{Edit, Edits};
pub use restatement::edits_of_view;
pub use statements::{Prepared, bind, bind_filling, bind_over_keys};
pub use tables::{bind_rewrite, bind_target};
