//! An aggregate over the moving frame of a window, in constant time for each row on average.
//!
//! No row is ever taken out of an accumulator. The frame has two parts instead: the *front* keeps
//! states for its suffixes, and the *back* has one state, to which new rows are added.
//!
//! ```text
//! rows     3  4  5 │ 6  7          the frame 3..8 is [3 4 5] merged with [6 7]
//! front    [3 4 5]  [4 5]  [5]     the frame 4..9 drops the first of these, and adds 8 to the back
//! ```
//!
//! When the front is used up, the rows of the frame become the new front. A long front keeps only
//! every 1,024th of its later suffixes, and computes the others again when it gets there. So each
//! row is added at most three times. An aggregate that can't merge, such as a sum of floats, has no
//! front: it begins again whenever the start of its frame moves, as in PostgreSQL.

use std::{mem, ops::Range};

use palisade_sql_values::{
    error::Result,
    functions::{Accumulator, Aggregate, Callee},
    types::{Row, Value},
};

use super::{
    buffers::{Memory, Spool, SpoolCursor},
    computed::Operands,
    execution::Execution,
};
use crate::slices::{VALUE_WORK, spend};

/// The front has a state for each of so many first rows, and for each so manyth of the others.
const DENSE_ROWS: usize = 1024;

/// The work of adding one row.
const ADD_WORK: usize = 10 * VALUE_WORK;

/// The aggregate of one call over the rows of a spool.
pub(super) struct FrameAggregate<'x, 'plan> {
    execution: &'x Execution<'plan>,
    aggregate: Aggregate,
    callee: &'x Callee,
    operands: &'x Operands,
    rows: SpoolCursor<'x>,
    arguments: Row,
    frame: Range<usize>,
    /// The front ends before this row, and the back begins there.
    front_end: usize,
    /// Their starts descend.
    front: Vec<Suffix>,
    back: Accumulator,
    back_memory: Memory,
    /// That for `frame`, once it is known.
    result: Option<Value>,
}

/// The rows of the front from one on.
struct Suffix {
    start: usize,
    state: Accumulator,
    _memory: Memory,
}

impl<'x, 'plan> FrameAggregate<'x, 'plan> {
    pub(super) fn new(
        execution: &'x Execution<'plan>,
        (aggregate, callee): (Aggregate, &'x Callee),
        operands: &'x Operands,
        rows: &'x Spool,
    ) -> Self {
        Self {
            execution,
            aggregate,
            callee,
            operands,
            rows: SpoolCursor::new(rows),
            arguments: Vec::new(),
            frame: 0..0,
            front_end: 0,
            front: Vec::new(),
            back: Accumulator::default(),
            back_memory: execution.memory(),
            result: None,
        }
    }

    /// Returns the result for the rows of a frame. It is fastest if neither bound moves backwards.
    pub(super) async fn over(&mut self, frame: Range<usize>) -> Result<Value> {
        if let Some(result) = self.result.take().filter(|_| frame == self.frame) {
            return Ok(self.result.insert(result).clone());
        }
        self.move_to(frame).await?;
        let result = self.finish()?;
        spend(result.memory_bytes()).await;
        Ok(self.result.insert(result).clone())
    }

    async fn move_to(&mut self, frame: Range<usize>) -> Result<()> {
        if !(self.frame.start..=self.front_end).contains(&frame.start) || frame.end < self.frame.end
        {
            self.begin_again(&frame);
        }
        let mut back = mem::take(&mut self.back);
        for row in self.frame.end..frame.end {
            let bytes = self.add(&mut back, row).await?;
            self.back_memory.grow(bytes)?;
        }
        self.back = back;
        self.shorten_front(frame.start).await?;
        self.frame = frame;
        Ok(())
    }

    fn finish(&self) -> Result<Value> {
        let call = self.execution.call(self.callee, &[]);
        let Some(front) = self.front.last() else { return self.back.finish(self.aggregate, &call) };
        let mut whole = front.state.clone();
        whole.merge(&self.back, self.aggregate, &call)?;
        whole.finish(self.aggregate, &call)
    }

    /// Empties the back, and makes the rows of a frame the front if the aggregate can merge.
    fn begin_again(&mut self, frame: &Range<usize>) {
        self.front.clear();
        (self.back, self.back_memory) = (Accumulator::default(), self.execution.memory());
        let can_merge =
            Accumulator::can_merge(self.aggregate, &self.execution.call(self.callee, &[]));
        self.front_end = if can_merge { frame.end } else { frame.start };
        self.frame = frame.start..self.front_end;
    }

    /// Makes the last suffix of the front begin at a row, unless the front ends there.
    async fn shorten_front(&mut self, start: usize) -> Result<()> {
        while self.front.pop_if(|last| last.start < start).is_some() {}
        let known = self.front.last().map_or(self.front_end, |last| last.start);
        if known == start {
            return Ok(());
        }
        let mut later = self.front.last().map(|last| last.state.clone()).unwrap_or_default();
        for row in (start..known).rev() {
            let mut state = Accumulator::default();
            self.add(&mut state, row).await?;
            state.merge(&later, self.aggregate, &self.execution.call(self.callee, &[]))?;
            if row - start < DENSE_ROWS || row.is_multiple_of(DENSE_ROWS) {
                let mut memory = self.execution.memory();
                memory.grow(state.memory_bytes())?;
                self.front.push(Suffix { start: row, state: state.clone(), _memory: memory });
            }
            later = state;
        }
        Ok(())
    }

    /// Returns the bytes by which the accumulator has grown.
    async fn add(&mut self, accumulator: &mut Accumulator, row: usize) -> Result<usize> {
        spend(ADD_WORK).await;
        let (batch, row) = self.rows.seek(row).await?;
        if !self.operands.counts_in(batch)(row) {
            return Ok(0);
        }
        self.operands.read(batch, row, usize::MAX, &mut self.arguments);
        accumulator.add(self.aggregate, &self.execution.call(self.callee, &self.arguments))
    }
}
