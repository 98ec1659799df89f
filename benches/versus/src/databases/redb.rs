use std::{ops::Range, path::Path};

use bytes::Bytes;
use redb::{Durability, ReadableDatabase, ReadableTable, Table, TableDefinition};

use super::database::{Change, Database, Pair, touch};

pub(super) const SETTINGS: &str =
    "Durability::Immediate for each write. One transaction writes at a time.";

type Slice = &'static [u8];

const TABLE: TableDefinition<Slice, Slice> = TableDefinition::new("table");

pub(super) fn open(path: &Path, cache_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    let cache_bytes = usize::try_from(cache_bytes)?;
    Ok(Box::new(redb::Database::builder().set_cache_size(cache_bytes).create(path)?))
}

impl Database for redb::Database {
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()> {
        write(self, |table| {
            for (key, value) in rows {
                table.insert(&key[..], &value[..])?;
            }
            Ok(())
        })
    }

    fn get(&self, key: &[u8]) -> anyhow::Result<Option<Bytes>> {
        read(&self.begin_read()?.open_table(TABLE)?, key)
    }

    fn put(&self, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
        write(self, |table| Ok(table.insert(key, value).map(drop)?))
    }

    fn update(&self, keys: &[Bytes], change: &Change<'_>) -> anyhow::Result<u32> {
        write(self, |table| {
            let values = keys.iter().map(|key| read(table, key)).collect::<Result<Vec<_>, _>>()?;
            for (key, value) in change(&values) {
                table.insert(&key[..], &value[..])?;
            }
            Ok(0)
        })
    }

    fn scan(&self, span: Range<&[u8]>, rows: usize) -> anyhow::Result<usize> {
        let table = self.begin_read()?.open_table(TABLE)?;
        table.range(span)?.take(rows).map(|row| Ok(touch(row?.1.value()))).sum()
    }
}

fn read(table: &impl ReadableTable<Slice, Slice>, key: &[u8]) -> anyhow::Result<Option<Bytes>> {
    Ok(table.get(key)?.map(|found| Bytes::copy_from_slice(found.value())))
}

fn write<T>(
    database: &redb::Database,
    body: impl FnOnce(&mut Table<'_, Slice, Slice>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    let result = body(&mut transaction.open_table(TABLE)?)?;
    transaction.commit()?;
    Ok(result)
}
