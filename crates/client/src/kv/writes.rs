//! Puts, deletes and commits.

use bytes::Bytes;
use futures_util::{TryFutureExt, future::Either};
use palisade_router::{Call, Locks, StoredRows, add_deadlines};
use palisade_wire::{self as wire, BytesLike, Expiry, KeySpan, Outcome};

use crate::{
    Client, ClientError, Commit, Expected, expiry::records::LeaseConditions, results::Committed,
};

impl Client {
    /// Writes a key. Waits as [`Client::commit`] does: the write is then durable and replicated.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`], except for a failed condition.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let committed = client.put("key", "value").await?;
    /// assert!(committed.commit_ts <= client.session_token());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn put(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        let value = wire::NewValue::Bytes(value.into_bytes_like());
        self.write_key(wire::Write { key: key.into_bytes_like(), value }).await
    }

    /// Writes a key that has no value yet.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`]. [`ClientError::ConditionFailed`] states that the key has a value.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// match client.insert("locks/printer", "ann").await {
    ///     Ok(_) => println!("ann holds the lock"),
    ///     Err(ClientError::ConditionFailed { .. }) => println!("the lock is held"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn insert(
        &self,
        key: impl BytesLike,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        let key = key.into_bytes_like();
        let commit = wire::Commit::new().expect(key.clone(), wire::Expected::Absent);
        self.commit_internal(commit.put(key, value)).await
    }

    /// Writes a key if it matches `expected`.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`]. [`ClientError::ConditionFailed`] states that the key does not
    /// match.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// if let Some(read) = client.get("key").await? {
    ///     let unchanged = Expected::Version(read.version_ts);
    ///     client.compare_and_set("key", unchanged, "new value").await?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn compare_and_set(
        &self,
        key: impl BytesLike,
        expected: Expected,
        value: impl BytesLike,
    ) -> Result<Committed, ClientError> {
        let key = key.into_bytes_like();
        let commit = wire::Commit::new().expect(key.clone(), expected.internal());
        self.commit_internal(commit.put(key, value)).await
    }

    /// Deletes a key. Succeeds also if the key has no value. Waits as [`Client::commit`] does.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.delete("key").await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn delete(&self, key: impl BytesLike) -> Result<Committed, ClientError> {
        self.write_key(wire::Write { key: key.into_bytes_like(), value: wire::NewValue::Deleted })
            .await
    }

    /// Deletes all keys of a span at one timestamp, however many there are. A commit can also
    /// delete spans together with other writes: see [`Commit::clear_span`].
    ///
    /// Takes as long as the delete of one key, or as a transaction over several ranges if the span
    /// lies in more than one. It may lie in 1,024. The servers free memory and disk later.
    ///
    /// [`Transaction::clear_span`](crate::Transaction::clear_span) returns how many keys it has
    /// deleted.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`]. [`ClientError::Rejected`] with [`Rejection::CommitSize`] also
    /// states that the span can hold no key.
    ///
    /// [`Rejection::CommitSize`]: crate::Rejection::CommitSize
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// client.clear_span("users/a".."users/b").await?;
    /// client.clear_span(Prefix("sessions/")).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn clear_span(&self, span: impl KeySpan) -> Result<Committed, ClientError> {
        self.commit_internal(wire::Commit::new().delete_span(span)).await
    }

    /// Another name of [`Client::clear_span`].
    ///
    /// # Errors
    ///
    /// As for [`Client::clear_span`].
    #[deprecated = "use `clear_span`"]
    pub async fn delete_span(&self, span: impl KeySpan) -> Result<Committed, ClientError> {
        self.clear_span(span).await
    }

    /// Commits several writes atomically, if all conditions hold. If several writes have the same
    /// key, the last one takes effect. The ranges evaluate the conditions and compute the integers,
    /// so the client reads nothing.
    ///
    /// A commit has up to [`MAX_TRANSACTION_PARTS`](crate::MAX_TRANSACTION_PARTS) parts and
    /// [`MAX_TRANSACTION_BYTES`](crate::MAX_TRANSACTION_BYTES) bytes. Beyond
    /// [`MAX_COMMIT_PARTS`](crate::MAX_COMMIT_PARTS) or
    /// [`MAX_COMMIT_BYTES`](crate::MAX_COMMIT_BYTES), its writes are sent in chunks, after the
    /// client has read and locked the keys of its conditions and integers.
    ///
    /// Waits for the syncs of a majority (Raft) or of all members (chain), and until the commit
    /// timestamp has passed: about twice the error bound of the clock from the start.
    ///
    /// # Errors
    ///
    /// Nothing was changed, and the same call is not retryable:
    ///
    /// - [`ClientError::ConditionFailed`]: a condition does not hold.
    /// - [`ClientError::NotInteger`]: an integer can't be computed.
    /// - [`ClientError::Rejected`] with [`Rejection::KeySize`], [`Rejection::ValueSize`] or
    ///   [`Rejection::CommitSize`]: a size is over its limit, or the commit is empty.
    /// - [`ClientError::Rejected`] with [`Rejection::IdReused`]: see there.
    /// - [`ClientError::Rejected`] with [`Rejection::StateTooLarge`]: the shard is full.
    /// - Those of [`Client::put_expiring`], if the commit sets an expiry.
    /// - [`ClientError::TooManyCalls`]: retryable once some calls have ended.
    ///
    /// The outcome may be unknown:
    ///
    /// - [`ClientError::Deadline`]: no answer in time. Retryable. Its field `outcome_unknown`
    ///   states whether the commit may have taken effect.
    /// - [`ClientError::Rejected`] with [`Rejection::Expired`]: the answers to earlier tries were
    ///   lost, and the range no longer remembers the outcome. Unknown, and not retryable.
    /// - [`ClientError::Closed`], [`ClientError::Stopped`] and [`ClientError::Protocol`]. Unknown,
    ///   and not retryable.
    ///
    /// [`Rejection::StateTooLarge`]: crate::Rejection::StateTooLarge
    /// [`Rejection::KeySize`]: crate::Rejection::KeySize
    /// [`Rejection::ValueSize`]: crate::Rejection::ValueSize
    /// [`Rejection::CommitSize`]: crate::Rejection::CommitSize
    /// [`Rejection::IdReused`]: crate::Rejection::IdReused
    /// [`Rejection::Expired`]: crate::Rejection::Expired
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let free = Commit::new().expect("seats/2", Expected::Absent);
    /// client.commit(free.put("seats/2", "ann").delete("seats/1")).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn commit(&self, commit: Commit) -> Result<Committed, ClientError> {
        self.admit_expiries(&commit.expiries).await?;
        let kept = commit.expiries.kept();
        self.commit_with_results(commit.internal(), &kept).await.map(|(committed, _)| committed)
    }

    /// Commits the put or the delete of one key. That needs few of the steps of other commits, so
    /// its future is a fraction of theirs.
    async fn write_key(&self, write: wire::Write) -> Result<Committed, ClientError> {
        let started = {
            write.check().map_err(ClientError::rejected)?;
            let mut commit = wire::Commit::new();
            commit.writes = wire::Writes::from([write]);
            if self.needs_deadlines(&commit) {
                Either::Right(Box::pin(self.commit_internal(commit)))
            } else {
                let call = Call::Commit { commit, locks: None, protocol: self.commit_protocol };
                Either::Left(self.start_until(call, self.deadline()))
            }
        };
        match started {
            Either::Left(call) => Committed::of(&self.seen(call.await?)),
            Either::Right(commit) => commit.await,
        }
    }

    /// Commits like [`Client::commit`]. The calls that write one key build this type directly.
    pub(crate) fn commit_internal(
        &self,
        commit: wire::Commit,
    ) -> impl Future<Output = Result<Committed, ClientError>> {
        self.commit_with_results(commit, &[]).map_ok(|(committed, _)| committed)
    }

    /// Commits, and returns the computed integers too if the answer has them. The `kept` keys keep
    /// their expiries.
    pub(crate) async fn commit_with_results(
        &self,
        mut commit: wire::Commit,
        kept: &[(Bytes, Option<Expiry>)],
    ) -> Result<(Committed, Option<Vec<(Bytes, i64)>>), ClientError> {
        commit.spare_system_keys();
        if kept.is_empty() || !commit.is_empty() {
            commit.check_transaction().map_err(ClientError::rejected)?;
        }
        let protocol = self.commit_protocol;
        let (conditions, leases) = (commit.conditions.len(), LeaseConditions::of(&commit));
        let has_deadlines = self.needs_deadlines(&commit);
        let conditional = (commit.depends_on_state() || has_deadlines || !kept.is_empty())
            .then(|| commit.clone());
        if has_deadlines {
            add_deadlines(&mut commit, StoredRows::ChangedByCommit);
        }
        if conditional.is_none() && commit.parts() > wire::MAX_COMMIT_PARTS {
            // Otherwise the router would, while other calls wait.
            commit.sort_writes();
        }
        let locks = self.gives_way.then(|| Locks::new(self.yielding_owner(), None));
        let (call, deadline) = (Call::Commit { commit, locks, protocol }, self.deadline());
        let sent = match kept {
            [] => self.call_until(call, deadline).await,
            _ => Err(ClientError::ReadFirst),
        };
        let outcome = match (sent, conditional) {
            // The commit is large, or the cluster may have version 19.
            (Err(ClientError::ReadFirst), Some(commit))
                if !commit.has_deadline()
                    && !commit.writes.iter().any(wire::Write::keeps_value) =>
            {
                let committed = self.commit_in_transaction(&commit, kept, deadline).await;
                return Ok((committed.map_err(|error| leases.explain(error))?, None));
            }
            (outcome, _) => outcome?,
        };
        // What can't be computed counts as a condition after those of the commit.
        let committed = Committed::of(&outcome).map_err(|error| match error {
            ClientError::ConditionFailed { condition } if condition >= conditions => {
                ClientError::NotInteger { write: condition - conditions }
            }
            other => leases.explain(other),
        })?;
        let Outcome::Computed { results, .. } = outcome else { return Ok((committed, None)) };
        Ok((committed, Some(results)))
    }
}
