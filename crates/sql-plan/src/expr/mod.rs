//! Scalar expressions whose names and types are resolved.
//!
//! An expression names a column by its *slot*. A statement has one for each column of each relation
//! that it reads, and for each intermediate result. So a correlated subquery or the inner side of a
//! join names an outer column like its own, and a condition keeps its text wherever it moves.

mod analysis;
mod calls;
mod comparison;
mod deparse;
mod derivation;
mod detached;
mod evaluation;
mod parts;
mod slots;
mod table;
mod tree;

pub use calls::{AggregateCall, Assignment, SortKey, Window, WindowCall};
pub(crate) use comparison::{Comparator, Comparison};
pub(crate) use deparse::Deparser;
pub use derivation::Derivation;
pub use detached::{Detached, DetachedStop};
pub use evaluation::{Evaluation, Stop, has_null};
pub(crate) use slots::SlotSet;
pub use table::{BoundIndex, Target};
pub(crate) use tree::OPEN_BOUND;
pub use tree::{Expr, Kind, Part, Rule, Rules, Slot};
