//! Plans: statements whose names and types are resolved, and whose ways to read rows are chosen.
//!
//! A statement has one array of *slots*, with a slot for each column of each relation that it
//! reads, and for each intermediate result. A node passes on no row: it sets its slots. So a
//! correlated subquery or the inner side of a join reads the outer row like its own.

mod access;
mod deparse;
mod derivation;
mod display;
mod evaluation;
mod expr;
mod folding;
mod node;
mod parts;
mod planner;
mod statement;
mod table;

pub use access::{Access, Restriction, Scan, Span};
pub(crate) use deparse::Deparser;
pub use derivation::Derivation;
pub(crate) use display::explain;
pub use evaluation::{Evaluation, Stop, has_null};
pub(crate) use expr::OPEN_BOUND;
pub use expr::{Expr, Kind, Part, Rule, Rules, Slot};
pub(crate) use folding::finish;
pub use node::{AggregateCall, Join, Node, RowLock, SortKey, Window, WindowCall};
pub use statement::{Action, Cte, OnConflict, Plan, Subquery, Write};
pub use table::{BoundIndex, Target};
