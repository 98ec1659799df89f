//! The rounds of requests that carry out a confirmed plan.

use palisade_access::Policy;
use palisade_wire::{Generation, NodeId, PeerAddress, RangeId};

use super::{
    messages::{Inventory, RecoveryRequest},
    plan::{Loss, RangePlan, RecoveryError, RecoveryPlan},
};

/// The shortest pause between two rounds, in microseconds. The timestamps that leaders have
/// promised to transactions before the halt have passed by then.
pub const RECOVERY_PAUSE_US: u64 = 100_000;

/// A recovery in progress. It has no I/O: the driver sends [`Recovery::requests`], passes the
/// answers to [`Recovery::advance`], pauses for [`RECOVERY_PAUSE_US`], and repeats that.
#[derive(Debug)]
pub struct Recovery {
    confirmed: RecoveryPlan,
    /// The plan from the logs of the halted replicas.
    plan: RecoveryPlan,
    /// The latest policy in any inventory. A node without range 0 may be the only one to know it.
    policy: Policy,
    has_halted: bool,
}

impl Recovery {
    /// Begins to carry out a plan that the administrator has confirmed.
    pub fn new(confirmed: RecoveryPlan) -> Self {
        Self { plan: confirmed.clone(), confirmed, policy: Policy::default(), has_halted: false }
    }

    /// Returns true once all replicas have halted, so that the next round resumes the ranges.
    pub fn has_halted(&self) -> bool {
        self.has_halted
    }

    /// Returns the bytes of the first keys of all ranges. The messages of a round grow with them.
    pub fn start_bytes(&self) -> u64 {
        self.plan.map.start_bytes()
    }

    /// Returns the ranges whose halted replicas have shown transactions in doubt, or damage, that
    /// the confirmed plan lacks.
    pub fn additions(&self) -> impl Iterator<Item = &RangePlan> {
        self.plan.ranges().iter().zip(self.confirmed.ranges()).filter_map(|(range, confirmed)| {
            let has_new_part = range.in_doubt.iter().any(|it| !confirmed.in_doubt.contains(it));
            (has_new_part || range.is_damaged && !confirmed.is_damaged).then_some(range)
        })
    }

    /// Returns the requests of the next round: one for each surviving shard.
    pub fn requests(&self) -> Vec<(PeerAddress, RecoveryRequest)> {
        let request = |at: PeerAddress| {
            let mut founded = self.plan.ranges().iter().filter(|range| founder(range) == at);
            if !self.has_halted {
                let empty = founded.filter(|range| range.loss == Loss::Everything);
                RecoveryRequest::Halt {
                    first_term: self.plan.first.first_term(),
                    lost: self.plan.lost().cloned().collect(),
                    empty: empty.map(|range| range.known.clone()).collect(),
                }
            } else if founded.any(|range| range.descriptor.range == RangeId::CONTROL) {
                RecoveryRequest::Resume {
                    map: self.plan.map.clone(),
                    policy: self.policy.clone().into(),
                }
            } else {
                RecoveryRequest::Inventory
            }
        };
        self.plan.survivors.iter().map(|at| (*at, request(*at))).collect()
    }

    /// Takes in the answers to a round. Returns true if the recovery is complete.
    ///
    /// # Errors
    ///
    /// [`RecoveryError::Silent`] if an answer is missing: the round may be repeated.
    /// [`RecoveryError::Changed`] if other ranges would continue, or more would be lost, than was
    /// confirmed: it needs a new plan.
    pub fn advance(&mut self, inventories: &[Inventory]) -> Result<bool, RecoveryError> {
        let is_silent =
            |at: &&PeerAddress| inventories.iter().all(|inventory| inventory.at != **at);
        if let Some(at) = self.plan.survivors.iter().find(is_silent) {
            return Err(RecoveryError::Silent(at.node));
        }
        if self.has_halted {
            return Ok(inventories.iter().all(|inventory| !inventory.is_recovering));
        }
        for policy in inventories.iter().flat_map(|inventory| &inventory.policy) {
            if policy.number() > self.policy.number() {
                self.policy.clone_from(policy);
            }
        }
        let (first, lost) = (self.plan.first, self.plan.lost().map(|known| known.node));
        let lost: Vec<NodeId> = lost.collect();
        for inventory in inventories {
            if !lost.iter().all(|node| inventory.fenced.contains(node)) {
                return Ok(false);
            }
            for replica in &inventory.replicas {
                let known = inventory.map.get(replica.range).or(replica.unmapped.as_ref());
                let halted = known.and_then(|known| known.halted(first));
                let generation = Some(Generation::of(replica.term));
                if generation > halted.map(|halted| halted.generation()) {
                    return Err(RecoveryError::Changed(replica.range));
                }
                if !replica.is_halted || generation < Some(first) {
                    return Ok(false);
                }
            }
        }
        let plan = RecoveryPlan::in_generation((first, self.plan.first_new), &lost, inventories)?;
        let mut pairs = plan.ranges().iter().zip(self.confirmed.ranges());
        if let Some((range, _)) = pairs.find(|(range, confirmed)| !is_within(range, confirmed)) {
            return Err(RecoveryError::Changed(range.descriptor.range));
        }
        self.has_halted = plan.ranges().iter().all(|range| {
            let at_founder = inventories.iter().filter(|inventory| inventory.at == founder(range));
            at_founder.flat_map(|it| &it.replicas).any(|it| it.range == range.descriptor.range)
        });
        self.plan = plan;
        Ok(false)
    }
}

/// Returns true if a plan is for the range that was confirmed, and loses no more.
fn is_within(plan: &RangePlan, confirmed: &RangePlan) -> bool {
    let [one, other] = [plan, confirmed].map(|it| (it.known.range, &it.known.end));
    one == other && plan.loss <= confirmed.loss
}

fn founder(range: &RangePlan) -> PeerAddress {
    range.descriptor.members[0]
}
