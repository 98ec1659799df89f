//! Counts how a client uses the keys that it may lease, and keeps their read leases.
//!
//! The client's clock decides only whether a lease is worth using. The ranges enforce its end.

use std::{
    collections::BTreeMap,
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{Basis, MAX_LEASED_KEY_BYTES, Outcome, TxnId};
use parking_lot::Mutex;

use super::recallable_lease::{OpenCommit, RecallableLease};

/// A key is busy from this many uses on, until a pause of [`PAUSE`] between two uses.
const BUSY_USES: u32 = 100;
const PAUSE: Duration = Duration::from_millis(100);

/// The least time between two requests for the lease of a key.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);

/// A lease is not used once it has less time left, because a commit may miss its end.
const COMMIT_TIME: Duration = Duration::from_millis(500);

/// Limit on the keys. A further one empties the cache.
const MAX_KEYS: usize = 1024;

/// Limit on the length of a cached value, in bytes.
const MAX_CACHED_BYTES: usize = 64 * 1024;

/// The value that a key has at all timestamps from its read until below the end of its lease. The
/// client does not give the lease back while this exists.
#[derive(Clone, Debug)]
pub struct ReadLease {
    /// The value.
    pub value: Option<Bytes>,
    pub(crate) until_ts: Timestamp,
    recallable: Option<Arc<RecallableLease>>,
}

impl ReadLease {
    /// Returns true if the key has the value at a timestamp that is not before its read.
    pub fn covers(&self, at_ts: Timestamp) -> bool {
        let is_covered = at_ts < self.until_ts;
        if let Some(lease) = self.recallable.as_ref().filter(|_| is_covered) {
            lease.note_read(at_ts);
        }
        is_covered
    }

    /// Notes a commit that has the end of the lease as its deadline.
    pub(crate) fn begin_commit(self) -> Option<OpenCommit> {
        self.recallable.map(RecallableLease::begin_commit)
    }
}

/// The keys that a client and its clones may lease. The drop of a lease may send a request, so none
/// is dropped under the lock.
#[derive(Debug, Default)]
pub(crate) struct ReadLeaseCache {
    keys: Mutex<BTreeMap<Bytes, Usage>>,
}

#[derive(Debug)]
struct Usage {
    /// The uses since the last pause.
    count: u32,
    last_use: Instant,
    next_request: Instant,
    lease: Option<ReadLease>,
    /// From then on, the lease has too little time left for a commit.
    usable_until: Instant,
}

impl Usage {
    fn lease_at(&self, now: Instant) -> Option<ReadLease> {
        self.lease.as_ref().filter(|_| now < self.usable_until).cloned()
    }
}

impl ReadLeaseCache {
    /// Counts a use of a key. Returns its lease, and true if the caller is to request a new one.
    pub(crate) fn count_use(&self, key: &[u8], now: Instant) -> (Option<ReadLease>, bool) {
        let mut keys = self.keys.lock();
        let Some(usage) = keys.get_mut(key) else {
            let evicted = (keys.len() >= MAX_KEYS).then(|| mem::take(&mut *keys));
            if (1..=MAX_LEASED_KEY_BYTES).contains(&key.len()) {
                let usage = Usage {
                    count: 1,
                    last_use: now,
                    next_request: now,
                    lease: None,
                    usable_until: now,
                };
                keys.insert(Bytes::copy_from_slice(key), usage);
            }
            drop((keys, evicted));
            return (None, false);
        };
        usage.count = if now < usage.last_use + PAUSE { BUSY_USES.min(usage.count + 1) } else { 1 };
        usage.last_use = now;
        let is_due = usage.count == BUSY_USES && usage.next_request <= now;
        if is_due {
            usage.next_request = now + REQUEST_INTERVAL;
        }
        (usage.lease_at(now), is_due)
    }

    /// Returns the lease of a key, if it has time left for a commit.
    pub(crate) fn get(&self, key: &[u8], now: Instant) -> Option<ReadLease> {
        self.keys.lock().get(key)?.lease_at(now)
    }

    /// Keeps the lease in the answer to a request that was sent at `sent`, if it has one.
    pub(crate) fn insert(
        &self,
        key: &[u8],
        answer: &Outcome,
        sent: Instant,
        recallable: Option<Arc<RecallableLease>>,
    ) {
        if let Outcome::Value { basis: Basis::Leased { until_ts, left_us }, value, .. } = answer
            && value.as_ref().is_none_or(|value| value.len() <= MAX_CACHED_BYTES)
        {
            let usable_until = sent + Duration::from_micros(*left_us).saturating_sub(COMMIT_TIME);
            // The original would keep the receive buffer alive.
            let value = value.as_deref().map(Bytes::copy_from_slice);
            let mut lease = Some(ReadLease { value, until_ts: *until_ts, recallable });
            if let Some(usage) = self.keys.lock().get_mut(key) {
                usage.usable_until = usable_until;
                mem::swap(&mut usage.lease, &mut lease);
            }
        }
    }

    /// Removes the lease of a key that a writer waits for, unless a later one has replaced it.
    pub(crate) fn recall(&self, key: &[u8], holder: TxnId) {
        let is_recalled = |lease: &mut ReadLease| {
            lease.recallable.as_ref().is_some_and(|lease| lease.holder == holder)
        };
        let removed = self.keys.lock().get_mut(key).map(|usage| usage.lease.take_if(is_recalled));
        drop(removed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses a key 1,000 times, and returns the numbers of the uses that request a lease.
    fn requests(interval: Duration) -> Vec<u32> {
        let (cache, start) = (ReadLeaseCache::default(), Instant::now());
        (1..=1_000).filter(|number| cache.count_use(b"key", start + interval * *number).1).collect()
    }

    #[test]
    fn only_a_busy_key_is_leased() {
        assert_eq!(requests(Duration::from_millis(2)), [100, 350, 600, 850]);
        assert_eq!(requests(PAUSE), [0; 0]);
    }
}
