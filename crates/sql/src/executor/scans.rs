//! The nodes that read tables, the catalog, or the data of `COPY`.

use std::{ops::Range, rc::Rc, vec};

use bytes::Bytes;
use palisade_client::MAX_PAGE_ROWS;
use palisade_sql_plan::{
    catalog::{Index, Object},
    copy::CopyData,
    plan::{Expr, Scan, Slot},
    syntax::ast::WaitPolicy,
    system::{self, Databases, Source},
};
use palisade_sql_values::{
    error::{Error, Field, Result},
    types::Value,
};

use super::{
    execution::{Demand, Execution, Grouped},
    session_values::SessionValues,
};
use crate::store::Pair;

impl Execution<'_> {
    pub(super) async fn scan_keys(&self, scan: &Scan) -> Result<()> {
        for keys in self.keys(scan).await?.chunks(MAX_PAGE_ROWS as usize) {
            let rows = if let Some(rows) = self.prefetched(scan, keys) {
                rows
            } else {
                let values = self.transaction.borrow_mut().get_many(keys, scan.lock).await?;
                self.rows_of_keys(scan, keys, &mut values.into_iter()).await?
            };
            self.emit_rows(scan, rows.into_iter().flatten()).await?;
        }
        Ok(())
    }

    pub(super) async fn scan_spans(&self, scan: &Scan, demand: Demand) -> Result<()> {
        let mut page_rows = demand.rows.clamp(1, MAX_PAGE_ROWS as usize);
        for mut cursor in self.cursors(scan).await? {
            while !cursor.has_ended() {
                let page = self
                    .transaction
                    .borrow_mut()
                    .page(&mut cursor, page_rows as u32, scan.lock)
                    .await?;
                let rows = self.rows_of_entries(scan, page.into_iter().map(Some).collect()).await?;
                self.emit_rows(scan, rows.into_iter().flatten()).await?;
                page_rows = (4 * page_rows).min(MAX_PAGE_ROWS as usize);
            }
        }
        Ok(())
    }

    async fn emit_rows(&self, scan: &Scan, rows: impl Iterator<Item = Pair>) -> Result<()> {
        let is_used = &self.plan.is_used[scan.slots.start..];
        for (key, value) in rows {
            scan.table.decode(
                (&key, &value),
                |at| is_used[at],
                &mut self.slots.borrow_mut()[scan.slots.clone()],
            )?;
            for (slot, bytes) in
                (scan.key_slot()..).zip([key, value]).filter(|it| self.plan.is_used[it.0])
            {
                self.set([slot], [bytes[..].into()]);
            }
            self.emit().await;
        }
        Ok(())
    }

    /// Takes a value for each key of the scan's index, and returns its row.
    pub(super) fn rows_of_keys<'x>(
        &'x self,
        scan: &'x Scan,
        keys: &[Bytes],
        values: &mut vec::IntoIter<Option<Bytes>>,
    ) -> impl Future<Output = Result<Vec<Option<Pair>>>> {
        let entries = keys.iter().zip(values).map(|(key, value)| Some((key.clone(), value?)));
        self.rows_of_entries(scan, entries.collect())
    }

    /// Replaces each entry of the scan's index by its row.
    async fn rows_of_entries(
        &self,
        scan: &Scan,
        mut entries: Vec<Option<Pair>>,
    ) -> Result<Vec<Option<Pair>>> {
        if scan.index().is_none_or(Index::holds_rows) {
            return Ok(entries);
        }
        let keys = Vec::from_iter(
            entries.iter().flatten().map(|(_, row_key)| scan.table.key_of_row(row_key)),
        );
        let transaction = &mut **self.transaction.borrow_mut();
        let values = transaction.get_many(&keys, scan.lock).await?;
        for (place, (key, value)) in
            entries.iter_mut().filter(|it| it.is_some()).zip(keys.into_iter().zip(values))
        {
            *place = match (place.take(), value) {
                (Some((entry, row_key)), None)
                    if scan.lock.is_none_or(|it| it.policy != WaitPolicy::SkipLocked) =>
                {
                    return Err(transaction.missing_row(&entry, &row_key, &key).await);
                }
                (_, value) => value.map(|value| (key, value)),
            };
        }
        Ok(entries)
    }

    pub(super) async fn system_table(
        &self,
        table: &Object,
        slots: &Range<Slot>,
        lookup: Option<&(usize, Expr)>,
    ) -> Result<()> {
        let (column, store) = (lookup.map(|it| it.0), self.transaction.borrow().store.clone());
        if !self.caches.borrow().system.contains_key(&(table.id, column)) {
            let declaration = system::table(table.id).expect("the table is one of the system");
            let progress = store.shared.progress(self.namespace.catalog.keys.0);
            let (listing, activity) = &{
                let SessionValues { listing, activity, .. } = &self.effects.borrow().session;
                (listing.clone(), activity.clone())
            };
            let sessions = if declaration.needs_sessions {
                self.sessions(activity).await?
            } else {
                Rc::default()
            };
            let mut source = Source {
                namespace: self.namespace,
                databases: Vec::new(),
                sessions,
                listing,
                progress,
            };
            if declaration.databases != Databases::None {
                let own = self.namespace.catalog.keys.0;
                let is_wanted = |_: &str, id| declaration.databases == Databases::All || id == own;
                source.databases = store.described_databases(&is_wanted).await?;
            }
            let mut grouped = Grouped::new();
            for mut row in (declaration.rows)(&source)? {
                // The last slot is that of `tableoid`.
                row.push(table.id.into());
                grouped.entry(column.map(|at| row[at].clone()).into()).or_default().push(row);
            }
            self.caches.borrow_mut().system.insert((table.id, column), grouped.into());
        }
        let grouped = self.caches.borrow().system[&(table.id, column)].clone();
        let wanted = match lookup {
            Some((_, value)) if !grouped.is_empty() => self.eval(value).await?,
            _ => Value::Null,
        };
        self.emit_all(&Vec::from_iter(slots.clone()), grouped.get(&wanted).map_or(&[], |it| it))
            .await;
        Ok(())
    }

    pub(super) async fn copied_rows(&self, slots: &Range<Slot>) -> Result<()> {
        let format = self.plan.copy.as_ref().expect("the plan copies");
        let CopyData { earlier_records, target, encoding, .. } = &self.inputs.copy_data;
        let bytes = format.decode(&self.inputs.copy_data)?;
        let (mut data, mut line) = (&bytes[..], *earlier_records);
        let at_line =
            |line, error: Error| error.with(Field::Where, format_args!("COPY, line {line}"));
        if format.has_header() && line == 0 && target.is_some() {
            format.read_header(&mut data).map_err(|error| at_line(1, error))?;
            line += 1;
        }
        loop {
            line += 1;
            let set = |position, value| self.set([slots.start + position], [value]);
            let has_row = format.read_row(&mut data, *encoding, self.namespace, set);
            if !has_row.map_err(|error| at_line(line, error))? {
                break;
            }
            self.emit().await;
        }
        Ok(())
    }
}
