//! A place in the queue of an advisory lock.
//!
//! The lock's key lists the ids of leases, and the first live one has the lock. Each change is a
//! compare-and-set that drops the ended leases, and appends or removes the writer's own. So a claim
//! that is first stays first until it is withdrawn, or its lease ends.
//!
//! A byte behind the list *marks* its first claim as [kept](super::kept_claims). Release 4 ignores
//! that byte.

use std::time::{Duration, Instant};

use bytes::Bytes;
use palisade_client::{ClientError, Commit, Expected, Lease};
use palisade_sql_values::error::{Result, Retry};
use palisade_wire::{LEASE_LIVE, LeaseId, RecordKey};

use super::{
    databases::{Fault, Store},
    errors::of_client,
    lock_queues::Claim,
};

/// The time after which the locks of a dead node are free, unless an outage extends it.
pub(super) const TTL: Duration = Duration::from_secs(15);

/// The shortest and the longest pause of a claim that waits.
const PAUSES: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(200)];

/// The time for which a try waits for a store with a kept claim. That store may be dead.
const ANSWER_TIME: Duration = Duration::from_secs(2);

const MARK: u8 = b'k';

/// Returns true if the renewals of a lease are on time.
pub(super) fn is_fresh(lease: &Lease, now: Instant) -> bool {
    lease.valid_until() > now + TTL / 2
}

/// The claims of one lock.
#[derive(Debug, Default)]
struct Claims {
    leases: Vec<LeaseId>,
    is_first_kept: bool,
}

impl Claims {
    fn decode(value: &[u8]) -> Self {
        let (ids, rest) = value.as_chunks::<{ size_of::<LeaseId>() }>();
        let leases = ids.iter().filter_map(|id| LeaseId::from_bytes(id)).collect();
        Self { leases, is_first_kept: rest == [MARK] }
    }

    fn encode(&self) -> Option<Bytes> {
        let ids = self.leases.iter().flat_map(|lease| lease.to_bytes());
        (!self.leases.is_empty()).then(|| ids.chain(self.is_first_kept.then_some(MARK)).collect())
    }

    fn remove(&mut self, lease: LeaseId) {
        self.is_first_kept &= self.leases.first() != Some(&lease);
        self.leases.retain(|other| *other != lease);
    }

    /// Returns true if the store of the only claim may have no use for it.
    fn may_be_idle(&self) -> bool {
        self.is_first_kept && self.leases.len() == 1
    }
}

/// Returns true if the value of a lock's key has only one claim, and that with its mark.
pub(super) fn is_only_kept_claim(value: &[u8], lease: LeaseId) -> bool {
    let claims = Claims::decode(value);
    claims.may_be_idle() && claims.leases == [lease]
}

/// How a session asks for a lock.
#[derive(Clone, Copy)]
pub(super) struct Request {
    /// False for a try, which waits only to learn whether a kept claim is idle.
    pub(super) waits: bool,
    /// True if the claim gets the mark, provided that it is the first.
    pub(super) is_kept: bool,
}

/// The end of a wait.
pub(super) enum Place {
    First,
    /// A try has found that the lock is in use, and has withdrawn.
    Behind,
    /// The key does not name the lease any more.
    Lost,
}

/// The key of one lock.
#[derive(Clone, Copy)]
pub(super) struct StoredQueue<'a> {
    pub(super) store: &'a Store,
    pub(super) key: &'a Bytes,
}

impl<'a> StoredQueue<'a> {
    pub(super) fn of(store: &'a Store, key: &'a Bytes) -> Self {
        Self { store, key }
    }

    /// Appends the spare lease or a new one. A try returns `None` for a lock that is in use.
    pub(super) async fn append(
        self,
        Request { waits, is_kept }: Request,
        spare: &mut Option<Lease>,
    ) -> Result<Option<Claim>> {
        let Store { client, environment, planted, .. } = self.store;
        let asks = !planted.is(Fault::UnaskedClaim);
        // Most locks are free, which the commit checks without a read.
        let (mut stored, mut live) = if waits { Default::default() } else { self.read().await? };
        while waits || live.leases.is_empty() || live.may_be_idle() && asks {
            let lease = match spare.take().filter(|lease| is_fresh(lease, environment.now())) {
                Some(lease) => lease,
                None => client.internal().prompt_lease(TTL).await.map_err(of_client)?,
            };
            let is_first = live.leases.is_empty();
            live.is_first_kept |= is_first && is_kept;
            live.leases.push(lease.id());
            let replaced = self.replace(stored, &live).await;
            if let Err(error) = &replaced
                && error.retry == Some(Retry::Conflict)
            {
                // The next try must not find this claim, which may have been stored.
                lease.revoke().await.map_err(of_client)?;
                return Err(Retry::Conflict.into());
            }
            if replaced? {
                return Ok(Some(Claim { lease, granted_at: is_first.then(|| environment.now()) }));
            }
            *spare = Some(lease);
            (stored, live) = self.read().await?;
        }
        Ok(None)
    }

    /// Waits until a lease is first. Unless it `waits`, it stays only behind a kept claim.
    pub(super) async fn wait(self, own: LeaseId, waits: bool) -> Result<Place> {
        let (environment, [shortest, longest]) = (&self.store.environment, PAUSES);
        let began = environment.now();
        loop {
            // The pauses add at most an eighth to a long wait.
            let waited = environment.now() - began;
            environment.sleep((waited / 8).clamp(shortest, longest)).await;
            let (stored, mut live) = self.read().await?;
            match live.leases.iter().position(|lease| *lease == own) {
                None => return Ok(Place::Lost),
                Some(0) => return Ok(Place::First),
                Some(_) if waits || live.is_first_kept && waited < ANSWER_TIME => {}
                Some(_) => {
                    // Later tries need not wait for a dead store again.
                    live.is_first_kept = false;
                    live.remove(own);
                    // If it is first by now, other tries may have taken the lock for held.
                    if self.replace(stored, &live).await? {
                        return Ok(Place::Behind);
                    }
                }
            }
        }
    }

    /// It takes one commit if the claim is the only one, and has a mark as stated.
    pub(super) async fn withdraw(self, own: LeaseId, is_marked: bool) -> Result<()> {
        let alone = Claims { leases: vec![own], is_first_kept: is_marked };
        let (mut stored, mut others) = (alone.encode(), Claims::default());
        while !self.replace(stored, &others).await? {
            (stored, others) = self.read().await?;
            others.remove(own);
        }
        Ok(())
    }

    /// Removes the mark of a claim, if that has one.
    pub(super) async fn unmark(self, lease: LeaseId) -> Result<()> {
        loop {
            let (stored, live) = self.read().await?;
            let is_marked = live.is_first_kept && live.leases.first() == Some(&lease);
            if !is_marked || self.replace(stored, &Claims { is_first_kept: false, ..live }).await? {
                return Ok(());
            }
        }
    }

    /// Returns the value of the key, and the claims in it whose leases are live.
    async fn read(self) -> Result<(Option<Bytes>, Claims)> {
        let client = &self.store.client;
        let Some(stored) = client.get(self.key).await.map_err(of_client)? else {
            return Ok(Default::default());
        };
        let mut claims = Claims::decode(&stored.value);
        let keys = claims.leases.iter().map(|lease| RecordKey::Lease(*lease).to_bytes());
        let records = client.get_many(keys).await.map_err(of_client)?;
        for (lease, record) in claims.leases.clone().into_iter().zip(records) {
            if record.is_none_or(|record| record.value != LEASE_LIVE) {
                claims.remove(lease);
            }
        }
        Ok((Some(stored.value), claims))
    }

    /// Returns false if the key has another value than `stored`.
    async fn replace(self, stored: Option<Bytes>, claims: &Claims) -> Result<bool> {
        let commit =
            Commit::new().expect(self.key, stored.map_or(Expected::Absent, Expected::Value));
        let commit = match claims.encode() {
            Some(value) => commit.put(self.key, value),
            None => commit.delete(self.key),
        };
        match self.store.client.commit(commit).await {
            Ok(_) => Ok(true),
            Err(ClientError::ConditionFailed { .. }) => Ok(false),
            Err(error) => Err(of_client(error)),
        }
    }
}
