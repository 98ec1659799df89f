//! `INSERT`, `UPDATE` and `DELETE`.

use std::rc::Rc;

use bytes::{BufMut, Bytes};
use futures_util::future::LocalBoxFuture;
use hashbrown::HashMap;
use palisade_client::MAX_KEY_BYTES;
use palisade_sql_plan::{
    catalog::{ROWS, rows::Table},
    logical::{self, Action, CteWrite, OnConflict},
    physical::Operator,
    syntax::ast::Lock,
};
use palisade_sql_values::{
    error::{Field, Result},
    integer_encoding::write_integer,
    types::{Row, Value},
};
use palisade_wire::Strength;

use super::{
    buffers::Memory,
    execution::{Demand, Execution},
    nested::Nested,
    write_set::WriteSet,
};
use crate::store::RowChanges;

/// The proposed rows of `ON CONFLICT` whose keys share a round trip, at most.
const CONFLICT_ROWS: usize = 1024;

type Write = logical::Write<Rc<Operator>>;

/// What a statement has changed so far.
struct Changes<'b, 'x> {
    write: &'x Write,
    set: &'b mut WriteSet<'x>,
    count: u64,
    /// The inserted rows, less the deleted ones.
    added: i64,
    returned: Vec<Row>,
    memory: Memory,
}

impl Execution<'_> {
    /// Runs a statement that writes, with its foreign keys. Returns its count and its rows.
    pub(crate) fn modify(&self) -> LocalBoxFuture<'_, Result<(u64, Vec<Row>)>> {
        Box::pin(async move {
            let mut sets = Vec::new();
            let answer = self.collect(&mut sets).await?;
            let transaction = &mut **self.transaction.borrow_mut();
            WriteSet::apply(&mut sets, transaction).await?;
            let events = Vec::from_iter(sets.into_iter().flat_map(|it| it.events));
            if !events.is_empty() {
                let mut effects = self.effects.borrow_mut();
                Box::pin(
                    Nested::new(self.namespace, transaction, effects.nested()).enforce(events),
                )
                .await?;
            }
            Ok(answer)
        })
    }

    /// Runs a statement, and drops its rows.
    pub(super) async fn run_without_output(&self) -> Result<()> {
        if self.plan.logical.scans > 1 {
            self.read_early_nodes().await?;
        }
        let (Action::Rows { node, columns }, []) =
            (&self.plan.trees.action, &self.plan.trees.cte_writes[..])
        else {
            return self.modify().await.map(drop);
        };
        let mut rows = self.open_rows(node, Demand::ALL);
        while rows.next().await? {
            self.eval_all(columns).await?;
        }
        Ok(())
    }

    /// Runs all parts of a statement, and leaves a write set for each table that it writes.
    pub(super) async fn collect<'x>(
        &'x self,
        sets: &mut Vec<WriteSet<'x>>,
    ) -> Result<(u64, Vec<Row>)> {
        for CteWrite { number, write } in self.plan.trees.cte_writes(true) {
            let (_, rows) = self.write(write, sets).await?;
            Box::pin(self.supply_cte(*number, rows)).await?;
        }
        let answer = match &self.plan.trees.action {
            Action::Write(write) => self.write(write, sets).await,
            Action::Rows { node, columns: exprs } => {
                let (mut rows, mut all, mut memory) =
                    (self.open_rows(node, Demand::ALL), Vec::new(), self.memory());
                while rows.next().await? {
                    all.push(memory.hold(self.eval_all(exprs).await?)?);
                }
                Ok((all.len() as u64, all))
            }
            Action::Ddl(_) | Action::CreateTable(_) | Action::Nothing => {
                unreachable!("it has no rows")
            }
        }?;
        if self.plan.trees.cte_writes.len() > 1 {
            Box::pin(
                self.read_ahead(self.plan.trees.cte_writes(false).map(|cte| &*cte.write.source)),
            )
            .await?;
        }
        // This is the order of PostgreSQL.
        for CteWrite { write, .. } in self.plan.trees.cte_writes(false).rev() {
            self.write(write, sets).await?;
        }
        Ok(answer)
    }

    async fn write<'x>(
        &'x self,
        write: &'x Write,
        sets: &mut Vec<WriteSet<'x>>,
    ) -> Result<(u64, Vec<Row>)> {
        let known =
            sets.iter().position(|it| it.target.table.object.id == write.target.table.object.id);
        let at = known.unwrap_or(sets.len());
        sets.extend(known.is_none().then(|| WriteSet::new(&write.target, self.namespace)));
        let mut changes = Changes {
            write,
            set: &mut sets[at],
            count: 0,
            added: 0,
            returned: Vec::new(),
            memory: self.memory(),
        };
        let (mut rows, mut proposed, mut memory) =
            (self.open_rows(&write.source, Demand::ALL), Vec::new(), self.memory());
        while rows.next().await? {
            let old_key = write
                .has_old_rows
                .then(|| Bytes::copy_from_slice(self.slots.borrow()[write.slots.end].bytes()));
            // A join may find a row several times.
            if old_key.as_ref().is_some_and(|key| changes.set.has_changed(key)) {
                continue;
            }
            let new = match &write.new_row {
                Some(exprs) => Some(self.eval_all(exprs).await?),
                None => None,
            };
            match (&write.on_conflict, new) {
                (Some(_), Some(mut row)) => {
                    self.complete(write, &mut row).await?;
                    proposed.push(memory.hold(row)?);
                }
                (_, new) => self.change(&mut changes, old_key, new).await?,
            }
        }
        for rows in proposed.chunks(CONFLICT_ROWS) {
            let clause = write.on_conflict.as_ref().expect("it has proposed rows");
            Box::pin(self.upsert(&mut changes, clause, rows)).await?;
        }
        let change =
            RowChanges { added: changes.added, changed: changes.count, has_cleared: false };
        self.transaction.borrow_mut().count_changes(write.target.table.object.id, change);
        self.keep(changes.memory);
        Ok((changes.count, changes.returned))
    }

    /// Computes the generated columns of a new row, and checks its constraints.
    async fn complete(&self, write: &Write, row: &mut [Value]) -> Result<()> {
        let table = &write.target.table.object;
        write.target.generate(row, self.namespace)?;
        write.target.table.check_nulls(row, &self.namespace.style)?;
        for (check, condition) in table.checks.iter().zip(&write.target.checks) {
            if self.eval_over(condition, Some(row)).await? == false.into() {
                let error = error!(
                    CheckViolation,
                    "new row for relation \"{}\" violates check constraint \"{}\"",
                    table.name,
                    check.name
                );
                let error = write.target.table.with_failing_row(error, row, &self.namespace.style);
                return Err(error.with(Field::Constraint, &check.name));
            }
        }
        Ok(())
    }

    /// If there is an old row, the slots of the table have it, before and afterwards.
    async fn change(
        &self,
        changes: &mut Changes<'_, '_>,
        old_key: Option<Bytes>,
        mut new: Option<Row>,
    ) -> Result<()> {
        let write = changes.write;
        let old = old_key.map(|key| (key, self.save(write.slots.clone())));
        if let Some(row) = &mut new {
            self.complete(write, row).await?;
        }
        if !write.returning.is_empty() {
            self.set(write.slots.clone(), new.iter().flatten().cloned());
            changes.returned.push(changes.memory.hold(self.eval_all(&write.returning).await?)?);
        }
        let new_key = match (&new, write.target.table.object.clustered_index(), &old) {
            (None, ..) => None,
            (Some(row), Some(index), _) => {
                Some(write.target.table.entry(index, index.columns().map(|at| &row[at]), &[]).0)
            }
            (_, None, Some((key, _))) => Some(key.clone()),
            (_, None, None) => Some(self.hidden_key(&write.target.table).await?),
        };
        changes.set.change(
            old.as_ref().map(|(key, row)| (key, &row[..])),
            new_key.as_ref().zip(new.as_deref()),
        )?;
        changes.count += 1;
        changes.added += i64::from(new.is_some()) - i64::from(old.is_some());
        self.set(write.slots.clone(), old.into_iter().flat_map(|it| it.1));
        Ok(())
    }

    /// Returns the key for a new row of a table without a primary key.
    async fn hidden_key(&self, table: &Table) -> Result<Bytes> {
        let (store, mut key) = (self.transaction.borrow().store.clone(), table.prefix(ROWS));
        let user = &self.namespace.settings.user;
        let (count, tag) =
            store.count(table.catalog.keys, table.object.id, user, |_| i64::MAX).await?;
        write_integer(count, &mut key);
        key.put_u32(tag);
        Ok(key.into())
    }

    async fn upsert(
        &self,
        changes: &mut Changes<'_, '_>,
        clause: &OnConflict,
        rows: &[Row],
    ) -> Result<()> {
        let (Write { target, slots, .. }, mut entries) = (changes.write, Vec::new());
        let table = &target.table;
        for row in rows {
            let own = entries.push_mut(Vec::new());
            for &at in &clause.arbiters {
                let entry = target.entry(at, (&[], row), self.namespace)?;
                let entry =
                    entry.filter(|(key, is_unique)| *is_unique && key.len() < MAX_KEY_BYTES);
                own.extend(entry.map(|(key, _)| (&table.object.indexes[at], key)));
            }
        }
        let keys = Vec::from_iter(entries.iter().flatten().map(|it| it.1.clone()));
        let stored: HashMap<_, _> =
            keys.iter().zip(self.lock_arbiters(clause, &keys).await?).collect();
        for (row, entries) in rows.iter().zip(entries) {
            let conflict = entries.into_iter().find_map(|(index, key)| {
                Some((index, changes.set.get(&key).unwrap_or(&stored[&key]).clone()?, key))
            });
            let Some((index, found, entry)) = conflict else {
                self.change(changes, None, Some(row.clone())).await?;
                continue;
            };
            let Some(exprs) = &clause.new_row else { continue };
            let key = if index.holds_rows() { entry.clone() } else { table.key_of_row(&found) };
            if changes.set.get(&key).is_some() {
                fail!(
                    CardinalityViolation,
                    "ON CONFLICT DO UPDATE command cannot affect row a second time"
                );
            }
            let value = if index.holds_rows() {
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

    /// Locks the keys on which proposed rows may conflict.
    async fn lock_arbiters(
        &self,
        clause: &OnConflict,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>> {
        if clause.new_row.is_some() {
            return self.locked(keys).await;
        }
        self.transaction.borrow_mut().lock_absent_keys(keys).await
    }

    async fn locked(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        self.transaction.borrow_mut().get_many(keys, Some(Lock::new(Strength::Update))).await
    }
}
