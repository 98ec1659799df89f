//! The changes of the range map that split and merge ranges. See `docs/design/splits.md`.

use std::collections::BTreeSet;

use palisade_wire::{MAX_KEY_BYTES, Mode, NodeId, PeerAddress, RangeId, ShardId};

use crate::{
    Child, InvalidChange, LayoutStep, LayoutUpdate, MAX_RANGES, MapUpdate, Parent, Plan,
    RangeDescriptor, RangeMap, ReplicaSetting,
};

type Applied = Result<MapUpdate, InvalidChange>;

impl RangeMap {
    /// Returns true if no parent of a plan has changed since it was made.
    pub fn is_current(&self, plan: &Plan) -> bool {
        plan.parents.iter().all(|it| self.in_version(it.range, it.version).is_ok())
    }

    pub(crate) fn split(
        &mut self,
        range: Parent,
        key: &[u8],
        shards: [ShardId; 2],
        is_chosen: bool,
    ) -> Applied {
        let known = self.in_version(range.range, range.version)?;
        // No key lies below `[0]`.
        if !known.holds(key) || key <= &[0][..] || key.len() > MAX_KEY_BYTES {
            return Err(InvalidChange::InvalidKey);
        }
        if known.start != key {
            let splits = self.layout().plans().iter().filter(|plan| plan.children.len() > 1);
            if self.ranges()[1..].len() + splits.count() >= MAX_RANGES {
                return Err(InvalidChange::TooManyRanges);
            }
            let parts = [(known.start.clone(), shards[0]), (key.to_vec(), shards[1])];
            self.plan(&[range], &parts, is_chosen)
        } else if is_chosen && !self.layout().is_chosen(key) {
            self.at_rest(range)?;
            Ok(self.step(LayoutStep::Chosen(key.to_vec()), Vec::new()))
        } else {
            Err(InvalidChange::Done)
        }
    }

    pub(crate) fn merge(&mut self, ranges: [Parent; 2], shard: ShardId) -> Applied {
        let (lower, upper) = (self.at_rest(ranges[0])?, self.at_rest(ranges[1])?);
        let nodes =
            |it: &RangeDescriptor| it.members.iter().map(|at| at.node).collect::<BTreeSet<_>>();
        if lower.end.as_ref() != Some(&upper.start) {
            return Err(InvalidChange::InvalidKey);
        }
        if lower.mode != upper.mode {
            return Err(InvalidChange::OtherMode);
        }
        if self.layout().replicas_change_at(&upper.start) {
            return Err(InvalidChange::OtherReplicas);
        }
        if nodes(lower) != nodes(upper) {
            return Err(InvalidChange::OtherNodes);
        }
        let mut merged = lower.placement.clone();
        merged.add_learners_of(&upper.placement);
        if !merged.is_sound(lower.shard()) {
            return Err(InvalidChange::InvalidPlacement);
        }
        self.plan(&ranges, &[(lower.start.clone(), shard)], false)
    }

    pub(crate) fn change_shard(&mut self, range: Parent, shard: ShardId) -> Applied {
        let known = self.at_rest(range)?;
        if known.shard() == shard {
            return Err(InvalidChange::Done);
        }
        self.plan(&[range], &[(known.start.clone(), shard)], false)
    }

    pub(crate) fn set_head(&mut self, range: Parent, head: NodeId) -> Applied {
        let chain = self.at_rest(range)?;
        match chain.members.iter().position(|member| member.node == head) {
            _ if chain.mode != Mode::Chain => Err(InvalidChange::OtherMode),
            None => Err(InvalidChange::NotAMember),
            Some(0) => Err(InvalidChange::Done),
            Some(_) if !chain.has_generations_to_switch() => Err(InvalidChange::NoGenerations),
            Some(_) => {
                Ok(self.step(LayoutStep::Reordering(range.range, head), vec![switching(chain)]))
            }
        }
    }

    pub(crate) fn set_replicas(&mut self, setting: &ReplicaSetting) -> Applied {
        let layout = self.layout();
        let stays_split = |key: &[u8]| {
            let mut children = layout.plans().iter().flat_map(|plan| &plan.children);
            layout.is_chosen(key) && !children.any(|it| it.start != key && it.bounds().holds(key))
        };
        let (start, end) = setting.keys();
        if start.len().max(end.map_or(0, <[u8]>::len)) > MAX_KEY_BYTES {
            return Err(InvalidChange::InvalidKey);
        }
        let wanted = layout.replicas_with(setting);
        // The ranges would keep the number of the span, which may be 1.
        if setting.count().or(wanted.cluster()).is_none() {
            return Err(InvalidChange::NoClusterReplicas);
        }
        if !wanted.bounds_of(setting).all(stays_split) {
            return Err(InvalidChange::NotNow);
        }
        Ok(self.step(LayoutStep::Replicas(setting.clone()), Vec::new()))
    }

    /// Records a plan whose children begin at the keys of `parts`, on their shards.
    fn plan(
        &mut self,
        parents: &[Parent],
        parts: &[(Vec<u8>, ShardId)],
        is_chosen: bool,
    ) -> Applied {
        let known = parents.iter().map(|it| self.at_rest(*it).cloned());
        let known: Vec<_> = known.collect::<Result<_, _>>()?;
        if !known.iter().all(RangeDescriptor::has_generations_for_plan) {
            return Err(InvalidChange::NoGenerations);
        }
        for &(_, shard) in parts {
            let nodes = known.iter().flat_map(|range| range.placement.nodes());
            self.check_shards(nodes.map(|node| PeerAddress { node, shard }))?;
        }
        let ends = parts[1..].iter().map(|(start, _)| Some(start.clone()));
        let ends = ends.chain(known.last().map(|last| last.end.clone()));
        let ids = (0..).map(|number| RangeId(self.layout().next_id().0.saturating_add(number)));
        let parts = parts.iter().cloned().zip(ends).zip(ids);
        let children =
            parts.map(|(((start, shard), end), range)| Child { range, shard, start, end });
        let (parents, children) = (parents.to_vec(), children.collect());
        let plan = Plan { parents, children, is_chosen, is_sealing: false };
        if !self.layout().admits(&plan) {
            return Err(InvalidChange::NotNow);
        }
        Ok(self.step(LayoutStep::Planned(plan), known))
    }

    pub(crate) fn seal_plan(&mut self, id: RangeId) -> Applied {
        let (_, parents) = self.current_plan(id, false)?;
        Ok(self.step(LayoutStep::Sealing(id), parents.into_iter().map(switching).collect()))
    }

    pub(crate) fn succeed(&mut self, id: RangeId, seal_index: u64, leader: NodeId) -> Applied {
        let (plan, parents) = self.current_plan(id, true)?;
        let mut merged = parents[0].clone();
        parents[1..].iter().for_each(|it| merged.placement.add_learners_of(&it.placement));
        // The second half of a split begins at the next node, which spreads the leaderships.
        let first = parents[0].members.iter().position(|member| member.node == leader);
        let numbered = plan.children.iter().zip(first.unwrap_or(0)..);
        let begun = numbered.map(|(it, first)| it.begun(&merged, first, seal_index));
        Ok(self.step(LayoutStep::Succeeded(id), begun.collect()))
    }

    pub(crate) fn cancel_plan(&mut self, id: RangeId) -> Applied {
        self.layout().plan(id).ok_or(InvalidChange::Done)?;
        Ok(self.step(LayoutStep::Cancelled(id), Vec::new()))
    }

    /// Returns a plan that is in a stage, with its parents.
    fn current_plan(
        &self,
        id: RangeId,
        is_sealing: bool,
    ) -> Result<(&Plan, Vec<&RangeDescriptor>), InvalidChange> {
        let plan = self.layout().plan(id).filter(|plan| plan.is_sealing == is_sealing);
        let plan = plan.ok_or(InvalidChange::Done)?;
        let known = plan.parents.iter().map(|it| self.in_version(it.range, it.version));
        Ok((plan, known.collect::<Result<_, _>>()?))
    }

    /// Returns a range that can be sealed: it has all replicas, and no change is in progress.
    fn at_rest(
        &self,
        Parent { range, version }: Parent,
    ) -> Result<&RangeDescriptor, InvalidChange> {
        let known = self.in_version(range, version)?;
        if range == RangeId::CONTROL {
            return Err(InvalidChange::FixedMode);
        }
        self.is_at_rest(known).then_some(known).ok_or(InvalidChange::NotNow)
    }

    /// Takes a step of the layout, as one change of the map.
    pub(crate) fn step(&mut self, step: LayoutStep, ranges: Vec<RangeDescriptor>) -> MapUpdate {
        let (version, number) = (self.version() + 1, self.layout().number() + 1);
        let mut update = LayoutUpdate { number, version_offset: 0, step, ranges };
        self.install_step(&update);
        update.version_offset = version.wrapping_sub(self.version());
        self.layout_mut().version_offset = update.version_offset;
        MapUpdate::Layout(Box::new(update))
    }
}

fn switching(range: &RangeDescriptor) -> RangeDescriptor {
    RangeDescriptor { is_switching: true, version: range.version + 1, ..range.clone() }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{LoadStatus, MAX_COUNT, MAX_FRAME_BYTES, Origin, RangeStatus, Role};

    use super::*;
    use crate::{Bootstrap, Change};

    fn first_map() -> RangeMap {
        let nodes = (0..3).map(NodeId).collect();
        Bootstrap { nodes, shards: 2, ranges_per_mode: 2, only: Some(Mode::Chain) }.range_map()
    }

    fn split(map: &RangeMap, key: &[u8]) -> Change {
        let RangeDescriptor { range, version, .. } = *map.find(key);
        Change::Split {
            range,
            version,
            key: key.to_vec(),
            shards: [ShardId(0), ShardId(1)],
            is_chosen: true,
        }
    }

    fn merge(map: &RangeMap, key: &[u8]) -> Change {
        let both = [map.find_before(Some(key)), map.find(key)];
        Change::Merge {
            ranges: both.map(|it| Parent { range: it.range, version: it.version }),
            shard: ShardId(0),
        }
    }

    fn resume(known: &RangeDescriptor) -> Change {
        let origin = Origin { index: 9, term: known.epoch, founders: known.members.clone() };
        Change::BeginGeneration { range: known.range, epoch: known.epoch, origin }
    }

    fn succeed(plan: RangeId) -> Change {
        Change::Succeed { plan, seal_index: 9, leader: NodeId(1) }
    }

    fn complete(map: &mut RangeMap, change: fn(&RangeMap, &[u8]) -> Change, key: &[u8]) {
        let plan = map.layout().next_id();
        for change in [change(map, key), Change::SealPlan(plan), succeed(plan)] {
            map.apply(&change).unwrap();
        }
    }

    #[test]
    fn split_and_merge_retire_their_ranges() {
        let mut map = first_map();
        let first = map.find(b"user/5").clone();
        complete(&mut map, split, b"user/5");
        let halves = map.overlapping(&first.start, first.end.as_deref());
        let heads: Vec<_> =
            halves.iter().map(|it| format!("{} {}", it.range, it.members[0])).collect();
        assert_eq!(heads, ["r5 n1.0", "r6 n2.1"]);
        assert!(map.is_retired(first.range) && map.layout().is_chosen(b"user/5"));
        complete(&mut map, merge, b"user/5");
        assert_eq!(map.get(RangeId(7)).unwrap().bounds(), first.bounds());
        assert!(!map.layout().is_chosen(b"user/5") && !map.is_retired(RangeId(8)));
    }

    #[test]
    fn cancelled_plan_never_succeeds_and_its_range_keeps_its_mode() {
        let (mut map, plan) = (first_map(), RangeId(5));
        map.apply(&split(&map, b"user/5")).unwrap();
        assert_eq!(map.apply(&split(&map, b"user/6")), Err(InvalidChange::NotNow));
        assert_eq!(map.apply(&succeed(plan)), Err(InvalidChange::Done));
        map.apply(&Change::SealPlan(plan)).unwrap();
        assert_eq!(map.apply(&resume(map.find(b"user/5"))), Err(InvalidChange::NotNow));
        map.apply(&Change::CancelPlan(plan)).unwrap();
        assert_eq!(map.apply(&succeed(plan)), Err(InvalidChange::Done));
        map.apply(&resume(map.find(b"user/5"))).unwrap();
        let resumed = map.find(b"user/5");
        assert!(resumed.is_in_place() && resumed.mode == Mode::Chain && map.is_retired(plan));
    }

    #[test]
    fn maps_stay_valid_and_converge_in_any_order_of_updates() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut map, mut in_order, mut at_random) = (first_map(), first_map(), first_map());
        let mut updates = Vec::new();
        while updates.len() < 600 {
            let key = [8 * random.u8(1..32)];
            let known @ &RangeDescriptor { range, version, mode, .. } = map.find(&key);
            let plan = map.layout().plan_of(range).map_or(range, Plan::id);
            let change = match random.u8(..9) {
                0 => split(&map, &key),
                1 => merge(&map, &key),
                2 => Change::SetMode { range, version, mode: mode.other() },
                3 => Change::SetHead { range, version, head: NodeId(0) },
                4 => Change::CancelPlan(plan),
                5 => Change::SealPlan(plan),
                6 => succeed(plan),
                _ => resume(known),
            };
            let Ok(update) = map.apply(&change) else { continue };
            in_order.install(&update);
            updates.push(update);
            assert_eq!((map.version(), &map), (updates.len() as u64, &in_order));
            let before = at_random.version();
            at_random
                .install(&updates[random.usize(updates.len().saturating_sub(3)..updates.len())]);
            assert!((before..=map.version()).contains(&at_random.version()));
            assert_eq!(RangeMap::from_bytes(&at_random.to_bytes()).unwrap(), at_random);
            if random.u8(..8) == 0 {
                map.updates().iter().for_each(|update| at_random.install(update));
                assert_eq!(at_random, map);
            }
        }
        assert!(map.ranges().len() > first_map().ranges().len());
    }

    #[test]
    fn splits_end_before_the_status_of_a_shard_exceeds_a_frame() {
        let ranges_per_mode = u16::try_from(MAX_RANGES / 2 - 1).unwrap();
        let mut map = Bootstrap { nodes: vec![NodeId(0)], shards: 2, ranges_per_mode, only: None }
            .range_map();
        let refusals = [b"a/1", b"b/1", b"c/1"].map(|key| map.apply(&split(&map, key)).err());
        assert_eq!(refusals, [None, None, Some(InvalidChange::TooManyRanges)]);

        let (range, most) = (RangeId(u32::MAX), MAX_COUNT);
        let status = RangeStatus {
            range,
            mode: Mode::Raft,
            role: Role::Leader,
            term: most,
            epoch: most,
            last_index: most,
            commit_index: most,
            ready: true,
        };
        let load = LoadStatus {
            range,
            data_bytes: most,
            requests_per_s: most,
            work_per_s: most,
            hot_key: None,
        };
        let replica_bytes = postcard::to_vec(&(status, load)).unwrap().len();
        // The last third is for decisions, hot keys and peers.
        assert!(MAX_RANGES * replica_bytes < MAX_FRAME_BYTES / 3 * 2);
    }
}
