use std::{ops::Range, path::Path};

use bytes::Bytes;
use rocksdb::{
    BlockBasedOptions, Cache, DBCompressionType, Direction, Error, ErrorKind, IteratorMode,
    Options, ReadOptions, TransactionDB, TransactionDBOptions, TransactionOptions,
    WriteBatchWithTransaction, WriteOptions,
};

use super::database::{Change, Database, Pair, touch};

pub(super) const SETTINGS: &str = "WriteOptions::sync for each write, Bloom filters and no \
    compression. Transactions lock the rows that they read.";

pub(crate) fn open(path: &Path, cache_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    open_with(path, cache_bytes, Options::default())
}

/// Opens a database that reads and writes its tables past the page cache. A quarter of its memory
/// is for four memtables.
pub(crate) fn open_direct(path: &Path, memory_bytes: u64) -> anyhow::Result<Box<dyn Database>> {
    let mut options = Options::default();
    options.set_use_direct_reads(true);
    options.set_use_direct_io_for_flush_and_compaction(true);
    options.set_max_background_jobs(2);
    options.set_max_write_buffer_number(4);
    options.set_write_buffer_size(usize::try_from(memory_bytes / 16)?);
    open_with(path, memory_bytes / 4 * 3, options)
}

fn open_with(
    path: &Path,
    cache_bytes: u64,
    mut options: Options,
) -> anyhow::Result<Box<dyn Database>> {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&Cache::new_lru_cache(usize::try_from(cache_bytes)?));
    blocks.set_bloom_filter(10.0, false);
    options.create_if_missing(true);
    // The default depends on the libraries with which RocksDB was built.
    options.set_compression_type(DBCompressionType::None);
    options.set_block_based_table_factory(&blocks);
    let database: TransactionDB =
        TransactionDB::open(&options, &TransactionDBOptions::default(), path)?;
    Ok(Box::new(database))
}

fn durable() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}

impl Database for TransactionDB {
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()> {
        let mut batch = WriteBatchWithTransaction::<true>::default();
        for (key, value) in rows {
            batch.put(key, value);
            if batch.len() == 1_000 {
                self.write(std::mem::take(&mut batch))?;
            }
        }
        Ok(self.write_opt(batch, &durable())?)
    }

    fn get(&self, key: &[u8]) -> anyhow::Result<Option<Bytes>> {
        Ok(self.get_pinned(key)?.as_deref().map(Bytes::copy_from_slice))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
        Ok(self.put_opt(key, value, &durable())?)
    }

    fn update(&self, keys: &[Bytes], change: &Change<'_>) -> anyhow::Result<u32> {
        let mut aborts = 0;
        while let Err(error) = transact(self, keys, change) {
            // These are a deadlock, and a long wait for a lock.
            if !matches!(error.kind(), ErrorKind::Busy | ErrorKind::TimedOut) {
                return Err(error.into());
            }
            aborts += 1;
        }
        Ok(aborts)
    }

    fn scan(&self, span: Range<&[u8]>, rows: usize) -> anyhow::Result<usize> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(span.end);
        let found = self.iterator_opt(IteratorMode::From(span.start, Direction::Forward), options);
        found.take(rows).map(|row| Ok(touch(&row?.1))).sum()
    }
}

fn transact(database: &TransactionDB, keys: &[Bytes], change: &Change<'_>) -> Result<(), Error> {
    let mut options = TransactionOptions::default();
    options.set_deadlock_detect(true);
    let transaction = database.transaction_opt(&durable(), &options);
    let mut values = Vec::new();
    for key in keys {
        values.push(transaction.get_for_update(key, true)?.map(Bytes::from));
    }
    for (key, value) in change(&values) {
        transaction.put(key, value)?;
    }
    transaction.commit()
}
