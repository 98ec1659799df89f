//! The fencing token of a lock's holder or of a leader.

use std::marker::PhantomData;

use palisade_client::{Bytes, Client, Commit, Condition, Expected, Timestamp};

use super::{error::RecipeError, recipe_client::RecipeClient};

/// Refuses the writes of a holder that has lost its lock or leadership, even if it does not know.
///
/// A process can be suspended at any point, for longer than its lease. So a check before a write is
/// not enough: the check must be a part of the write. A clone of the fence does not keep the lock.
///
/// # Examples
///
/// ```
/// # use std::time::Duration; use palisade::{*, recipes::lock::Lock};
/// # let db = open_blocking("mem:")?;
/// let guard = Lock::new(&db, "printer")?.acquire(db.lease(Duration::from_secs(10))?)?;
/// let fence = guard.fence().clone();
/// db.commit(fence.commit().put("printer/page", "1"))?;
///
/// guard.release()?;
/// let late = db.commit(fence.commit().put("printer/page", "2"));
/// assert_eq!(late, Err(ClientError::ConditionFailed { condition: 0 }));
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Fence<C = Client> {
    key: Bytes,
    version_ts: Timestamp,
    client: PhantomData<C>,
}

impl<C: RecipeClient> Fence<C> {
    pub(super) fn new(key: Bytes, version_ts: Timestamp) -> Self {
        Self { key, version_ts, client: PhantomData }
    }

    /// Returns a number that is higher for each later holder. Another system keeps the highest
    /// token that it has seen, and refuses requests with a lower one. It needs all 64 bits.
    pub fn token(&self) -> u64 {
        self.version_ts.to_bits()
    }

    /// Returns the condition that the holder's row still has its version. Add it to
    /// [`Commit::conditions`].
    pub fn condition(&self) -> Condition {
        Condition { key: self.key.clone(), expected: Expected::Version(self.version_ts) }
    }

    /// Returns a new commit, whose condition 0 is [`Fence::condition`].
    pub fn commit(&self) -> Commit {
        let Condition { key, expected } = self.condition();
        Commit::new().expect(key, expected)
    }

    /// Tests [`Fence::condition`] in a transaction, and locks the holder's row. The transaction can
    /// then commit only before the next holder begins.
    ///
    /// # Errors
    ///
    /// [`RecipeError::Lost`], or the error of the read.
    pub fn check<'a>(&'a self, tx: &'a mut C::Transaction) -> C::Reply<'a, ()> {
        C::reply(async move {
            let version_ts = C::async_transaction(tx).version_of(self.key.clone()).await?;
            if version_ts == Some(self.version_ts) { Ok(()) } else { Err(RecipeError::Lost) }
        })
    }
}
