//! Leases: granting, renewing and revoking them, by a call or in the background.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use event_listener::Event;
use futures_lite::future::{or, pending};
use futures_util::{FutureExt, future::BoxFuture};
use palisade_router::Call;
use palisade_wire::{
    self as wire, ClusterVersion, Expiry, LEASE_LIVE, LeaseId, MAX_LEASE_TTL, MIN_LEASE_TTL,
    Outcome, RecordKey,
};
use parking_lot::Mutex;

use super::records::{renewal, revocation};
use crate::{Client, ClientError, Committed, InternalClient, Rejection, environment::Environment};

/// The time limit of a renewal in the background, unless the time to live is shorter.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The least time between two tries of a renewal.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The first and the longest pause between the reads of a lease that is being revoked.
const REVOCATION_PAUSES: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(50)];

/// A holder gives up one part in so many of the time to live, because clocks drift.
const DRIFT_PARTS: u32 = 100;

impl Client {
    /// Grants a lease, and renews it in the background until the [`Lease`] is dropped. When it
    /// ends, the database deletes the keys that are attached to it. A restore ends the renewals.
    ///
    /// # Errors
    ///
    /// As for [`Client::grant_lease`], and [`ClientError::NoResources`] if the thread that renews
    /// the client's leases can't start.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let lease = client.lease(std::time::Duration::from_secs(10)).await?;
    /// client.put_expiring("workers/7", "10.0.0.7", &lease).await?;
    /// lease.revoke().await?;
    /// assert_eq!(client.get("workers/7").await?, None);
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, ClientError> {
        self.hold(new_id(&self.state.environment, ttl)?).await
    }

    /// Grants a lease, and starts its renewals.
    async fn hold(&self, id: LeaseId) -> Result<Lease, ClientError> {
        let sent = self.now();
        let granted = self.grant(id).await?;
        // A restore may bring back keys that the holder has deleted, and would never delete again.
        let bound = self.internal().bound_to(granted.commit_ts);
        let renewing = Some(bound.with_timeout(RENEWAL_TIMEOUT.min(id.ttl())));
        let state = Mutex::new(State { renewing, valid_until: valid_until(id, sent) });
        let environment = self.state.environment.clone();
        let holder = Arc::new(Holder { id, environment, state, ended: Event::new() });
        let lease = Lease { client: self.clone(), holder: holder.clone() };
        let renew = Arc::new(move || holder.clone().renew());
        self.state.renewals.add(id, renew, sent, &self.state.environment)?;
        Ok(lease)
    }

    /// Grants a lease that the caller renews, with [`Client::renew_lease`]. It ends once `ttl` has
    /// passed since the last renewal. Any client may use its id.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`]. A lease whose grant has an unknown outcome ends by itself.
    ///
    /// - [`ClientError::InvalidExpiry`]: `ttl` is not between [`MIN_LEASE_TTL`] and
    ///   [`MAX_LEASE_TTL`]. Not retryable.
    /// - [`ClientError::ExpiryUnavailable`] and [`ClientError::NoEntropy`]. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let lease = client.grant_lease(std::time::Duration::from_secs(60)).await?;
    /// client.put_expiring("uploads/7/part/1", "bytes", lease).await?;
    /// client.renew_lease(lease).await?;
    /// client.revoke_lease(lease).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn grant_lease(&self, ttl: Duration) -> Result<LeaseId, ClientError> {
        let id = new_id(&self.state.environment, ttl)?;
        self.grant(id).await.map(|_| id)
    }

    async fn grant(&self, id: LeaseId) -> Result<Committed, ClientError> {
        self.require_expiry().await?;
        let key = RecordKey::Lease(id).to_bytes();
        self.put(key, Bytes::from_static(LEASE_LIVE)).await
    }

    /// Restarts the time of a lease. [`Client::grant_lease`] has an example.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`]; repeating the call is safe. [`ClientError::LeaseEnded`] is not
    /// retryable.
    pub async fn renew_lease(&self, lease: LeaseId) -> Result<Committed, ClientError> {
        // The version decides the form of later renewals. This one must not wait for another node.
        let learn_version = self.require_expiry().then(|_| pending());
        or(self.commit_internal(self.renewal(lease)), learn_version).await
    }

    /// Ends a lease, and waits until its keys are deleted. Succeeds also if it has ended before.
    /// [`Client::grant_lease`] has an example.
    ///
    /// # Errors
    ///
    /// As for [`Client::put`]; repeating the call is safe. After [`ClientError::Deadline`], the
    /// lease may have ended. The database then still deletes its keys.
    pub async fn revoke_lease(&self, lease: LeaseId) -> Result<(), ClientError> {
        let deadline = self.deadline();
        match self.commit_internal(revocation(lease)).await {
            Ok(_) | Err(ClientError::LeaseEnded { .. }) => {}
            Err(error) => return Err(error),
        }
        let (key, [mut pause, longest]) = (RecordKey::Lease(lease).to_bytes(), REVOCATION_PAUSES);
        loop {
            let left = deadline.saturating_duration_since(self.now());
            match self.with_timeout(left).get(&key).await {
                Ok(None) => return Ok(()),
                Ok(Some(_)) if !left.is_zero() => {
                    self.state.environment.sleep(pause.min(left)).await;
                }
                Ok(Some(_)) | Err(ClientError::Deadline { .. }) => break,
                Err(error) => return Err(error),
            }
            pause = longest.min(2 * pause);
        }
        let reason = "the lease has ended, and its keys are still to be deleted";
        Err(ClientError::Deadline { after: self.timeout, reason, outcome_unknown: true })
    }

    fn renewal(&self, lease: LeaseId) -> wire::Commit {
        renewal(lease, self.known_version() >= ClusterVersion::RENEWAL_RECORDS)
    }

    fn commit_call(&self, commit: wire::Commit) -> Call {
        Call::Commit { commit, locks: None, protocol: self.commit_protocol }
    }
}

impl InternalClient<'_> {
    /// Like [`Client::lease`], for a [prompt](LeaseId::is_prompt) lease: an outage extends it by
    /// less than its time to live.
    ///
    /// # Errors
    ///
    /// As for [`Client::lease`].
    pub async fn prompt_lease(self, ttl: Duration) -> Result<Lease, ClientError> {
        self.0.hold(new_id(&self.0.state.environment, ttl)?.into_prompt()).await
    }
}

/// A lease that its client renews, each time a third of its time to live has passed; see
/// [`Client::lease`].
///
/// Dropping it revokes the lease without waiting. If that request is lost, as when the program
/// exits, the lease expires. Like a clone of the client, it keeps an embedded database open.
#[derive(Debug)]
#[must_use = "dropping a lease revokes it"]
pub struct Lease {
    client: Client,
    holder: Arc<Holder>,
}

/// The part of a lease that it shares with the thread of the renewals.
#[derive(Debug)]
struct Holder {
    id: LeaseId,
    environment: Environment,
    state: Mutex<State>,
    ended: Event,
}

#[derive(Debug)]
struct State {
    /// `None` once the renewals have ended. The thread has no other clone, so it never keeps an
    /// embedded database open.
    renewing: Option<Client>,
    valid_until: Instant,
}

impl Lease {
    /// Returns the id, with which any client can attach keys.
    pub fn id(&self) -> LeaseId {
        self.holder.id
    }

    /// Returns how long the lease lasts after each renewal.
    pub fn ttl(&self) -> Duration {
        self.id().ttl()
    }

    /// Returns the time before which the lease does not expire: when the last acknowledged renewal
    /// was sent, plus 99% of the time to live. It lies in the past once [`Lease::ended`] resolves.
    ///
    /// Another client may revoke the lease earlier, and an [`Instant`] does not count a suspend of
    /// the machine. To protect data, make the commit depend on a key of the lease.
    pub fn valid_until(&self) -> Instant {
        self.holder.state.lock().valid_until
    }

    /// Waits until a renewal finds that the lease has ended. Also resolves once it can never be
    /// renewed again, because the database is closed, was restored, or refuses the user. Does not
    /// resolve while the database is unreachable: see [`Lease::valid_until`].
    pub async fn ended(&self) {
        loop {
            let notified = self.holder.ended.listen();
            if self.holder.state.lock().renewing.is_none() {
                return;
            }
            notified.await;
        }
    }

    /// Ends the lease, and waits until its keys are deleted.
    ///
    /// # Errors
    ///
    /// As for [`Client::revoke_lease`]. The lease is not renewed any more, with any error.
    pub async fn revoke(self) -> Result<(), ClientError> {
        self.client.revoke_lease(self.id()).await?;
        self.holder.end();
        Ok(())
    }
}

impl From<&Lease> for Expiry {
    fn from(lease: &Lease) -> Self {
        Self::Lease(lease.id())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // In a forked child, the lease is the parent's, and a lock may be held for ever.
        if self.client.transport.is_forked() {
            return;
        }
        self.client.state.renewals.remove(self.id());
        if self.holder.end().is_some() {
            self.client.send(self.client.commit_call(revocation(self.id())));
        }
    }
}

impl Holder {
    /// Sends a renewal. If that fails, the future returns when to try again.
    fn renew(self: Arc<Self>) -> BoxFuture<'static, Option<Instant>> {
        let sent = self.environment.now();
        let start = |client: &Client| {
            client.start_call(client.commit_call(client.renewal(self.id)), Duration::ZERO)
        };
        let call = self.state.lock().renewing.as_ref().map(start);
        async move { self.renewed(call?.await, sent) }.boxed()
    }

    fn renewed(&self, result: Result<Outcome, ClientError>, sent: Instant) -> Option<Instant> {
        match result.and_then(|outcome| Committed::of(&outcome)) {
            Ok(_) => {
                let mut state = self.state.lock();
                state.renewing.as_ref()?;
                state.valid_until = state.valid_until.max(valid_until(self.id, sent));
                None
            }
            Err(error) if is_final(&error) => {
                self.end();
                None
            }
            Err(_) => Some(sent + RETRY_PAUSE),
        }
    }

    /// Ends the renewals. Returns their client, unless they had ended before.
    fn end(&self) -> Option<Client> {
        let mut state = self.state.lock();
        state.valid_until = state.valid_until.min(self.environment.now());
        let client = state.renewing.take();
        drop(state);
        self.ended.notify(usize::MAX);
        client
    }
}

fn new_id(environment: &Environment, ttl: Duration) -> Result<LeaseId, ClientError> {
    LeaseId::new(environment.random()?, ttl).ok_or_else(|| {
        let days = MAX_LEASE_TTL.as_secs() / (24 * 3_600);
        let reason = format!("a lease lasts from {MIN_LEASE_TTL:?} to {days} days, not {ttl:?}");
        ClientError::InvalidExpiry(reason)
    })
}

fn valid_until(lease: LeaseId, sent: Instant) -> Instant {
    sent + (lease.ttl() - lease.ttl() / DRIFT_PARTS)
}

/// Returns true if no later renewal can succeed.
fn is_final(error: &ClientError) -> bool {
    match error {
        ClientError::ConditionFailed { .. }
        | ClientError::Closed
        | ClientError::Restored
        | ClientError::Stopped { .. }
        | ClientError::Rejected(Rejection::NotPermitted) => true,
        ClientError::LoginRefused { .. } => !error.is_retryable(),
        _ => false,
    }
}
