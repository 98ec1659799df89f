//! The commits by which a restore sets the deadlines of its rows.

use bytes::Bytes;
use palisade_wire::{Commit, Deadline, DeadlineChange, ExpiryRecord, RecordKey};

use crate::{ClientError, InternalClient};

impl InternalClient<'_> {
    /// Removes the deadlines from the rows of some keys, and deletes those that have expired. Their
    /// records stay.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`](crate::Client::commit).
    pub async fn suspend_expiries(
        self,
        records: &[(Bytes, ExpiryRecord)],
    ) -> Result<(), ClientError> {
        if records.is_empty() {
            return Ok(());
        }
        self.0.learn_version().await?;
        if !self.0.has_deadlines() {
            return Ok(());
        }
        let change = DeadlineChange::to(Deadline::NEVER);
        let commit =
            records.iter().fold(Commit::new(), |it, (key, _)| it.change_deadline(key, change));
        self.0.commit_internal(commit).await.map(drop)
    }

    /// Writes the records of some keys again, and gives their rows the deadlines. Each time to live
    /// starts again.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`](crate::Client::commit).
    pub async fn restart_expiries(
        self,
        records: &[(Bytes, ExpiryRecord)],
    ) -> Result<(), ClientError> {
        if records.is_empty() {
            return Ok(());
        }
        self.0.learn_version().await?;
        let (has_deadlines, mut commit) = (self.0.has_deadlines(), Commit::new());
        for &(ref key, record) in records {
            let record = match record {
                ExpiryRecord::Kept { ttl_us, .. } => ExpiryRecord::After { ttl_us },
                other => other,
            };
            let record = if has_deadlines {
                record.in_row()
            } else {
                ExpiryRecord::outside_row(Some(record))
            };
            commit = commit.put(RecordKey::Expiry(key).to_bytes(), record.to_bytes());
            if record.is_in_row() {
                commit = commit.change_deadline(key, DeadlineChange::to(record.deadline()));
            }
        }
        self.0.commit_internal(commit).await.map(drop)
    }
}
