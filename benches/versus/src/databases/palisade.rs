use std::{
    cell::Cell,
    ops::Range,
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_lite::future::block_on;
use futures_util::future::try_join_all;
use palisade::{
    BlockingClient, BlockingTransaction, ClientError, Commit, Compression, EncryptionKey,
    StorageOptions,
};

use super::database::{Change, Database, Pair, key, touch};

pub(super) const SETTINGS: &str =
    "Syncs each write. Transactions are strictly serializable, and lock the rows that they read.";

pub(crate) fn open(path: &Path, memory_limit_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    open_with(path, StorageOptions { memory_limit_bytes, ..StorageOptions::default() })
}

pub(crate) fn open_compressed(
    path: &Path,
    memory_limit_bytes: u64,
) -> anyhow::Result<Box<dyn Database>> {
    let compression = Compression::Lz4;
    open_with(path, StorageOptions { memory_limit_bytes, compression, ..StorageOptions::default() })
}

pub(crate) fn open_encrypted(
    path: &Path,
    memory_limit_bytes: u64,
) -> anyhow::Result<Box<dyn Database>> {
    let encryption_keys = vec![EncryptionKey::from_bytes([1; 32])];
    open_with(path, StorageOptions { memory_limit_bytes, encryption_keys, ..Default::default() })
}

/// Opens a database that keeps all versions for an hour.
pub(crate) fn open_with_history(
    path: &Path,
    memory_limit_bytes: u64,
) -> anyhow::Result<Box<dyn Database>> {
    open_with(path, StorageOptions { memory_limit_bytes, retention_s: 3_600, ..Default::default() })
}

fn open_with(path: &Path, storage: StorageOptions) -> anyhow::Result<Box<dyn Database>> {
    let client = palisade::DatabaseBuilder::new().storage(storage).open_directory(path)?;
    Ok(Box::new(BlockingClient::from(client)))
}

impl Database for BlockingClient {
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()> {
        let mut commit = Commit::new();
        for (key, value) in rows {
            commit = commit.put(key.to_vec(), value.to_vec());
            if commit.writes.len() == 1_000 {
                BlockingClient::commit(self, std::mem::take(&mut commit))?;
            }
        }
        if !commit.is_empty() {
            BlockingClient::commit(self, commit)?;
        }
        Ok(())
    }

    fn get(&self, key: &[u8]) -> anyhow::Result<Option<Bytes>> {
        Ok(BlockingClient::get(self, key)?.map(|found| found.value))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
        BlockingClient::put(self, key.to_vec(), value.to_vec())?;
        Ok(())
    }

    fn update(&self, keys: &[Bytes], change: &Change<'_>) -> anyhow::Result<u32> {
        let tries = Cell::new(0);
        self.run(|tx: &mut BlockingTransaction| {
            tries.update(|tries| tries + 1);
            let values = keys.iter().map(|key| tx.get_for_update(key.clone()));
            let rows = change(&values.collect::<Result<Vec<_>, _>>()?);
            rows.into_iter().try_for_each(|(key, value)| tx.put(key, value))
        })?;
        Ok(tries.get() - 1)
    }

    fn scan(&self, span: Range<&[u8]>, rows: usize) -> anyhow::Result<usize> {
        BlockingClient::scan(self, span).limit(rows).map(|row| Ok(touch(&row?.value))).sum()
    }

    fn put_in_tasks(&self, tasks: usize, keys: u64, time: Duration) -> anyhow::Result<Option<u64>> {
        let end = Instant::now() + time;
        let task = |_| async move {
            let mut puts = 0;
            while Instant::now() < end {
                self.inner().put(key(fastrand::u64(..keys)).to_vec(), vec![7; 256]).await?;
                puts += 1;
            }
            Ok::<u64, ClientError>(puts)
        };
        Ok(Some(block_on(try_join_all((0..tasks).map(task)))?.into_iter().sum()))
    }

    fn own_figures(&self, keys: u64) -> anyhow::Result<Vec<(&'static str, f64)>> {
        let storage = &self.status()?[0].shards[0].storage;
        let turn_us = |per_mille| storage.turns.quantile_us(per_mille).unwrap_or(0) as f64;
        Ok(vec![
            ("turns that write tables: median µs, at most", turn_us(500)),
            ("turns that write tables: p99 µs, at most", turn_us(990)),
            ("turns that write tables: longest µs", storage.longest_turn_us as f64),
            ("indexes and filters in memory: bytes/key", storage.index_bytes as f64 / keys as f64),
            ("sorted runs", storage.runs as f64),
        ])
    }
}
