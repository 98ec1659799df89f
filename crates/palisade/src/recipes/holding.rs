//! A claim in the hands of a caller: the common part of a lock's guard, a leadership and a
//! registration.

use std::time::Instant;

use futures_lite::future;
use palisade_client::{Client, ClientError, Expected, Timestamp};

use super::{
    claim::Claim,
    error::RecipeError,
    fence::Fence,
    recipe_client::RecipeClient,
    shared_lease::SharedLease,
    time::{sleep, snapshot_ts},
    waiting::{next_changes, pause_before_retry},
};

#[derive(Debug)]
pub(super) struct Holding<C: RecipeClient> {
    client: Client,
    lease: SharedLease,
    fence: Fence<C>,
    /// `None` once its removal has begun.
    claim: Option<Claim>,
}

impl<C: RecipeClient> Holding<C> {
    pub(super) fn new(claim: Claim, version_ts: Timestamp) -> Self {
        Self {
            client: claim.client().clone(),
            lease: claim.lease().clone(),
            fence: Fence::new(claim.key().clone(), version_ts),
            claim: Some(claim),
        }
    }

    pub(super) fn fence(&self) -> &Fence<C> {
        &self.fence
    }

    pub(super) fn valid_until(&self) -> Instant {
        self.lease.valid_until()
    }

    /// Waits until the row is gone, or may be gone.
    pub(super) fn lost(&self) -> C::Reply<'_, ()> {
        let lease_lost = async {
            future::or(self.lease.ended(), self.validity_ended()).await;
            Ok(())
        };
        C::reply(future::or(lease_lost, self.row_lost()))
    }

    async fn validity_ended(&self) {
        while let Some(left) = self.lease.time_left() {
            sleep(left).await;
        }
    }

    async fn row_lost(&self) -> Result<(), RecipeError> {
        loop {
            match self.read_and_watch().await {
                Err(ClientError::WatchTooOld { .. }) => {}
                Err(error) if error.is_retryable() => pause_before_retry().await,
                ended => return Ok(ended?),
            }
        }
    }

    /// Returns once the row has another version, or none.
    async fn read_and_watch(&self) -> Result<(), ClientError> {
        let (own, snapshot) = (self.fence.condition(), self.client.snapshot());
        let found = snapshot.get(&own.key).await?;
        if found.is_some_and(|row| own.expected == Expected::Version(row.version_ts)) {
            let seen_ts = snapshot_ts(&snapshot, &own.key).await?;
            let mut watch = self.client.watch_after(&own.key..=&own.key, seen_ts)?;
            drop(snapshot);
            next_changes(&mut watch).await?;
        }
        Ok(())
    }

    pub(super) fn release(mut self) -> C::Reply<'static, ()> {
        self.begin_removal()
    }

    fn begin_removal(&mut self) -> C::Reply<'static, ()> {
        let claim = self.claim.take();
        C::reply(async move {
            let Some(mut claim) = claim else { return Ok(()) };
            if claim.remove().await? { Ok(()) } else { Err(RecipeError::Lost) }
        })
    }
}

impl<C: RecipeClient> Drop for Holding<C> {
    /// A blocking client waits for the removal. For an asynchronous one, the future is dropped with
    /// the claim, which is then removed in the background.
    fn drop(&mut self) {
        if self.claim.is_some() {
            drop(self.begin_removal());
        }
    }
}
