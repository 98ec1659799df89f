//! Answers the requests of a recovery from a lost majority: see `docs/design/recovery.md`.

use palisade_access::Policy;
use palisade_control::{
    Chunk, ControlCommand, Decision, Inventory, Reason, RecoveryRequest, RecoveryResponder,
    ReplicaInventory,
};
use palisade_map::{Change, MapUpdate, NodeDescriptor, RangeDescriptor, RangeMap};
use palisade_wire::{ClusterVersion, Generation, PeerAddress, RangeId, Rejection};

use super::Cluster;
use crate::{
    TestFault,
    config::ShardConfig,
    replay::SHARD_RECORD,
    replicas::Replicas,
    turn::{ShardEffects, Turn},
};

/// Prepared transactions in an inventory, at most, and as many decisions.
const MAX_TRANSACTIONS: usize = 8 * 1_024;

/// Position of the generation of a recovery in the number of a policy.
const GENERATION_SHIFT: u32 = 32;

impl Cluster {
    /// Returns the exchange with the command that runs a recovery.
    pub(crate) fn responder_mut(&mut self) -> &mut RecoveryResponder {
        &mut self.responder
    }

    /// Decodes a request of a recovery, and checks that this shard can carry it out.
    pub(crate) fn check_recovery(&self, request: &[u8]) -> Result<RecoveryRequest, Rejection> {
        let is_foreign = |empty: &RangeDescriptor| {
            let is_new = || {
                (self.first_child..SHARD_RECORD).contains(&empty.range)
                    && !empty.bounds().is_empty()
            };
            let known = self.ranges.get(empty.range);
            empty.shard() != self.me.shard
                || !known.map_or_else(is_new, |known| known.bounds() == empty.bounds())
        };
        match RecoveryRequest::from_bytes(request).map_err(|_| Rejection::InvalidChange)? {
            RecoveryRequest::Inventory => Ok(RecoveryRequest::Inventory),
            _ if self.versions().cluster < ClusterVersion::RECORDED_VERSIONS => {
                Err(Rejection::InvalidChange)
            }
            _ if !self.is_admitted() => Err(Rejection::NotServing { hint: None }),
            RecoveryRequest::Halt { empty, .. } if empty.iter().any(is_foreign) => {
                Err(Rejection::InvalidChange)
            }
            request => Ok(request),
        }
    }

    /// Removes the lost nodes. Refuses while one is heard: it may hold a lease.
    pub(crate) fn fence(
        &mut self,
        lost: Vec<NodeDescriptor>,
        config: &mut ShardConfig,
        effects: &mut ShardEffects,
    ) -> Result<(), Rejection> {
        let is_lost = |NodeDescriptor { node, is_removed, .. }: &NodeDescriptor| {
            let at = PeerAddress { node: *node, ..self.me };
            *is_removed && at != self.me && !self.peers.is_heard(at)
        };
        if !lost.iter().all(is_lost) {
            return Err(Rejection::InvalidChange);
        }
        self.install_recorded_nodes();
        lost.into_iter().for_each(|node| self.install_node(node, config, effects));
        Ok(())
    }

    /// Fences the nodes that the log records as removed. Call it at the start.
    pub(crate) fn restore_fence(&mut self, config: &mut ShardConfig, effects: &mut ShardEffects) {
        let mut removed = self.registration.added_nodes().to_vec();
        removed.retain(|known| known.is_removed && !self.planted.is(TestFault::ForgetFence));
        if !removed.is_empty() {
            self.install_recorded_nodes();
            removed.into_iter().for_each(|node| self.install_node(node, config, effects));
        }
    }

    /// Adds the nodes in the record to the map, which lacks them until range 0 has sent them. The
    /// record is rewritten from the map when a node changes.
    fn install_recorded_nodes(&mut self) {
        for node in self.registration.added_nodes() {
            self.ranges.install(&MapUpdate::Node(node.clone()));
        }
    }

    /// Installs a node here at once, and through the driver in all shards of this node.
    fn install_node(
        &mut self,
        node: NodeDescriptor,
        config: &mut ShardConfig,
        effects: &mut ShardEffects,
    ) {
        let update = MapUpdate::Node(node);
        self.install(&update, config);
        effects.installs.push(update);
    }

    /// Continues range 0 from the replica here. Returns the commands for the parts of `map` and
    /// the policy that its log lacks. The ranges come last, so this replica stays the only voter.
    pub(crate) fn resume(
        &self,
        (map, reported): (&RangeMap, &Policy),
        proposed_us: u64,
        replicas: &mut Replicas,
        turn: &mut Turn<'_>,
    ) -> Result<Vec<ControlCommand>, Rejection> {
        let next = &map.ranges()[0];
        let control = replicas.get(RangeId::CONTROL).filter(|control| {
            let (last_term, last_index) = control.inventory().last();
            let is_origin = next.origin.as_ref().is_some_and(|origin| {
                (origin.term, origin.founders.as_slice()) == (last_term, &[self.me])
                    && origin.index <= last_index
            });
            let generation = Generation::of(control.group.term());
            generation == next.generation()
                || generation < next.generation() && control.group.is_halted() && is_origin
        });
        let logged = control.and_then(|it| it.logged_control()).ok_or(Rejection::InvalidChange)?;
        replicas.touch(RangeId::CONTROL).expect("its map was just read").install(next, turn);
        let nodes = map.nodes().iter().cloned().map(MapUpdate::Node);
        let nodes = nodes.filter(|update| logged.map.lacks(update)).map(|update| {
            let change = Change::Recover(update.into());
            ControlCommand::Decide(Decision { change, reason: Reason::Requested, proposed_us })
        });
        let lacks_ranges = logged.map.layout().number() < map.layout().number();
        let chunks = lacks_ranges.then(|| Chunk::cut(&map.to_bytes())).into_iter().flatten();
        let chunks = chunks.filter(|it| it.number >= logged.recovered.count_of(it.checksum));
        let policy = recovered_policy(logged.policy.get(), reported, next.generation());
        Ok(nodes
            .chain(policy.map(ControlCommand::RecoverPolicy))
            .chain(chunks.map(|chunk| ControlCommand::Recover { chunk, proposed_us }))
            .collect())
    }

    /// Returns the state of this shard, from which a recovery is planned.
    pub(crate) fn inventory(&self, replicas: &Replicas) -> Inventory {
        let mut map = self.ranges.clone();
        let recorded = self.registration.added_nodes();
        let logged = replicas.get(RangeId::CONTROL).and_then(|it| it.logged_control());
        logged.iter().for_each(|logged| map.absorb(&logged.map));
        recorded.iter().for_each(|node| map.install(&MapUpdate::Node(node.clone())));
        let replicas = replicas.values().map(|replica| {
            let unmapped = Some(&replica.descriptor).filter(|it| map.get(it.range).is_none());
            ReplicaInventory { unmapped: unmapped.cloned(), ..replica.inventory() }
        });
        let mut replicas: Vec<_> = replicas.collect();
        let (mut prepared_left, mut decided_left) = (MAX_TRANSACTIONS, MAX_TRANSACTIONS);
        for replica in &mut replicas {
            replica.prepared.truncate(prepared_left);
            replica.decided.truncate(decided_left);
            prepared_left -= replica.prepared.len();
            decided_left -= replica.decided.len();
        }
        let heard = self.peers.addresses().filter(|peer| self.peers.is_heard(*peer));
        let is_fenced =
            |known: &&NodeDescriptor| known.is_removed && self.registration.is_recorded();
        Inventory {
            at: self.me,
            cluster_version: self.versions().cluster.0,
            is_admitted: self.registration.is_admitted(),
            heard: heard.map(|peer| peer.node).collect(),
            fenced: recorded.iter().filter(is_fenced).map(|known| known.node).collect(),
            is_recovering: self.ranges.is_recovering(),
            map,
            policy: (self.me.shard.0 == 0).then(|| Policy::clone(self.policies.policy().get())),
            replicas,
        }
    }
}

/// Returns the latest surviving policy, numbered above all that the lost nodes may have committed.
/// `None` if the log has it already, or if no survivor knows any update.
fn recovered_policy(logged: &Policy, reported: &Policy, generation: Generation) -> Option<Policy> {
    let latest = if logged.continues(reported) { logged } else { reported };
    let number = generation.index() << GENERATION_SHIFT;
    (latest.number() > 0 && logged.number() < number).then(|| latest.renumbered(number))
}
