//! The advisory locks of a session.
//!
//! The sessions of one store take turns, and only the first one has a [`Claim`]. They pass it on
//! for a short time, which saves two commits each.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use palisade_client::Lease;
use tokio::{sync::OwnedMutexGuard, time::timeout_at};

use super::{
    claim::{Claim, StoredQueue, TTL, is_fresh},
    databases::Store,
};
use crate::error::Result;

/// An older claim is not passed on, so that the sessions of other stores get the lock too.
const HANDOVER_TIME: Duration = Duration::from_millis(100);

const MAX_LOCKS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct AdvisoryLocks {
    /// Includes a claim that still waits, so that `release` withdraws it after a cancellation.
    held: RefCell<BTreeMap<Bytes, Held>>,
    /// A lease that no key names any more.
    spare: RefCell<Option<Lease>>,
}

#[derive(Debug)]
struct Held {
    turn: OwnedMutexGuard<Option<Claim>>,
    /// The calls for the session that are not undone.
    count: u64,
    is_of_transaction: bool,
}

impl Held {
    fn claim(&mut self) -> &mut Claim {
        self.turn.as_mut().expect("it has a claim until its release")
    }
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
        let stored = StoredQueue { client: &store.client, key };
        loop {
            let state = |it: &mut Held| (it.claim().lease.id(), it.claim().granted_at.is_some());
            let claim = self.held.borrow_mut().get_mut(key).map(state);
            if let Some((lease, is_granted)) = claim
                && (is_granted || waits && Box::pin(stored.wait(lease)).await?)
            {
                break;
            }
            if !self.enqueue(store, stored, waits).await? {
                return Ok(false);
            }
        }
        let mut all = self.held.borrow_mut();
        let held = all.get_mut(key).expect("it is held");
        held.claim().granted_at.get_or_insert_with(Instant::now);
        held.count += u64::from(is_of_session);
        held.is_of_transaction |= !is_of_session;
        Ok(true)
    }

    /// Takes the claim of the session before, or appends a new one.
    fn enqueue<'a>(
        &'a self,
        store: &'a Store,
        stored: StoredQueue<'a>,
        waits: bool,
    ) -> LocalBoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            // The holder may wait for a lock that this session has given up.
            self.release(store).await;
            if self.held.borrow().len() >= MAX_LOCKS {
                fail!(OutOfMemory, "a session may hold {MAX_LOCKS} advisory locks");
            }
            let queue = store.lock_queues.of(stored.key);
            let turn = if waits { Ok(queue.lock_owned().await) } else { queue.try_lock_owned() };
            let Ok(mut turn) = turn else { return Ok(false) };
            turn.take_if(|it| !is_fresh(&it.lease));
            if turn.is_none() {
                let mut spare = self.spare.take();
                *turn = stored.append(waits, &mut spare).await?;
                self.spare.replace(spare);
            }
            if turn.is_none() {
                return Ok(false);
            }
            let held = Held { turn, count: 0, is_of_transaction: false };
            self.held.borrow_mut().insert(stored.key.clone(), held);
            Ok(true)
        })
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

    /// Frees the locks that are not needed any more. If that fails, their leases end.
    pub(crate) async fn release(&self, store: &Store) {
        if !self.held.borrow().is_empty() {
            Box::pin(self.release_unused(store)).await;
        }
    }

    async fn release_unused(&self, store: &Store) {
        let unused = Vec::from_iter(
            self.held.borrow_mut().extract_if(.., |_, it| it.count == 0 && !it.is_of_transaction),
        );
        let deadline = (Instant::now() + TTL).into();
        for (key, Held { mut turn, .. }) in unused {
            let is_awaited = Arc::strong_count(OwnedMutexGuard::mutex(&turn)) > 1;
            let is_recent =
                |it: &Claim| it.granted_at.is_some_and(|at| at.elapsed() < HANDOVER_TIME);
            let stored = StoredQueue { client: &store.client, key: &key };
            if let Some(Claim { lease, granted_at }) =
                turn.take_if(|it| !is_awaited || !is_recent(it))
                && let Ok(Ok(())) = timeout_at(deadline, stored.withdraw(lease.id())).await
            {
                // A claim that was never granted may have lost its lease.
                self.spare.replace(granted_at.map(|_| lease));
            }
        }
    }

    /// Fails once if another session may have got one of the locks.
    pub(crate) fn check(&self) -> Result<()> {
        if self
            .held
            .borrow_mut()
            .extract_if(.., |_, it| it.claim().lease.valid_until() < Instant::now())
            .count()
            > 0
        {
            fail!(LockNotAvailable, "an advisory lock is lost, because its lease was not renewed");
        }
        Ok(())
    }
}
