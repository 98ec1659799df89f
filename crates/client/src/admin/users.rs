//! Reads and changes users and roles. No part of the public API.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_timer::Delay;
use futures_util::future::join_all;
use palisade_access::{
    Identity, Policy, PolicyCall, PolicyChange, PolicyError, PolicyReply, PolicyRequest,
};
use palisade_router::Call;
use palisade_wire::{Outcome, PeerAddress, ShardId};
use thiserror::Error;

use crate::{ClientError, InternalClient, entropy::fresh_session, error::unexpected};

/// How long a change waits until all connected shards enforce it, and the pause between two looks.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(1);
const SPREAD_PAUSE: Duration = Duration::from_millis(5);

/// Why a call about users has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum UsersError {
    /// The request has no answer, or the caller is no administrator.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The change is invalid, or the database can't have users.
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

impl UsersError {
    /// Returns true if a change may have taken effect despite the error.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Client(error) => error.is_outcome_unknown(),
            Self::Policy(error) => {
                matches!(error, PolicyError::OutcomeUnknown | PolicyError::Malformed)
            }
        }
    }
}

#[expect(clippy::missing_errors_doc, reason = "each call can fail with any `UsersError`")]
impl InternalClient<'_> {
    /// Returns the current users and roles. Needs an administrator.
    pub async fn policy(self) -> Result<Policy, UsersError> {
        Ok(Arc::unwrap_or_clone(self.ask_policy(&PolicyRequest::Read).await?.into_policy()?))
    }

    /// Applies all changes or none, and returns the number of the new policy. Needs an
    /// administrator.
    ///
    /// Waits up to a second until all connected shards enforce the changes, so that a new token
    /// works at once.
    pub async fn change_policy(self, changes: Vec<PolicyChange>) -> Result<u64, UsersError> {
        let number = self.update(PolicyCall::new(fresh_session()?.0, changes)?).await?;
        self.wait_for_policy(number, SPREAD_TIMEOUT).await;
        Ok(number)
    }

    async fn update(self, mut call: PolicyCall) -> Result<u64, UsersError> {
        let (start, mut may_have_run) = (Instant::now(), false);
        let error = loop {
            let reply = match self.ask_policy(&call.request()).await {
                Ok(reply) => reply,
                Err(error) => break error,
            };
            // A shard that lags knows nothing of earlier tries of the request.
            may_have_run = matches!(reply, PolicyReply::Failed(PolicyError::NotFinalized));
            if let Some(number) = call.receive(reply)? {
                return Ok(number);
            }
            if may_have_run {
                Delay::new(SPREAD_PAUSE).await;
            }
            if start.elapsed() >= self.0.timeout {
                let (after, reason) = (self.0.timeout, "users or roles were changed meanwhile");
                break ClientError::Deadline { after, reason, outcome_unknown: false };
            }
        };
        Err(if may_have_run { PolicyError::OutcomeUnknown.into() } else { error.into() })
    }

    /// Waits until each connected shard enforces the policy `number` or a later one, but at most
    /// for `limit`. Returns true if all shards of the cluster have confirmed that.
    pub async fn wait_for_policy(self, number: u64, limit: Duration) -> bool {
        let Ok(topology) = self.topology().await else { return false };
        let shards = topology.members().flat_map(|it| {
            (0..)
                .take(it.client.len())
                .map(|shard| PeerAddress { node: it.node, shard: ShardId(shard) })
        });
        !join_all(shards.map(|at| self.wait_for_policy_at(at, number, limit)))
            .await
            .contains(&false)
    }

    /// Returns once no shard enforces a policy before `number`. A shard that this client does not
    /// reach may still run, so it then waits for the `lifetime` of a policy that is not confirmed.
    pub async fn outwait_older_policies(self, number: u64, lifetime: Duration) {
        let start = Instant::now();
        if !self.wait_for_policy(number, lifetime).await {
            Delay::new(lifetime.saturating_sub(start.elapsed())).await;
        }
    }

    async fn wait_for_policy_at(self, at: PeerAddress, number: u64, limit: Duration) -> bool {
        let start = Instant::now();
        while let Some(left) = limit.checked_sub(start.elapsed())
            && let Ok(identity) = self.0.with_timeout(left).internal().identity(Some(at)).await
        {
            if identity.policy_number >= Some(number) {
                return true;
            }
            Delay::new(SPREAD_PAUSE).await;
        }
        false
    }

    /// Returns the user of this client, with its roles and grants.
    pub async fn whoami(self) -> Result<Identity, UsersError> {
        self.identity(None).await
    }

    async fn identity(self, at: Option<PeerAddress>) -> Result<Identity, UsersError> {
        match self.0.call(Call::Identity(at)).await? {
            Outcome::Identity(bytes) => {
                Ok(Identity::from_bytes(&bytes).or(Err(PolicyError::Malformed))?)
            }
            // The connection to a program of version 19 answers in its place.
            Outcome::Policy(_) => Err(PolicyError::NotFinalized.into()),
            other => Err(unexpected(&other).into()),
        }
    }

    async fn ask_policy(self, request: &PolicyRequest) -> Result<PolicyReply, ClientError> {
        match self.0.call(Call::Policy(request.to_bytes())).await? {
            Outcome::Policy(bytes) => Ok(PolicyReply::from_bytes(&bytes)),
            other => Err(unexpected(&other)),
        }
    }
}
