//! A place in the queue of an advisory lock.
//!
//! The lock's key lists the ids of leases, and the first live one has the lock. Each change is a
//! compare-and-set that drops the ended leases, and appends or removes the writer's own. So a claim
//! that is first stays first until it is withdrawn, or its lease ends.

use std::time::{Duration, Instant};

use bytes::Bytes;
use palisade_client::{Client, ClientError, Commit, Expected, Lease};
use palisade_sql_values::error::{Result, Retry};
use palisade_wire::{LEASE_LIVE, LeaseId, RecordKey};

use super::errors::of_client;
use crate::environment::Environment;

/// The time after which the locks of a dead node are free, unless an outage extends it.
pub(super) const TTL: Duration = Duration::from_secs(15);

/// The shortest and the longest pause of a claim that waits.
const PAUSES: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(200)];

/// Dropping it revokes its lease.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) lease: Lease,
    pub(super) granted_at: Option<Instant>,
}

impl Claim {
    pub(super) fn lease_key(&self) -> Bytes {
        RecordKey::Lease(self.lease.id()).to_bytes()
    }
}

/// Returns true if the renewals of a lease are on time.
pub(super) fn is_fresh(lease: &Lease, now: Instant) -> bool {
    lease.valid_until() > now + TTL / 2
}

/// The key of one lock.
#[derive(Clone, Copy)]
pub(super) struct StoredQueue<'a> {
    pub(super) client: &'a Client,
    pub(super) environment: &'a Environment,
    pub(super) key: &'a Bytes,
}

fn encode(leases: &[LeaseId]) -> Option<Bytes> {
    (!leases.is_empty()).then(|| leases.iter().flat_map(|it| it.to_bytes()).collect())
}

impl StoredQueue<'_> {
    /// Appends the spare lease or a new one. Unless it `waits`, returns `None` for a held lock.
    pub(super) async fn append(
        self,
        waits: bool,
        spare: &mut Option<Lease>,
    ) -> Result<Option<Claim>> {
        // Most locks are free, which the commit checks without a read.
        let (mut stored, mut live) = if waits { Default::default() } else { self.read().await? };
        while waits || live.is_empty() {
            let lease = match spare.take().filter(|lease| is_fresh(lease, self.environment.now())) {
                Some(lease) => lease,
                None => self.client.internal().prompt_lease(TTL).await.map_err(of_client)?,
            };
            live.push(lease.id());
            let replaced = self.replace(stored, &live).await;
            if let Err(error) = &replaced
                && error.retry == Some(Retry::Conflict)
            {
                // The next try must not find this claim, which may have been stored.
                lease.revoke().await.map_err(of_client)?;
                return Err(Retry::Conflict.into());
            }
            if replaced? {
                let granted_at = (live.len() == 1).then(|| self.environment.now());
                return Ok(Some(Claim { lease, granted_at }));
            }
            *spare = Some(lease);
            (stored, live) = self.read().await?;
        }
        Ok(None)
    }

    /// Waits until a lease is first. Returns false if it has lost its place.
    pub(super) async fn wait(self, own: LeaseId) -> Result<bool> {
        let (began, [shortest, longest]) = (self.environment.now(), PAUSES);
        loop {
            // The pauses add at most an eighth to a long wait.
            let waited = self.environment.now() - began;
            self.environment.sleep((waited / 8).clamp(shortest, longest)).await;
            if let place @ (None | Some(0)) = self.read().await?.1.iter().position(|it| *it == own)
            {
                return Ok(place.is_some());
            }
        }
    }

    pub(super) async fn withdraw(self, own: LeaseId) -> Result<()> {
        let (mut stored, mut others) = (encode(&[own]), Vec::new());
        while !self.replace(stored, &others).await? {
            (stored, others) = self.read().await?;
            others.retain(|it| *it != own);
        }
        Ok(())
    }

    /// Returns the value of the key, and the live leases in it.
    async fn read(self) -> Result<(Option<Bytes>, Vec<LeaseId>)> {
        let Some(stored) = self.client.get(self.key).await.map_err(of_client)? else {
            return Ok(Default::default());
        };
        let ids = stored.value.chunks(size_of::<LeaseId>()).filter_map(LeaseId::from_bytes);
        let keys = ids.clone().map(|id| RecordKey::Lease(id).to_bytes());
        let records = ids.zip(self.client.get_many(keys).await.map_err(of_client)?);
        let live = records.filter_map(|(id, it)| (it?.value == LEASE_LIVE).then_some(id)).collect();
        Ok((Some(stored.value), live))
    }

    /// Returns false if the key has another value than `stored`.
    async fn replace(self, stored: Option<Bytes>, leases: &[LeaseId]) -> Result<bool> {
        let commit =
            Commit::new().expect(self.key, stored.map_or(Expected::Absent, Expected::Value));
        let commit = match encode(leases) {
            Some(value) => commit.put(self.key, value),
            None => commit.delete(self.key),
        };
        match self.client.commit(commit).await {
            Ok(_) => Ok(true),
            Err(ClientError::ConditionFailed { .. }) => Ok(false),
            Err(error) => Err(of_client(error)),
        }
    }
}
