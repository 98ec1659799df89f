//! The operator that sorts.

use palisade_sql_plan::{
    expr::{Slot, SortKey},
    physical::Operator,
};
use palisade_sql_values::error::Result;

use super::{
    buffers::Sorter,
    execution::{Demand, Execution},
    output::BatchSize,
};

impl Execution<'_> {
    /// Returns a sorter with a file of its own.
    pub(super) fn sorter(&self, keys: Vec<SortKey>, slots: Vec<Slot>) -> Sorter {
        Sorter::new(keys, slots, self.memory(), self.block_file())
    }

    pub(super) async fn sort(
        &self,
        operator: &Operator,
        input: &Operator,
        keys: &[SortKey],
        demand: Demand,
    ) -> Result<()> {
        let sorter = self.sorter(keys.to_vec(), operator.outputs.clone());
        let mut sorter = if demand.is_limit { sorter.limited(demand.rows) } else { sorter };
        let mut batches = self.open(input, Demand::ALL);
        while let Some(batch) = batches.next().await? {
            sorter.push(&batch).await?;
        }
        self.emit_sorted(sorter, demand).await
    }

    pub(super) async fn emit_sorted(&self, sorter: Sorter, demand: Demand) -> Result<()> {
        let (mut sorted, mut size) = (sorter.finish().await?, BatchSize::new(demand));
        while let Some(batch) = sorted.next(size.next()).await? {
            self.emit(batch).await;
        }
        Ok(())
    }
}
