//! `INSERT`, `UPDATE` and `DELETE`.

use bytes::{BufMut, Bytes};
use hashbrown::HashMap;
use palisade_client::MAX_KEY_BYTES;

use super::{
    batch::Batch,
    execution::{Demand, Execution, Memory},
};
use crate::{
    catalog::{
        keys::{ROWS, write_integer},
        rows::Table,
    },
    error::{Field, Result},
    plan::{OnConflict, Write},
    syntax::ast::Lock,
    types::{Row, Value},
};

/// The proposed rows of `ON CONFLICT` whose keys share a round trip, at most.
const CONFLICT_ROWS: usize = 1024;

/// What a statement has changed so far.
struct Changes<'x> {
    write: &'x Write,
    batch: Batch<'x>,
    count: u64,
    returned: Vec<Row>,
    memory: Memory<'x>,
}

impl Execution<'_> {
    /// Returns the number of rows, and those of `RETURNING`.
    pub(crate) async fn write(&self, write: &Write) -> Result<(u64, Vec<Row>)> {
        let mut changes = Changes {
            write,
            batch: Batch::new(&write.table, &self.namespace.clock.zone),
            count: 0,
            returned: Vec::new(),
            memory: self.memory(),
        };
        let (mut rows, mut proposed, mut memory) =
            (self.open(&write.source, Demand::ALL), Vec::new(), self.memory());
        while rows.next().await? {
            let old_key = write
                .has_old_rows
                .then(|| Bytes::copy_from_slice(self.slots.borrow()[write.slots.end].bytes()));
            // A join may find a row several times.
            if old_key.as_ref().is_some_and(|key| changes.batch.has_changed(key)) {
                continue;
            }
            let new = match &write.new_row {
                Some(exprs) => Some(self.eval_all(exprs).await?),
                None => None,
            };
            match (&write.on_conflict, new) {
                (Some(_), Some(row)) => {
                    self.check(write, &row).await?;
                    proposed.push(memory.hold(row)?);
                }
                (_, new) => self.change(&mut changes, old_key, new).await?,
            }
        }
        for rows in proposed.chunks(CONFLICT_ROWS) {
            self.upsert(
                &mut changes,
                write.on_conflict.as_ref().expect("it has proposed rows"),
                rows,
            )
            .await?;
        }
        changes.batch.apply(&mut self.transaction.borrow_mut()).await?;
        Ok((changes.count, changes.returned))
    }

    /// Sets the slots of the table to a new row, and checks its constraints.
    async fn check(&self, write: &Write, row: &[Value]) -> Result<()> {
        let table = &write.table.object;
        write.table.check_nulls(row)?;
        self.set(write.slots.clone(), row.iter().cloned());
        for (check, condition) in table.checks.iter().zip(&write.checks) {
            if self.eval(condition).await? == false.into() {
                return Err(error!(
                    CheckViolation,
                    "new row for relation \"{}\" violates check constraint \"{}\"",
                    table.name,
                    check.name
                )
                .with(Field::Table, &table.name)
                .with(Field::Constraint, &check.name));
            }
        }
        Ok(())
    }

    /// If there is an old row, the slots of the table have it, before and afterwards.
    async fn change(
        &self,
        changes: &mut Changes<'_>,
        old_key: Option<Bytes>,
        new: Option<Row>,
    ) -> Result<()> {
        let write = changes.write;
        let old = old_key.map(|key| (key, self.save(write.slots.clone())));
        if let Some(row) = &new {
            self.check(write, row).await?;
        }
        if self.plan.columns.is_some() {
            changes.returned.push(changes.memory.hold(self.eval_all(&write.returning).await?)?);
        }
        let new_key = match (&new, write.table.object.primary_key(), &old) {
            (None, ..) => None,
            (Some(row), Some(index), _) => Some(write.table.entry(index, row, &[]).0),
            (_, None, Some((key, _))) => Some(key.clone()),
            (_, None, None) => Some(self.hidden_key(&write.table).await?),
        };
        changes.batch.change(
            old.as_ref().map(|(key, row)| (key, &row[..])),
            new_key.as_ref().zip(new.as_deref()),
        )?;
        changes.count += 1;
        self.set(write.slots.clone(), old.into_iter().flat_map(|it| it.1));
        Ok(())
    }

    /// Returns the key for a new row of a table without a primary key.
    async fn hidden_key(&self, table: &Table) -> Result<Bytes> {
        let (store, mut key) = (self.transaction.borrow().store.clone(), table.prefix(ROWS));
        let (count, tag) =
            store.count(table.keys, table.object.id, &self.namespace.settings.user).await?;
        write_integer(count, &mut key);
        key.put_u32(tag);
        Ok(key.into())
    }

    async fn upsert(
        &self,
        changes: &mut Changes<'_>,
        clause: &OnConflict,
        rows: &[Row],
    ) -> Result<()> {
        let Write { table, slots, .. } = changes.write;
        let keys_of = |row| {
            clause
                .arbiters
                .iter()
                .map(|at| &table.object.indexes[*at])
                .map(move |index| (index, table.entry(index, row, &[])))
                .filter(|(_, (key, is_unique))| *is_unique && key.len() < MAX_KEY_BYTES)
                .map(|(index, (key, _))| (index, key))
        };
        let keys = Vec::from_iter(rows.iter().flat_map(|row| keys_of(&row[..])).map(|it| it.1));
        let stored: HashMap<_, _> = keys.iter().zip(self.locked(&keys).await?).collect();
        for row in rows {
            let conflict = keys_of(row).find_map(|(index, key)| {
                Some((index, changes.batch.get(&key).unwrap_or(&stored[&key]).clone()?, key))
            });
            let Some((index, found, entry)) = conflict else {
                self.change(changes, None, Some(row.clone())).await?;
                continue;
            };
            let Some(exprs) = &clause.new_row else { continue };
            let key = if index.is_primary() { entry.clone() } else { table.key_of_row(&found) };
            if changes.batch.get(&key).is_some() {
                fail!(
                    CardinalityViolation,
                    "ON CONFLICT DO UPDATE command cannot affect row a second time"
                );
            }
            let value = if index.is_primary() {
                Some(found.clone())
            } else {
                self.locked(std::slice::from_ref(&key)).await?.remove(0)
            };
            let Some(value) = value else {
                return Err(self.transaction.borrow().missing_row(&entry, &found, &key).await);
            };
            table.decode((&key, &value), |_| true, &mut self.slots.borrow_mut()[slots.clone()])?;
            self.set(clause.excluded.clone(), row.iter().cloned());
            if self.holds(&clause.filter).await? {
                self.change(changes, Some(key), Some(self.eval_all(exprs).await?)).await?;
            }
        }
        Ok(())
    }

    async fn locked(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        self.transaction.borrow_mut().get_many(keys, Some(Lock::EXCLUSIVE)).await
    }
}
