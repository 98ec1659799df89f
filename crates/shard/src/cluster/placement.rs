//! Creates and drops replicas, as the range map places them, and meets the nodes that it adds.
//!
//! A replica is dropped when its range has moved away: its memory and its log are freed. What
//! remains is its `Departure` in the record of the shard. Without that, a later replica at the
//! same address could vote twice in a term, or for a candidate that lacks entries which the earlier
//! replica has confirmed.

use std::collections::{BTreeMap, BTreeSet};

use palisade_base::Work;
use palisade_clock::Now;
use palisade_map::{
    Change, LayoutStep, MapUpdate, NodeDescriptor, Plan, RangeDescriptor, RangeMap,
};
use palisade_replication::{Context, Departure, RecoveredGroup, raft};
use palisade_storage::Disk;
use palisade_wire::{
    ClusterVersion, Generation, Mode, NodeId, PeerAddress, RangeId, ShardId, Span,
};

use super::Cluster;
use crate::{
    TestFault,
    config::{ShardConfig, ShardError},
    recovery::Recovery,
    replica::Replica,
    replicas::Replicas,
};

impl Cluster {
    /// Creates the replicas of a start from the `groups` in the log.
    pub(crate) fn recover_replicas(
        &self,
        mut groups: BTreeMap<RangeId, RecoveredGroup>,
        bounds: &BTreeMap<RangeId, Span>,
        config: &ShardConfig,
        disk: &mut Disk,
        random: &mut fastrand::Rng,
        now: Now,
    ) -> Result<Replicas, ShardError> {
        let (mut replicas, mut removals, ranges) = (BTreeMap::new(), Vec::new(), &self.ranges);
        let children = bounds.range(self.first_child..);
        let children: Vec<_> = children
            .map(|(range, bounds)| RangeDescriptor::of_pending_child(*range, bounds, self.me))
            .collect();
        for descriptor in ranges.ranges().iter().chain(&children) {
            let is_child = descriptor.range >= self.first_child;
            let recovered = groups.remove(&descriptor.range);
            let departure = match self.registration.departure(descriptor.range) {
                Some((_, false)) => {
                    // The replica was dropped. Its log may have survived that.
                    removals.extend(recovered.map(|_| descriptor.range));
                    continue;
                }
                departure => departure.map(|(departure, _)| departure),
            };
            // Replicas that were added later have written something. Others are created on request.
            let is_first =
                !is_child && departure.is_none() && descriptor.members.contains(&config.at);
            if is_first || recovered.is_some() {
                let recovery =
                    Recovery { descriptor, ranges, recovered, departure, is_first, is_child };
                let (of_replicas, now_us) = (config.of_replicas(), now.monotonic_us);
                let replica = recovery.replica(of_replicas, disk, random, now_us)?;
                replicas.insert(descriptor.range, replica);
            }
        }
        Ok(Replicas::new(replicas, removals))
    }

    /// Installs a change of the range map. That of a node changes the node list of `config` too.
    pub(crate) fn install(&mut self, update: &MapUpdate, config: &mut ShardConfig) {
        self.journal.install(&mut self.ranges, update);
        self.ranges_version = self.ranges.version();
        if matches!(update, MapUpdate::Node(_)) {
            self.apply_node_changes(config);
        }
    }

    /// Returns the ranges whose replicas an update may concern. Call it before it is installed.
    pub(crate) fn concerned_by(
        &self,
        update: &MapUpdate,
        replicas: &Replicas,
    ) -> BTreeSet<RangeId> {
        let ids =
            |ranges: &[RangeDescriptor]| -> Vec<_> { ranges.iter().map(|it| it.range).collect() };
        let all = |map: &RangeMap| -> BTreeSet<_> {
            let planned = map.layout().plans().iter().flat_map(Plan::ranges);
            let here =
                replicas.ranges().chain(self.registration.departures().map(|(range, _)| range));
            planned.chain(here).chain(ids(map.ranges())).chain(ids(self.ranges.ranges())).collect()
        };
        match update {
            // The replica may lag behind the map.
            MapUpdate::Range(later) if self.ranges.get(later.range) == Some(later) => {
                [later.range].into()
            }
            _ if !self.ranges.lacks(update) => BTreeSet::new(),
            MapUpdate::Node(_) => BTreeSet::new(),
            MapUpdate::Range(later) => [later.range].into(),
            MapUpdate::Whole(map) => all(map),
            MapUpdate::Layout(update) => {
                let plan = match &update.step {
                    LayoutStep::Planned(plan) => Some(plan),
                    LayoutStep::Succeeded(id) | LayoutStep::Cancelled(id) => {
                        self.ranges.layout().plan(*id)
                    }
                    _ => None,
                };
                // No replica was created before the floor.
                let at_floor =
                    (update.number == self.registration.layout_floor()).then(|| all(&self.ranges));
                let planned = plan.into_iter().flat_map(Plan::ranges);
                planned.chain(ids(&update.ranges)).chain(at_floor.unwrap_or_default()).collect()
            }
        }
    }

    /// Returns false while the map of a restarted shard has ranges whose replicas have retired
    /// here. An empty replica of such a range could help an old leader to a majority.
    fn knows_retirements(&self) -> bool {
        self.ranges.layout().number() >= self.registration.layout_floor()
    }

    /// Returns the plan of a range if it can still succeed, and this node has a part in it.
    pub(crate) fn local_plan(&self, range: RangeId) -> Option<&Plan> {
        let plan =
            self.ranges.layout().plan_of(range).filter(|plan| self.ranges.is_current(plan))?;
        let members = &self.ranges.get(plan.parents[0].range)?.members;
        (self.knows_retirements()
            && !self.ranges.is_recovering()
            && members.iter().any(|at| at.node == self.me.node))
        .then_some(plan)
    }

    /// Returns the descriptor and the parents of a planned range that needs a pending child here.
    pub(crate) fn wanted_pending_child(
        &self,
        range: RangeId,
        replicas: &Replicas,
    ) -> Option<(RangeDescriptor, Vec<(RangeId, ShardId)>)> {
        // After a restart, the range may have begun long ago, and may have moved away.
        let is_new = !replicas.contains(range) && self.registration.departure(range).is_none();
        let plan = self.local_plan(range).filter(|_| is_new)?;
        let child =
            plan.children.iter().find(|it| (it.range, it.shard) == (range, self.me.shard))?;
        let parents = plan.parents.iter().filter_map(|it| self.ranges.get(it.range));
        let descriptor = RangeDescriptor::of_pending_child(range, &child.bounds(), self.me);
        Some((descriptor, parents.map(|it| (it.range, it.shard())).collect()))
    }

    /// Returns the descriptor with which [`TestFault::EarlyFounder`] lets a sealed pending child
    /// begin.
    pub(crate) fn early_founder(&self, pending_child: &Replica) -> Option<RangeDescriptor> {
        if !self.planted.is(TestFault::EarlyFounder) || !pending_child.is_pending_child() {
            return None;
        }
        let range = pending_child.descriptor.range;
        let (plan, seal_index) =
            (self.local_plan(range)?.id(), pending_child.group.held_seal()?.index);
        let mut decided = self.ranges.clone();
        decided.apply(&Change::Succeed { plan, seal_index, leader: NodeId(0) }).ok()?;
        decided.get(range).cloned()
    }

    /// Records that a range has retired. `departure` is that of its replica here, if it had one.
    pub(crate) fn retire(&mut self, range: RangeId, departure: Option<Departure>) {
        self.courier.forget(range);
        if self.planted.is(TestFault::ReviveRetired) {
            return;
        }
        if let Some(departure) = departure {
            self.registration.left(range, departure);
        }
        if self.registration.departure(range).is_some() {
            self.registration.raise_layout_floor(self.ranges.layout().number());
            // A start creates the replicas of the first map, unless they have departed.
            self.retired.extend((range >= self.first_child).then_some(range));
        }
    }

    /// Forgets the departures of retired ranges. Call it once their removals are written.
    pub(crate) fn forget_retired(&mut self) {
        self.retired.drain(..).for_each(|range| self.registration.forget_departure(range));
    }

    /// Applies the node list of the range map: connects to added nodes and forgets removed ones.
    /// Records the addresses of added nodes in the log, because the next start needs them before it
    /// can reach range 0.
    fn apply_node_changes(&mut self, config: &mut ShardConfig) {
        let removed = self.ranges.nodes().iter().filter(|known| known.is_removed);
        for NodeDescriptor { node, .. } in removed {
            config.nodes.retain(|known| known.node != *node);
            let peer = PeerAddress { node: *node, ..self.me };
            self.peers.remove(peer);
            self.spreading.forget(peer);
        }
        let nodes = self.ranges.nodes().iter();
        let added = nodes.filter(|known| known.location.is_some() && !known.is_removed);
        let mut added: Vec<_> = added.cloned().collect();
        config.add_nodes(&added);
        for (peer, exists) in config.peers() {
            // A start learns a size again that was corrected since. Promises must outlast that.
            if exists || self.registration.has_met(peer) {
                self.peers.add(peer);
            } else {
                self.peers.remove(peer);
            }
        }
        // The record keeps removed nodes fenced over a restart. Version 19 would connect to them.
        if self.versions().cluster >= ClusterVersion::RECORDED_VERSIONS {
            added.extend(self.ranges.nodes().iter().filter(|known| known.is_removed).cloned());
        }
        self.registration.set_added_nodes(added, config);
    }

    /// Returns true if a node was removed from the cluster. If it is this one, it must stop.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.ranges.node(node).is_some_and(|known| known.is_removed)
    }

    /// Marks the replica of a range that has moved away. Returns true if a chain was placed here,
    /// and needs a replica. A Raft replica is created when its leader's first entries arrive.
    pub(crate) fn follow_placement(
        &self,
        descriptor: &RangeDescriptor,
        replicas: &mut Replicas,
    ) -> bool {
        let (exists, is_placed) = (replicas.contains(descriptor.range), descriptor.is_at(self.me));
        if exists && !is_placed {
            replicas.mark_leaving(descriptor.range);
        }
        !exists && is_placed && self.knows_retirements() && self.may_begin(descriptor)
    }

    /// Returns true if a chain may have an empty replica here. After a start, the changes of the
    /// map arrive again: earlier ones may call a replica a full member that was dropped since.
    fn may_begin(&self, descriptor: &RangeDescriptor) -> bool {
        let RangeDescriptor { range, mode, epoch, .. } = *descriptor;
        let left_in = self.registration.departure(range).map_or(0, |(departure, _)| departure.term);
        let is_full_copy = descriptor.full_copies().contains(&self.me);
        let is_safe = left_in <= epoch && !is_full_copy;
        mode == Mode::Chain && (is_safe || self.planted.is(TestFault::ReviveReplicas))
    }

    /// Returns the descriptor for a new replica if a Raft leader sends entries for a range that has
    /// none here: the leader has added this shard to the group.
    pub(crate) fn requested_replica(
        &self,
        range: RangeId,
        body: &raft::Body,
        replicas: &Replicas,
    ) -> Option<RangeDescriptor> {
        let asked = matches!(body, raft::Body::Append { .. });
        if !asked
            || replicas.contains(range)
            || range != RangeId::CONTROL && !self.knows_retirements()
        {
            return None;
        }
        let left_in = self.registration.departure(range).map_or(0, |(departure, _)| departure.term);
        let is_wanted = |known: &&RangeDescriptor| {
            let is_latest = Generation::of(left_in) <= known.generation();
            known.mode == Mode::Raft && known.is_at(self.me) && is_latest
        };
        self.ranges.get(range).filter(is_wanted).cloned()
    }

    /// Creates an empty replica in the generation of a descriptor.
    pub(crate) fn create_replica(
        &mut self,
        descriptor: &RangeDescriptor,
        config: &ShardConfig,
        disk: &mut Disk,
        random: &mut fastrand::Rng,
        now: Now,
    ) -> Box<Replica> {
        let range = descriptor.range;
        let mut departure = self.registration.returned(range);
        if self.planted.is(TestFault::ForgetDepartures) {
            departure = None;
        }
        // The log of range 0 begins with the first range map.
        let shape = self.registration.shape().filter(|_| range == RangeId::CONTROL);
        let first = shape.map(|shape| shape.range_map());
        let ranges = first.as_ref().unwrap_or(&self.ranges);
        let recovery = Recovery {
            descriptor,
            ranges,
            recovered: None,
            departure,
            is_first: false,
            is_child: range >= self.first_child,
        };
        let (config, now_us) = (config.of_replicas(), now.monotonic_us);
        let replica = recovery.replica(config, disk, random, now_us);
        let mut replica = replica.expect("nothing recovered, nothing to misread");
        // Without its epoch, a member of a chain would begin in the first one after a restart.
        let cx = Context { now_us: now.monotonic_us, peers: &self.peers };
        // A pending child writes nothing before its first checkpoint: it could not release the log.
        if !replica.is_pending_child() {
            replica.group.write_state(cx);
        }
        replica
    }

    /// Drops the replicas that have left, and records their departures.
    pub(crate) fn drop_replicas(
        &mut self,
        replicas: &mut Replicas,
        disk: &mut Disk,
        work: &mut Work,
    ) {
        replicas.drop_leaving(self.me, disk, work, |range, departure| {
            self.registration.left(range, departure);
        });
    }
}
