//! The only way in which the writes of a transaction reach the store.
//!
//! Invariants:
//! - A commit takes effect only at a timestamp at which each guard of its try matches.
//! - It takes effect only while the leases of the session's advisory locks are live. Another
//!   session gets such a lock only after the end of that lease, which is a write of the lease's
//!   key. So the commit precedes all that the next holder does.

use bytes::Bytes;
use palisade_client::{ClientError, ClientOptions, ReadyCommit};
use palisade_sql_values::error::{Code, Error, Result, Retry};
use palisade_wire::{Expected, LEASE_LIVE};

use super::{
    databases::{Fault, READ_TIMEOUT},
    errors::of_commit,
    transaction::{Access, Transaction},
};

/// What the commit of a try sends.
pub(crate) enum Prepared {
    /// It has only read a snapshot.
    Nothing,
    /// This one and the next have the keys of the leases that must be live.
    Locked(ReadyCommit, Vec<Bytes>),
    Blind(Vec<Bytes>),
}

impl Transaction {
    /// Takes the locks that its commit needs. The future may be dropped, which ends the try.
    pub(crate) async fn prepare_commit(&mut self) -> Result<Prepared> {
        assert!(!self.has_ended(), "a try that has ended has lost its writes");
        self.waiter.advisory.check_transaction(&self.store)?;
        if matches!(self.access, Access::Snapshot(_)) {
            return Ok(Prepared::Nothing);
        }
        let is_fenced = !self.store.planted.is(Fault::UnfencedCommit);
        let lease_keys = if is_fenced { self.waiter.advisory.lease_keys() } else { Vec::new() };
        if self.commits_blindly() {
            return Ok(Prepared::Blind(lease_keys));
        }
        self.check_guards().await?;
        if self.catalog_changes.is_some() {
            Box::pin(self.secure_catalog_changes()).await?;
        }
        let prepare = async |tx: &mut palisade_client::Transaction| match tx
            .prepare_commit(&lease_keys, LEASE_LIVE)
            .await
        {
            Err(ClientError::ConditionFailed { condition }) => Ok(Err(condition)),
            prepared => prepared.map(Ok),
        };
        match self.wait_for(prepare).await? {
            Ok(commit) => Ok(Prepared::Locked(commit, lease_keys)),
            Err(ended) => Err(self.waiter.advisory.lose(&lease_keys[ended])),
        }
    }

    /// Commits the try, under the advisory locks of its session. Returns false if that has had no
    /// effect, and the try is to prepare it again. The future must not be dropped.
    pub(crate) async fn commit(&mut self, prepared: Prepared) -> Result<bool> {
        let committed = match prepared {
            Prepared::Nothing => return Ok(true),
            Prepared::Locked(commit, lease_keys) => {
                self.waiter.advisory.begin_commit();
                let committed = self.commit_locked(commit).await;
                committed.map_err(|error| self.error_of_commit(error, &lease_keys))
            }
            Prepared::Blind(lease_keys) => {
                self.waiter.advisory.begin_commit();
                self.commit_blindly(lease_keys).await.map(|()| true)
            }
        };
        if !matches!(committed, Ok(false)) {
            self.end();
        }
        if !committed.as_ref().is_err_and(|error| error.code == Code::CompletionUnknown) {
            self.waiter.advisory.end_commit();
        } else if self.store.planted.is(Fault::RepeatedCommit) {
            return Err(Retry::Conflict.into());
        }
        if matches!(committed, Ok(true)) {
            self.store.shared.statistics.count(self.catalog.keys.0, &self.row_changes);
            if self.changes_catalog() {
                self.store.cache(self.catalog.clone());
            }
        }
        committed
    }

    async fn commit_locked(&mut self, commit: ReadyCommit) -> Result<bool, ClientError> {
        assert!(self.guards.unchecked().next().is_none(), "each guard is locked or leased");
        let Access::Locking(tx) = &mut self.access else { unreachable!("it was prepared so") };
        // With the default limit, a large commit continues while it makes progress.
        tx.set_call_timeout(ClientOptions::default().timeout);
        if self.has_dropped && !self.has_new_rows {
            tx.set_makes_room();
        }
        let committed = tx.try_commit(commit).await;
        tx.set_call_timeout(READ_TIMEOUT);
        committed
    }

    /// The leases are the only conditions of a commit with locks.
    #[cold]
    fn error_of_commit(&self, error: ClientError, lease_keys: &[Bytes]) -> Error {
        match error {
            ClientError::ConditionFailed { condition }
                if let Some(key) = lease_keys.get(condition) =>
            {
                self.waiter.advisory.lose(key)
            }
            _ => of_commit(error),
        }
    }

    /// The guards and the leases are conditions. If one fails, the next try locks, and finds out
    /// which.
    async fn commit_blindly(&mut self, lease_keys: Vec<Bytes>) -> Result<()> {
        let Access::Blind(commit) = self.take_access() else { unreachable!("it was prepared so") };
        let (mut commit, client) = (*commit, self.store.blind_client());
        let mut guards = self.guards.unchecked().map(|id| self.guard(id));
        let first_guard = guards.next();
        for (key, version) in guards {
            commit = commit.expect(key, Expected::Value(version));
        }
        for key in lease_keys {
            commit = commit.expect(key, Expected::Value(Bytes::from_static(LEASE_LIVE)));
        }
        let is_planted = self.store.planted.get().is_some();
        assert!(first_guard.is_some() || is_planted, "a write relies on its table");
        client.internal().commit_guarded(first_guard, commit).await.map(drop).map_err(of_commit)
    }
}
