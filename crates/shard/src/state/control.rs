//! The state of the control plane's own range.

use palisade_access::{Policy, PolicyReply, PolicyUpdate};
use palisade_control::{Assembly, ControlCommand, Decision, Reason};
use palisade_map::{Change, MapUpdate, RangeMap};
use palisade_wire::{ClusterVersion, Outcome, Rejection};

use super::{effect::Effect, stored_policy::StoredPolicy};

/// Bytes that a range takes in a checkpoint of the range map, at most about, unless its keys are
/// long. Half of them are for keys.
const RANGE_BYTES: u64 = 256;

/// The range map, the cluster version, and the users.
#[derive(Clone, Debug)]
pub(crate) struct ControlState {
    pub(crate) map: RangeMap,
    /// The version of the last finalization, or the oldest one. The cluster may have begun at a
    /// later version: see [`Shape`](palisade_map::Shape).
    pub(crate) version: ClusterVersion,
    /// The chunks of a recovered map whose last chunk is not applied.
    pub(crate) recovered: Assembly,
    pub(crate) policy: StoredPolicy,
}

impl ControlState {
    /// Returns the state before the first entry.
    pub(crate) fn new(map: RangeMap) -> Self {
        Self {
            map,
            version: ClusterVersion::OLDEST,
            recovered: Assembly::default(),
            policy: StoredPolicy::default(),
        }
    }

    /// Returns about how many bytes the state takes in a snapshot.
    pub(super) fn bytes(&self) -> u64 {
        let half_bytes = self.map.ranges().len() as u64 * RANGE_BYTES / 2;
        // A key begins one range, ends another, and may be recorded as chosen.
        let key_bytes = half_bytes.max(3 * self.map.start_bytes());
        let chunks = self.recovered.chunks().iter().map(|chunk| chunk.bytes.len() as u64);
        half_bytes + key_bytes + chunks.sum::<u64>() + self.policy.bytes() as u64
    }

    /// Returns the state after further commands.
    pub(crate) fn after(&self, commands: impl Iterator<Item = ControlCommand>) -> Self {
        let mut state = self.clone();
        commands.for_each(|command| drop(state.apply(command)));
        state
    }

    pub(super) fn apply(&mut self, command: ControlCommand) -> Effect {
        match command {
            ControlCommand::Decide(decision) => self.decide(decision),
            ControlCommand::Recover { chunk, proposed_us } => {
                let Some(bytes) = self.recovered.add(chunk).transpose() else {
                    return Effect::done();
                };
                let Ok(map) = bytes.and_then(|it| RangeMap::from_bytes(&it)) else {
                    return refused();
                };
                let change = Change::Recover(MapUpdate::Whole(map.into()).into());
                self.decide(Decision { change, reason: Reason::Requested, proposed_us })
            }
            ControlCommand::UpdatePolicy { update, proposed_us } => {
                self.update_policy(update, proposed_us)
            }
            ControlCommand::RecoverPolicy(policy) => {
                self.advance_policy(policy);
                Effect::done()
            }
            ControlCommand::Finalize(version) => {
                self.version = self.version.max(version);
                Effect::done()
            }
        }
    }

    fn update_policy(&mut self, update: PolicyUpdate, proposed_us: u64) -> Effect {
        let mut policy = Policy::clone(self.policy.get());
        let applied = policy.apply(update, proposed_us);
        self.advance_policy(policy);
        let reply = applied.map_or_else(PolicyReply::Failed, PolicyReply::Updated);
        Effect { outcome: reply.to_outcome(), ..Effect::done() }
    }

    fn advance_policy(&mut self, policy: Policy) {
        if policy.number() > self.policy.number() {
            self.policy = StoredPolicy::new(policy);
        }
    }

    fn decide(&mut self, decision: Decision) -> Effect {
        match self.map.apply(&decision.change) {
            Ok(update) => Effect { changed: Some(Box::new((update, decision))), ..Effect::done() },
            Err(_) => refused(),
        }
    }
}

fn refused() -> Effect {
    Effect { outcome: Outcome::Rejected(Rejection::InvalidChange), ..Effect::done() }
}
