//! Keeps the router's topology fresh: the ranges, the nodes and their addresses.
//!
//! A request that fails causes a refresh. That is not enough for an idle client: all nodes that it
//! knows may be replaced before its next call. So a client of a cluster also refreshes when a
//! connection closes, and every 10 s. A client that has missed the replacement nevertheless, as
//! during a suspend, searches the cluster at the addresses with which it was opened.

use std::net::SocketAddr;

use palisade_control::Topology;
use palisade_wire::{Operation, Request};

use super::{Router, RouterEffect};

/// Shortest time between two requests for the topology, in microseconds.
const PAUSE_US: u64 = 200_000;

/// Time after which a request without an answer is repeated, in microseconds.
const REPEAT_US: u64 = 500_000;

/// Longest time without a refresh, in microseconds.
const IDLE_US: u64 = 10_000_000;

/// When the topology is requested.
#[derive(Debug, Default)]
pub(super) struct Refreshes {
    /// The earliest time of the next request.
    allowed_us: u64,
    /// The latest time of the next request. `None` if only calls cause requests.
    due_us: Option<u64>,
}

impl Refreshes {
    /// Returns when the next request is due, or `u64::MAX`.
    pub(super) fn due_us(&self) -> u64 {
        self.due_us.unwrap_or(u64::MAX)
    }

    /// Makes the next request due as soon as it is allowed.
    pub(super) fn hasten(&mut self, now_us: u64) {
        self.reschedule(self.allowed_us.max(now_us));
    }

    fn reschedule(&mut self, due_us: u64) {
        self.due_us = self.due_us.and(Some(due_us));
    }
}

impl Router {
    /// Makes the router refresh its topology also while there are no calls. From then on,
    /// [`Router::next_due_us`] always returns a time.
    pub fn refresh_while_idle(&mut self) {
        self.refreshes.due_us = Some(self.now_us + IDLE_US);
    }

    /// Returns the addresses that the driver should ask for the topology: none while most nodes are
    /// connected. Otherwise `first`, with which the client was opened, and those of the known
    /// nodes, where other nodes may listen by now. Connected addresses are left out.
    pub fn addresses_to_search(&self, first: &[SocketAddr]) -> Vec<SocketAddr> {
        let topology = self.topology();
        let open: Vec<_> = self.routes.links.shards().collect();
        let nodes = topology.nodes.iter();
        let connected = nodes.clone().filter(|known| open.iter().any(|at| at.node == known.node));
        // The few that are connected may have been removed without knowing it.
        if 2 * connected.count() > topology.nodes.len() {
            return Vec::new();
        }
        let known = nodes.filter_map(|known| known.client.first());
        let mut addresses: Vec<_> = first.iter().chain(known).copied().collect();
        let open: Vec<_> = open.iter().filter_map(|at| topology.client_address(*at)).collect();
        addresses.retain(|address| !open.contains(address));
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    /// Requests the topology, unless that was done within [`PAUSE_US`].
    pub(super) fn refresh(&mut self) {
        if self.refreshes.allowed_us <= self.now_us {
            self.refresh_now();
        }
    }

    /// Requests the topology from a random shard that is connected.
    pub(super) fn refresh_now(&mut self) {
        self.refreshes.allowed_us = self.now_us + PAUSE_US;
        self.refreshes.reschedule(self.now_us + REPEAT_US);
        if let Some(at) = self.routes.random_open_shard() {
            let request_id = self.next_request_id();
            self.send(at, Request::new(request_id, Operation::RangeMap));
        }
    }

    /// Takes in the topology that a shard returned, however late.
    pub(super) fn learn(&mut self, later: Topology) {
        self.refreshes.reschedule(self.now_us + IDLE_US);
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
