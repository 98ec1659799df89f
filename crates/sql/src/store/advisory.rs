//! The advisory locks of a session. Each is a key that names a lease of its own, and is free once
//! that has ended.
//!
//! Dropping a lease revokes it, so a lock also ends with a cancelled request or a closed session.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_client::{ClientError, Commit, Expected, Lease};
use palisade_wire::{LEASE_LIVE, RecordKey};

use super::databases::Store;
use crate::error::Result;

/// The time after which the locks of a dead node are free.
const TTL: Duration = Duration::from_secs(15);

/// The first and the longest pause of a session that waits.
const PAUSES: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(200)];

const MAX_LOCKS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct AdvisoryLocks(RefCell<BTreeMap<Bytes, Held>>);

#[derive(Debug)]
struct Held {
    lease: Lease,
    /// The calls for the session that are not undone.
    count: u64,
    is_of_transaction: bool,
}

fn key_of(lease: &Lease) -> Bytes {
    RecordKey::Lease(lease.id()).to_bytes()
}

impl AdvisoryLocks {
    pub(crate) async fn lock(&self, store: &Store, key: &Bytes, is_of_session: bool) -> Result<()> {
        let [mut pause, longest] = PAUSES;
        while !self.try_lock(store, key, is_of_session).await? {
            // The holder may wait for a lock that this session has given up.
            self.release(store).await;
            tokio::time::sleep(pause).await;
            pause = longest.min(2 * pause);
        }
        Ok(())
    }

    pub(crate) async fn try_lock(
        &self,
        store: &Store,
        key: &Bytes,
        is_of_session: bool,
    ) -> Result<bool> {
        if !self.0.borrow().contains_key(key) {
            if self.0.borrow().len() >= MAX_LOCKS {
                fail!(OutOfMemory, "a session may hold {MAX_LOCKS} advisory locks");
            }
            let holder = store.client.get(key).await?.map(|it| it.value);
            if let Some(holder) = &holder
                && store.client.get(holder).await?.is_some_and(|it| it.value == LEASE_LIVE)
            {
                return Ok(false);
            }
            let lease = store.client.lease(TTL).await?;
            let commit =
                Commit::new().expect(key.clone(), holder.map_or(Expected::Absent, Expected::Value));
            match store.client.commit(commit.put(key.clone(), key_of(&lease))).await {
                Err(ClientError::ConditionFailed { .. }) => return Ok(false),
                committed => committed?,
            };
            self.0
                .borrow_mut()
                .insert(key.clone(), Held { lease, count: 0, is_of_transaction: false });
        }
        let mut all = self.0.borrow_mut();
        let held = all.get_mut(key).expect("it is held");
        held.count += u64::from(is_of_session);
        held.is_of_transaction |= !is_of_session;
        Ok(true)
    }

    /// Undoes one call for the session, or all calls. Returns false if the lock had none.
    pub(crate) fn unlock(&self, key: Option<&Bytes>) -> bool {
        let mut all = self.0.borrow_mut();
        let Some(key) = key else {
            all.values_mut().for_each(|it| it.count = 0);
            return true;
        };
        all.get_mut(key).filter(|it| it.count > 0).map(|it| it.count -= 1).is_some()
    }

    pub(crate) fn end_transaction(&self) {
        self.0.borrow_mut().values_mut().for_each(|it| it.is_of_transaction = false);
    }

    /// Deletes the keys of the locks that are not needed any more. If that fails, their leases end.
    pub(crate) async fn release(&self, store: &Store) {
        let unused = Vec::from_iter(
            self.0.borrow_mut().extract_if(.., |_, it| it.count == 0 && !it.is_of_transaction),
        );
        let deadline = Instant::now() + TTL;
        for (key, held) in unused {
            let commit = Commit::new().expect(key.clone(), Expected::Value(key_of(&held.lease)));
            let client =
                store.client.with_timeout(deadline.saturating_duration_since(Instant::now()));
            _ = Box::pin(client.commit(commit.delete(key))).await;
        }
    }

    /// Fails once if another session may have got one of the locks.
    pub(crate) fn check(&self) -> Result<()> {
        if self
            .0
            .borrow_mut()
            .extract_if(.., |_, it| it.lease.valid_until() < Instant::now())
            .count()
            > 0
        {
            fail!(LockNotAvailable, "an advisory lock is lost, because its lease was not renewed");
        }
        Ok(())
    }
}
