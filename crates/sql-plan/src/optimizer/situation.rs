//! The input of the optimizer, beside the logical plan.

use palisade_sql_values::types::Value;

use crate::{catalog::Namespace, statistics::Estimates};

/// What decides the plan of a statement, beside its text.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// That of the statement.
    pub namespace: &'a Namespace,
    /// Those of [some of its tables](super::tables_to_estimate).
    pub estimates: &'a Estimates,
    /// The present values. The plan is also right for any others.
    pub parameters: &'a [Value],
    /// True if the transaction locks all that the statement reads, now or before its first write.
    pub locks_reads: bool,
}
