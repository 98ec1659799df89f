use std::{
    path::Path,
    time::{Duration, Instant},
};

use futures_lite::future::block_on;
use futures_util::future::try_join_all;
use palisade::{
    Backend, BlockingClient, BlockingTransaction, ClientError, ClientOptions, Commit, Compression,
    EncryptionKey, StorageOptions,
};

use super::{Database, Pair, key, touch};

pub(crate) fn open(
    path: &Path,
    memory_limit_bytes: u64,
    log_backend: Backend,
) -> anyhow::Result<Box<dyn Database>> {
    open_with(path, StorageOptions { memory_limit_bytes, log_backend, ..StorageOptions::default() })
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
    let client = palisade::open_directory(path, storage, ClientOptions::default())?;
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

    fn get(&self, key: &[u8; 16]) -> anyhow::Result<u8> {
        Ok(BlockingClient::get(self, key)?.map_or(0, |found| found.value[0]))
    }

    fn put(&self, key: [u8; 16], value: [u8; 256]) -> anyhow::Result<()> {
        BlockingClient::put(self, key.to_vec(), value.to_vec())?;
        Ok(())
    }

    fn increment(&self, key: [u8; 16]) -> anyhow::Result<()> {
        self.run(|tx: &mut BlockingTransaction| {
            let mut value = tx.get_for_update(key.to_vec())?.unwrap_or_default().to_vec();
            value[0] = value[0].wrapping_add(1);
            tx.put(key.to_vec(), value)?;
            Ok::<_, ClientError>(())
        })?;
        Ok(())
    }

    fn scan(&self, from: &[u8; 16], rows: usize) -> anyhow::Result<usize> {
        let mut bytes = 0;
        for row in BlockingClient::scan(self, &from[..]..).limit(rows) {
            bytes += touch(&row?.value);
        }
        Ok(bytes / 256)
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
