//! The operator of a cluster: moves ranges, changes their replication mode, drains nodes, names
//! zones, transfers leadership, and removes nodes from chains. It acts through requests, as a
//! client does.

use palisade_map::{Change, Host, NodeLocation, NodeSize, Placement, RangeDescriptor};
use palisade_shard::ConnectionId;
use palisade_wire::{Mode, NodeId, Operation, PeerAddress, RangeId, Request, Role};

use crate::{
    Parameters, World, clients::ClientSend, node::Node, parameters::stream,
    world::FIRST_OWN_CONNECTION,
};

#[derive(Debug)]
pub(crate) struct Operator {
    next_request: u64,
    /// Draws the zones of the nodes, in a third of the runs.
    zones: Option<fastrand::Rng>,
}

impl World {
    /// Returns the change that adds a node with its number of shards.
    pub fn addition_of(&self, node: NodeId) -> Change {
        let (shards, founder_shards) = (self.parameters.shards_of(node), self.parameters.shards);
        let size = (shards != founder_shards).then_some(NodeSize { shards, founder_shards });
        // The simulated network needs no addresses.
        let location = NodeLocation { host: Host::LOOPBACK, client_port: 1, peer_port: 1, size };
        Change::AddNode { node, location }
    }
}

impl Operator {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "zones");
        Self { next_request: 0, zones: (random.u8(0..3) == 0).then_some(random) }
    }

    fn ask(&mut self, to: PeerAddress, operation: Operation, world: &mut World) {
        self.next_request += 1;
        let request = Request::new(self.next_request, operation);
        let connection = ConnectionId(FIRST_OWN_CONNECTION);
        world.send_requests(vec![ClientSend { to, connection, request, breaks: false }]);
    }

    /// Adds the node that the cluster lacks, if there is one. Else moves a random range to other
    /// nodes, changes its replication mode, transfers its leadership, removes a member of its
    /// chain, which returns later, or drains a node that holds it.
    pub(crate) fn change_something(&mut self, world: &mut World, random: &mut fastrand::Rng) {
        if let Some(zones) = &mut self.zones {
            let node = NodeId(zones.u16(0..world.parameters.nodes));
            let zone = ["", "east", "west", "north"][zones.usize(0..4)].to_owned();
            self.change(&Change::SetZone { node, zone }, world);
        }
        let known = world.latest_ranges();
        let is_new = |node: &&Node| known.nodes().iter().all(|known| known.node != node.id);
        if let Some(node) = world.nodes.iter().find(is_new) {
            let change = world.addition_of(node.id);
            return self.change(&change, world);
        }
        let ranges = known.ranges();
        let descriptor = &ranges[random.usize(0..ranges.len())];
        let RangeDescriptor { range, epoch, version, mode, .. } = *descriptor;
        let member = descriptor.members[random.usize(0..descriptor.members.len())];
        let change = match random.u8(0..5) {
            0 if mode == Mode::Chain => Change::RemoveFromChain { range, epoch, node: member.node },
            0 => {
                if let Some(leader) = leader_of(world, range) {
                    self.ask(leader, Operation::Transfer { range, to: member }, world);
                }
                return;
            }
            1 => Change::Drain { node: member.node, is_drained: random.bool() },
            2 => Change::SetMode { range, version, mode: mode.other() },
            _ => Change::Place { range, version, placement: draw_placement(world, member, random) },
        };
        self.change(&change, world);
    }

    fn change(&mut self, change: &Change, world: &mut World) {
        if let Some(to) = leader_of(world, RangeId::CONTROL) {
            self.ask(to, Operation::Control(change.to_bytes()), world);
        }
    }
}

/// Draws a placement. If a node may be lost for good, it has at least three replicas, unless there
/// are fewer nodes.
fn draw_placement(world: &World, member: PeerAddress, random: &mut fastrand::Rng) -> Placement {
    let mut all: Vec<_> =
        world.nodes.iter().map(|node| PeerAddress { node: node.id, ..member }).collect();
    random.shuffle(&mut all);
    let fewest = if world.parameters.may_lose_node() { all.len().min(3) } else { 1 };
    let replicas = all.drain(..random.usize(fewest..=all.len().min(5))).collect();
    all.truncate(random.usize(0..2));
    Placement { replicas, learners: all }
}

/// Returns the Raft leader of a range among the running replicas. If several consider themselves
/// leader, the one of the latest term.
pub(crate) fn leader_of(world: &World, range: RangeId) -> Option<PeerAddress> {
    let views = world.shards().filter_map(|(at, shard)| Some((at, shard.view(range)?)));
    let leaders = views.filter(|(_, view)| view.role() == Role::Leader);
    leaders.max_by_key(|(_, view)| view.term()).map(|(at, _)| at)
}
