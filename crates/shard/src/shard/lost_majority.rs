//! Answers the requests of a recovery from a lost majority: see `docs/design/recovery.md`.

use palisade_clock::Now;
use palisade_control::{
    Change, Decision, MapUpdate, NodeDescriptor, RangeMap, Reason, RecoveryRequest, Survey,
};
use palisade_wire::{ClusterVersion, Generation, Outcome, PeerAddress, RangeId, Rejection};

use super::Shard;
use crate::{
    TestFault,
    turn::{Input, Served},
};

/// Changes of the range map that one request proposes, at most. The next request continues.
const MAX_CHANGES: usize = 1_024;

/// Prepared transactions in a survey, at most, and as many decisions. A survey must fit a frame.
const MAX_TRANSACTIONS: usize = 8 * 1_024;

impl Shard {
    /// Carries out a request of a recovery, and answers it with a survey.
    pub(super) fn recover(&mut self, request: &[u8], now: Now) -> Result<Served, Rejection> {
        match RecoveryRequest::from_bytes(request).map_err(|_| Rejection::InvalidChange)? {
            RecoveryRequest::Survey => {}
            _ if self.versions().cluster < ClusterVersion::RECORDED_VERSIONS => {
                return Err(Rejection::InvalidChange);
            }
            _ if !self.admission.is_admitted() => return Err(Rejection::NotServing { hint: None }),
            RecoveryRequest::Halt { first_term, lost, empty } => {
                if empty.iter().any(|range| self.ranges.get(*range).is_none()) {
                    return Err(Rejection::InvalidChange);
                }
                self.fence(lost, now)?;
                self.halt(Generation::of(first_term), &empty, now)?;
            }
            RecoveryRequest::Resume(map) => self.resume(&map, now)?,
        }
        Ok(Served::Done(Outcome::Survey(self.survey().to_bytes())))
    }

    /// Removes the lost nodes. Refuses while one is heard: it may hold a lease.
    fn fence(&mut self, lost: Vec<NodeDescriptor>, now: Now) -> Result<(), Rejection> {
        let is_lost = |NodeDescriptor { node, is_removed, .. }: &NodeDescriptor| {
            let at = PeerAddress { node: *node, ..self.config.at };
            *is_removed && at != self.config.at && !self.peers.is_heard(at)
        };
        if !lost.iter().all(is_lost) {
            return Err(Rejection::InvalidChange);
        }
        self.install_recorded_nodes();
        lost.into_iter().for_each(|node| self.install_node(node, now));
        Ok(())
    }

    /// Fences the nodes that the log records as removed. Call it at the start.
    pub(super) fn with_recorded_fence(mut self, now: Now) -> Self {
        let mut removed = self.admission.added_nodes().to_vec();
        removed.retain(|known| known.is_removed && !self.config.planted.is(TestFault::ForgetFence));
        if !removed.is_empty() {
            self.install_recorded_nodes();
            removed.into_iter().for_each(|node| self.install_node(node, now));
        }
        self
    }

    /// Adds the nodes in the record to the map, which lacks them until range 0 has sent them. The
    /// record is rewritten from the map when a node changes.
    fn install_recorded_nodes(&mut self) {
        for node in self.admission.added_nodes() {
            self.ranges.install(&MapUpdate::Node(node.clone()));
        }
    }

    /// Installs a node here at once, and through the driver in all shards of this node.
    fn install_node(&mut self, node: NodeDescriptor, now: Now) {
        let update = MapUpdate::Node(node);
        self.effects.installs.push(update.clone());
        self.step(Input::Install(update), now);
    }

    /// Halts all replicas below the generation `first`, and creates those of `empty`.
    fn halt(&mut self, first: Generation, empty: &[RangeId], now: Now) -> Result<(), Rejection> {
        let ranges: Vec<_> = self.replicas.keys().chain(empty).copied().collect();
        for range in ranges {
            let known = self.ranges.get(range).ok_or(Rejection::InvalidChange)?.clone();
            let halted = known.halted(first).ok_or(Rejection::InvalidChange)?;
            if !self.replicas.contains_key(&range) {
                self.create_replica(&halted, now);
                self.with_replica(range, now, |replica, _| replica.descriptor = known);
            }
            self.with_replica(range, now, |replica, turn| replica.halt(&halted, turn));
        }
        Ok(())
    }

    /// Continues range 0 from the replica here. Once that leads, proposes the descriptors of `map`
    /// that its log lacks. That of range 0 comes last, so this replica stays the only voter.
    fn resume(&mut self, map: &RangeMap, now: Now) -> Result<(), Rejection> {
        let next = &map.ranges()[0];
        let control = self.replicas.get(&RangeId::CONTROL).filter(|control| {
            let (last_term, last_index) = control.survey().last();
            let is_origin = next.origin.as_ref().is_some_and(|origin| {
                (origin.term, origin.founders.as_slice()) == (last_term, &[self.config.at])
                    && origin.index <= last_index
            });
            let generation = Generation::of(control.group.term());
            generation == next.generation()
                || generation < next.generation() && control.group.is_halted() && is_origin
        });
        let mut logged = control.and_then(|it| it.logged_map()).ok_or(Rejection::InvalidChange)?;
        let mut updates = map.updates();
        updates.rotate_left(usize::from(next.was_recovered()));
        let missing = updates.into_iter().filter(|update| logged.supersede(update));
        let proposed_us = self.clock.wall_us(now);
        self.with_replica(RangeId::CONTROL, now, |control, turn| {
            control.install(next, turn);
            for update in missing.take(MAX_CHANGES) {
                let change = Change::Recover(update.into());
                let decision = Decision { change, reason: Reason::Requested, proposed_us };
                if control.group.propose(decision.to_bytes(), turn.context()).is_err() {
                    break;
                }
            }
        });
        Ok(())
    }

    fn survey(&self) -> Survey {
        let mut map = self.ranges.clone();
        let recorded = self.admission.added_nodes();
        let logged = self.replicas.get(&RangeId::CONTROL).and_then(|it| it.logged_map());
        let nodes = recorded.iter().cloned().map(MapUpdate::Node);
        for update in logged.iter().flat_map(RangeMap::updates).chain(nodes) {
            map.supersede(&update);
        }
        let mut replicas: Vec<_> = self.replicas.values().map(|replica| replica.survey()).collect();
        let (mut prepared_left, mut decided_left) = (MAX_TRANSACTIONS, MAX_TRANSACTIONS);
        for replica in &mut replicas {
            replica.prepared.truncate(prepared_left);
            replica.decided.truncate(decided_left);
            prepared_left -= replica.prepared.len();
            decided_left -= replica.decided.len();
        }
        let heard = self.peers.addresses().filter(|peer| self.peers.is_heard(*peer));
        let is_fenced = |known: &&NodeDescriptor| known.is_removed && self.admission.is_recorded();
        Survey {
            at: self.config.at,
            cluster_version: self.versions().cluster.0,
            is_admitted: self.admission.is_admitted(),
            heard: heard.map(|peer| peer.node).collect(),
            fenced: recorded.iter().filter(is_fenced).map(|known| known.node).collect(),
            is_recovering: self.ranges.is_recovering(),
            map,
            replicas,
        }
    }
}
