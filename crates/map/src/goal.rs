//! Turns an administrator's request into changes of the range map, one at a time.
//!
//! A goal names keys and no ids, and its next step follows from the map alone. So it outlives ids
//! that retire, plans that are cancelled and answers that are lost.

use std::slice;

use bytes::Bytes;
use palisade_wire::{Mode, NodeId, PeerAddress, RangeId, ShardId, Span};
use thiserror::Error;

use crate::{
    Change, InvalidReplicas, Parent, Placement, RangeDescriptor, RangeMap, ReplicaSetting,
    ReplicaTargets,
};

/// A state of the range map that an administrator requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// A range begins at this key, and no automatic merge crosses it.
    Split(Bytes),
    /// No range begins at this key.
    Merge(Bytes),
    /// The ranges with these keys are on the shards of this number.
    Shard(Span, ShardId),
    /// Ranges are split at the bounds of the span, and those within it have this mode.
    Mode(Span, Mode),
    /// The chains with these keys have their head on this node.
    Head(Span, NodeId),
    /// Automatic changes are on or off.
    Automatic(bool),
    /// A number of replicas is recorded. The ranges then grow or shrink by themselves.
    Replicas(ReplicaSetting),
}

/// The next step towards a [`Goal`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GoalStep<'a> {
    /// The one or two ranges whose replicas must be live for it.
    pub ranges: &'a [RangeDescriptor],
    /// `None` until another change of these ranges has ended.
    pub change: Option<Change>,
}

/// Why no change leads to a [`Goal`]. None is retryable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidGoal {
    /// The lower part of a split would be empty.
    #[error("no key lies below this one, so no range can end there")]
    LowestKey,
    /// The neighbours of a merge have different modes. The first one is the chain.
    #[error("{0} is a chain, and {1} is in Raft mode: give them the same mode first")]
    OtherModes(RangeId, RangeId),
    /// Only a chain has a head.
    #[error("{0} is in Raft mode, and has no head: transfer its leadership instead")]
    NoChain(RangeId),
    /// The next head is no member of the chain.
    #[error("{0} has no replica on {1}")]
    NoReplica(RangeId, NodeId),
    /// The neighbours of a merge have different settings of replicas.
    #[error("{0} and {1} have different settings of replicas: give them the same one first")]
    OtherReplicas(RangeId, RangeId),
    /// The cluster has too few nodes.
    #[error(transparent)]
    Replicas(#[from] InvalidReplicas),
}

type Next<'a> = Result<Option<GoalStep<'a>>, InvalidGoal>;

impl Goal {
    /// Returns the next step, or `None` if the map has reached the goal.
    ///
    /// # Errors
    ///
    /// [`InvalidGoal`]. Not retryable.
    pub fn next_step<'a>(&self, map: &'a RangeMap) -> Result<Option<GoalStep<'a>>, InvalidGoal> {
        match *self {
            Self::Split(ref key) if is_lowest(key) => Err(InvalidGoal::LowestKey),
            Self::Split(ref key) => Ok(split(map, key)),
            Self::Merge(ref key) => merge(map, key),
            Self::Shard(ref span, shard) => {
                Ok(within(map, span).find(|known| known.shard() != shard).map(|known| {
                    let RangeDescriptor { range, version, .. } = *known;
                    step(map, known, Change::ChangeShard { range, version, shard })
                }))
            }
            Self::Mode(ref span, mode) => Ok(set_mode(map, span, mode)),
            Self::Head(ref span, head) => set_head(map, span, head),
            Self::Automatic(is_on) if map.layout().is_automatic() == is_on => Ok(None),
            Self::Automatic(is_on) => Ok(Some(GoalStep::of_map(map, Change::SetAutomatic(is_on)))),
            Self::Replicas(ref setting) => set_replicas(map, setting),
        }
    }
}

impl<'a> GoalStep<'a> {
    /// Returns a step that needs only range 0.
    fn of_map(map: &'a RangeMap, change: Change) -> Self {
        Self { ranges: &map.ranges()[..1], change: Some(change) }
    }
}

/// Returns the merge of two neighbours on the shards of `stays`, or the step of `joins` towards
/// its nodes that must come first.
pub fn merge_or_move(map: &RangeMap, stays: &RangeDescriptor, joins: &RangeDescriptor) -> Change {
    let is_shared = |at: &PeerAddress| joins.members.iter().any(|other| other.node == at.node);
    if stays.members.len() == joins.members.len() && stays.members.iter().all(is_shared) {
        let in_order = if stays.start < joins.start { [stays, joins] } else { [joins, stays] };
        let ranges = in_order.map(|it| Parent { range: it.range, version: it.version });
        return Change::Merge { ranges, shard: stays.shard() };
    }
    let RangeDescriptor { range, version, .. } = *joins;
    let is_too_small = |node| map.lacks_shard(PeerAddress { node, shard: joins.shard() });
    if stays.placement.nodes().any(is_too_small) {
        return Change::ChangeShard { range, version, shard: stays.shard() };
    }
    let mut placement = stays.placement.clone();
    placement.add_learners_of(&joins.placement);
    let Placement { replicas, learners } = &mut placement;
    replicas.iter_mut().chain(learners).for_each(|at| at.shard = joins.shard());
    Change::Place { range, version, placement }
}

fn is_lowest(key: &[u8]) -> bool {
    matches!(key, [] | [0])
}

fn within<'a>(map: &'a RangeMap, span: &Span) -> slice::Iter<'a, RangeDescriptor> {
    map.overlapping(&span.begin, span.end.as_deref()).iter()
}

fn step<'a>(map: &RangeMap, known: &'a RangeDescriptor, change: Change) -> GoalStep<'a> {
    GoalStep { ranges: slice::from_ref(known), change: map.is_at_rest(known).then_some(change) }
}

fn split<'a>(map: &'a RangeMap, key: &[u8]) -> Option<GoalStep<'a>> {
    if is_lowest(key) || map.layout().is_chosen(key) {
        return None;
    }
    let known @ &RangeDescriptor { range, version, .. } = map.find(key);
    let (key, shards) = (key.to_vec(), [known.shard(); 2]);
    Some(step(map, known, Change::Split { range, version, key, shards, is_chosen: true }))
}

fn merge<'a>(map: &'a RangeMap, key: &[u8]) -> Next<'a> {
    let ranges = map.overlapping(&map.find_before(Some(key)).start, map.find(key).end.as_deref());
    let [lower, upper] = ranges else { return Ok(None) };
    // The upper range would lose replicas on the nodes of one that has yet to grow.
    let awaits_growth =
        lower.members.len() < upper.members.len().min(ReplicaTargets::new(map).target(lower));
    match (lower.mode, upper.mode) {
        _ if map.layout().replicas_change_at(key) => {
            Err(InvalidGoal::OtherReplicas(lower.range, upper.range))
        }
        _ if awaits_growth || !ranges.iter().all(|known| map.is_at_rest(known)) => {
            Ok(Some(GoalStep { ranges, change: None }))
        }
        (Mode::Chain, Mode::Raft) => Err(InvalidGoal::OtherModes(lower.range, upper.range)),
        (Mode::Raft, Mode::Chain) => Err(InvalidGoal::OtherModes(upper.range, lower.range)),
        _ => Ok(Some(GoalStep { ranges, change: Some(merge_or_move(map, lower, upper)) })),
    }
}

fn set_mode<'a>(map: &'a RangeMap, span: &Span, mode: Mode) -> Option<GoalStep<'a>> {
    if span.is_empty() || span.end.as_deref().is_some_and(is_lowest) {
        return None;
    }
    let mut bounds = [&span.begin].into_iter().chain(&span.end);
    bounds.find_map(|key| split(map, key)).or_else(|| {
        let known @ &RangeDescriptor { range, version, .. } =
            within(map, span).find(|known| known.mode != mode || map.changes_mode(known))?;
        Some(step(map, known, Change::SetMode { range, version, mode }))
    })
}

fn set_replicas<'a>(map: &'a RangeMap, setting: &ReplicaSetting) -> Next<'a> {
    if let Some(count) = setting.count() {
        count.check_nodes(ReplicaTargets::new(map).nodes())?;
    }
    let wanted = map.layout().replicas_with(setting);
    // The map refuses a reset without a number of the cluster, so no range splits for it.
    let count = setting.count().or(wanted.cluster());
    let split = count.and_then(|_| wanted.bounds_of(setting).find_map(|key| split(map, key)));
    let is_new = map.layout().replicas() != Some(&wanted);
    Ok(split.or(is_new.then(|| GoalStep::of_map(map, Change::SetReplicas(setting.clone())))))
}

fn set_head<'a>(map: &'a RangeMap, span: &Span, head: NodeId) -> Next<'a> {
    for known @ &RangeDescriptor { range, version, mode, .. } in within(map, span) {
        if mode != Mode::Chain {
            return Err(InvalidGoal::NoChain(range));
        }
        if known.placement.replicas.iter().all(|at| at.node != head) {
            return Err(InvalidGoal::NoReplica(range, head));
        }
        if known.members[0].node != head {
            return Ok(Some(step(map, known, Change::SetHead { range, version, head })));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{complete, map_of, placement};

    /// Takes all steps to a goal, and returns them.
    fn reach(map: &mut RangeMap, goal: &Goal) -> Vec<String> {
        let mut steps = Vec::new();
        while let Some(step) = goal.next_step(map).unwrap() {
            let change = step.change.unwrap();
            map.apply(&change).unwrap();
            assert_eq!(goal.next_step(map).unwrap().unwrap().change, None, "after {change}");
            complete(map, &change);
            steps.push(change.to_string());
        }
        steps
    }

    fn place(map: &mut RangeMap, key: &[u8], replicas: &[u16], learners: &[u16]) {
        let RangeDescriptor { range, version, .. } = *map.find(key);
        let change = Change::Place { range, version, placement: placement(replicas, learners) };
        map.apply(&change).unwrap();
        complete(map, &change);
    }

    fn span(begin: &'static str, end: &'static str) -> Span {
        Span { begin: begin.into(), end: Some(end.into()) }
    }

    #[test]
    fn mode_of_a_span_leaves_the_keys_around_it() {
        let mut map = map_of(3, Mode::Raft);
        reach(&mut map, &Goal::Split("c".into()));
        reach(&mut map, &Goal::Mode(span("b", "d"), Mode::Chain));
        let modes = [b"a", b"b", b"c", b"d"].map(|key| map.find(key).mode);
        assert_eq!(modes, [Mode::Raft, Mode::Chain, Mode::Chain, Mode::Raft]);
        let refusal = InvalidGoal::OtherModes(map.find(b"b").range, map.find(b"a").range);
        assert_eq!(Goal::Merge("b".into()).next_step(&map), Err(refusal));
        for empty in [span("x", "w"), span("", "\0")] {
            assert_eq!(Goal::Mode(empty, Mode::Chain).next_step(&map), Ok(None));
        }
    }

    #[test]
    fn merge_first_moves_the_upper_range_to_the_same_nodes() {
        let mut map = map_of(4, Mode::Raft);
        reach(&mut map, &Goal::Split("m".into()));
        reach(&mut map, &Goal::Shard(span("m", "n"), ShardId(1)));
        let RangeDescriptor { range, version, ref placement, .. } = *map.find(b"m");
        let placement = placement.moved(NodeId(0), NodeId(3)).unwrap();
        let away = Change::Place { range, version, placement };
        map.apply(&away).unwrap();
        complete(&mut map, &away);
        assert_eq!(Goal::Merge("n".into()).next_step(&map), Ok(None));
        let steps = reach(&mut map, &Goal::Merge("m".into()));
        assert_eq!(steps, ["r4: moves to n0 n1 n2", "r2: merges with r4"]);
    }

    #[test]
    fn merge_keeps_the_learners_of_both_ranges() {
        for upper_nodes in [[0, 1, 2], [0, 1, 3]] {
            let mut map = map_of(7, Mode::Raft);
            reach(&mut map, &Goal::Split("m".into()));
            place(&mut map, b"a", &[0, 1, 2], &[4, 5]);
            place(&mut map, b"m", &upper_nodes, &[5, 6]);
            reach(&mut map, &Goal::Merge("m".into()));
            assert_eq!(map.find(b"m").placement, placement(&[0, 1, 2], &[4, 5, 6]));
        }
    }

    #[test]
    fn cancelled_split_is_the_next_step_again() {
        let (mut map, goal) = (map_of(3, Mode::Chain), Goal::Split("m".into()));
        let change = goal.next_step(&map).unwrap().unwrap().change.unwrap();
        map.apply(&change).unwrap();
        map.apply(&Change::SealPlan(RangeId(2))).unwrap();
        assert!(!map.changes_mode(map.find(b"m")));
        map.apply(&Change::CancelPlan(RangeId(2))).unwrap();
        assert!(!map.changes_mode(map.find(b"m")));
        complete(&mut map, &change);
        assert_eq!(reach(&mut map, &goal), [change.to_string()]);
    }
}
