//! The advisory locks of a session.
//!
//! The sessions of one store take turns, and only the first one has a [`Claim`]. They pass it on
//! for a short time, which saves two commits each. The claim of a busy lock is also
//! [kept](super::kept_claims) while no session has it.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use palisade_client::{Client, Lease};
use palisade_sql_plan::catalog::keys::Keys;
use palisade_sql_values::error::{Error, Result};
use tokio::sync::OwnedMutexGuard;

use super::{
    claim::{Place, Request, StoredQueue, TTL, is_fresh},
    databases::Store,
    errors::of_client,
    lock_queues::Claim,
};

/// An older claim is not passed on, so that the sessions of other stores get the lock too.
const HANDOVER_TIME: Duration = Duration::from_millis(100);

/// The time limit of each call about the record of a wait.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);

const MAX_LOCKS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct AdvisoryLocks {
    /// Includes a claim that still waits, so that `release` withdraws it after a cancellation.
    held: RefCell<BTreeMap<Bytes, Held>>,
    /// A lease that no key names any more.
    spare: RefCell<Option<Lease>>,
    /// True if one was lost during the present transaction.
    has_lost: Cell<bool>,
    /// True once it has left a claim to be kept.
    has_left_claims: Cell<bool>,
    /// The key under which the session has stored a record of a wait.
    record_key: RefCell<Option<Bytes>>,
}

#[derive(Debug)]
struct Held {
    turn: OwnedMutexGuard<Option<Claim>>,
    /// The calls for the session that are not undone.
    count: u64,
    is_of_transaction: bool,
    /// The commits under it whose outcome is not known, and which so may still take effect.
    open_commits: u64,
}

impl Held {
    fn is_needed(&self) -> bool {
        self.count > 0 || self.is_of_transaction
    }

    fn claim(&mut self) -> &mut Claim {
        self.turn.as_mut().expect("it has a claim until its release")
    }

    /// Leaves the claim to the next session of the store, or withdraws it. Returns its lease if
    /// another claim may use that.
    async fn release(mut self, stored: StoredQueue<'_>, is_kept: bool) -> Result<Option<Lease>> {
        let is_awaited = Arc::strong_count(OwnedMutexGuard::mutex(&self.turn)) > 1;
        let now = stored.store.environment.now();
        let is_recent = self.claim().granted_at.is_some_and(|at| now - at < HANDOVER_TIME);
        let is_passed_on = (is_kept || is_awaited && is_recent) && self.open_commits == 0;
        let Some(Claim { lease, granted_at }) = self.turn.take_if(|_| !is_passed_on) else {
            return Ok(None);
        };
        let id = lease.id();
        if self.open_commits > 0 {
            // That commit must not follow those of the next holder.
            lease.revoke().await.map_err(of_client)?;
            return stored.withdraw(id, is_kept).await.map(|()| None);
        }
        stored.withdraw(id, is_kept).await?;
        // A claim that was never granted may have lost its lease.
        Ok(granted_at.map(|_| lease))
    }
}

impl Drop for Held {
    /// The next session of the store must not inherit a claim under which a commit is open. Without
    /// its claim, the lease ends.
    fn drop(&mut self) {
        if self.open_commits > 0 {
            *self.turn = None;
        }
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
        let stored = StoredQueue::of(store, key);
        loop {
            let state = |it: &mut Held| (it.claim().lease.id(), it.claim().granted_at.is_some());
            let claim = self.held.borrow_mut().get_mut(key).map(state);
            let place = match claim {
                Some((_, true)) => Place::First,
                Some((lease, false)) => Box::pin(stored.wait(lease, waits)).await?,
                None => Place::Lost,
            };
            match place {
                Place::First => break,
                Place::Lost if self.enqueue(stored, waits).await? => {}
                Place::Lost => return Ok(false),
                Place::Behind => {
                    let withdrawn = self.held.borrow_mut().remove(key);
                    self.spare
                        .replace(withdrawn.and_then(|mut held| Some(held.turn.take()?.lease)));
                    return Ok(false);
                }
            }
        }
        let mut all = self.held.borrow_mut();
        let held = all.get_mut(key).expect("it is held");
        held.claim().granted_at.get_or_insert_with(|| store.environment.now());
        held.count += u64::from(is_of_session);
        held.is_of_transaction |= !is_of_session;
        Ok(true)
    }

    /// Takes the claim of the session before, or appends a new one.
    fn enqueue<'a>(
        &'a self,
        stored @ StoredQueue { store, key }: StoredQueue<'a>,
        waits: bool,
    ) -> LocalBoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            // The holder may wait for a lock that this session has given up.
            self.release(store).await;
            if self.held.borrow().len() >= MAX_LOCKS {
                fail!(OutOfMemory, "a session may hold {MAX_LOCKS} advisory locks");
            }
            let queue = store.lock_queues.enter(key, store.environment.now());
            let turn = if waits { Ok(queue.lock_owned().await) } else { queue.try_lock_owned() };
            let Ok(mut turn) = turn else { return Ok(false) };
            turn.take_if(|it| !is_fresh(&it.lease, store.environment.now()));
            if turn.is_none() {
                self.append(stored, waits, &mut turn).await?;
            }
            if turn.is_none() {
                return Ok(false);
            }
            let held = Held { turn, count: 0, is_of_transaction: false, open_commits: 0 };
            self.held.borrow_mut().insert(key.clone(), held);
            Ok(true)
        })
    }

    /// Gives a turn a new claim, unless a try finds the lock in use.
    async fn append(
        &self,
        stored @ StoredQueue { store, key }: StoredQueue<'_>,
        waits: bool,
        turn: &mut OwnedMutexGuard<Option<Claim>>,
    ) -> Result<()> {
        // A try at a node of release 4 would not ask for a kept claim.
        let is_kept = store.lock_queues.is_busy(key, store.environment.now())
            && store.kept_claims.has_room()
            && store.has_patient_locks();
        let mut spare = self.spare.take();
        **turn = stored.append(Request { waits, is_kept }, &mut spare).await?;
        self.spare.replace(spare);
        match turn.as_ref().filter(|claim| claim.granted_at.is_some()) {
            Some(Claim { lease, .. }) if is_kept => {
                store.kept_claims.add(key, OwnedMutexGuard::mutex(turn).clone(), lease.id());
            }
            Some(_) => {}
            None => store.lock_queues.note_contention(key),
        }
        Ok(())
    }

    /// Returns true if the store may keep a claim that this session has used.
    pub(crate) fn has_left_claims(&self) -> bool {
        self.has_left_claims.get()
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
        self.has_lost.set(false);
        self.held.borrow_mut().values_mut().for_each(|it| it.is_of_transaction = false);
    }

    /// Frees the locks that are not needed any more. If that fails, their leases end.
    pub(crate) async fn release(&self, store: &Store) {
        if !self.held.borrow().is_empty() || self.record_key.borrow().is_some() {
            Box::pin(self.release_unused(store)).await;
        }
    }

    async fn release_unused(&self, store: &Store) {
        let unused =
            Vec::from_iter(self.held.borrow_mut().extract_if(.., |_, held| !held.is_needed()));
        let deadline = store.environment.now() + TTL;
        for (key, mut held) in unused {
            let is_kept = store.kept_claims.contains(&key, held.claim().lease.id());
            self.has_left_claims.update(|earlier| earlier || is_kept);
            let release = held.release(StoredQueue::of(store, &key), is_kept);
            let released = store.environment.timeout_at(deadline, release).await;
            if let Some(Ok(Some(lease))) = released {
                self.spare.replace(Some(lease));
            }
        }
        if let Some(key) = self.record_key.take() {
            // If this fails, the next search for a cycle deletes it.
            _ = recording_client(&store.client).delete(key).await;
        }
    }

    /// Returns the keys of the locks that the session has.
    pub(super) fn granted_keys(&self) -> Vec<Bytes> {
        let mut all = self.held.borrow_mut();
        let is_granted = |held: &mut Held| held.claim().granted_at.is_some();
        all.iter_mut().filter_map(|(key, held)| is_granted(held).then(|| key.clone())).collect()
    }

    /// Returns the names of the locks that the session has, and has not given up.
    pub(crate) fn names(&self) -> Vec<i128> {
        let all = self.held.borrow();
        let needed = all.iter().filter(|(_, held)| held.is_needed());
        needed.map(|(key, _)| Keys::advisory_name(key)).collect()
    }

    /// Returns the key for the record of a wait. The next release deletes it.
    pub(super) fn record_key(&self, new: impl FnOnce() -> Bytes) -> Bytes {
        self.record_key.borrow_mut().get_or_insert_with(new).clone()
    }

    /// Fails once if another session may have got one of the locks.
    pub(crate) fn check(&self, store: &Store) -> Result<()> {
        self.remove_lost(|claim| claim.lease.valid_until() < store.environment.now())
    }

    /// Also fails if the transaction has gone on after such an error, from a savepoint.
    pub(super) fn check_transaction(&self, store: &Store) -> Result<()> {
        self.check(store)?;
        if self.has_lost.get() { Err(lost_lock()) } else { Ok(()) }
    }

    /// Returns the keys of the leases that must be live at a commit.
    pub(super) fn lease_keys(&self) -> Vec<Bytes> {
        let mut all = self.held.borrow_mut();
        let granted = all.values_mut().map(Held::claim).filter(|claim| claim.granted_at.is_some());
        granted.map(|claim| claim.lease_key()).collect()
    }

    /// Returns the error of a commit which has found that the lease with this key has ended.
    pub(super) fn lose(&self, lease_key: &Bytes) -> Error {
        self.remove_lost(|claim| claim.lease_key() == lease_key).err().unwrap_or_else(lost_lock)
    }

    /// Notes that a commit under the present locks may take effect at any time from now on.
    pub(super) fn begin_commit(&self) {
        self.held.borrow_mut().values_mut().for_each(|held| held.open_commits += 1);
    }

    /// Notes that the outcome of that commit is known.
    pub(super) fn end_commit(&self) {
        self.held.borrow_mut().values_mut().for_each(|held| held.open_commits -= 1);
    }

    fn remove_lost(&self, is_lost: impl Fn(&Claim) -> bool) -> Result<()> {
        let mut result = Ok(());
        for (_, mut held) in self.held.borrow_mut().extract_if(.., |_, held| is_lost(held.claim()))
        {
            // The next session of this store must not inherit the claim.
            *held.turn = None;
            self.has_lost.set(true);
            result = Err(lost_lock());
        }
        result
    }
}

/// Returns a client for the records of waits, which also works in a full database.
pub(super) fn recording_client(client: &Client) -> Client {
    client.with_timeout(RECORD_TIMEOUT).internal().making_room()
}

fn lost_lock() -> Error {
    error!(LockNotAvailable, "an advisory lock is lost, because its lease was not renewed")
}
