//! The operators that lock rows after a scan has read them without locks.

use bytes::Bytes;
use palisade_client::MAX_PAGE_ROWS;
use palisade_sql_plan::{batches::Batch, logical::RowLock, physical::Operator, syntax::ast::Lock};
use palisade_sql_values::{
    error::{Result, Retry},
    types::{Row, Value},
};
use palisade_wire::Strength;

use super::execution::{Demand, Execution};
use crate::store::Fault;

impl Execution<'_> {
    /// Locks all rows that are needed before it yields one, so that the statement can run again
    /// unseen. It then has their locks, and finds these rows unchanged.
    pub(super) async fn lock_rows(
        &self,
        operator: &Operator,
        input: &Operator,
        locks: &[RowLock],
        demand: Demand,
    ) -> Result<()> {
        let (slots, mut rows) = (&input.outputs, self.open_rows(input, demand));
        let batch_rows = if demand.is_limit { demand.rows.max(1) } else { usize::MAX };
        loop {
            let (mut batch, mut memory) = (Vec::new(), self.memory());
            while batch.len() < batch_rows && rows.next().await? {
                batch.push(memory.hold(self.save(slots.iter().copied()))?);
            }
            if batch.is_empty() {
                return Ok(());
            }
            let mut is_outdated = false;
            for RowLock { key_slot, lock } in locks {
                let position = slots.binary_search(key_slot).expect("the input sets it");
                for page in batch.chunks(MAX_PAGE_ROWS as usize) {
                    is_outdated |= self.lock_and_compare(page, position, *lock).await?;
                }
            }
            if is_outdated && !self.transaction.borrow().store.planted.is(Fault::IgnoredChange) {
                return Err(Retry::ChangedRow.into());
            }
            let mut output = self.output(operator, demand);
            for row in batch {
                self.set(slots.iter().copied(), row);
                output.push_row().await;
            }
            output.flush().await;
        }
    }

    /// Each row has a key at `position`, or NULL from an outer join, and then the stored value that
    /// its scan has found. Returns true if one of those keys has another value by now.
    async fn lock_and_compare(&self, rows: &[Row], position: usize, lock: Lock) -> Result<bool> {
        let found = rows.iter().filter(|row| !row[position].is_null());
        let keys: Vec<_> =
            found.clone().map(|row| Bytes::copy_from_slice(row[position].bytes())).collect();
        let newest = self.transaction.borrow_mut().get_many(&keys, Some(lock)).await?;
        let mut pairs = found.zip(newest);
        Ok(pairs.any(|(row, value)| has_changed(&row[position + 1], value.as_ref(), lock)))
    }

    /// A row that has changed since its scan was locked in between, and is skipped too.
    pub(super) async fn skip_locked(
        &self,
        operator: &Operator,
        input: &Operator,
        locks: &[RowLock],
        demand: Demand,
    ) -> Result<()> {
        // Other workers hold the first rows.
        let mut rows =
            self.open_rows(input, Demand { rows: demand.rows.saturating_add(16), is_limit: false });
        'rows: while rows.next().await? {
            for RowLock { key_slot, lock } in locks {
                let scanned = self.save(*key_slot..key_slot + 2);
                if scanned[0].is_null() {
                    continue;
                }
                let key = Bytes::copy_from_slice(scanned[0].bytes());
                let newest = self.transaction.borrow_mut().try_lock(&key, lock.strength).await?;
                if newest.is_none_or(|value| has_changed(&scanned[1], value.as_ref(), *lock)) {
                    continue 'rows;
                }
            }
            self.emit(Batch::of_row(&operator.outputs, self.save_outputs(operator))).await;
        }
        Ok(())
    }
}

/// Returns true if a row differs from what its scan has found, in a way that its lock excludes.
fn has_changed(scanned: &Value, newest: Option<&Bytes>, lock: Lock) -> bool {
    newest.is_none_or(|value| lock.strength > Strength::KeyShared && value != scanned.bytes())
}
