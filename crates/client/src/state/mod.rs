//! State that a client and all of its clones share with their driver.

pub(crate) mod open_snapshots;
pub(crate) mod open_transactions;
pub(crate) mod read_lease_cache;
pub(crate) mod recallable_lease;
pub(crate) mod renewals;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use palisade_clock::Timestamp;
use palisade_router::RouterInput;
use palisade_wire::{ClusterVersion, Protection};
use parking_lot::Mutex;

use crate::{Simulation, environment::Environment};
use open_snapshots::OpenSnapshots;
use open_transactions::OpenTransactions;
use read_lease_cache::ReadLeaseCache;
use renewals::Renewals;

/// State shared by the clones of a client and the driver of their calls: counters, open snapshots
/// and open transactions.
#[derive(Debug, Default)]
pub struct ClientState {
    pub(crate) environment: Environment,
    /// Number of requests that were sent again. The driver counts them.
    pub(crate) retries: AtomicU64,
    /// Number of transactions that were run again.
    pub(crate) reruns: AtomicU64,
    /// Number of transaction tries so far; names the next one.
    pub(crate) owners: AtomicU64,
    /// The highest timestamp that this client has read or written.
    pub(crate) seen_ts: AtomicU64,
    /// The end of the last restore by this client or its clones.
    restored_ts: AtomicU64,
    pub(crate) snapshots: Arc<OpenSnapshots>,
    /// The snapshots that running backups read. They are among `snapshots` too.
    pub(crate) backups: Arc<OpenSnapshots>,
    pub(crate) transactions: OpenTransactions,
    /// The version that the cluster has last reported to a call with an expiry, and when.
    pub(crate) expiry_version: Mutex<Option<(ClusterVersion, Instant)>>,
    pub(crate) renewals: Renewals,
    pub(crate) read_leases: ReadLeaseCache,
    /// A node's explanation of the last request that was not permitted.
    last_denial: Mutex<Option<String>>,
}

impl ClientState {
    pub(crate) fn simulated(simulation: Arc<dyn Simulation>) -> Self {
        Self { environment: Environment::simulated(simulation), ..Self::default() }
    }

    /// Returns what the router must renew about once a second: the versions of the open snapshots,
    /// and the locks of open transactions. Shards keep both for at least four seconds.
    ///
    /// # Examples
    ///
    /// ```
    /// assert_eq!(palisade_client::ClientState::default().renewals().count(), 0);
    /// ```
    pub fn renewals(&self) -> impl Iterator<Item = RouterInput> {
        let claims = self.transactions.renew(self.environment.now());
        let locks = (!claims.is_empty()).then_some(RouterInput::KeepLocks(claims));
        self.versions().chain(locks)
    }

    /// Returns the renewals of the open snapshots and backups.
    #[doc(hidden)]
    pub fn versions(&self) -> impl Iterator<Item = RouterInput> {
        let (named, between) = self.snapshots.to_protect();
        let backups = self.backups.spaced().into_iter().map(|at_ts| Protection::Backup { at_ts });
        let protections = between.into_iter().chain(backups).map(RouterInput::Protect);
        named.into_iter().map(RouterInput::KeepVersions).chain(protections)
    }

    /// Counts requests that were sent again, for [`Client::stats`](crate::Client::stats).
    ///
    /// # Examples
    ///
    /// ```
    /// palisade_client::ClientState::default().count_retries(1);
    /// ```
    pub fn count_retries(&self, retries: u64) {
        if retries > 0 {
            self.retries.fetch_add(retries, Ordering::Relaxed);
        }
    }

    /// See [`Client::last_denial`](crate::Client::last_denial).
    #[doc(hidden)]
    pub fn last_denial(&self) -> Option<String> {
        self.last_denial.lock().clone()
    }

    /// Keeps the sentence of a denial, and leaves its rejection for the router.
    #[cfg(feature = "remote")]
    #[inline]
    pub(crate) fn take_denial(&self, outcome: &mut palisade_wire::Outcome) {
        use palisade_wire::{Outcome, Rejection};
        if let Outcome::Denied(sentence) = outcome {
            *self.last_denial.lock() = Some(String::from_utf8_lossy(sentence).into_owned());
            *outcome = Outcome::Rejected(Rejection::NotPermitted);
        }
    }

    /// Records a timestamp that the client has read or written.
    pub(crate) fn observe(&self, seen_ts: Timestamp) {
        // `fetch_max` takes the cache line from other cores even if the value stays the same.
        if seen_ts.to_bits() > self.seen_ts.load(Ordering::Relaxed) {
            self.seen_ts.fetch_max(seen_ts.to_bits(), Ordering::Relaxed);
        }
    }

    /// Call this before any range learns of that end. Then the lock of a shard in this process
    /// shows it to each reader of the restored rows.
    pub(crate) fn note_restore(&self, ended_ts: Timestamp) {
        self.restored_ts.fetch_max(ended_ts.to_bits(), Ordering::Relaxed);
    }

    pub(crate) fn restored_ts(&self) -> Timestamp {
        Timestamp::from_bits(self.restored_ts.load(Ordering::Relaxed))
    }
}
