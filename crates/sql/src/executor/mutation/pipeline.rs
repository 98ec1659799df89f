//! The stages that each row of a write passes.

use std::rc::Rc;

use bytes::{BufMut, Bytes};
use palisade_sql_plan::{catalog::ROWS, expr::Expr, logical, physical::Operator};
use palisade_sql_values::{
    error::{Field, Result},
    integer_encoding::write_integer,
    types::{Row, Value},
};

use super::write_set::WriteSet;
use crate::{
    executor::{buffers::Memory, execution::Execution},
    slices::{ROW_WORK, spend},
    store::RowChanges,
};

pub(super) type Write = logical::Write<Rc<Operator>>;

/// The rows that a write has changed, and those that it returns.
pub(crate) struct Written {
    pub(crate) count: u64,
    pub(crate) rows: Vec<Row>,
}

/// One write of a statement.
pub(super) struct Pipeline<'a, 'x, 'plan> {
    pub(super) execution: &'x Execution<'plan>,
    pub(super) write: &'x Write,
    pub(super) set: &'a mut WriteSet<'x>,
    written: Written,
    /// The inserted rows, less the deleted ones.
    added: i64,
    memory: Memory,
}

impl<'a, 'x, 'plan> Pipeline<'a, 'x, 'plan> {
    pub(super) fn new(
        execution: &'x Execution<'plan>,
        write: &'x Write,
        set: &'a mut WriteSet<'x>,
    ) -> Self {
        let written = Written { count: 0, rows: Vec::new() };
        Self { execution, write, set, written, added: 0, memory: execution.memory() }
    }

    /// Computes a new row from the slots, and checks the constraints that need no other row.
    pub(super) async fn new_row(&self, values: &[Expr]) -> Result<Row> {
        let (target, namespace) = (&self.write.target, self.execution.namespace);
        let mut row = self.execution.eval_all(values).await?;
        target.generate(&mut row, namespace)?;
        target.table.check_nulls(&row, &namespace.style)?;
        for (check, condition) in target.table.object.checks.iter().zip(&target.checks) {
            if self.execution.eval_over(condition, Some(&row)).await? == false.into() {
                let error = error!(
                    CheckViolation,
                    "new row for relation \"{}\" violates check constraint \"{}\"",
                    target.table.object.name,
                    check.name
                );
                let error = target.table.with_failing_row(error, &row, &namespace.style);
                return Err(error.with(Field::Constraint, &check.name));
            }
        }
        Ok(row)
    }

    /// Replaces the row with a key by a [new one](Pipeline::new_row). Either may be absent. The
    /// slots of the table must have the old row.
    pub(super) async fn change(
        &mut self,
        old_key: Option<Bytes>,
        new: Option<&[Value]>,
    ) -> Result<()> {
        let (execution, Write { target, slots, returning, .. }) = (self.execution, self.write);
        let old = old_key.map(|key| (key, execution.save(slots.clone())));
        if !returning.is_empty() {
            execution.set(slots.clone(), new.into_iter().flatten().cloned());
            self.written.rows.push(self.memory.hold(execution.eval_all(returning).await?)?);
        }
        let new_key = match (new, target.table.object.clustered_index(), &old) {
            (None, ..) => None,
            (Some(row), Some(index), _) => {
                Some(target.table.entry(index, index.columns().map(|at| &row[at]), &[]).0)
            }
            (_, None, Some((key, _))) => Some(key.clone()),
            (_, None, None) => Some(self.hidden_key().await?),
        };
        self.set
            .change(old.as_ref().map(|(key, row)| (key, &row[..])), new_key.as_ref().zip(new))?;
        self.written.count += 1;
        self.added += i64::from(new.is_some()) - i64::from(old.is_some());
        spend((1 + target.indexes.len()) * ROW_WORK).await;
        Ok(())
    }

    /// Returns the key for a new row of a table without a primary key.
    async fn hidden_key(&self) -> Result<Bytes> {
        let (table, store) =
            (&self.write.target.table, self.execution.transaction.borrow().store.clone());
        let user = &self.execution.namespace.settings.user;
        let (count, tag) =
            store.count(table.catalog.keys, table.object.id, user, |_| i64::MAX).await?;
        let mut key = table.prefix(ROWS);
        let start = key.len();
        write_integer(count, &mut key);
        key.put_u32(tag);
        if let Some(buckets) = table.object.buckets {
            buckets.insert_into(&mut key, start);
        }
        Ok(key.into())
    }

    pub(super) fn finish(self) -> Written {
        let Self { execution, write, written, added, memory, .. } = self;
        let changes = RowChanges { added, changed: written.count, has_cleared: false };
        execution.transaction.borrow_mut().count_changes(write.target.table.object.id, changes);
        execution.keep(memory);
        written
    }
}
