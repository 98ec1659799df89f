use std::path::Path;

use fjall::{KeyspaceCreateOptions, OptimisticTxDatabase, OptimisticTxKeyspace, PersistMode};

use super::{Database, Pair, touch};

struct Fjall {
    database: OptimisticTxDatabase,
    keys: OptimisticTxKeyspace,
}

pub(crate) fn open(path: &Path, cache_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    let database = OptimisticTxDatabase::builder(path).cache_size(cache_bytes).open()?;
    let keys = database.keyspace("keys", KeyspaceCreateOptions::default)?;
    Ok(Box::new(Fjall { database, keys }))
}

impl Database for Fjall {
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()> {
        for (key, value) in rows {
            self.keys.inner().insert(key, value)?;
        }
        Ok(self.database.persist(PersistMode::SyncAll)?)
    }

    fn get(&self, key: &[u8; 16]) -> anyhow::Result<u8> {
        Ok(self.keys.get(key)?.map_or(0, |value| value[0]))
    }

    fn put(&self, key: [u8; 16], value: [u8; 256]) -> anyhow::Result<()> {
        self.keys.insert(key, value)?;
        Ok(self.database.persist(PersistMode::SyncData)?)
    }

    fn increment(&self, key: [u8; 16]) -> anyhow::Result<()> {
        loop {
            let mut transaction = self.database.write_tx()?.durability(Some(PersistMode::SyncData));
            transaction.update_fetch(&self.keys, key, |value| {
                let mut value = value.map_or_else(Vec::new, |value| value.to_vec());
                value[0] = value[0].wrapping_add(1);
                Some(value.into())
            })?;
            if transaction.commit()?.is_ok() {
                return Ok(());
            }
        }
    }

    fn scan(&self, from: &[u8; 16], rows: usize) -> anyhow::Result<usize> {
        let mut bytes = 0;
        for row in self.keys.inner().range(&from[..]..).take(rows) {
            bytes += touch(&row.value()?);
        }
        Ok(bytes / 256)
    }
}
