//! A fair lock with a fencing token.

use std::{
    marker::PhantomData,
    time::{Duration, Instant},
};

use palisade_client::Client;

use super::{
    error::RecipeError, fence::Fence, holding::Holding, recipe_client::RecipeClient,
    shared_lease::SharedLease, wait_queue::WaitQueue,
};
use crate::names::Tag;

/// A lock that programs share by its name.
///
/// - Callers get the lock in the order in which their requests commit. A release wakes one of them.
/// - Each request belongs to a lease. When that ends, the request leaves the queue, or loses the
///   lock. Pass a [`SharedLease`] to share a lease among locks and tasks.
/// - The lock is not reentrant: a second request of the holder waits like any other.
///
/// Keep the `Lock` or a clone for repeated use: it then reuses its keys.
///
/// # Examples
///
/// ```
/// # use std::time::Duration; use palisade::{*, recipes::{SharedLease, lock::Lock}};
/// # let db = open_blocking("mem:")?;
/// let lease = SharedLease::from(db.lease(Duration::from_secs(10))?);
/// let lock = Lock::new(&db, "printer")?;
/// let guard = lock.acquire(&lease)?;
/// db.commit(guard.fence().commit().put("printer/page", "1"))?;
/// assert!(lock.try_acquire(lease)?.is_none());
/// guard.release()?;
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Lock<C = Client> {
    queue: WaitQueue,
    client: PhantomData<C>,
}

impl<C: RecipeClient> Lock<C> {
    /// Returns the lock with this name. Reads and writes nothing.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`] for a name outside of its [limits](super).
    pub fn new(db: &C, name: &str) -> Result<Self, RecipeError> {
        let queue = WaitQueue::new(db.async_client(), Tag::Lock, name)?;
        Ok(Self { queue, client: PhantomData })
    }

    /// Waits for the lock without a time limit, also over failovers. A future that is dropped
    /// leaves the queue.
    ///
    /// # Errors
    ///
    /// After any error, the request leaves the queue, even if the outcome of its commit is unknown.
    /// So the call may be repeated.
    ///
    /// - [`RecipeError::Lost`]: the lease has ended during the wait. Not retryable with that lease.
    /// - [`RecipeError::Client`]: the request could not join the queue, for example because its
    ///   lease had ended; or the client was closed.
    pub fn acquire(&self, lease: impl Into<SharedLease>) -> C::Reply<'_, LockGuard<C>> {
        let lease = lease.into();
        C::reply(async move { self.queue.hold(&[], lease).await.map(LockGuard) })
    }

    /// Takes the lock unless another request holds it or waits for it.
    ///
    /// # Errors
    ///
    /// As for [`Lock::acquire`].
    pub fn try_acquire(&self, lease: impl Into<SharedLease>) -> C::Reply<'_, Option<LockGuard<C>>> {
        self.acquire_within(lease, Duration::ZERO)
    }

    /// Waits for the lock like [`Lock::acquire`], but returns `None` after `limit` in the queue.
    /// Joining and leaving the queue take their time in addition.
    ///
    /// # Errors
    ///
    /// As for [`Lock::acquire`].
    pub fn acquire_within(
        &self,
        lease: impl Into<SharedLease>,
        limit: Duration,
    ) -> C::Reply<'_, Option<LockGuard<C>>> {
        let lease = lease.into();
        C::reply(async move { Ok(self.queue.hold_within(lease, limit).await?.map(LockGuard)) })
    }
}

/// A held [`Lock`]. It keeps its lease alive.
///
/// Dropping it releases the lock. With a blocking client, the drop waits for that. With an
/// asynchronous one, a thread finishes it, and keeps the database open meanwhile: call
/// [`LockGuard::release`] before the program ends.
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock"]
pub struct LockGuard<C: RecipeClient = Client>(Holding<C>);

impl<C: RecipeClient> LockGuard<C> {
    /// Returns the fence, with which writes take effect only while this guard holds the lock.
    pub fn fence(&self) -> &Fence<C> {
        self.0.fence()
    }

    /// Returns the time before which the lease does not expire. Each renewal moves it.
    pub fn valid_until(&self) -> Instant {
        self.0.valid_until()
    }

    /// Waits until the lock is lost, or can no longer be known to hold: the lease has ended,
    /// [`LockGuard::valid_until`] has passed, or the holder's row was deleted.
    ///
    /// # Errors
    ///
    /// [`RecipeError::Client`] with an error that is not retryable, such as a closed client.
    pub fn lost(&self) -> C::Reply<'_, ()> {
        self.0.lost()
    }

    /// Releases the lock, with one commit.
    ///
    /// # Errors
    ///
    /// - [`RecipeError::Lost`]: the lock was lost before. Its new holder keeps it.
    /// - [`RecipeError::Client`]: the commit has failed. It is repeated in the background.
    pub fn release(self) -> C::Reply<'static, ()> {
        self.0.release()
    }
}
