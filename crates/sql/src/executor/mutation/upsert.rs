//! `ON CONFLICT`.

use std::slice;

use bytes::Bytes;
use hashbrown::HashMap;
use palisade_client::MAX_KEY_BYTES;
use palisade_sql_plan::{catalog::Index, logical::OnConflict, syntax::ast::Lock};
use palisade_sql_values::{
    error::Result,
    types::{Row, Value},
};
use palisade_wire::Strength;

use super::pipeline::Pipeline;

/// The proposed rows whose keys share a round trip, at most.
const CONFLICT_ROWS: usize = 1024;

/// The key that a proposed row would have in a unique index.
struct Arbiter<'x> {
    index: &'x Index,
    entry: Bytes,
}

impl<'x> Pipeline<'_, 'x, '_> {
    /// Inserts each proposed row, or handles its conflict.
    pub(super) async fn upsert(&mut self, clause: &OnConflict, proposed: &[Row]) -> Result<()> {
        for rows in proposed.chunks(CONFLICT_ROWS) {
            let arbiters = rows.iter().map(|row| self.arbiters_of(clause, row));
            let arbiters = arbiters.collect::<Result<Vec<_>>>()?;
            let keys = Vec::from_iter(arbiters.iter().flatten().map(|own| own.entry.clone()));
            let stored: HashMap<_, _> =
                keys.iter().zip(self.lock_arbiters(clause, &keys).await?).collect();
            for (row, arbiters) in rows.iter().zip(arbiters) {
                let conflict = arbiters.into_iter().find_map(|own| {
                    let found = self.set.get(&own.entry).unwrap_or(&stored[&own.entry]).clone();
                    found.map(|value| (own, value))
                });
                match conflict {
                    None => self.change(None, Some(row)).await?,
                    Some((arbiter, found)) => self.resolve(clause, row, &arbiter, found).await?,
                }
            }
        }
        Ok(())
    }

    fn arbiters_of(&self, clause: &OnConflict, row: &[Value]) -> Result<Vec<Arbiter<'x>>> {
        let (target, mut arbiters) = (&self.write.target, Vec::new());
        for &position in &clause.arbiters {
            if let Some((entry, true)) =
                target.entry(position, (&[], row), self.execution.namespace)?
                && entry.len() < MAX_KEY_BYTES
            {
                arbiters.push(Arbiter { index: &target.table.object.indexes[position], entry });
            }
        }
        Ok(arbiters)
    }

    /// Handles a proposed row whose entry in an index has the value `found` already.
    async fn resolve(
        &mut self,
        clause: &OnConflict,
        proposed: &[Value],
        Arbiter { index, entry }: &Arbiter<'_>,
        found: Bytes,
    ) -> Result<()> {
        let Some(values) = &clause.new_row else { return Ok(()) };
        let (execution, table) = (self.execution, &self.write.target.table);
        let key = if index.holds_rows() { entry.clone() } else { table.key_of_row(&found) };
        if self.set.get(&key).is_some() {
            fail!(
                CardinalityViolation,
                "ON CONFLICT DO UPDATE command cannot affect row a second time"
            );
        }
        let value = if index.holds_rows() {
            found
        } else if let Some(value) = self.lock(slice::from_ref(&key)).await?.remove(0) {
            value
        } else {
            return Err(execution.transaction.borrow().missing_row(entry, &found, &key).await);
        };
        let slots = self.write.slots.clone();
        table.decode((&key, &value), |_| true, &mut execution.slots.borrow_mut()[slots])?;
        execution.set(clause.excluded.clone(), proposed.iter().cloned());
        if execution.holds(&clause.filter).await? {
            let row = self.new_row(values).await?;
            self.change(Some(key), Some(&row)).await?;
        }
        Ok(())
    }

    /// Locks the keys on which proposed rows may conflict.
    async fn lock_arbiters(
        &self,
        clause: &OnConflict,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>> {
        if clause.new_row.is_some() {
            return self.lock(keys).await;
        }
        self.execution.transaction.borrow_mut().lock_absent_keys(keys).await
    }

    async fn lock(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let lock = Some(Lock::new(Strength::Update));
        self.execution.transaction.borrow_mut().get_many(keys, lock).await
    }
}
