use std::{ops::Range, path::Path};

use bytes::Bytes;
use fjall::{
    KeyspaceCreateOptions, OptimisticTxDatabase, OptimisticTxKeyspace, PersistMode, Readable,
};

use super::{
    committer::Committer,
    database::{Change, Database, Pair, touch},
};

pub(super) const SETTINGS: &str =
    "PersistMode::SyncData for each write. Transactions are optimistic and serializable.";

struct Fjall {
    /// Without it, each put syncs by itself.
    committer: Option<Committer>,
    database: OptimisticTxDatabase,
    keys: OptimisticTxKeyspace,
}

impl Fjall {
    fn open(path: &Path, cache_bytes: u64) -> fjall::Result<Self> {
        let database = OptimisticTxDatabase::builder(path).cache_size(cache_bytes).open()?;
        let keys = database.keyspace("keys", KeyspaceCreateOptions::default)?;
        Ok(Self { committer: None, database, keys })
    }
}

pub(crate) fn open(path: &Path, cache_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    Ok(Box::new(Fjall::open(path, cache_bytes)?))
}

pub(super) fn open_batched(path: &Path, cache_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    let fjall = Fjall::open(path, cache_bytes)?;
    let (database, keys) = (fjall.database.inner().clone(), fjall.keys.inner().clone());
    let committer = Committer::start(move |rows| {
        let mut batch = database.batch().durability(Some(PersistMode::SyncData));
        rows.into_iter().for_each(|(key, value)| batch.insert(&keys, key, value));
        Ok(batch.commit()?)
    });
    Ok(Box::new(Fjall { committer: Some(committer), ..fjall }))
}

impl Database for Fjall {
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()> {
        for (key, value) in rows {
            self.keys.inner().insert(key, value)?;
        }
        Ok(self.database.persist(PersistMode::SyncAll)?)
    }

    fn get(&self, key: &[u8]) -> anyhow::Result<Option<Bytes>> {
        Ok(self.keys.get(key)?.as_deref().map(Bytes::copy_from_slice))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
        if let Some(committer) = &self.committer {
            return committer.put((key.into(), value.into()));
        }
        self.keys.insert(key, value)?;
        Ok(self.database.persist(PersistMode::SyncData)?)
    }

    fn update(&self, keys: &[Bytes], change: &Change<'_>) -> anyhow::Result<u32> {
        let mut aborts = 0;
        loop {
            let mut transaction = self.database.write_tx()?.durability(Some(PersistMode::SyncData));
            let mut values = Vec::new();
            for key in keys {
                values
                    .push(transaction.get(&self.keys, key)?.as_deref().map(Bytes::copy_from_slice));
            }
            for (key, value) in change(&values) {
                transaction.insert(&self.keys, &key[..], &value[..]);
            }
            if transaction.commit()?.is_ok() {
                return Ok(aborts);
            }
            aborts += 1;
        }
    }

    fn scan(&self, span: Range<&[u8]>, rows: usize) -> anyhow::Result<usize> {
        self.keys.inner().range(span).take(rows).map(|row| Ok(touch(&row.value()?))).sum()
    }
}
