//! Logical plans: what a statement means, without any choice of how to compute it.
//!
//! ```text
//! SELECT name FROM c WHERE EXISTS (SELECT FROM o WHERE o.customer = c.id)
//!
//! Rows c.name
//!   Filter (Subquery 1)
//!     Scan c
//! Subquery 1
//!   Filter o.customer = c.id
//!     Scan o
//! ```
//!
//! Invariants:
//! - Each slot is set by one node. Only the sides of a set operation share theirs.
//! - A node passes on the slots of its inputs, together with its own.
//! - A slot that no node of a tree sets is *free* in it: it belongs to an outer row.

mod conversions;
mod display;
mod names;
mod node;
mod plan;
mod properties;
mod trees;

pub(crate) use names::names_of;
pub use node::{Join, JoinKind, Node, RowLock, SetOperation, TableScan, WorkTable};
pub use plan::LogicalPlan;
pub(crate) use trees::Reader;
pub use trees::{Action, Cte, CteWrite, OnConflict, Subquery, Trees, Write};
