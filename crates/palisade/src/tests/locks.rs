//! The lock, on databases in memory.

use std::{
    pin::pin,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Duration,
};

use futures_lite::future::poll_once;
use tokio::{task::JoinHandle, time::sleep};

use crate::{
    Client, ClientError, Prefix,
    recipes::{
        RecipeError, SharedLease,
        lock::{Lock, LockGuard},
    },
};

/// No lease expires during a test, so only the recipe can remove a row.
const TTL: Duration = Duration::from_secs(600);

pub(crate) const POLL: Duration = Duration::from_millis(2);

/// Runs a test on a new database. A test that hangs fails long before a lease expires.
pub(crate) fn run(test: impl AsyncFnOnce(Client)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let test = async { tokio::time::timeout(TTL / 10, test(super::database().1)).await };
    runtime.block_on(test).expect("the test ends");
}

pub(crate) async fn lease(db: &Client) -> SharedLease {
    SharedLease::from(db.lease(TTL).await.unwrap())
}

/// Waits until the queue with this prefix has `length` entries.
pub(super) async fn wait_for_length(db: &Client, prefix: &str, length: usize) {
    let entries = async || db.scan_prefix(format!("{prefix}qe")).all().await.unwrap();
    // A receipt has one byte.
    while entries().await.iter().filter(|row| row.value.len() > 1).count() != length {
        sleep(POLL).await;
    }
}

type Waiter = JoinHandle<Result<LockGuard, RecipeError>>;

/// The lock `a`, and the requests for it.
struct Contest {
    db: Client,
    lock: Lock,
    lease: SharedLease,
}

impl Contest {
    async fn new(db: &Client) -> Self {
        Self { db: db.clone(), lock: Lock::new(db, "a").unwrap(), lease: lease(db).await }
    }

    async fn acquire(&self) -> LockGuard {
        self.lock.acquire(self.lease.clone()).await.unwrap()
    }

    /// Starts a request, and returns once the queue has `length` entries with it.
    async fn enqueue(&self, lease: &SharedLease, length: usize) -> Waiter {
        let (lock, lease) = (self.lock.clone(), lease.clone());
        let waiter = tokio::spawn(async move { lock.acquire(lease).await });
        self.wait_for_length(length).await;
        waiter
    }

    async fn wait_for_length(&self, length: usize) {
        wait_for_length(&self.db, "a\0l", length).await;
    }

    /// Asserts that a waiter does not hold. A correct one never does; a wrong one would by now.
    async fn assert_waits(&self, waiter: &Waiter) {
        sleep(100 * POLL).await;
        assert!(!waiter.is_finished());
    }
}

#[test]
fn waiters_hold_one_at_a_time_in_the_order_of_their_requests() {
    run(async |db| {
        let contest = Contest::new(&db).await;
        let (mut guard, mut waiters) = (contest.acquire().await, Vec::new());
        for length in 2..=20 {
            waiters.push(contest.enqueue(&contest.lease, length).await);
        }
        while !waiters.is_empty() {
            assert!(!waiters.iter().any(Waiter::is_finished));
            let token = guard.fence().token();
            guard.release().await.unwrap();
            guard = waiters.remove(0).await.unwrap().unwrap();
            assert!(guard.fence().token() > token);
        }
    });
}

#[test]
fn blocking_threads_exclude_each_other_while_some_give_up() {
    let db = super::database().0;
    let (lock, lease) = (Lock::new(&db, "a").unwrap(), SharedLease::from(db.lease(TTL).unwrap()));
    let holder = AtomicU64::new(0);
    let contend = |limit| {
        for _ in 0..10 {
            let Some(guard) = lock.acquire_within(lease.clone(), limit).unwrap() else { continue };
            assert_eq!(holder.swap(guard.fence().token(), Ordering::SeqCst), 0);
            db.commit(guard.fence().commit().put("page", "1")).unwrap();
            assert_eq!(holder.swap(0, Ordering::SeqCst), guard.fence().token());
        }
    };
    thread::scope(|scope| {
        for limit in [Duration::ZERO, POLL, 3 * POLL, TTL, TTL, Duration::MAX] {
            scope.spawn(move || contend(limit));
        }
    });
    assert!(lock.try_acquire(lease).unwrap().is_some());
}

#[test]
fn waiter_behind_one_that_gives_up_still_waits_for_the_holder() {
    run(async |db| {
        let (contest, own_lease) = (Contest::new(&db).await, lease(&db).await);
        let guard = contest.acquire().await;
        let dropped = contest.enqueue(&contest.lease, 2).await;
        let _revoked = contest.enqueue(&own_lease, 3).await;
        let last = contest.enqueue(&contest.lease, 4).await;
        db.revoke_lease(own_lease.id()).await.unwrap();
        contest.wait_for_length(3).await;
        dropped.abort();
        contest.wait_for_length(2).await;
        contest.assert_waits(&last).await;
        drop(guard);
        last.await.unwrap().unwrap().release().await.unwrap();
    });
}

#[test]
fn acquire_that_is_dropped_at_any_step_leaves_the_queue() {
    run(async |db| {
        let contest = Contest::new(&db).await;
        let guard = contest.acquire().await;
        for polls in 1..6 {
            let mut acquire = pin!(contest.acquire());
            for poll in 0..polls {
                sleep(poll * POLL).await;
                assert!(poll_once(&mut acquire).await.is_none());
            }
        }
        guard.release().await.unwrap();
        contest.acquire().await.release().await.unwrap();
        contest.wait_for_length(0).await;
    });
}

#[test]
fn holder_whose_lease_ends_is_fenced_and_cannot_release_the_next() {
    run(async |db| {
        let (contest, own_lease) = (Contest::new(&db).await, lease(&db).await);
        let old = contest.lock.acquire(own_lease.clone()).await.unwrap();
        let next = contest.enqueue(&contest.lease, 2).await;
        let write = async |guard: &LockGuard| {
            let checked = guard.fence().check(&mut db.begin()).await;
            (checked, db.commit(guard.fence().commit().put("page", "1")).await.map(drop))
        };
        assert_eq!(write(&old).await, (Ok(()), Ok(())));
        assert!(tokio::time::timeout(10 * POLL, old.lost()).await.is_err());

        let (lost, revoked) = tokio::join!(old.lost(), db.revoke_lease(own_lease.id()));
        assert!(lost.is_ok() && revoked.is_ok());
        let next = next.await.unwrap().unwrap();
        let refused = (Err(RecipeError::Lost), Err(ClientError::ConditionFailed { condition: 0 }));
        assert_eq!(write(&old).await, refused);
        assert_eq!(old.release().await, Err(RecipeError::Lost));
        assert_eq!(write(&next).await, (Ok(()), Ok(())));
        assert!(contest.lock.acquire(own_lease).await.is_err());
    });
}

#[test]
fn former_holder_whose_row_is_restored_passes_no_fence() {
    run(async |db| {
        let contest = Contest::new(&db).await;
        let guard = contest.acquire().await;
        let (fence, key) = (guard.fence().clone(), guard.fence().condition().key);
        let backup = db.get(&key).await.unwrap().unwrap().value;
        guard.release().await.unwrap();
        db.put(key, backup).await.unwrap();
        assert_eq!(fence.check(&mut db.begin()).await, Err(RecipeError::Lost));
        let commit = db.commit(fence.commit().put("page", "1")).await;
        assert_eq!(commit, Err(ClientError::ConditionFailed { condition: 0 }));
    });
}

#[cfg(feature = "backup")]
#[test]
fn lock_that_a_restore_brings_back_ends_although_its_client_lives() {
    run(async |db| {
        let contest = Contest::new(&db).await;
        let short = SharedLease::from(db.lease(Duration::from_secs(2)).await.unwrap());
        let guard = contest.lock.acquire(short.clone()).await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("backup");
        crate::backup::create(&db, &[], &file, &[]).await.unwrap();
        guard.release().await.unwrap();
        crate::backup::restore(&db, &[file], &[], true).await.unwrap();
        // The same instance would reuse the key of its request.
        drop(Contest::new(&db).await.acquire().await);
        short.ended().await;
    });
}

#[test]
fn waiter_whose_lease_ends_fails_while_the_lock_is_held() {
    run(async |db| {
        let contest = Contest::new(&db).await;
        let _guard = contest.acquire().await;
        let short = SharedLease::from(db.lease(Duration::from_secs(2)).await.unwrap());
        let waiter = contest.enqueue(&short, 2).await;
        db.revoke_lease(short.id()).await.unwrap();
        assert_eq!(waiter.await.unwrap().unwrap_err(), RecipeError::Lost);
    });
}

#[test]
fn deleting_the_keys_frees_the_lock_and_fails_its_waiters() {
    run(async |db| {
        let contest = Contest::new(&db).await;
        let guard = contest.acquire().await;
        let waiter = contest.enqueue(&contest.lease, 2).await;
        db.clear_span(Prefix("a\0")).await.unwrap();
        guard.lost().await.unwrap();
        assert_eq!(waiter.await.unwrap().unwrap_err(), RecipeError::Lost);
        assert!(contest.lock.try_acquire(contest.lease).await.unwrap().is_some());
    });
}

#[test]
fn reused_key_outlasts_its_earlier_lease_and_refuses_its_earlier_fence() {
    run(async |db| {
        let (contest, own_lease) = (Contest::new(&db).await, lease(&db).await);
        let first = contest.lock.acquire(own_lease.clone()).await.unwrap();
        let old = first.fence().clone();
        first.release().await.unwrap();
        let guard = contest.acquire().await;
        assert_eq!(guard.fence().condition().key, old.condition().key);
        assert_eq!(old.check(&mut db.begin()).await, Err(RecipeError::Lost));
        assert!(db.commit(old.commit().put("page", "1")).await.is_err());

        db.revoke_lease(own_lease.id()).await.unwrap();
        assert!(contest.lock.try_acquire(contest.lease.clone()).await.unwrap().is_none());
        guard.release().await.unwrap();
        db.revoke_lease(contest.lease.id()).await.unwrap();
        while !db.scan(..).all().await.unwrap().is_empty() {
            sleep(POLL).await;
        }
    });
}
