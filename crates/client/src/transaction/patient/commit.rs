//! The commit of a patient transaction, in two steps that its caller repeats.
//!
//! The first step may wait for locks, and may be dropped. The second one waits only briefly, and
//! must not be dropped. If it is aborted, the transaction keeps its locks and its writes. The next
//! first step then locks all keys that it writes.

use bytes::Bytes;
use palisade_router::{Chunking, StoredRows};
use palisade_wire::{Commit, Condition, Expected, NewValue, Strength, Write};

use super::{Transaction, Validity, read_log::Target};
use crate::{
    ClientError, Committed,
    transaction::{speculative_reads::add_conditions, write_buffer::NOT_INTEGER},
};

/// The commits of a transaction that may be aborted, before it gives up its locks.
const MAX_ABORTED_COMMITS: u32 = 64;

/// A commit that needs no further read. It has none if its transaction is not patient.
#[derive(Debug)]
#[must_use = "nothing is committed yet"]
pub struct ReadyCommit(Option<Commit>);

impl Transaction {
    /// Takes the locks that the commit must wait for.
    ///
    /// The commit takes effect only while the `keys` have this `value`. Otherwise this call or the
    /// commit fails with [`ClientError::ConditionFailed`], which has the position of such a key.
    #[doc(hidden)]
    pub async fn prepare_commit(
        &mut self,
        keys: &[Bytes],
        value: &'static [u8],
    ) -> Result<ReadyCommit, ClientError> {
        if !self.is_patient() {
            return Box::pin(self.lock_expected(keys, value)).await.map(|()| ReadyCommit(None));
        }
        self.withdraw_pending();
        self.admit()?;
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        if let Some(left) = self.increments_after_failure() {
            Box::pin(self.lock_increments_but(left)).await?;
        }
        let mut commit = self.writes.to_commit()?;
        self.complete_commit(&mut commit, StoredRows::LeftToReaper)?;
        if self.patient().validity != Validity::Current {
            Box::pin(self.revalidate(&mut 0)).await?;
        }
        if !keys.is_empty() {
            Box::pin(self.secure_expected(&mut commit, keys, value)).await?;
        }
        if self.patient().aborted_commits > 0 {
            Box::pin(self.lock_writes(&commit)).await?;
        } else if !self.leased.is_empty() {
            self.secure_leased(&mut commit).await?;
        }
        Ok(ReadyCommit(Some(commit)))
    }

    /// Returns how many increments the next commit may have, unless that is all. The router refuses
    /// increments in several ranges, and any in a large commit.
    fn increments_after_failure(&mut self) -> Option<usize> {
        match (self.patient().aborted_commits, self.patient().refused_commits) {
            (0, 0) => None,
            (0, 1) => Some(1),
            _ => Some(0),
        }
    }

    /// Adds a condition for each key, which saves a round trip. It locks them instead if the commit
    /// is large, needs no entry otherwise, or may have been aborted for the lock of such a key.
    async fn secure_expected(
        &mut self,
        commit: &mut Commit,
        keys: &[Bytes],
        value: &'static [u8],
    ) -> Result<(), ClientError> {
        let expected = Expected::Value(Bytes::from_static(value));
        let condition = |key: &Bytes| Condition { key: key.clone(), expected: expected.clone() };
        if self.patient().aborted_commits == 0 && add_conditions(commit, keys.iter().map(condition))
        {
            return Ok(());
        }
        self.lock_expected(keys, value).await
    }

    async fn lock_expected(&mut self, keys: &[Bytes], value: &[u8]) -> Result<(), ClientError> {
        let reads = Vec::from_iter(keys.iter().map(|key| (key, Strength::Shared)));
        let found = self.get_locked(&[], &reads).await?;
        let differs = found.iter().position(|stored| stored.as_deref() != Some(value));
        differs.map_or(Ok(()), |condition| Err(ClientError::ConditionFailed { condition }))
    }

    /// Locks the keys of a commit, and those that were read under leases.
    async fn lock_writes(&mut self, commit: &Commit) -> Result<(), ClientError> {
        self.lock_leased().await?;
        // Staged keys conflict with all locks.
        let is_staged = Chunking::default().is_large(commit);
        let missing = |Write { key, value }: &Write| match value {
            NewValue::Bytes(_) if !is_staged => (!self.read_for_update.contains(key))
                .then(|| (Target::Key(key.clone()), Strength::Update)),
            _ => Some((Target::Key(key.clone()), Strength::Exclusive)),
        };
        let wanted: Vec<_> = commit.writes.iter().filter_map(missing).collect();
        self.read_in_order(&wanted).await?;
        for span in commit.deleted_spans() {
            self.lock_span(span.clone()).await?;
        }
        Ok(())
    }

    /// Sends the commit. Returns false if it has had no effect, and the caller is to prepare it
    /// again. Otherwise the transaction must not be used any more.
    #[doc(hidden)]
    pub async fn try_commit(&mut self, commit: ReadyCommit) -> Result<bool, ClientError> {
        let ReadyCommit(Some(commit)) = commit else {
            self.admit()?;
            return Box::pin(self.commit_writes()).await.map(|_| true);
        };
        if commit.is_empty() && !self.locks.is_any() {
            return Ok(true);
        }
        let (conditions, has_increments) = (commit.conditions.len(), commit.has_increments());
        let (call, tokens) = self.commit_call(commit);
        let result = self.start_call(call, self.call_deadline()).await;
        self.end_leased_commit(&result);
        let error = match result.and_then(|outcome| Committed::of(&self.client.seen(outcome))) {
            Ok(_) => return Ok(true),
            // What can't be computed counts as a condition after those of the commit.
            Err(ClientError::ConditionFailed { condition }) if condition >= conditions => {
                NOT_INTEGER
            }
            Err(error) => error,
        };
        if error.is_outcome_unknown() {
            return Err(error);
        }
        self.locks.tokens = tokens;
        if has_increments && error == ClientError::ReadFirst {
            self.patient().refused_commits += 1;
            return Ok(false);
        }
        self.patient().aborted_commits += 1;
        if self.patient().aborted_commits > MAX_ABORTED_COMMITS {
            return Err(error);
        }
        self.doubt_or_fail(error).map(|()| false)
    }

    /// Commits in as many tries as it takes.
    pub(in crate::transaction) async fn commit_patiently(&mut self) -> Result<(), ClientError> {
        loop {
            let commit = self.prepare_commit(&[], &[]).await?;
            if self.try_commit(commit).await? {
                return Ok(());
            }
        }
    }
}
