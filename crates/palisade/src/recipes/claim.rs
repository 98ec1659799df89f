//! A row that a lease keeps: a place in the queue of a lock or an election, or a member of a group.
//!
//! - A claim that is dropped is removed, even while its lease lives.
//! - A removal deletes only its own value of the row, so keys can be reused.
//! - A write whose outcome is unknown may still be on its way. So its removal first writes a
//!   *barrier*, a row that the write expects to be absent. After that, the write has taken effect
//!   or never will.
//! - A removal may leave a *receipt*: a short-lived value without a claim. Watches can tell it from
//!   the delete at the end of a lease.

use std::{
    mem,
    sync::{Arc, Weak},
    time::Duration,
};

use palisade_client::{
    Bytes, Client, ClientError, Commit, Condition, Expected, Lease, Rejection, Timestamp,
};
use parking_lot::Mutex;

use super::{
    background,
    error::RecipeError,
    namespace::Namespace,
    record::{RecordReader, RecordWriter, random_id},
    shared_lease::SharedLease,
    waiting::pause_before_retry,
};

/// Longest value of a candidate or a member, in bytes.
pub const MAX_ANNOUNCED_BYTES: usize = 64 * 1024;

/// Precedes the id of a claim in the key of its barrier.
const BARRIER: &[u8] = b"x";

/// Longer than the ten minutes for which a range accepts the tries of a commit.
const BARRIER_TTL: Duration = Duration::from_hours(1);

/// The value of a barrier or a receipt: a record of version 1 without fields.
const MARKER: &[u8] = &[1];

/// A receipt matters only as an event. A watch returns that even after the row has expired.
const RECEIPT_TTL: Duration = Duration::from_secs(1);

/// The keys of removed claims. A put with a lease adds hidden rows for each new key.
#[derive(Clone, Debug, Default)]
pub(super) struct FreeKeys(Arc<Mutex<Vec<Bytes>>>);

impl FreeKeys {
    pub(super) fn take(&self) -> Option<Bytes> {
        self.0.lock().pop()
    }

    fn add(&self, key: Bytes) {
        self.0.lock().push(key);
    }
}

#[derive(Debug)]
pub(super) struct Claim {
    row: ClaimedRow,
    lease: SharedLease,
}

#[derive(Clone, Debug)]
struct ClaimedRow {
    client: Client,
    key: Bytes,
    /// Begins with a random id, so no other claim has this value.
    value: Bytes,
    barrier: Bytes,
    state: State,
    /// True if the next try of the removal writes a receipt instead of a delete.
    leaves_receipt: bool,
    free_keys: Option<FreeKeys>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Absent,
    /// The write is in flight, or its outcome is unknown.
    Unknown,
    Written,
}

impl Claim {
    /// Prepares a claim of `key`, whose row shows `announced` to other programs.
    pub(super) fn new(
        client: &Client,
        namespace: &Namespace,
        key: Bytes,
        announced: &[u8],
        lease: SharedLease,
    ) -> Result<Self, RecipeError> {
        if announced.len() > MAX_ANNOUNCED_BYTES {
            let reason =
                format!("it has {} bytes, more than {MAX_ANNOUNCED_BYTES}", announced.len());
            return Err(RecipeError::invalid_argument("the value", reason));
        }
        let id = random_id()?;
        let row = ClaimedRow {
            client: client.clone(),
            key,
            value: encode(id, announced),
            barrier: namespace.key(&[BARRIER, &id.to_be_bytes()]),
            state: State::Absent,
            leaves_receipt: false,
            free_keys: None,
        };
        Ok(Self { row, lease })
    }

    pub(super) fn client(&self) -> &Client {
        &self.row.client
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.row.key
    }

    pub(super) fn lease(&self) -> &SharedLease {
        &self.lease
    }

    /// Makes the removal add the key to `free_keys`.
    pub(super) fn recycle_into(&mut self, free_keys: FreeKeys) {
        self.row.free_keys = Some(free_keys);
    }

    /// Makes the removal replace the row by a receipt.
    pub(super) fn leave_receipt(&mut self) {
        self.row.leaves_receipt = true;
    }

    /// Writes the row together with `commit`, and returns its version.
    pub(super) async fn write(&mut self, commit: Commit) -> Result<Timestamp, ClientError> {
        let commit = self.add_write(commit);
        let written = self.row.client.commit(commit).await.map(|committed| committed.commit_ts);
        match &written {
            Ok(_) => self.row.state = State::Written,
            Err(error) if error.is_outcome_unknown() => {}
            Err(_) => self.row.state = State::Absent,
        }
        written
    }

    /// Adds the write of the row to a commit, which may take effect from now on.
    fn add_write(&mut self, commit: Commit) -> Commit {
        let ClaimedRow { key, value, barrier, state, .. } = &mut self.row;
        *state = State::Unknown;
        let commit = commit.expect(barrier.clone(), Expected::Absent);
        commit.put_expiring(key.clone(), value.clone(), self.lease.id())
    }

    /// Removes a written row if a condition on another key holds. Returns false if that fails.
    pub(super) async fn remove_if(&mut self, other: Condition) -> Result<bool, ClientError> {
        let row = &mut self.row;
        let commit = row.expect_own().expect(other.key, other.expected).delete(row.key.clone());
        match row.client.commit(commit).await {
            Ok(_) | Err(ClientError::ConditionFailed { condition: 0 }) => row.end(),
            Err(ClientError::ConditionFailed { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Removes the row. Returns false if it was gone before. After an error, dropping the claim
    /// continues the removal in the background.
    pub(super) async fn remove(&mut self) -> Result<bool, ClientError> {
        self.row.remove().await
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.row.state != State::Absent {
            background::finish(self.row.clone().remove_with_retries(self.lease.downgrade()));
        }
    }
}

impl ClaimedRow {
    async fn remove(&mut self) -> Result<bool, ClientError> {
        let client = self.client.internal().making_room();
        match self.state {
            State::Absent => return Ok(false),
            State::Unknown => {
                client.put_expiring(self.barrier.clone(), MARKER, BARRIER_TTL).await?;
            }
            State::Written => {}
        }
        let commit = self.expect_own();
        // A retry deletes: before cluster version 21, a full database refuses the receipt.
        let commit = if mem::take(&mut self.leaves_receipt) {
            commit.put_expiring(self.key.clone(), MARKER, RECEIPT_TTL)
        } else {
            commit.delete(self.key.clone())
        };
        let was_present = match client.commit(commit).await {
            Ok(_) => true,
            Err(ClientError::ConditionFailed { .. }) => false,
            Err(error) => return Err(error),
        };
        self.end();
        Ok(was_present)
    }

    fn expect_own(&self) -> Commit {
        Commit::new().expect(self.key.clone(), Expected::Value(self.value.clone()))
    }

    /// Takes in that the row is gone.
    fn end(&mut self) {
        self.state = State::Absent;
        if let Some(free_keys) = &self.free_keys {
            free_keys.add(self.key.clone());
        }
    }

    /// Tries until the row is removed, or the lease is dropped, which removes it too.
    async fn remove_with_retries(mut self, lease: Weak<Lease>) {
        while let Err(error) = self.remove().await
            && may_succeed_later(&error)
            && lease.strong_count() > 0
        {
            pause_before_retry().await;
        }
    }
}

/// A removal can be repeated, so a forgotten outcome is a reason to retry too. So are a full
/// database and a restore, which end while the lease may live on.
fn may_succeed_later(error: &ClientError) -> bool {
    match error {
        ClientError::Rejected(Rejection::StateTooLarge | Rejection::Restoring) => true,
        ClientError::Rejected(rejection) if rejection.is_outcome_unknown() => true,
        other => other.is_retryable(),
    }
}

fn encode(id: u64, announced: &[u8]) -> Bytes {
    RecordWriter::new().number(id).bytes(announced).finish()
}

pub(super) fn is_receipt(value: &[u8]) -> bool {
    value == MARKER
}

/// Returns the value that the row of a claim announces.
pub(super) fn announced(key: &[u8], value: &Bytes) -> Result<Bytes, RecipeError> {
    RecordReader::decode(key, value, |fields| fields.number().and_then(|_| fields.bytes()))
}

#[cfg(feature = "embedded")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        names::Tag,
        tests::locks::{POLL, lease, run},
    };

    #[test]
    fn write_with_unknown_outcome_is_removed_or_refused() {
        run(async |db| {
            let (namespace, lease) = (Namespace::new(Tag::Lock, "a").unwrap(), lease(&db).await);
            for arrives_first in [true, false] {
                let claim = Claim::new(&db, &namespace, "key".into(), b"", lease.clone());
                let mut claim = claim.unwrap();
                let write = claim.add_write(Commit::new());
                if arrives_first {
                    db.commit(write.clone()).await.unwrap();
                }
                assert_eq!(claim.remove().await, Ok(arrives_first));
                let late = db.commit(write).await;
                assert_eq!(late, Err(ClientError::ConditionFailed { condition: 0 }));
                assert_eq!(db.get("key").await, Ok(None));
            }
        });
    }

    #[test]
    fn removal_that_a_restore_refuses_is_repeated() {
        run(async |db| {
            let (namespace, lease) = (Namespace::new(Tag::Lock, "a").unwrap(), lease(&db).await);
            let mut claim = Claim::new(&db, &namespace, "key".into(), b"", lease.clone()).unwrap();
            claim.write(Commit::new()).await.unwrap();
            let restore = db.prepare_restore().await.unwrap();
            restore.begin().await.unwrap();
            drop(claim);
            assert!(restore.client().get("key").await.unwrap().is_some());
            restore.end().await.unwrap();
            while db.get("key").await.unwrap().is_some() {
                tokio::time::sleep(POLL).await;
            }
        });
    }
}
