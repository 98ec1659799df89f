//! How an expression gets its collation from those of its operands.
//!
//! A `COLLATE` clause wins over a column's collation, and that wins over the default. With `de` and
//! `sv` as columns in those languages, `de < 'x'` is German, `de < sv COLLATE "C"` compares bytes,
//! and `de < sv` fails. `de || sv` succeeds, because it needs no collation.

use palisade_sql_values::{
    collation::Collation,
    error::{Field, Result},
};

/// The collation of an expression, with its origin. Among operands, a later variant wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Derivation {
    /// Also that of each type without collations.
    #[default]
    Default,
    /// From a column, a domain, or the type `name`.
    Implicit(Collation),
    /// From two of those that differ.
    Indeterminate,
    /// From `COLLATE`.
    Explicit(Collation),
    /// From two such clauses that differ.
    Mismatch,
}

impl Derivation {
    pub(crate) fn implicit(collation: Collation) -> Self {
        if collation == Collation::DEFAULT { Self::Default } else { Self::Implicit(collation) }
    }

    /// Returns that of an expression with two operands.
    pub(crate) fn and(self, other: Self) -> Self {
        // Release 4 has accepted its collations in any combination.
        let differ =
            |a: Collation, b: Collation| a != b && !(a.is_of_release_4() && b.is_of_release_4());
        match (self, other) {
            (Self::Implicit(a), Self::Implicit(b)) if differ(a, b) => Self::Indeterminate,
            (Self::Explicit(a), Self::Explicit(b)) if differ(a, b) => Self::Mismatch,
            _ => self.max(other),
        }
    }

    /// Returns that of a reference to the column of a subquery, which has no `COLLATE` of its own.
    pub(crate) fn of_column(self) -> Self {
        match self {
            Self::Explicit(collation) => Self::implicit(collation),
            Self::Mismatch => Self::Indeterminate,
            _ => self,
        }
    }

    /// Returns the collation, for an operation that needs one.
    pub(crate) fn collation(self) -> Result<Collation> {
        match self {
            Self::Default => Ok(Collation::DEFAULT),
            Self::Implicit(collation) | Self::Explicit(collation) => Ok(collation),
            Self::Indeterminate => {
                let error =
                    error!(IndeterminateCollation, "could not determine which collation to use");
                Err(error
                    .with(Field::Hint, "Use the COLLATE clause to set the collation explicitly."))
            }
            Self::Mismatch => {
                fail!(CollationMismatch, "collation mismatch between explicit collations")
            }
        }
    }
}
