//! Set operations, and the queries of `WITH`.
//!
//! The kept rows of such a query have its columns in the slots from 0 on.

use std::{ops::Range, rc::Rc};

use palisade_sql_plan::{
    batches::{Batch, BatchBuilder, MAX_BATCH_ROWS},
    expr::Slot,
    logical::{SetOperation, WorkTable},
    physical::Operator,
    syntax::ast::SetOperator,
};
use palisade_sql_values::{error::Result, types::Row, vectors::NO_ROW};

use super::{
    buffers::{KeyTable, Spool},
    execution::{Demand, Execution},
    streams::Batches,
};

type Set = SetOperation<Rc<Operator>>;

/// Returns the rows of a query of `WITH` as one of its readers wants them.
fn as_read(kept: &Batch, slots: &Range<Slot>, outputs: &[Slot]) -> Batch {
    Batch::new(
        kept.len(),
        outputs,
        outputs.iter().map(|slot| kept.column(slot - slots.start).clone()),
    )
}

impl Execution<'_> {
    /// Returns some columns of a batch in the slots from 0 on. One may be that of an outer row.
    fn as_kept(&self, batch: &Batch, columns: impl ExactSizeIterator<Item = Slot>) -> Batch {
        let positions = Vec::from_iter(0..columns.len());
        Batch::new(batch.len(), &positions, columns.map(|slot| self.column(batch, slot)))
    }

    /// Supplies the rows of a query of `WITH` that has no operator. They have the same width.
    pub(super) async fn supply_cte(&self, number: usize, rows: Vec<Row>) -> Result<()> {
        let slots = Vec::from_iter(0..rows.first().map_or(0, Vec::len));
        let (mut spool, mut builder) = (self.spool(slots.clone()), BatchBuilder::default());
        for row in rows {
            builder.push_row(&slots, row);
            if builder.is_full(MAX_BATCH_ROWS) {
                spool.push(builder.take(&slots)).await?;
            }
        }
        spool.push(builder.take(&slots)).await?;
        spool.close().await?;
        self.caches.borrow_mut().ctes.insert(number, Rc::new(spool));
        Ok(())
    }

    pub(super) async fn cte(
        &self,
        operator: &Operator,
        (number, slots): (usize, &Range<Slot>),
        demand: Demand,
    ) -> Result<()> {
        let (cte, outputs) = (&self.plan.trees.ctes[number], &operator.outputs);
        let known = self.caches.borrow().ctes.get(&number).cloned();
        let kept = match (known, &cte.node) {
            (Some(kept), _) => kept,
            (None, None) => return Ok(()),
            (None, Some(node)) if cte.is_shared => Box::pin(self.keep_cte(number, node)).await?,
            (None, Some(node)) => {
                let mut batches = self.open(node, demand);
                while let Some(batch) = batches.next().await? {
                    let batch = self.as_kept(&batch, cte.columns.iter().copied());
                    self.emit(as_read(&batch, slots, outputs)).await;
                }
                return Ok(());
            }
        };
        for block in 0..kept.block_count() {
            self.emit(as_read(&*kept.read(block).await?, slots, outputs)).await;
        }
        Ok(())
    }

    async fn keep_cte(&self, number: usize, node: &Operator) -> Result<Rc<Spool>> {
        let (cte, mut batches) = (&self.plan.trees.ctes[number], self.open(node, Demand::ALL));
        let mut spool = self.spool((0..cte.columns.len()).collect());
        while let Some(batch) = batches.next().await? {
            spool.push(self.as_kept(&batch, cte.columns.iter().copied())).await?;
        }
        spool.close().await?;
        let spool = Rc::new(spool);
        if !cte.is_correlated {
            self.caches.borrow_mut().ctes.insert(number, spool.clone());
        }
        Ok(spool)
    }

    /// Emits the rows of each input in turn.
    pub(super) async fn append(
        &self,
        inputs: &[Rc<Operator>],
        outputs: &[Slot],
        demand: Demand,
    ) -> Result<()> {
        for input in inputs {
            self.pass_on(input, outputs, demand).await?;
        }
        Ok(())
    }

    pub(super) async fn set_operation(
        &self,
        operator: &Operator,
        set: &Set,
        demand: Demand,
    ) -> Result<()> {
        let (outputs, demand) = (&operator.outputs[..], demand.as_hint());
        match (set.operator, set.work_table) {
            (SetOperator::Union, Some(table)) => self.recur(set, table, outputs, demand).await,
            (SetOperator::Union, None) => {
                assert!(!set.is_all, "a concatenation has an operator of its own");
                let slots = Vec::from_iter(set.slots.clone());
                let both = Batches::new(self, Box::pin(self.append(&set.sides, &slots, demand)));
                self.distinct(both, (&slots, outputs), &slots).await
            }
            _ => self.intersect_or_except(set, outputs).await,
        }
    }

    /// Repeats the second side over the rows of the last round, until it yields none.
    async fn recur(
        &self,
        set: &Set,
        table: WorkTable,
        outputs: &[Slot],
        demand: Demand,
    ) -> Result<()> {
        let (mut seen, mut memory) = (KeyTable::default(), self.memory());
        let (slots, mut side) = (Vec::from_iter(set.slots.clone()), &set.sides[0]);
        loop {
            let (mut batches, mut round) =
                (self.open(side, demand), self.spool((0..slots.len()).collect()));
            while let Some(mut batch) = batches.next().await? {
                if !set.is_all {
                    let new = seen.insert_new(&batch.columns_of(set.slots.clone()), batch.len());
                    batch = batch.take(&new, &slots);
                    memory.grow_to(seen.memory_bytes())?;
                }
                round.push(self.as_kept(&batch, set.slots.clone())).await?;
                self.emit(batch.keep(outputs)).await;
            }
            round.close().await?;
            if round.len() == 0 {
                return Ok(());
            }
            self.caches.borrow_mut().ctes.insert(table.number, Rc::new(round));
            side = &set.sides[1];
        }
    }

    async fn intersect_or_except(&self, set: &Set, outputs: &[Slot]) -> Result<()> {
        let (SetOperation { sides: [left, right], slots, is_all, .. }, mut memory) =
            (set, self.memory());
        let is_intersection = set.operator == SetOperator::Intersect;
        // For each key, the rows of the right side that no left one has used up.
        let (mut table, mut counts) = (KeyTable::default(), Vec::<u64>::new());
        let mut batches = self.open(right, Demand::ALL);
        while let Some(batch) = batches.next().await? {
            let numbers = table.insert(&batch.columns_of(slots.clone()), batch.len());
            counts.resize(table.len(), 0);
            for number in numbers {
                let count = &mut counts[number as usize];
                *count = if *is_all { *count + 1 } else { 1 };
            }
            memory.grow_to(table.memory_bytes() + size_of_val(&counts[..]))?;
        }
        // Without `ALL`, a row that `EXCEPT` has emitted counts as one of the right side.
        let remembers = !is_all && !is_intersection;
        let mut batches = self.open(left, Demand::ALL);
        while let Some(batch) = batches.next().await? {
            let (keys, mut rows) = (batch.columns_of(slots.clone()), Vec::new());
            let numbers = if remembers {
                table.insert(&keys, batch.len())
            } else {
                table.find(&keys, batch.len())
            };
            counts.resize(table.len(), 0);
            for (row, number) in (0..).zip(numbers) {
                let is_found = number != NO_ROW && counts[number as usize] > 0;
                if remembers {
                    counts[number as usize] = 1;
                } else if is_found {
                    counts[number as usize] -= 1;
                }
                rows.extend((is_found == is_intersection).then_some(row));
            }
            memory.grow_to(table.memory_bytes() + size_of_val(&counts[..]))?;
            self.emit(batch.take(&rows, outputs)).await;
        }
        Ok(())
    }
}
