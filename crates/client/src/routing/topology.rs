//! Requests the topology and takes it in, at the times that `refreshes` chooses.

use palisade_control::{Endpoint, Topology};
use palisade_wire::{Operation, PeerAddress, Request};

use super::{Router, RouterEffect};

/// Time after which a [`Fetch`] without an answer is replaced, in microseconds. The connection of a
/// silent shard closes earlier.
const FETCH_US: u64 = 5_000_000;

/// The request for the map that calls wait for. At most one is in flight.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) at: PeerAddress,
    pub(super) request_id: u64,
    sent_us: u64,
}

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

    /// Requests the topology from a shard whose map differs, unless such a request is in flight.
    pub(super) fn refresh_at(&mut self, at: PeerAddress) {
        if self.fetch.as_ref().is_none_or(|fetch| fetch.sent_us + FETCH_US <= self.now_us) {
            let request_id = self.next_request_id();
            self.fetch = Some(Fetch { at, request_id, sent_us: self.now_us });
            self.send(at, Request::new(request_id, Operation::RangeMap));
        }
    }

    /// Takes in the topology that a shard returned, however late.
    pub(super) fn learn(&mut self, later: Topology) {
        self.refreshes.answered(self.now_us);
        if let Some(now_ts) = later.now_ts {
            self.sessions.learn(now_ts, self.now_us);
        }
        let known = self.topology().ranges.layout().number();
        for update in later.ranges.updates() {
            self.routes.topology.ranges.install(&update);
        }
        let added = self.routes.learn_nodes(later.nodes);
        self.effects.extend(added.into_iter().map(RouterEffect::Connect));
        if self.topology().ranges.layout().number() != known {
            self.follow_retirements();
        }
    }
}
