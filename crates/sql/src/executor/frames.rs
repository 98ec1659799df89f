//! An aggregate over the moving frame of a window, in constant time for each row on average.
//!
//! No row is ever taken out of an accumulator. The frame has two parts instead: the *front* keeps a
//! state for each of its suffixes, and the *back* has one state, to which new rows are added.
//!
//! ```text
//! rows     3  4  5 │ 6  7          the frame 3..8 is [3 4 5] merged with [6 7]
//! front    [3 4 5]  [4 5]  [5]     the frame 4..9 drops the first of these, and adds 8 to the back
//! ```
//!
//! When the front is used up, the rows of the frame become the new front. So each row is added
//! twice. An aggregate that can't merge, such as a sum of floats, has no front: it begins again
//! whenever the start of its frame moves, as in PostgreSQL.

use std::{mem, ops::Range};

use palisade_sql_values::{
    error::Result,
    functions::{Accumulator, Aggregate, Callee},
    types::{Row, Value},
};

use super::{execution::Execution, memory::Memory};

/// The aggregate of one call in one partition.
pub(super) struct FrameAggregate<'a, 'plan> {
    execution: &'a Execution<'plan>,
    aggregate: Aggregate,
    callee: &'a Callee,
    /// The arguments of each row, and the values of its `FILTER`.
    arguments: &'a [Row],
    filters: &'a [Row],
    frame: Range<usize>,
    /// The last one covers the whole front, which begins at the start of the frame.
    front: Vec<Accumulator>,
    back: Accumulator,
    front_memory: Memory<'a>,
}

impl<'a, 'plan> FrameAggregate<'a, 'plan> {
    pub(super) fn new(
        execution: &'a Execution<'plan>,
        aggregate: Aggregate,
        callee: &'a Callee,
        arguments: &'a [Row],
        filters: &'a [Row],
    ) -> Self {
        Self {
            execution,
            aggregate,
            callee,
            arguments,
            filters,
            frame: 0..0,
            front: Vec::new(),
            back: Accumulator::default(),
            front_memory: execution.memory(),
        }
    }

    /// Returns the result for the rows of a frame. It is fastest if neither bound moves backwards.
    pub(super) async fn over(&mut self, frame: Range<usize>) -> Result<Value> {
        let dropped_rows = frame.start.checked_sub(self.frame.start);
        match dropped_rows.and_then(|rows| self.front.len().checked_sub(rows)) {
            Some(front_rows) if self.frame.end <= frame.end => self.front.truncate(front_rows),
            _ => self.begin_again(frame.clone()).await?,
        }
        for row in self.frame.end..frame.end {
            let mut back = mem::take(&mut self.back);
            self.add(&mut back, row).await?;
            self.back = back;
        }
        self.frame = frame;
        let call = self.execution.call(self.callee, &[]);
        let Some(front) = self.front.last() else { return self.back.finish(self.aggregate, &call) };
        let mut whole = front.clone();
        whole.merge(&self.back, self.aggregate, &call)?;
        whole.finish(self.aggregate, &call)
    }

    /// Empties the back, and makes the rows of a frame the front if the aggregate can merge.
    async fn begin_again(&mut self, frame: Range<usize>) -> Result<()> {
        self.front.clear();
        (self.back, self.front_memory) = (Accumulator::default(), self.execution.memory());
        let call = self.execution.call(self.callee, &[]);
        if !Accumulator::can_merge(self.aggregate, &call) {
            self.frame = frame.start..frame.start;
            return Ok(());
        }
        for row in frame.clone().rev() {
            let mut suffix = Accumulator::default();
            self.add(&mut suffix, row).await?;
            if let Some(later) = self.front.last() {
                suffix.merge(later, self.aggregate, &call)?;
            }
            self.front_memory.grow(suffix.merged_bytes())?;
            self.front.push(suffix);
        }
        self.frame = frame;
        Ok(())
    }

    async fn add(&self, accumulator: &mut Accumulator, row: usize) -> Result<()> {
        if self.filters[row].iter().all(Value::is_true) {
            accumulator
                .add(self.aggregate, &self.execution.call(self.callee, &self.arguments[row]))?;
        }
        self.execution.step().await;
        Ok(())
    }
}
