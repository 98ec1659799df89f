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
use tokio::sync::OwnedMutexGuard;

use super::databases::Store;
use crate::error::Result;

/// The time after which the locks of a dead node are free.
const TTL: Duration = Duration::from_secs(15);

/// The first and the longest pause of a session that waits.
const PAUSES: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(200)];

const MAX_LOCKS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct AdvisoryLocks {
    held: RefCell<BTreeMap<Bytes, Held>>,
    /// A lease that no key names any more.
    spare: RefCell<Option<Lease>>,
}

#[derive(Debug)]
struct Held {
    lease: Lease,
    /// Makes the other sessions of the process wait, so that they need not poll.
    _turn: OwnedMutexGuard<()>,
    /// The calls for the session that are not undone.
    count: u64,
    is_of_transaction: bool,
}

fn key_of(lease: &Lease) -> Bytes {
    RecordKey::Lease(lease.id()).to_bytes()
}

impl AdvisoryLocks {
    /// Returns false if another session has the lock, unless it `waits`.
    pub(crate) async fn lock(
        &self,
        store: &Store,
        key: &Bytes,
        waits: bool,
        is_of_session: bool,
    ) -> Result<bool> {
        if !self.held.borrow().contains_key(key) {
            // The holder may wait for a lock that this session has given up.
            self.release(store).await;
            if self.held.borrow().len() >= MAX_LOCKS {
                fail!(OutOfMemory, "a session may hold {MAX_LOCKS} advisory locks");
            }
            let queue = store.shared.lock_queue(key);
            let turn = if waits { Ok(queue.lock_owned().await) } else { queue.try_lock_owned() };
            let Ok(turn) = turn else { return Ok(false) };
            let [mut pause, longest] = PAUSES;
            let lease = loop {
                match self.acquire(store, key).await? {
                    Some(lease) => break lease,
                    None if waits => tokio::time::sleep(pause).await,
                    None => return Ok(false),
                }
                pause = longest.min(2 * pause);
            };
            let held = Held { lease, _turn: turn, count: 0, is_of_transaction: false };
            self.held.borrow_mut().insert(key.clone(), held);
        }
        let mut all = self.held.borrow_mut();
        let held = all.get_mut(key).expect("it is held");
        held.count += u64::from(is_of_session);
        held.is_of_transaction |= !is_of_session;
        Ok(true)
    }

    async fn acquire(&self, Store { client, .. }: &Store, key: &Bytes) -> Result<Option<Lease>> {
        let holder = client.get(key).await?.map(|it| it.value);
        if let Some(holder) = &holder
            && client.get(holder).await?.is_some_and(|it| it.value == LEASE_LIVE)
        {
            return Ok(None);
        }
        let lease = match self.spare.take() {
            Some(lease) if lease.valid_until() > Instant::now() + TTL / 2 => lease,
            _ => client.lease(TTL).await?,
        };
        let commit = Commit::new().expect(key, holder.map_or(Expected::Absent, Expected::Value));
        match client.commit(commit.put(key, key_of(&lease))).await {
            Ok(_) => Ok(Some(lease)),
            Err(ClientError::ConditionFailed { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Undoes one call for the session, or all calls. Returns false if the lock had none.
    pub(crate) fn unlock(&self, key: Option<&Bytes>) -> bool {
        let mut all = self.held.borrow_mut();
        let Some(key) = key else {
            all.values_mut().for_each(|it| it.count = 0);
            return true;
        };
        all.get_mut(key).filter(|it| it.count > 0).map(|it| it.count -= 1).is_some()
    }

    pub(crate) fn end_transaction(&self) {
        self.held.borrow_mut().values_mut().for_each(|it| it.is_of_transaction = false);
    }

    /// Deletes the keys of the locks that are not needed any more. If that fails, their leases end.
    pub(crate) async fn release(&self, store: &Store) {
        if !self.held.borrow().is_empty() {
            Box::pin(self.delete_unused(store)).await;
        }
    }

    async fn delete_unused(&self, store: &Store) {
        let unused = Vec::from_iter(
            self.held.borrow_mut().extract_if(.., |_, it| it.count == 0 && !it.is_of_transaction),
        );
        let deadline = Instant::now() + TTL;
        for (key, held) in unused {
            let commit = Commit::new().expect(key.clone(), Expected::Value(key_of(&held.lease)));
            let client =
                store.client.with_timeout(deadline.saturating_duration_since(Instant::now()));
            if client.commit(commit.delete(key)).await.is_ok() {
                self.spare.replace(Some(held.lease));
            }
        }
    }

    /// Fails once if another session may have got one of the locks.
    pub(crate) fn check(&self) -> Result<()> {
        if self
            .held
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
