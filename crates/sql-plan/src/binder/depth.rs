//! Limits the depth of a plan, and so the stack of the passes that recur over it.
//!
//! The parser limits each text, but a plan joins many: a view is bound in the place of its name,
//! and a query of `WITH` runs below each reference to it. So the depth of a reference is its own,
//! plus the height of the query. A list of joins or windows adds a few nodes for each of its items,
//! of which a whole statement has [`MAX_RELATIONS`](crate::limits::MAX_RELATIONS).

use std::mem;

use palisade_sql_values::{error::Result, limits::MAX_PLAN_DEPTH};

/// Counts the expressions, queries and items of `FROM` that enclose each other.
#[derive(Default)]
pub(super) struct Depth {
    present: usize,
    /// The greatest depth that the present part has reached.
    deepest: usize,
}

impl Depth {
    /// Notes that a part with this height lies below the present one.
    pub(super) fn add_below(&mut self, height: usize) -> Result<()> {
        self.deepest = self.deepest.max(self.present + height);
        if self.deepest > MAX_PLAN_DEPTH {
            fail!(
                TooComplex,
                "a statement may nest {MAX_PLAN_DEPTH} parts, with its views and WITH queries"
            );
        }
        Ok(())
    }

    pub(super) fn descend(&mut self) -> Result<()> {
        self.add_below(1)?;
        self.present += 1;
        Ok(())
    }

    pub(super) fn ascend(&mut self) {
        self.present -= 1;
    }

    /// Begins to measure a part. Returns the greatest depth beside it, for [`Depth::end_part`].
    pub(super) fn begin_part(&mut self) -> usize {
        mem::replace(&mut self.deepest, self.present)
    }

    /// Returns the height of the part.
    pub(super) fn end_part(&mut self, deepest_beside: usize) -> usize {
        let height = self.deepest - self.present;
        self.deepest = self.deepest.max(deepest_beside);
        height
    }
}
