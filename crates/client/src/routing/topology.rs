//! Requests the topology and takes it in, at the times that `refreshes` chooses.

use palisade_control::{Endpoint, Topology};
use palisade_wire::{Operation, Request};

use super::{Router, RouterEffect};

impl Router {
    /// Makes the router refresh its topology also while there are no calls. From then on,
    /// [`Router::next_due_us`] always returns a time.
    pub fn refresh_while_idle(&mut self) {
        self.refreshes.enable_while_idle(self.now_us);
    }

    /// Returns the addresses that the driver should ask for the topology: none while most nodes are
    /// connected. Otherwise `first`, with which the client was opened, and those of the known
    /// nodes, where other nodes may listen by now. Connected addresses are left out.
    pub fn addresses_to_search(&self, first: &[Endpoint]) -> Vec<Endpoint> {
        let topology = self.topology();
        let open: Vec<_> = self.routes.links.shards().collect();
        let nodes = topology.nodes.iter();
        let connected = nodes.clone().filter(|known| open.iter().any(|at| at.node == known.node));
        // The few that are connected may have been removed without knowing it.
        if 2 * connected.count() > topology.nodes.len() {
            return Vec::new();
        }
        let known = nodes.filter_map(|known| known.client.first());
        let mut addresses: Vec<_> = first.iter().chain(known).cloned().collect();
        let open: Vec<_> = open.iter().filter_map(|at| topology.client_address(*at)).collect();
        addresses.retain(|address| !open.contains(address));
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    /// Requests the topology, unless that was done a moment ago.
    pub(super) fn refresh(&mut self) {
        if self.refreshes.is_allowed(self.now_us) {
            self.refresh_now();
        }
    }

    /// Requests the topology from a random shard that is connected.
    pub(super) fn refresh_now(&mut self) {
        self.refreshes.asked(self.now_us);
        if let Some(at) = self.routes.random_open_shard() {
            let request_id = self.next_request_id();
            self.send(at, Request::new(request_id, Operation::RangeMap));
        }
    }

    /// Takes in the topology that a shard returned, however late.
    pub(super) fn learn(&mut self, later: Topology) {
        self.refreshes.answered(self.now_us);
        if let Some(now_ts) = later.now_ts {
            self.sessions.learn(now_ts, self.now_us);
        }
        for update in later.ranges.updates() {
            self.routes.topology.ranges.install(&update);
        }
        let added = self.routes.learn_nodes(later.nodes);
        self.effects.extend(added.into_iter().map(RouterEffect::Connect));
    }
}
