//! The hypothetical-set aggregates, which return the rank that a further row would have.
//!
//! The binder compares that row with each one of the group. So the first argument that an
//! accumulator gets is true for a row that counts as earlier.

use super::declaration::{Aggregate::Hypothetical, Function, Rank};
use crate::{functions, types::Value};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Aggregate {
        3986 rank(values: [..Any]) -> Int8 => Hypothetical(Rank::WithGaps);
        3988 percent_rank(values: [..Any]) -> Float8 => Hypothetical(Rank::Percent);
        3990 cume_dist(values: [..Any]) -> Float8 => Hypothetical(Rank::Cumulative);
        3992 dense_rank(values: [..Any]) -> Int8 => Hypothetical(Rank::Dense);
    }
};

/// Returns the result for a group, from the number of its rows and of the earlier ones.
pub(super) fn rank(kind: Rank, earlier: i64, rows: i64) -> Value {
    match kind {
        Rank::WithGaps | Rank::Dense => (earlier + 1).into(),
        Rank::Percent => (earlier as f64 / rows.max(1) as f64).into(),
        Rank::Cumulative => ((earlier + 1) as f64 / (rows + 1) as f64).into(),
    }
}
