//! The way of the policy through a shard: from an administrator to range 0, and from there or from
//! a peer to the driver.

use std::sync::Arc;

use bytes::Bytes;
use palisade_access::{Policy, PolicyError, PolicyReply, PolicyRequest};
use palisade_clock::Now;
use palisade_control::ControlCommand;
use palisade_replication::InvalidMessage;
use palisade_wire::{ClusterVersion, PeerAddress, RangeId, Rejection, ShardId};

use super::Shard;
use crate::{
    TestFault,
    protocol::range_messages::{RangeEnvelope, RangeMessage},
    state::StoredPolicy,
    turn::{RequestOrigin, Served},
};

/// Range 0 takes a checkpoint after this many updates. Their entries are small, but a replay copies
/// the whole policy for each.
const CHECKPOINT_UPDATES: u64 = 256;

impl Shard {
    /// Returns the users and roles, or `None` without evidence that they were current since the
    /// start and within [`POLICY_TRUST_US`](crate::POLICY_TRUST_US). The driver must then serve no
    /// user. `now_us` is on the monotonic clock. [`Policy::number`] never decreases.
    pub fn policy(&self, now_us: u64) -> Option<&Arc<Policy>> {
        let until_us = self.node_policy.trusted_until_us;
        // No finalization ends before the directories of all members are raised.
        let is_trusted = now_us < until_us
            || self.is_admitted() && self.versions().directory < ClusterVersion::RECORDED_VERSIONS
            || until_us > 0 && self.config.planted.is(TestFault::EndlessPolicyTrust);
        is_trusted.then_some(&self.node_policy.policy)
    }

    /// Starts an [`Operation::Policy`](palisade_wire::Operation::Policy).
    pub(super) fn serve_policy(
        &mut self,
        origin: RequestOrigin,
        payload: &[u8],
        now: Now,
    ) -> Result<Served, Rejection> {
        let reply = match self.check_policy_request(payload) {
            Err(error) => PolicyReply::Failed(error),
            Ok(PolicyRequest::Read) => PolicyReply::Policy(Arc::clone(self.leased_policy(now)?)),
            Ok(PolicyRequest::Number) => PolicyReply::Number(self.leased_policy(now)?.number()),
            Ok(PolicyRequest::Update(update)) => {
                self.leased_policy(now)?;
                let proposed_us = self.clock.wall_us(now);
                let command = ControlCommand::UpdatePolicy { update, proposed_us };
                return self.propose_command(origin, &command, now);
            }
        };
        Ok(Served::Done(reply.to_outcome()))
    }

    fn check_policy_request(&self, payload: &[u8]) -> Result<PolicyRequest, PolicyError> {
        if self.config.shape.is_none() {
            return Err(PolicyError::Embedded);
        }
        if self.versions().cluster < ClusterVersion::RECORDED_VERSIONS {
            return Err(PolicyError::NotFinalized);
        }
        PolicyRequest::from_bytes(payload)
    }

    /// Returns a policy with all acknowledged updates, if this shard holds the lease of range 0.
    fn leased_policy(&self, now: Now) -> Result<&Arc<Policy>, Rejection> {
        let control = self.replicas.get(RangeId::CONTROL).ok_or(Rejection::NotHere)?;
        let is_current =
            control.group.term_begin_index().is_some_and(|index| index <= control.last_applied())
                && self.is_leased(RangeId::CONTROL, now)
                && !self.cluster.ranges().is_recovering();
        let hint = control.group.leader().filter(|leader| *leader != self.config.at);
        let state = control.control_state().filter(|_| is_current);
        state.map(|state| state.policy.get()).ok_or(Rejection::NotServing { hint })
    }

    /// Takes in the policy of a peer.
    pub(super) fn receive_policy(&mut self, from: PeerAddress, encoded: Bytes, now: Now) {
        self.work.keys(0, encoded.len());
        match StoredPolicy::decode(encoded) {
            Ok(policy) => self.cluster.policies_mut().adopt(&policy),
            Err(_) => {
                let message = InvalidMessage { from: Some(from), reason: "an invalid policy" };
                self.lend(now).0.invalid(RangeId::CONTROL, message);
            }
        }
    }

    /// At shard 0 of a node, passes a later policy or later evidence to all shards. Call it after
    /// the replicas have ended a turn with a tick.
    pub(super) fn share_policy(&mut self, now: Now) {
        let me = self.config.at;
        if me.shard.0 > 0 || self.config.shape.is_none() {
            return;
        }
        self.follow_applied_policy(now);
        let Some(next) = self.cluster.policies_mut().successor_of(&self.node_policy) else {
            return;
        };
        for shard in (1..self.config.own_shards()).map(ShardId) {
            let [from, to] = [me, PeerAddress { shard, ..me }].map(|at| (at, RangeId::CONTROL));
            self.effects.relays.push(RangeEnvelope::new(
                from,
                to,
                RangeMessage::Policy(next.clone()),
            ));
        }
        let [before, after] =
            [&self.node_policy, &next].map(|it| it.policy.number() / CHECKPOINT_UPDATES);
        if before < after
            && let Some(control) = self.replicas.activate(RangeId::CONTROL)
        {
            control.compact(self.outbox.durable_appends());
        }
        self.node_policy = next;
    }

    /// Takes the policy from the replica of range 0 here. Its lease is the source of all evidence.
    fn follow_applied_policy(&mut self, now: Now) {
        let Some(control) = self.replicas.get(RangeId::CONTROL) else { return };
        // A recovery commits entries that a lost leader may have replaced.
        let is_settled = !self.cluster.ranges().is_recovering();
        let Some(state) = control.control_state().filter(|_| is_settled) else { return };
        let is_current = self.leased_policy(now).is_ok()
            && control.last_applied() >= control.group.commit_index();
        let policies = self.cluster.policies_mut();
        policies.adopt(&state.policy);
        if is_current {
            policies.confirm(state.policy.number(), now.monotonic_us);
        }
        if self.config.planted.is(TestFault::UncommittedPolicy) {
            control.logged_control().iter().for_each(|logged| policies.adopt(&logged.policy));
        }
    }
}
