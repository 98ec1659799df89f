//! The part of the range map that records splits and merges.
//!
//! Invariants:
//! - Each step raises the number by one, and every map takes the steps in that order.
//! - An id is used once. One below `next_id` that is neither live nor planned is retired.
//! - A range is in at most one plan.

use std::collections::{BTreeMap, BTreeSet};

use palisade_wire::{MAX_COUNT, NodeId, RangeId, WireError};
use serde::{Deserialize, Serialize};

use crate::{Plan, RangeDescriptor, ReplicaSetting, ReplicaSettings};

/// Limit on the plans in progress in a cluster.
pub const MAX_PLANS: usize = 256;

/// The plans in progress, and what administrators have decided about ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    number: u64,
    next_id: RangeId,
    /// Added to the versions of ranges and nodes with wrapping, so that a step counts as one change
    /// of the map, however many ranges it replaces.
    pub(crate) version_offset: u64,
    plans: Vec<Plan>,
    /// The ranges that continue in their mode after their seal, each with its next head if one was
    /// chosen.
    resuming: BTreeMap<RangeId, Option<NodeId>>,
    /// The bounds that administrators have chosen.
    chosen_keys: BTreeSet<Vec<u8>>,
    policy: Policy,
}

/// Which changes the cluster makes by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedPolicy", into = "EncodedPolicy")]
struct Policy {
    is_automatic: bool,
    replicas: Option<ReplicaSettings>,
}

/// The binary form of a policy. Without a setting of replicas, it is that of a `bool`.
#[derive(Serialize, Deserialize)]
enum EncodedPolicy {
    Manual,
    Automatic,
    WithReplicas(bool, ReplicaSettings),
}

impl From<Policy> for EncodedPolicy {
    fn from(Policy { is_automatic, replicas }: Policy) -> Self {
        match replicas {
            Some(replicas) => Self::WithReplicas(is_automatic, replicas),
            None if is_automatic => Self::Automatic,
            None => Self::Manual,
        }
    }
}

impl From<EncodedPolicy> for Policy {
    fn from(encoded: EncodedPolicy) -> Self {
        let (is_automatic, replicas) = match encoded {
            EncodedPolicy::Manual => (false, None),
            EncodedPolicy::Automatic => (true, None),
            EncodedPolicy::WithReplicas(is_automatic, replicas) => (is_automatic, Some(replicas)),
        };
        Self { is_automatic, replicas }
    }
}

/// A change of the layout. Plans are named by their [ids](Plan::id).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LayoutStep {
    /// A plan begins.
    Planned(Plan),
    /// The parents of a plan are to seal their logs.
    Sealing(RangeId),
    /// The children of a plan replace its parents.
    Succeeded(RangeId),
    /// A plan has failed.
    Cancelled(RangeId),
    /// A chain is to continue with this node as its head.
    Reordering(RangeId, NodeId),
    /// A sealed range continues in its mode.
    Resumed(RangeId),
    /// An administrator has chosen a key at which a range begins already.
    Chosen(Vec<u8>),
    /// Automatic changes are switched on or off.
    Automatic(bool),
    /// A number of replicas is set.
    Replicas(ReplicaSetting),
}

/// A step of the layout, with the ranges that it changes or adds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutUpdate {
    /// The number of the layout after the step.
    pub number: u64,
    pub(crate) version_offset: u64,
    /// The step.
    pub step: LayoutStep,
    /// The descriptors after the step.
    pub ranges: Vec<RangeDescriptor>,
}

impl Layout {
    /// Returns the layout of a cluster's first ranges.
    pub(crate) fn first(ranges: &[RangeDescriptor]) -> Self {
        let highest = ranges.iter().map(|known| known.range.0).max().unwrap_or_default();
        Self { next_id: RangeId(highest.saturating_add(1)), ..Self::default() }
    }

    /// Returns a layout of other ranges, without plans. It keeps what administrators have decided.
    pub(crate) fn rebuilt(
        &self,
        ranges: &[RangeDescriptor],
        number: u64,
        next_id: RangeId,
    ) -> Self {
        let starts = ranges.iter().map(|known| &known.start);
        Self {
            number,
            next_id: Self::first(ranges).next_id.max(next_id),
            chosen_keys: starts.filter(|key| self.is_chosen(key)).cloned().collect(),
            policy: self.policy.clone(),
            ..Self::default()
        }
    }

    /// Returns the number of steps so far. It is 0 at cluster version 19.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the lowest id that no range or plan has had.
    pub fn next_id(&self) -> RangeId {
        self.next_id
    }

    /// Returns the plans in progress, the oldest first.
    pub fn plans(&self) -> &[Plan] {
        &self.plans
    }

    /// Returns the plan in which a range is a parent or a child.
    pub fn plan_of(&self, range: RangeId) -> Option<&Plan> {
        self.plans.iter().find(|plan| plan.ranges().any(|other| other == range))
    }

    /// Returns a plan by its id.
    pub fn plan(&self, id: RangeId) -> Option<&Plan> {
        self.plans.iter().find(|plan| plan.id() == id)
    }

    /// Returns true if an administrator has split at a key. No automatic merge crosses it.
    pub fn is_chosen(&self, key: &[u8]) -> bool {
        self.chosen_keys.contains(key)
    }

    /// Returns true if ranges split, merge and change their shards by themselves.
    pub fn is_automatic(&self) -> bool {
        self.policy.is_automatic
    }

    /// Returns the numbers of replicas, or `None` if none was ever set.
    pub fn replicas(&self) -> Option<&ReplicaSettings> {
        self.policy.replicas.as_ref()
    }

    /// Returns the numbers of replicas as they would be after another setting.
    pub(crate) fn replicas_with(&self, setting: &ReplicaSetting) -> ReplicaSettings {
        let mut settings = self.replicas().cloned().unwrap_or_default();
        settings.set(setting);
        settings
    }

    /// Returns true if the setting of replicas changes at a key. No merge crosses it.
    pub fn replicas_change_at(&self, key: &[u8]) -> bool {
        self.replicas().is_some_and(|settings| settings.changes_at(key))
    }

    /// Returns true if a range that is switching will keep its replication mode.
    pub fn is_resuming(&self, range: RangeId) -> bool {
        self.resuming.contains_key(&range)
    }

    /// Returns the ranges that are [resuming](Self::is_resuming), with their chosen heads.
    pub fn resuming(&self) -> &BTreeMap<RangeId, Option<NodeId>> {
        &self.resuming
    }

    /// Returns the keys that are [chosen](Self::is_chosen).
    pub fn chosen_keys(&self) -> &BTreeSet<Vec<u8>> {
        &self.chosen_keys
    }

    /// Returns all parts that have keys, for a view to mask them.
    pub(crate) fn parts_with_keys(
        &mut self,
    ) -> (&mut [Plan], &mut BTreeSet<Vec<u8>>, Option<&mut ReplicaSettings>) {
        let Self {
            plans,
            chosen_keys,
            policy,
            number: _,
            next_id: _,
            version_offset: _,
            resuming: _,
        } = self;
        let Policy { replicas, is_automatic: _ } = policy;
        (plans, chosen_keys, replicas.as_mut())
    }

    pub(crate) fn next_head(&self, range: RangeId) -> Option<NodeId> {
        *self.resuming.get(&range)?
    }

    /// Returns true if a plan can be the next one.
    pub(crate) fn admits(&self, plan: &Plan) -> bool {
        // The last id names the records of a shard.
        let is_free = |range: RangeId| self.plan_of(range).is_none() && range.0 < u32::MAX;
        self.plans.len() < MAX_PLANS && plan.id() == self.next_id && plan.ranges().all(is_free)
    }

    /// Takes the next step. The plan that it names must exist.
    pub(crate) fn take(&mut self, step: &LayoutStep) {
        self.number += 1;
        match *step {
            LayoutStep::Planned(ref plan) => {
                debug_assert!(self.admits(plan), "ids are new, and a range is in at most one plan");
                self.next_id.0 += plan.children.len() as u32;
                self.plans.push(plan.clone());
            }
            LayoutStep::Sealing(id) => {
                let at = self.position(id);
                self.plans[at].is_sealing = true;
                self.plans[at]
                    .parents
                    .iter_mut()
                    .for_each(|it| it.version = it.version.saturating_add(1));
            }
            LayoutStep::Succeeded(id) => {
                let plan = self.plans.remove(self.position(id));
                self.update_chosen_keys(&plan);
            }
            LayoutStep::Cancelled(id) => {
                let plan = self.plans.remove(self.position(id));
                if plan.is_sealing {
                    self.resuming.extend(plan.parents.iter().map(|it| (it.range, None)));
                }
            }
            LayoutStep::Reordering(range, head) => drop(self.resuming.insert(range, Some(head))),
            LayoutStep::Resumed(range) => drop(self.resuming.remove(&range)),
            LayoutStep::Chosen(ref key) => drop(self.chosen_keys.insert(key.clone())),
            LayoutStep::Automatic(is_automatic) => self.policy.is_automatic = is_automatic,
            LayoutStep::Replicas(ref setting) => {
                self.policy.replicas.get_or_insert_default().set(setting);
            }
        }
    }

    fn position(&self, id: RangeId) -> usize {
        self.plans.iter().position(|plan| plan.id() == id).expect("the plan exists")
    }

    /// Remembers the key of a split that was chosen, and forgets the one that a merge has removed.
    fn update_chosen_keys(&mut self, plan: &Plan) {
        match &plan.children[..] {
            [_, upper] if plan.is_chosen => drop(self.chosen_keys.insert(upper.start.clone())),
            [only] => {
                let above =
                    self.chosen_keys.range(only.start.clone()..).find(|key| **key > only.start);
                if let Some(key) = above.filter(|key| only.bounds().holds(key)).cloned() {
                    self.chosen_keys.remove(&key);
                }
            }
            _ => {}
        }
    }

    /// Checks a decoded layout, and that each of its plans `fits` the ranges.
    pub(crate) fn check(&self, fits: impl Fn(&Plan) -> bool) -> Result<(), WireError> {
        let mut seen = BTreeSet::new();
        let mut planned = self.plans.iter().flat_map(Plan::ranges);
        let is_valid = self.number < MAX_COUNT
            && self.plans.len() <= MAX_PLANS
            && planned.all(|range| range < self.next_id && seen.insert(range))
            && self.plans.iter().all(fits);
        is_valid.then_some(()).ok_or(WireError::Invalid("the plans of a map do not fit its ranges"))
    }
}
