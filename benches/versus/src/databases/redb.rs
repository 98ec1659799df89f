use std::{ops::Range, path::Path, sync::Arc};

use bytes::Bytes;
use redb::{Durability, ReadableDatabase, ReadableTable, Table, TableDefinition};

use super::{
    committer::Committer,
    database::{Change, Database, Pair, touch},
};

pub(super) const SETTINGS: &str =
    "Durability::Immediate for each write. One transaction writes at a time.";

type Slice = &'static [u8];

const TABLE: TableDefinition<Slice, Slice> = TableDefinition::new("table");

struct Redb {
    /// Without it, each put syncs by itself.
    committer: Option<Committer>,
    database: Arc<redb::Database>,
}

fn create(path: &Path, cache_bytes: u64) -> anyhow::Result<Arc<redb::Database>> {
    Ok(redb::Database::builder().set_cache_size(cache_bytes.try_into()?).create(path)?.into())
}

pub(super) fn open(path: &Path, cache_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    Ok(Box::new(Redb { committer: None, database: create(path, cache_bytes)? }))
}

pub(super) fn open_batched(path: &Path, cache_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    let database = create(path, cache_bytes)?;
    let shared = database.clone();
    let committer = Committer::start(move |rows| {
        write(&shared, |table| {
            Ok(rows
                .iter()
                .try_for_each(|(key, value)| table.insert(&key[..], &value[..]).map(drop))?)
        })
    });
    Ok(Box::new(Redb { committer: Some(committer), database }))
}

impl Database for Redb {
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()> {
        write(&self.database, |table| {
            for (key, value) in rows {
                table.insert(&key[..], &value[..])?;
            }
            Ok(())
        })
    }

    fn get(&self, key: &[u8]) -> anyhow::Result<Option<Bytes>> {
        read(&self.database.begin_read()?.open_table(TABLE)?, key)
    }

    fn put(&self, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
        if let Some(committer) = &self.committer {
            return committer.put((key.into(), value.into()));
        }
        write(&self.database, |table| Ok(table.insert(key, value).map(drop)?))
    }

    fn update(&self, keys: &[Bytes], change: &Change<'_>) -> anyhow::Result<u32> {
        write(&self.database, |table| {
            let values = keys.iter().map(|key| read(table, key)).collect::<Result<Vec<_>, _>>()?;
            for (key, value) in change(&values) {
                table.insert(&key[..], &value[..])?;
            }
            Ok(0)
        })
    }

    fn scan(&self, span: Range<&[u8]>, rows: usize) -> anyhow::Result<usize> {
        let table = self.database.begin_read()?.open_table(TABLE)?;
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
