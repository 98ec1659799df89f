//! The nodes that lock rows after a scan has read them without locks.

use bytes::Bytes;
use palisade_client::{ClientError, MAX_PAGE_ROWS, Rejection};
use palisade_sql_plan::{
    plan::{Node, RowLock, Slot},
    syntax::ast::Lock,
};
use palisade_sql_values::{
    error::{Result, Retry},
    types::Row,
};

use super::execution::{Demand, Execution};
use crate::store::{Fault, of_client};

impl Execution<'_> {
    /// Locks all rows that are needed before it yields one, so that the statement can run again
    /// unseen. It then has their locks, and finds these rows unchanged.
    pub(super) async fn lock_rows(
        &self,
        input: &Node,
        locks: &[RowLock],
        demand: Demand,
    ) -> Result<()> {
        let (slots, mut rows) = (self.carried(input), self.open(input, demand));
        let batch_rows = if demand.is_limit { demand.rows.max(1) } else { usize::MAX };
        loop {
            let (mut batch, mut memory) = (Vec::new(), self.memory());
            while batch.len() < batch_rows && rows.next().await? {
                batch.push(memory.hold(self.save(slots.iter().copied()))?);
            }
            if batch.is_empty() {
                return Ok(());
            }
            let mut has_changed = false;
            for RowLock { key_slot, lock } in locks {
                let position = slots.binary_search(key_slot).expect("the input sets it");
                for page in batch.chunks(MAX_PAGE_ROWS as usize) {
                    has_changed |= self.lock_and_compare(page, position, *lock).await?;
                }
            }
            if has_changed && !self.transaction.borrow().store.planted.is(Fault::IgnoredChange) {
                return Err(Retry::ChangedRow.into());
            }
            self.emit_all(&slots, &batch).await;
        }
    }

    /// Each row has a key at `position`, or NULL from an outer join, and then the stored value that
    /// its scan has found. Returns true if one of those keys has another value by now.
    async fn lock_and_compare(&self, rows: &[Row], position: usize, lock: Lock) -> Result<bool> {
        let found = rows.iter().filter(|row| !row[position].is_null());
        let keys: Vec<_> =
            found.clone().map(|row| Bytes::copy_from_slice(row[position].bytes())).collect();
        let newest = self.transaction.borrow_mut().get_many(&keys, Some(lock)).await?;
        Ok(found
            .zip(newest)
            .any(|(row, value)| value.as_deref() != Some(row[position + 1].bytes())))
    }

    /// A row that has changed since its scan was locked in between, and is skipped too.
    pub(super) async fn skip_locked(
        &self,
        input: &Node,
        keys: &[Slot],
        demand: Demand,
    ) -> Result<()> {
        // Other workers hold the first rows.
        let mut rows =
            self.open(input, Demand { rows: demand.rows.saturating_add(16), is_limit: false });
        'rows: while rows.next().await? {
            for stored in
                keys.iter().map(|slot| self.save(*slot..slot + 2)).filter(|it| !it[0].is_null())
            {
                match self
                    .transaction
                    .borrow_mut()
                    .locking()
                    .await?
                    .try_get_for_update(stored[0].bytes().to_vec())
                    .await
                {
                    Ok(Some(value)) if value == stored[1].bytes() => {}
                    Ok(_) | Err(ClientError::Rejected(Rejection::LockHeld)) => continue 'rows,
                    Err(error) => return Err(of_client(error)),
                }
            }
            self.emit().await;
        }
        Ok(())
    }
}
