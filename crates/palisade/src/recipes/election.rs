//! The election of one leader among programs.

use std::{marker::PhantomData, time::Instant};

use palisade_client::{Bytes, BytesLike, Client};

use super::{
    error::RecipeError,
    fence::Fence,
    holding::Holding,
    mirror::{Claims, Mirror, read_claims},
    recipe_client::RecipeClient,
    shared_lease::SharedLease,
    wait_queue::WaitQueue,
};
use crate::names::Tag;

/// An election that programs share by its name.
///
/// It is a [`Lock`](super::lock::Lock) whose holder announces a value, such as its address.
/// Candidates lead in the order of their campaigns. An observer needs no lease, and only the right
/// to read.
///
/// # Examples
///
/// ```
/// # use std::time::Duration; use palisade::{*, recipes::election::Election};
/// # let db = open_blocking("mem:")?;
/// let election = Election::new(&db, "scheduler")?;
/// let leadership = election.campaign("10.0.0.7:80", db.lease(Duration::from_secs(10))?)?;
/// assert_eq!(election.leader()?.unwrap().value, "10.0.0.7:80");
/// leadership.resign()?;
/// assert_eq!(election.leader()?, None);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Election<C = Client> {
    queue: WaitQueue,
    client: PhantomData<C>,
}

/// The leader of an [`Election`], as other programs see it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// The value of its campaign.
    pub value: Bytes,
    /// Its [`Fence::token`].
    pub token: u64,
}

impl Leader {
    fn among(candidates: &Claims) -> Option<Self> {
        let oldest = candidates.values().min_by_key(|candidate| candidate.version_ts)?;
        Some(Self { value: oldest.value.clone(), token: oldest.version_ts.to_bits() })
    }
}

impl<C: RecipeClient> Election<C> {
    /// Returns the election with this name. Reads and writes nothing.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`] for a name outside of its [limits](super).
    pub fn new(db: &C, name: &str) -> Result<Self, RecipeError> {
        let queue = WaitQueue::new(db.async_client(), Tag::Election, name)?;
        Ok(Self { queue, client: PhantomData })
    }

    /// Becomes a candidate, and waits without a time limit until it leads. A future that is dropped
    /// withdraws the candidate.
    ///
    /// # Errors
    ///
    /// As for [`Lock::acquire`](super::lock::Lock::acquire), and [`RecipeError::InvalidArgument`]
    /// for a value of more than [`MAX_ANNOUNCED_BYTES`](super::MAX_ANNOUNCED_BYTES).
    pub fn campaign(
        &self,
        value: impl BytesLike,
        lease: impl Into<SharedLease>,
    ) -> C::Reply<'_, Leadership<C>> {
        let (value, lease) = (value.into_bytes_like(), lease.into());
        C::reply(async move { self.queue.hold(&value, lease).await.map(Leadership) })
    }

    /// Returns the current leader, or `None` if there is no candidate. The leader's own
    /// [`Election::campaign`] may not have returned yet.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidRow`], or the error of a scan.
    pub fn leader(&self) -> C::Reply<'_, Option<Leader>> {
        C::reply(async {
            Ok(Leader::among(&read_claims(self.queue.client(), self.queue.entries()).await?))
        })
    }

    /// Reads the current leader, and begins to follow its changes.
    ///
    /// # Errors
    ///
    /// As for [`Election::leader`].
    pub fn observe(&self) -> C::Reply<'_, LeaderWatch<C>> {
        C::reply(async {
            let mirror = Mirror::open(self.queue.client(), self.queue.entries()).await?;
            Ok(LeaderWatch { leader: Leader::among(mirror.claims()), mirror, client: PhantomData })
        })
    }
}

/// The lead of an [`Election`]. It keeps its lease alive. Dropping it resigns, as a
/// [`LockGuard`](super::lock::LockGuard) releases its lock.
#[derive(Debug)]
#[must_use = "dropping the leadership resigns"]
pub struct Leadership<C: RecipeClient = Client>(Holding<C>);

impl<C: RecipeClient> Leadership<C> {
    /// Returns the fence, with which writes take effect only during this leadership.
    pub fn fence(&self) -> &Fence<C> {
        self.0.fence()
    }

    /// Returns the time before which the lease does not expire. Each renewal moves it.
    pub fn valid_until(&self) -> Instant {
        self.0.valid_until()
    }

    /// Waits until the leadership is lost, or can no longer be known to hold.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::lost`](super::lock::LockGuard::lost).
    pub fn lost(&self) -> C::Reply<'_, ()> {
        self.0.lost()
    }

    /// Passes the lead to the next candidate.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::release`](super::lock::LockGuard::release).
    pub fn resign(self) -> C::Reply<'static, ()> {
        self.0.release()
    }
}

/// Follows the leader of an [`Election`]. It holds the values of all candidates in memory.
#[derive(Debug)]
pub struct LeaderWatch<C = Client> {
    mirror: Mirror,
    leader: Option<Leader>,
    client: PhantomData<C>,
}

impl<C: RecipeClient> LeaderWatch<C> {
    /// Returns the leader as of the last [`LeaderWatch::next_leader`], or of the watch's beginning.
    pub fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref()
    }

    /// Waits for the next change of the leader, without a time limit and over failovers. Returns
    /// `None` if no candidate is left. A future that is dropped loses no change.
    ///
    /// Returns each leader in turn. If the database no longer keeps the changes since the last
    /// call, it continues with the current leader.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidRow`], or [`RecipeError::Client`] with an error that is not retryable.
    pub fn next_leader(&mut self) -> C::Reply<'_, Option<Leader>> {
        C::reply(async {
            loop {
                self.mirror.advance().await?;
                let leader = Leader::among(self.mirror.claims());
                if leader != self.leader {
                    self.leader.clone_from(&leader);
                    return Ok(leader);
                }
            }
        })
    }
}
