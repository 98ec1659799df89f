use std::path::Path;

use rocksdb::{
    BlockBasedOptions, Cache, DBCompressionType, Direction, IteratorMode, Options, TransactionDB,
    TransactionDBOptions, TransactionOptions, WriteBatchWithTransaction, WriteOptions,
};

use super::{Database, Pair, touch};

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

    fn get(&self, key: &[u8; 16]) -> anyhow::Result<u8> {
        Ok(self.get_pinned(key)?.map_or(0, |value| value[0]))
    }

    fn put(&self, key: [u8; 16], value: [u8; 256]) -> anyhow::Result<()> {
        Ok(self.put_opt(key, value, &durable())?)
    }

    fn increment(&self, key: [u8; 16]) -> anyhow::Result<()> {
        let transaction = self.transaction_opt(&durable(), &TransactionOptions::default());
        let mut value = transaction.get_for_update(key, true)?.unwrap_or_default();
        value[0] = value[0].wrapping_add(1);
        transaction.put(key, value)?;
        Ok(transaction.commit()?)
    }

    fn scan(&self, from: &[u8; 16], rows: usize) -> anyhow::Result<usize> {
        let mut bytes = 0;
        for row in self.iterator(IteratorMode::From(from, Direction::Forward)).take(rows) {
            bytes += touch(&row?.1);
        }
        Ok(bytes / 256)
    }
}
