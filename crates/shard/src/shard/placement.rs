//! Creates and drops replicas, as the range map places them, and meets the nodes that it adds.
//!
//! A replica is dropped when its range has moved away: its memory and its log are freed. What
//! remains is its [`Departure`] in the record of the shard. Without that, a later replica at the
//! same address could vote twice in a term, or for a candidate that lacks entries which the earlier
//! replica has confirmed.

use std::mem;

use palisade_clock::Now;
use palisade_control::{NodeAddress, NodeDescriptor, RangeDescriptor};
use palisade_replication::{Append, Context};
use palisade_wire::{ClusterVersion, Mode, NodeId, PeerAddress, RangeId};

use super::Shard;
use crate::{TestFault, memory_use::MemoryUse, recovery::Recovery};

impl Shard {
    /// Applies the node list of the range map: connects to added nodes and forgets removed ones.
    /// Records the addresses of added nodes in the log, because the next start needs them before it
    /// can reach range 0.
    pub(super) fn apply_node_changes(&mut self) {
        let removed = self.ranges.nodes().iter().filter(|known| known.is_removed);
        for NodeDescriptor { node, .. } in removed {
            self.config.nodes.retain(|known| known.node != *node);
            let peer = PeerAddress { node: *node, ..self.config.at };
            self.peers.remove(peer);
            self.loads.remove(&peer);
        }
        let nodes = self.ranges.nodes().iter();
        let added = nodes.filter(|known| known.location.is_some() && !known.is_removed);
        let mut added: Vec<_> = added.cloned().collect();
        for node in self.config.add_nodes(&added) {
            self.peers.add(PeerAddress { node, ..self.config.at });
        }
        // The record keeps removed nodes fenced over a restart. Version 19 would connect to them.
        if self.versions().cluster >= ClusterVersion::RECORDED_VERSIONS {
            added.extend(self.ranges.nodes().iter().filter(|known| known.is_removed).cloned());
        }
        self.admission.set_added_nodes(added, self.config.at.node);
    }

    /// Returns true if a node was removed from the cluster. If it is this one, it must stop.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.ranges.node(node).is_some_and(|known| known.is_removed)
    }

    /// Returns the advertised client addresses of the nodes that were not removed.
    pub fn client_addresses(&self) -> &[NodeAddress] {
        &self.config.nodes
    }

    /// Returns the nodes that were added to the running cluster, as far as this shard knows, and
    /// those that were removed.
    pub fn added_nodes(&self) -> &[NodeDescriptor] {
        self.admission.added_nodes()
    }

    /// Creates the replica of a chain that was placed here, or marks one whose range has moved
    /// away. A Raft replica is created when its leader's first entries arrive.
    pub(super) fn follow_placement(&mut self, range: RangeId, now: Now) {
        let Some(descriptor) = self.ranges.get(range) else { return };
        match (self.replicas.contains_key(&range), descriptor.is_at(self.config.at)) {
            (true, false) => drop(self.leaving.insert(range)),
            (false, true) if self.may_begin(descriptor) => self.add_replica(range, now),
            _ => {}
        }
    }

    /// Returns true if a chain may have an empty replica here. After a start, the changes of the
    /// map arrive again: earlier ones may call a replica a full member that was dropped since.
    fn may_begin(&self, descriptor: &RangeDescriptor) -> bool {
        let RangeDescriptor { range, mode, epoch, .. } = *descriptor;
        let left_in = self.admission.departure(range).map_or(0, |(departure, _)| departure.term);
        let is_full_copy = descriptor.full_copies().contains(&self.config.at);
        let is_safe = left_in <= epoch && !is_full_copy;
        mode == Mode::Chain && (is_safe || self.config.planted.is(TestFault::ReviveReplicas))
    }

    /// Creates an empty replica.
    pub(super) fn add_replica(&mut self, range: RangeId, now: Now) {
        if let Some(descriptor) = self.ranges.get(range).cloned() {
            self.create_replica(&descriptor, now);
        }
    }

    /// Creates an empty replica in the generation of a descriptor.
    pub(super) fn create_replica(&mut self, descriptor: &RangeDescriptor, now: Now) {
        let range = descriptor.range;
        let mut departure = self.admission.returned(range);
        if self.config.planted.is(TestFault::ForgetDepartures) {
            departure = None;
        }
        // The log of range 0 begins with the first range map.
        let shape = self.admission.shape().filter(|_| range == RangeId::CONTROL);
        let first = shape.map(|shape| shape.bootstrap.range_map());
        let ranges = first.as_ref().unwrap_or(&self.ranges);
        let recovery = Recovery { descriptor, ranges, recovered: None, departure, is_first: false };
        let (config, now_us) = (self.config.of_replicas(), now.monotonic_us);
        let replica = recovery.replica(config, &mut self.disk, &mut self.random, now_us);
        let mut replica = replica.expect("nothing recovered, nothing to misread");
        // Without its epoch, a member of a chain would begin in the first one after a restart.
        let cx = Context { now_us: now.monotonic_us, peers: &self.peers };
        replica.group.write_state(cx);
        self.replicas.insert(range, replica);
        self.touched.insert(range);
    }

    /// Drops the replicas whose ranges have moved away, once they are not needed any more. Their
    /// states are dropped in steps. Call it when the turn's effects of all replicas are taken.
    pub(super) fn drop_replicas(&mut self) {
        for range in mem::take(&mut self.leaving) {
            let Some(replica) = self.replicas.get(&range) else { continue };
            if replica.descriptor.is_at(self.config.at) {
                continue;
            }
            if !replica.has_left() {
                self.leaving.insert(range);
                continue;
            }
            self.admission.left(range, replica.group.departure());
            let replica = self.replicas.remove(&range).expect("it was looked at just now");
            for ranges in [&mut self.touched, &mut self.active, &mut self.unfinished] {
                ranges.remove(&range);
            }
            self.state.replace(replica.counted_bytes, 0);
            self.replicas_memory.replace(replica.counted_memory, MemoryUse::default());
            self.removals.push(range);
            replica.close(&mut self.disk, &mut self.dropped);
        }
        // At least one step, or an overloaded shard would never free the memory.
        while self.dropped.drop_some(&mut self.work) && self.work.is_left() {}
    }

    /// Frees the log of the replicas that were dropped. The record with their departures must be
    /// written before.
    pub(super) fn write_removals(&mut self) {
        for range in self.removals.drain(..) {
            self.effects.appends.push((range, Append::Removal));
            self.appends += 1;
            self.unsynced.push_back((self.appends, range));
        }
        self.disk.free_closed_after(self.appends);
    }
}
