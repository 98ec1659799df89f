//! The rows of a database, and writes to it. Both outlast a failover.

use std::{ops::Bound, time::Duration};

use bytes::Bytes;
use palisade_client::{Client, ClientError, Commit, Rejection, Row, Rows, Snapshot};

use crate::change::Change;

/// How often a call is tried, each time for as long as the client's time limit.
const TRIES: u32 = 20;

/// The pause before a write is repeated that a full database has refused.
const ROOM_PAUSE: Duration = Duration::from_millis(100);

/// Reads all rows in the order of their keys, including those of system keys.
pub(crate) struct DatabaseRows {
    client: Client,
    snapshot: Snapshot,
    /// True if later rows may be of a later time.
    renews: bool,
    rows: Rows,
    last_key: Option<Bytes>,
    /// Tries of the next page that have failed.
    failures: u32,
}

impl DatabaseRows {
    /// Reads the rows of a snapshot.
    pub(crate) fn at(client: &Client, snapshot: Snapshot) -> Self {
        let rows = snapshot.scan(..).with_system_keys().rows();
        let client = client.clone();
        Self { client, snapshot, renews: false, rows, last_key: None, failures: 0 }
    }

    /// Reads the present rows, while no other client changes those that were not read. This may
    /// take longer than a snapshot stays readable.
    pub(crate) fn present(client: &Client) -> Self {
        Self { renews: true, ..Self::at(client, client.snapshot()) }
    }

    /// Skips the rows up to a key.
    pub(crate) fn after(mut self, key: Bytes) -> Self {
        self.last_key = Some(key);
        self.resume();
        self
    }

    /// Returns the next key and value, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, ClientError> {
        Ok(self.next_row().await?.map(|row| (row.key, row.value)))
    }

    /// Returns the next row, or `None` after the last one.
    pub(crate) async fn next_row(&mut self) -> Result<Option<Row>, ClientError> {
        loop {
            match self.rows.next().await.transpose() {
                Ok(row) => {
                    self.failures = 0;
                    let Some(row) = row else { return Ok(None) };
                    self.last_key = Some(row.key.clone());
                    return Ok(Some(row));
                }
                Err(ClientError::SnapshotTooOld { .. }) if self.renews => {
                    self.snapshot = self.client.snapshot();
                }
                Err(error) if error.is_retryable() && self.failures < TRIES => self.failures += 1,
                Err(error) => return Err(error),
            }
            self.resume();
        }
    }

    fn resume(&mut self) {
        let begin = self.last_key.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.rows = self.snapshot.scan((begin, Bound::Unbounded)).with_system_keys().rows();
    }
}

/// Repeats a call that has the same effect each time, while its error is retryable.
pub(crate) async fn repeat<T, F: Future<Output = Result<T, ClientError>>>(
    call: impl Fn() -> F,
) -> Result<T, ClientError> {
    for _ in 1..TRIES {
        match call().await {
            Err(error) if error.is_retryable() => {}
            result => return result,
        }
    }
    call().await
}

/// Writes rows, and returns their number. Waits up to `room_wait` while the database is full.
/// Repeating a write has no other effect, because no other client writes.
pub(crate) async fn write(
    client: &Client,
    changes: Vec<Change>,
    mut room_wait: Duration,
) -> Result<u64, ClientError> {
    let rows = changes.len() as u64;
    let mut left = vec![changes];
    let mut tries = 1;
    while let Some(mut changes) = left.pop() {
        let commit = changes.iter().cloned().fold(Commit::new(), |commit, change| match change {
            Change::Put { key, value } => commit.put(key, value),
            Change::Delete { key } => commit.delete(key),
        });
        match client.commit(commit).await {
            Ok(_) => tries = 1,
            // The rows lie in too many ranges.
            Err(ClientError::Rejected(Rejection::CommitSize { .. })) if changes.len() > 1 => {
                left.push(changes.split_off(changes.len() / 2));
                left.push(changes);
            }
            Err(ClientError::Rejected(Rejection::StateTooLarge)) if !room_wait.is_zero() => {
                client.internal().sleep(ROOM_PAUSE).await;
                room_wait = room_wait.saturating_sub(ROOM_PAUSE);
                left.push(changes);
            }
            Err(error) if error.is_retryable() && tries < TRIES => {
                tries += 1;
                left.push(changes);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(rows)
}
