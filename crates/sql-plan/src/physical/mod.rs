//! Physical plans: all that the executor does for a statement, with the estimates behind it.
//!
//! An operator passes on batches with a column for each of its [outputs](Operator::outputs). A
//! statement also has one array of [slots](crate::expr), in which an inner side or a subquery finds
//! the present outer row.

mod explain;
mod increment;
mod known_reads;
mod operator;
mod plan;
mod pushdown;
mod scan;

pub use explain::{Measurement, Profile, explain};
pub use increment::IncrementPlan;
pub use known_reads::KnownReads;
pub use operator::{
    Algorithm, CatalogLookup, Estimate, HashJoin, HashLookup, KeyPair, NestedLoop, Operator,
};
pub use plan::Plan;
pub use pushdown::{merge_subtotal, scan_program};
pub use scan::{Access, Bound, KeyValues, Restriction, Scan, Span};
