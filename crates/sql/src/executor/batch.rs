//! The writes of one statement. They are applied after its reads, which so never see them.

use std::collections::{BTreeMap, btree_map::Entry};

use bytes::Bytes;
use palisade_client::MAX_KEY_BYTES;
use palisade_wire::{MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS};

use crate::{
    catalog::{Index, rows::Table},
    error::{Error, Field, Result},
    store::Transaction,
    types::{Value, Zone, text},
};

pub(crate) struct Batch<'a> {
    table: &'a Table,
    zone: &'a Zone,
    /// The new value of each key, and true if a row of this statement has left the key.
    writes: BTreeMap<Bytes, (Option<Bytes>, bool)>,
    /// The new keys of unique indexes, in the order of their rows, each with the key of its row.
    unique: Vec<(&'a Index, Bytes, Bytes)>,
    bytes: usize,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(table: &'a Table, zone: &'a Zone) -> Self {
        Self { table, zone, writes: BTreeMap::new(), unique: Vec::new(), bytes: 0 }
    }

    /// Returns the value that it gives a key, if it writes the key.
    pub(super) fn get(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        self.writes.get(key).map(|it| &it.0)
    }

    /// Returns true if it has updated or deleted the row with this key.
    pub(super) fn has_changed(&self, key: &[u8]) -> bool {
        self.writes.get(key).is_some_and(|it| it.1)
    }

    /// Replaces an old row by a new one, each with its key. Either may be absent.
    pub(crate) fn change(
        &mut self,
        old: Option<(&Bytes, &[Value])>,
        new: Option<(&Bytes, &[Value])>,
    ) -> Result<()> {
        let table = self.table;
        if let Some((key, _)) = old {
            self.remove(key.clone())?;
        }
        if let Some((key, row)) = new {
            self.add(table.object.primary_key(), (key.clone(), table.encode(row)), (key, row))?;
        }
        for index in table.object.indexes.iter().filter(|it| !it.is_primary()) {
            let old_entry = old.map(|(key, row)| table.entry(index, row, table.row_key(key)).0);
            let is_same = old.zip(new).is_some_and(|(old, new)| {
                old.0 == new.0 && index.columns.iter().all(|it| old.1[it.0] == new.1[it.0])
            });
            if let Some(entry) = old_entry.filter(|_| !is_same) {
                self.remove(entry)?;
            }
            if let Some(new) = new.filter(|_| !is_same) {
                self.add_entry(index, new)?;
            }
        }
        Ok(())
    }

    pub(crate) fn add_entry(
        &mut self,
        index: &'a Index,
        (key, row): (&Bytes, &[Value]),
    ) -> Result<()> {
        let row_key = key.slice_ref(self.table.row_key(key));
        let (entry, is_unique) = self.table.entry(index, row, &row_key);
        self.add(is_unique.then_some(index), (entry, row_key), (key, row))
    }

    fn remove(&mut self, key: Bytes) -> Result<()> {
        self.count(&key, 0)?;
        self.writes.entry(key).or_default().1 = true;
        Ok(())
    }

    fn add(
        &mut self,
        unique: Option<&'a Index>,
        (key, value): (Bytes, Bytes),
        (row_key, row): (&Bytes, &[Value]),
    ) -> Result<()> {
        self.count(&key, value.len())?;
        match (self.writes.entry(key), unique) {
            (Entry::Occupied(taken), Some(index)) if taken.get().0.is_some() => {
                return Err(self.duplicate(index, row));
            }
            (Entry::Occupied(mut left), _) => left.get_mut().0 = Some(value),
            (Entry::Vacant(free), _) => {
                self.unique
                    .extend(unique.map(|index| (index, free.key().clone(), row_key.clone())));
                free.insert((Some(value), false));
            }
        }
        Ok(())
    }

    fn count(&mut self, key: &[u8], value_bytes: usize) -> Result<()> {
        if key.len() >= MAX_KEY_BYTES {
            fail!(
                LimitExceeded,
                "a key of \"{}\" has {} bytes, and must have fewer than {MAX_KEY_BYTES}",
                self.table.object.name,
                key.len()
            );
        }
        self.bytes += key.len() + value_bytes;
        if self.writes.len() >= MAX_TRANSACTION_PARTS || self.bytes > MAX_TRANSACTION_BYTES {
            fail!(
                LimitExceeded,
                "a transaction may write {MAX_TRANSACTION_PARTS} rows and index entries, with {} \
                 MiB",
                MAX_TRANSACTION_BYTES >> 20
            );
        }
        Ok(())
    }

    fn duplicate(&self, index: &Index, row: &[Value]) -> Error {
        let table = &self.table.object;
        let (names, values): (Vec<_>, Vec<_>) = index
            .columns
            .iter()
            .map(|&(at, _)| {
                (&*table.columns[at].name, text::format(&row[at], table.columns[at].ty, self.zone))
            })
            .unzip();
        error!(UniqueViolation, "duplicate key value violates unique constraint \"{}\"", index.name)
            .with(
                Field::Detail,
                format_args!("Key ({})=({}) already exists.", names.join(", "), values.join(", ")),
            )
            .with(Field::Table, &table.name)
            .with(Field::Constraint, &index.name)
    }

    pub(crate) async fn apply(mut self, transaction: &mut Transaction) -> Result<()> {
        let writes = &self.writes;
        self.unique.retain(|(_, key, _)| !writes[key].1);
        let keys = Vec::from_iter(self.unique.iter().map(|it| it.1.clone()));
        let Some(at) = transaction
            .write(writes.iter().map(|(key, (value, _))| (key.clone(), value.clone())), &keys)
            .await?
        else {
            return Ok(());
        };
        let ((index, _, key), mut row) =
            (&self.unique[at], vec![Value::Null; self.table.object.columns.len()]);
        if let Some(Some(value)) = self.get(key) {
            self.table.decode((key, value), |_| true, &mut row)?;
        }
        Err(self.duplicate(index, &row))
    }
}
