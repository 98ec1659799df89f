//! Large transactions, whose rows lie between the keys of a load of puts.

use std::time::{Duration, Instant};

use bytes::Bytes;
use palisade_client::{Client, ClientError, ClientOptions, Commit};

use crate::{error::LoadError, keys::Keys, value, workload::LargeTransaction};

/// The measurements of one large transaction.
#[derive(Clone, Copy, Debug)]
pub struct LargeCommit {
    /// When the commit was called.
    pub start: Instant,
    /// Time from `start` until the commit returned.
    pub committed: Duration,
    /// Time from `start` until each of its ranges had answered a read of a row.
    pub readable: Duration,
    /// Rows that a scan then found with their new values, a count.
    pub rows_found: usize,
}

impl LargeTransaction {
    /// Commits the transaction, and reads it back. This occupies the thread for long stretches, so
    /// a concurrent load needs another thread.
    ///
    /// # Errors
    ///
    /// Returns [`LoadError::LargeTransaction`] if the commit or a read fails.
    pub async fn commit(self, client: &Client, keys: &Keys) -> Result<LargeCommit, LoadError> {
        let client = client.with_timeout(ClientOptions::default().timeout);
        self.measure(&client, keys).await.map_err(LoadError::LargeTransaction)
    }

    async fn measure(self, client: &Client, keys: &Keys) -> Result<LargeCommit, ClientError> {
        let salt: u64 = rand::random();
        let row = |number: u32| {
            let key =
                [&keys.key(number % keys.count())[..], format!("/{number}").as_bytes()].concat();
            (Bytes::from(key), value::encode(salt ^ u64::from(number), self.value_bytes))
        };
        let mut rows: Vec<_> = (0..self.rows).map(row).collect();
        let commit =
            rows.iter().cloned().fold(Commit::new(), |all, (key, value)| all.put(key, value));
        rows.sort_unstable();

        let start = Instant::now();
        client.commit(commit).await?;
        let committed = start.elapsed();
        read_in_each_range(client, &rows).await?;
        let readable = start.elapsed();
        let rows_found = count_found(client, keys, &rows).await?;
        Ok(LargeCommit { start, committed, readable, rows_found })
    }
}

/// Reads the last of the sorted rows in each range, which is installed last.
async fn read_in_each_range(
    client: &Client,
    mut rows: &[(Bytes, Bytes)],
) -> Result<(), ClientError> {
    let map = client.topology().await?.ranges;
    let mut last_keys = Vec::new();
    while let Some((last, _)) = rows.last() {
        last_keys.push(last.clone());
        let start = &map.find(last).start;
        rows = &rows[..rows.partition_point(|(key, _)| key < start)];
    }
    client.snapshot().get_many(last_keys).await.map(drop)
}

/// Returns how many of the sorted rows the database has.
async fn count_found(
    client: &Client,
    keys: &Keys,
    rows: &[(Bytes, Bytes)],
) -> Result<usize, ClientError> {
    let mut found = 0;
    for prefix in keys.key_prefixes() {
        let mut scan = client.scan_prefix(prefix);
        while let Some(page) = scan.next_page().await? {
            let stored = page.into_iter().map(|row| (row.key, row.value));
            found += stored.filter(|row| rows.binary_search(row).is_ok()).count();
        }
    }
    Ok(found)
}
