//! Stands in for the replicas in tests: carries out the changes of a map.

use palisade_wire::{Mode, NodeId, Origin, PeerAddress, RangeId, ShardId};

use crate::{Change, LayoutStep, Placement, RangeDescriptor, RangeMap, ReplicaSetting};

/// Returns a map in which range 1 holds all keys, on shard 0 of the first three nodes.
pub fn map_of(nodes: u16, mode: Mode) -> RangeMap {
    let nodes: Vec<_> = (0..nodes).map(NodeId).collect();
    let members = nodes.iter().take(3).map(|node| PeerAddress { node: *node, shard: ShardId(0) });
    let ranges = [((RangeId::CONTROL, Mode::Raft), Some(Vec::new())), ((RangeId(1), mode), None)];
    let first =
        |(id, end)| RangeDescriptor::first(id, (Vec::new(), end), members.clone().collect());
    RangeMap::new(&nodes, ranges.map(first).into())
}

/// Returns a placement on shard 0 of some nodes.
pub fn placement(replicas: &[u16], learners: &[u16]) -> Placement {
    let at = |node: &u16| PeerAddress { node: NodeId(*node), shard: ShardId(0) };
    let [replicas, learners] = [replicas, learners].map(|nodes| nodes.iter().map(at).collect());
    Placement { replicas, learners }
}

/// Sets a number of replicas without the checks of [`Change::SetReplicas`].
pub fn force_setting(map: &mut RangeMap, setting: ReplicaSetting) {
    map.step(LayoutStep::Replicas(setting), Vec::new());
}

/// Returns the first range that a change concerns.
pub fn range_of(change: &Change) -> RangeId {
    match *change {
        Change::Split { range, .. }
        | Change::ChangeShard { range, .. }
        | Change::SetHead { range, .. }
        | Change::SetMode { range, .. }
        | Change::Place { range, .. } => range,
        Change::Merge { ranges, .. } => ranges[0].range,
        _ => panic!("`{change}` begins nothing"),
    }
}

/// Applies all steps that follow a change.
pub fn complete(map: &mut RangeMap, change: &Change) {
    while let Some(next) = next_change(map, range_of(change)) {
        map.apply(&next).unwrap();
    }
}

fn next_change(map: &RangeMap, range: RangeId) -> Option<Change> {
    let known @ &RangeDescriptor { epoch, ref members, .. } = map.get(range)?;
    Some(match map.layout().plan_of(range) {
        Some(plan) if !plan.is_sealing => Change::SealPlan(plan.id()),
        Some(plan) => Change::Succeed { plan: plan.id(), seal_index: 9, leader: members[0].node },
        None if known.is_switching => {
            let origin = Origin { index: 9, term: 1, founders: members.clone() };
            Change::BeginGeneration { range, epoch, origin }
        }
        None if known.is_moving => Change::Settle { range, epoch },
        None if known.is_tail_new => Change::CompleteTail { range, epoch },
        None => match known.placement.replicas.iter().find(|at| !members.contains(at)) {
            Some(&replica) => Change::AppendToChain { range, epoch, replica },
            None => Change::RemoveFromChain { range, epoch, node: known.surplus_member()?.node },
        },
    })
}
