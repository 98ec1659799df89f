//! The calls through which the same workloads run on Palisade and on other databases.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use crate::error::Cause;

/// The most rows in one call that loads or audits a store. A transaction of etcd has no more.
pub(crate) const MAX_ROWS_PER_CALL: usize = 128;

pub(crate) const MISSING: &str = "a record is missing";

/// A database with keys and values.
pub trait Database: Send + Sync + 'static {
    /// The connection of one client.
    type Store: Store;

    /// Connects a client, on the thread that will run it.
    async fn connect(&self) -> Result<Self::Store, Cause>;

    /// Opens a connection for all clients of this thread, and returns a function that adds one.
    /// `None` if each needs its own, as in an embedded database.
    async fn connect_shared(&self) -> Result<Option<Box<dyn Fn() -> Self::Store>>, Cause> {
        Ok(None)
    }
}

/// One client's access to a [`Database`]. A write returns when it is durable. The calls may block
/// if each client has its own thread.
pub trait Store: 'static {
    /// Reads the latest value of a key.
    async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Cause>;

    /// Reads several keys, and returns the values in their order.
    async fn get_many(&mut self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, Cause> {
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            values.push(self.get(key).await?);
        }
        Ok(values)
    }

    /// Writes a key.
    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Cause> {
        self.put_many(vec![(key, value)]).await
    }

    /// Replaces the bytes of a value from `offset` on. The default is a get and a put without a
    /// transaction, as in YCSB's binding of RocksDB.
    async fn patch(&mut self, key: Bytes, offset: usize, part: Bytes) -> Result<(), Cause> {
        let mut value = BytesMut::from(self.get(key.clone()).await?.ok_or(MISSING)?);
        value
            .get_mut(offset..offset + part.len())
            .ok_or("a record is too short")?
            .copy_from_slice(&part);
        self.put(key, value.freeze()).await
    }

    /// Writes distinct keys atomically.
    async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause>;

    /// Reads the keys and values of the first `limit` rows of a span. Returns their number.
    async fn scan(&mut self, span: Range<Bytes>, limit: u32) -> Result<usize, Cause>;

    /// Reads `keys`, and writes the rows that `change` returns for their values, in one
    /// serializable transaction. The rows may have other keys too. Tries again after a conflict,
    /// and counts it in `aborts`.
    ///
    /// Every store reads the keys one after the other and in this order, like the statements of
    /// `pgbench`. A store that read them in one call would run another workload than its peers.
    async fn update(
        &mut self,
        keys: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
        aborts: &mut u32,
    ) -> Result<(), Cause>;
}
