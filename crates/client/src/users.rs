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
use palisade_wire::{Outcome, PeerAddress, ShardId};
use thiserror::Error;

use crate::{ClientError, InternalClient, calls::Call, entropy::fresh_session, error::unexpected};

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
        let (mut call, start) = (PolicyCall::new(fresh_session()?.0, changes)?, Instant::now());
        while start.elapsed() < self.0.timeout {
            if let Some(number) = call.receive(self.ask_policy(&call.request()).await?)? {
                self.wait_for_policy(number, SPREAD_TIMEOUT).await;
                return Ok(number);
            }
        }
        let reason = "users or roles were changed at the same time";
        Err(ClientError::Deadline { after: self.0.timeout, reason, outcome_unknown: false }.into())
    }

    /// Waits until each connected shard enforces the policy `number` or a later one, but at most
    /// for `limit`.
    pub async fn wait_for_policy(self, number: u64, limit: Duration) {
        let Ok(topology) = self.topology().await else { return };
        let shards = topology.nodes.iter().flat_map(|it| {
            (0..)
                .take(it.client.len())
                .map(|shard| PeerAddress { node: it.node, shard: ShardId(shard) })
        });
        join_all(shards.map(|at| self.wait_for_policy_at(at, number, limit))).await;
    }

    async fn wait_for_policy_at(self, at: PeerAddress, number: u64, limit: Duration) {
        let start = Instant::now();
        while let Some(left) = limit.checked_sub(start.elapsed())
            && let Ok(identity) = self.0.with_timeout(left).internal().identity(Some(at)).await
            && identity.policy_number < Some(number)
        {
            Delay::new(SPREAD_PAUSE).await;
        }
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
