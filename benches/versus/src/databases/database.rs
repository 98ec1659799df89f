//! The blocking calls of an embedded database.

use std::{ops::Range, path::Path, time::Duration};

use bytes::Bytes;

/// A row: its key and its value.
pub(crate) type Pair = ([u8; 16], [u8; 256]);

/// Returns the rows to write, given the values that a transaction has read.
pub(crate) type Change<'a> = dyn Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)> + 'a;

/// A database under test.
pub(crate) trait Database: Send + Sync {
    /// Writes rows, faster than one by one.
    fn load(&self, rows: &mut dyn Iterator<Item = Pair>) -> anyhow::Result<()>;
    /// Returns the latest value of a key.
    fn get(&self, key: &[u8]) -> anyhow::Result<Option<Bytes>>;
    /// Writes a key durably.
    fn put(&self, key: &[u8], value: &[u8]) -> anyhow::Result<()>;
    /// Reads `keys` and writes the result of `change`, in a durable, serializable transaction.
    /// Returns how often it ran again after a conflict.
    fn update(&self, keys: &[Bytes], change: &Change<'_>) -> anyhow::Result<u32>;
    /// Reads up to `rows` rows of a span, and passes each value to [`touch`]. Returns their number.
    fn scan(&self, span: Range<&[u8]>, rows: usize) -> anyhow::Result<usize>;
    /// Writes random keys below `keys` durably, in `tasks` tasks of this thread. Returns how many,
    /// or `None` if all calls of the database block.
    fn put_in_tasks(&self, _tasks: usize, _keys: u64, _: Duration) -> anyhow::Result<Option<u64>> {
        Ok(None)
    }
    /// Returns the figures that only the database itself can measure, with their names.
    fn own_figures(&self, _keys: u64) -> anyhow::Result<Vec<(&'static str, f64)>> {
        Ok(Vec::new())
    }
}

/// Reads the first byte of a value, which a database may not have loaded yet. Counts one row.
pub(super) fn touch(value: &[u8]) -> usize {
    std::hint::black_box(value[0]);
    1
}

/// Opens a database with memory for this many bytes of rows.
pub(crate) type Open = fn(&Path, u64) -> anyhow::Result<Box<dyn Database>>;

/// Returns the key with a number. Neighbours in number are neighbours in order.
pub(crate) fn key(number: u64) -> [u8; 16] {
    let mut key = *b"key/....../.....";
    key[4..12].copy_from_slice(&number.to_be_bytes());
    key
}
