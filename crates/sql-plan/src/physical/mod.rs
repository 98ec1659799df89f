//! Physical plans: all that the executor does for a statement, with the estimates behind it.
//!
//! A statement has one array of [slots](crate::expr). An operator passes on no row: it sets its
//! slots, and each one that keeps rows saves and restores the [outputs](Operator::outputs) of its
//! input.

mod explain;
mod operator;
mod plan;
mod scan;

pub use explain::{Measurement, Profile, explain};
pub use operator::{
    Algorithm, CatalogLookup, Estimate, HashJoin, HashLookup, KeyPair, NestedLoop, Operator,
};
pub use plan::Plan;
pub use scan::{Access, Bound, KeyValues, Restriction, Scan, Span};
