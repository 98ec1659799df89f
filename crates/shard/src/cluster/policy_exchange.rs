//! Spreads the policy among the nodes, with evidence that it is current. Only shard 0 takes part.
//! See `docs/design/users.md`.
//!
//! Invariants:
//! - The policy here is a committed one, and its number never decreases.
//! - No later policy had been committed at `current_at_us`, which is not before the start.
//!
//! ```text
//! own clock    1000 ── heartbeat ─▶
//!                   ◀─ echo 1000, policy 7, age 30 ── peer     policy 7 was current at 970
//! ```
//!
//! The reply left after time 1000, however late it arrives. So no delay makes evidence younger.

use std::sync::Arc;

use palisade_base::Planted;
use palisade_wire::PeerAddress;

use crate::{
    ShardConfig, TestFault,
    outbox::Outbox,
    protocol::{
        messages::PeerBody,
        policy_messages::{NodePolicy, PolicyClaim},
    },
    state::StoredPolicy,
};

/// How long a shard trusts a policy after it was last known to be current, in microseconds. A
/// failover of range 0 takes much less.
pub const POLICY_TRUST_US: u64 = 10_000_000;

/// The first wait for a policy beyond a round trip, in microseconds. It doubles, so that copies of
/// a large policy do not fill a slow link.
const REPLY_US: u64 = 100_000;
const MAX_DOUBLINGS: u32 = 4;

/// A peer whose echo is older by this than a round trip would not receive a query, in microseconds.
const MAX_ECHO_AGE_US: u64 = 1_000_000;

/// The other shards learn of new evidence once it is this much later, in microseconds.
const SHARE_US: u64 = 100_000;

/// No policy above `number` had been committed at `at_us` on the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Evidence {
    number: u64,
    at_us: u64,
}

/// A query that has brought no later policy yet.
#[derive(Debug)]
struct Fetch {
    /// The evidence for the policy that is expected. Later heartbeats may already name the next.
    evidence: Option<Evidence>,
    retries: u32,
    retry_at_us: u64,
}

/// The latest policy that a node knows.
#[derive(Debug)]
pub(crate) struct PolicyExchange {
    policy: StoredPolicy,
    current_at_us: Option<u64>,
    started_us: u64,
    round_trip_us: u64,
    fetch: Option<Fetch>,
    planted: Planted<TestFault>,
}

impl PolicyExchange {
    pub(crate) fn new(config: &ShardConfig, now_us: u64) -> Self {
        Self {
            policy: StoredPolicy::default(),
            current_at_us: None,
            started_us: now_us,
            round_trip_us: config.round_trip_us,
            fetch: None,
            planted: config.planted,
        }
    }

    pub(crate) fn policy(&self) -> &StoredPolicy {
        &self.policy
    }

    /// Takes in a committed policy, unless it is not later.
    pub(crate) fn adopt(&mut self, policy: &StoredPolicy) {
        if policy.number() > self.policy.number() || self.planted.is(TestFault::RewindPolicy) {
            self.policy.clone_from(policy);
            if let Some(Evidence { number, at_us }) = self.fetch.take().and_then(|it| it.evidence) {
                self.confirm(number, at_us);
            }
        }
    }

    /// Records that no policy above `number` had been committed at `at_us`.
    pub(crate) fn confirm(&mut self, number: u64, at_us: u64) {
        // An earlier session may have enforced a later policy than older evidence shows.
        let counts = at_us >= self.started_us || self.planted.is(TestFault::InheritedPolicyTrust);
        if counts && number <= self.policy.number() {
            self.current_at_us = self.current_at_us.max(Some(at_us));
        }
    }

    /// Returns the claim for a heartbeat that is sent at `now_us`.
    pub(super) fn claim(&self, now_us: u64) -> PolicyClaim {
        let age_us = self.current_at_us.map_or(u64::MAX, |at_us| now_us.saturating_sub(at_us));
        PolicyClaim { number: self.policy.number(), age_us }
    }

    /// Takes in the claim in a heartbeat that echoes the own one of `echo_us`. Asks its sender for
    /// a later policy.
    pub(super) fn receive_claim(
        &mut self,
        (from, echo_us): (PeerAddress, u64),
        PolicyClaim { number, age_us }: PolicyClaim,
        outbox: &mut Outbox,
        now_us: u64,
    ) {
        let at_us = echo_us.checked_sub(age_us);
        if let Some(at_us) = at_us {
            self.confirm(number, at_us);
        }
        let is_due = self.fetch.as_ref().is_none_or(|fetch| fetch.retry_at_us <= now_us);
        let is_reachable = now_us - echo_us < MAX_ECHO_AGE_US + self.round_trip_us;
        let lags = number > self.policy.number() && !self.planted.is(TestFault::NoPolicyFetch);
        if lags && is_due && is_reachable {
            let retries = self.fetch.as_ref().map_or(0, |it| MAX_DOUBLINGS.min(it.retries + 1));
            let retry_at_us = now_us + self.round_trip_us + (REPLY_US << retries);
            let evidence = at_us.map(|at_us| Evidence { number, at_us });
            self.fetch = Some(Fetch { evidence, retries, retry_at_us });
            outbox.send(from, PeerBody::PolicyQuery);
        }
    }

    /// Replies to the query of a peer.
    pub(crate) fn answer_query(&self, from: PeerAddress, outbox: &mut Outbox) {
        if let Some(encoded) = self.policy.encoded() {
            outbox.send(from, PeerBody::Policy(encoded.clone()));
        }
    }

    /// Returns the replacement for the policy that the shards of this node use, if one is due.
    pub(crate) fn successor_of(&self, shared: &NodePolicy) -> Option<NodePolicy> {
        let trusted_until_us = self.current_at_us.map_or(0, |at_us| at_us + POLICY_TRUST_US);
        let is_due = self.policy.number() != shared.policy.number()
            || trusted_until_us >= shared.trusted_until_us + SHARE_US;
        is_due.then(|| NodePolicy { policy: Arc::clone(self.policy.get()), trusted_until_us })
    }
}
