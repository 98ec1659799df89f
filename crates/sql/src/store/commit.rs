//! The only way in which the writes of a transaction reach the store.
//!
//! Invariants:
//! - A commit takes effect only at a timestamp at which each guard of its try matches.
//! - It takes effect only while the leases of the session's advisory locks are live. Another
//!   session gets such a lock only after the end of that lease, which is a write of the lease's
//!   key. So the commit precedes all that the next holder does.

use bytes::Bytes;
use palisade_client::{ClientOptions, Commit, Expected};
use palisade_sql_values::error::{Code, Result, Retry};
use palisade_wire::LEASE_LIVE;

use super::{
    advisory::AdvisoryLocks,
    databases::Fault,
    errors::of_commit,
    transaction::{Access, Transaction},
};

impl Transaction {
    /// Commits the try, under the advisory locks of its session.
    pub(crate) async fn commit(&mut self, locks: &AdvisoryLocks) -> Result<()> {
        assert!(!self.has_ended(), "a try that has ended has lost its writes");
        locks.check_transaction(&self.store)?;
        if matches!(self.access, Access::Snapshot(_)) {
            return Ok(());
        }
        let is_fenced = !self.store.planted.is(Fault::UnfencedCommit);
        let lease_keys = if is_fenced { locks.lease_keys() } else { Vec::new() };
        if !self.commits_blindly() {
            self.check_guards().await?;
            if !lease_keys.is_empty() {
                let leases = Box::pin(self.get_many(&lease_keys, None)).await?;
                locks.check_leases(&lease_keys, &leases)?;
            }
        }
        locks.begin_commit();
        let committed = match self.take_access() {
            Access::Snapshot(_) => unreachable!("a snapshot has no writes"),
            Access::Locking(tx) => self.commit_locked(tx).await,
            Access::Blind(commit) => self.commit_blindly(*commit, lease_keys).await,
        };
        if !committed.as_ref().is_err_and(|error| error.code == Code::CompletionUnknown) {
            locks.end_commit();
        } else if self.store.planted.is(Fault::RepeatedCommit) {
            return Err(Retry::Conflict.into());
        }
        if committed.is_ok() && self.has_ddl {
            self.store.cache(self.catalog.clone());
        }
        committed
    }

    async fn commit_locked(&self, mut tx: Box<palisade_client::Transaction>) -> Result<()> {
        assert!(self.guards.unchecked().next().is_none(), "each guard is locked or leased");
        // With the default limit, a large commit continues while it makes progress.
        tx.set_call_timeout(ClientOptions::default().timeout);
        if self.has_dropped && !self.has_new_rows {
            tx.set_makes_room();
        }
        tx.commit().await.map(drop).map_err(of_commit)
    }

    /// The guards and the leases are conditions. If one fails, the next try locks, and finds out
    /// which.
    async fn commit_blindly(&self, mut commit: Commit, lease_keys: Vec<Bytes>) -> Result<()> {
        let mut guards = self.guards.unchecked().map(|id| self.guard(id));
        let first_guard = guards.next();
        for (key, version) in guards {
            commit = commit.expect(key, Expected::Value(version));
        }
        for key in lease_keys {
            commit = commit.expect(key, Expected::Value(Bytes::from_static(LEASE_LIVE)));
        }
        let committed = match first_guard {
            Some((key, version)) => self.store.client.commit_leased(key, version, commit).await,
            None => {
                assert!(self.store.planted.get().is_some(), "an insert relies on its table");
                self.store.client.commit(commit).await
            }
        };
        committed.map(drop).map_err(of_commit)
    }
}
