//! The lookups of a correlated subquery in rows that are kept for all its runs.

use std::{iter::successors, rc::Rc};

use palisade_sql_plan::physical::{HashLookup, KeyPair, Operator};
use palisade_sql_values::{
    error::Result,
    limits::MAX_MEMORY_BYTES,
    vectors::{Column, NO_ROW},
};

use super::{
    buffers::{JoinTable, JoinTableBuilder},
    caches::Kept,
    execution::{Demand, Execution},
    output::BatchSize,
};

/// A lookup keeps no rows once its statement has this much memory, so that the rest has room.
const MAX_KEPT_BYTES: usize = MAX_MEMORY_BYTES / 2;

impl Execution<'_> {
    pub(super) async fn hash_lookup(
        &self,
        operator: &Operator,
        HashLookup { input, keys, is_lazy }: &HashLookup,
        demand: Demand,
    ) -> Result<()> {
        let known = self.caches.borrow().kept.get(&operator.id).cloned();
        let kept = match known {
            None if *is_lazy => Kept::NotYet,
            None | Some(Kept::NotYet) => {
                let table = Box::pin(self.keep_rows(operator, input, keys)).await;
                unless_failed(table)?.flatten().map_or(Kept::Never, |own| Kept::Table(Rc::new(own)))
            }
            Some(decided) => decided,
        };
        self.caches.borrow_mut().kept.insert(operator.id, kept.clone());
        if let Kept::Table(table) = kept
            && let Some(chain) = unless_failed(self.find_chain(&table, keys).await)?
        {
            let is_row = |row: &u32| *row != NO_ROW;
            let first = Some(table.first(chain)).filter(is_row);
            let mut rows =
                successors(first, |row| Some(table.next(*row)).filter(is_row)).peekable();
            let mut size = BatchSize::new(demand);
            while rows.peek().is_some() {
                let rows = Vec::from_iter(rows.by_ref().take(size.next()));
                self.emit(table.rows().take(&rows, &operator.outputs)).await;
            }
            return Ok(());
        }
        self.pass_on(input, &operator.outputs, demand.as_hint()).await
    }

    async fn find_chain(&self, table: &JoinTable, keys: &[KeyPair]) -> Result<u32> {
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            values.push(Column::Constant(self.eval(&key.probe).await?));
        }
        Ok(table.find(&Vec::from_iter(&values), 1)[0])
    }

    /// Returns `None` if the rows are too large.
    async fn keep_rows(
        &self,
        operator: &Operator,
        input: &Operator,
        keys: &[KeyPair],
    ) -> Result<Option<JoinTable>> {
        let (mut batches, key_slots) =
            self.open_with_keys(input, keys.iter().map(|key| &key.build), Demand::ALL);
        let (mut table, mut memory) = (JoinTableBuilder::default(), self.memory());
        while memory.total_bytes() < MAX_KEPT_BYTES {
            let Some(batch) = batches.next().await? else {
                self.keep(memory);
                return Ok(Some(table.finish(&operator.outputs)));
            };
            table.push(&batch, &batch.columns_of(key_slots.clone()), &operator.outputs);
            memory.grow_to(table.memory_bytes())?;
        }
        Ok(None)
    }
}

/// Returns `None` for an error of the data, which the statement may never reach by itself.
fn unless_failed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_repeatable() => Ok(None),
        other => other.map(Some),
    }
}
