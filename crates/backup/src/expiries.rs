//! Keeps the meaning of expiries, which depends on versions that a backup does not have.
//!
//! An expiry applies only if its record is not older than its key. So a backup leaves out the
//! records that are older, and a restore writes all others once more, after their keys.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_client::{Client, ClientError, Row, Snapshot};
use palisade_wire::{ExpiryRecord, RecordKey};

use crate::database::{DatabaseRows, repeat};

/// Records whose keys are read at once. Each key may have a large value.
const READ_ROWS: usize = 32;

/// Limits on the records of one commit. A full database takes one of this size.
const COMMIT_ROWS: usize = 200;
const COMMIT_BYTES: usize = 32 << 10;

/// Reads the rows of a snapshot, without its stale expiries and the renewals of leases.
pub(crate) struct CurrentRows {
    rows: DatabaseRows,
    snapshot: Snapshot,
    checked: VecDeque<Row>,
}

impl CurrentRows {
    pub(crate) fn at(client: &Client, snapshot: Snapshot) -> Self {
        let rows = DatabaseRows::at(client, snapshot.clone());
        Self { rows, snapshot, checked: VecDeque::new() }
    }

    /// Returns the next row, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, ClientError> {
        while self.checked.is_empty() {
            let mut records = Vec::new();
            let after = loop {
                match self.rows.next_row().await? {
                    Some(row) if key_of(&row).is_some() => records.push(row),
                    // A restore renews each lease, and release 3 would never delete this row.
                    Some(row)
                        if matches!(RecordKey::parse(&row.key), Some(RecordKey::Renewal(_))) => {}
                    other if records.is_empty() => return Ok(other.map(|it| (it.key, it.value))),
                    other => break other,
                }
                if records.len() == READ_ROWS {
                    break None;
                }
            };
            self.keep_current(records).await?;
            self.checked.extend(after);
        }
        Ok(self.checked.pop_front().map(|row| (row.key, row.value)))
    }

    async fn keep_current(&mut self, records: Vec<Row>) -> Result<(), ClientError> {
        let keys: Vec<_> = records.iter().filter_map(key_of).collect();
        let values = repeat(|| self.snapshot.get_many(keys.clone())).await?;
        for (record, value) in records.into_iter().zip(values) {
            if ExpiryRecord::is_current(record.version_ts, value.map(|it| it.version_ts)) {
                self.checked.push_back(record);
            }
        }
        Ok(())
    }
}

/// Returns the key whose expiry a row is, if it is one.
fn key_of(row: &Row) -> Option<Bytes> {
    match RecordKey::parse(&row.key)? {
        RecordKey::Expiry(key) => Some(row.key.slice_ref(key)),
        RecordKey::Attachment(..) | RecordKey::Lease(_) | RecordKey::Renewal(_) => None,
    }
}

/// Removes the deadlines from all rows. A row must not expire before its restore has compared it.
pub(crate) async fn suspend_expiries(client: &Client) -> Result<(), ClientError> {
    let mut records = Records::new(client);
    while let Some(batch) = records.next_batch().await? {
        repeat(|| client.internal().suspend_expiries(&batch)).await?;
    }
    Ok(())
}

/// Writes all expiries again, so that none is older than its key. Their times to live restart in
/// the order of the keys, so no index entry expires before its row.
pub(crate) async fn restart_expiries(client: &Client) -> Result<(), ClientError> {
    // This adds no row, and must not fail if the backup fills the database.
    let client = &client.internal().making_room();
    let mut records = Records::new(client);
    while let Some(batch) = records.next_batch().await? {
        repeat(|| client.internal().restart_expiries(&batch)).await?;
    }
    Ok(())
}

/// Reads the records of all expiries.
struct Records {
    rows: DatabaseRows,
}

impl Records {
    fn new(client: &Client) -> Self {
        Self { rows: DatabaseRows::present(client).after(Bytes::from_static(RecordKey::EXPIRIES)) }
    }

    /// Returns the records for the next commit, each with the key that it belongs to.
    async fn next_batch(&mut self) -> Result<Option<Vec<(Bytes, ExpiryRecord)>>, ClientError> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < COMMIT_ROWS
            && bytes < COMMIT_BYTES
            && let Some(row) = self.rows.next_row().await?
            && row.key.starts_with(RecordKey::EXPIRIES)
        {
            bytes += row.key.len();
            batch.extend(key_of(&row).zip(ExpiryRecord::from_bytes(&row.value)));
        }
        Ok((bytes > 0).then_some(batch))
    }
}
