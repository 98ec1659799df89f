//! A lease with several owners.

use std::{
    ops::Deref,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use palisade_client::{BlockingLease, Lease};

/// A [`Lease`] that several locks, elections, groups and tasks can use. It is revoked when its last
/// clone is dropped. Each guard, leadership and registration has one.
///
/// # Examples
///
/// ```
/// # use std::time::Duration; use palisade::{*, recipes::{SharedLease, lock::Lock}};
/// # let db = open_blocking("mem:")?;
/// let lease = SharedLease::from(db.lease(Duration::from_secs(10))?);
/// let printer = Lock::new(&db, "printer")?.acquire(&lease)?;
/// let scanner = Lock::new(&db, "scanner")?.acquire(&lease)?;
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct SharedLease(Arc<Lease>);

impl SharedLease {
    /// Returns for how long the lease is known to hold, or `None` if it may have ended.
    #[expect(clippy::disallowed_methods, reason = "the validity is an instant of this process")]
    pub(super) fn time_left(&self) -> Option<Duration> {
        self.valid_until().checked_duration_since(Instant::now())
    }

    pub(super) fn downgrade(&self) -> Weak<Lease> {
        Arc::downgrade(&self.0)
    }
}

impl Deref for SharedLease {
    type Target = Lease;

    fn deref(&self) -> &Lease {
        &self.0
    }
}

impl From<Lease> for SharedLease {
    fn from(lease: Lease) -> Self {
        Self(Arc::new(lease))
    }
}

impl From<BlockingLease> for SharedLease {
    fn from(lease: BlockingLease) -> Self {
        Lease::from(lease).into()
    }
}

impl From<&Self> for SharedLease {
    fn from(lease: &Self) -> Self {
        lease.clone()
    }
}
