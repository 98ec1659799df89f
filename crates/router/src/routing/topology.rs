//! Requests the topology and takes it in, at the times that `refreshes` chooses.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::{Endpoint, MapUpdate, NodeAddress, Topology, TopologyPart};
use palisade_wire::{
    ClusterVersion, MapQuery, Operation, Outcome, PeerAddress, Request, WireError,
};

use super::{
    Router, RouterEffect,
    refreshes::{Fetch, Progress},
};
use crate::RouterError;

/// Time after which a [`Fetch`] without an answer is replaced, in microseconds. The connection of a
/// silent shard closes earlier.
const FETCH_US: u64 = 5_000_000;

impl Router {
    /// Makes the router refresh its topology also while there are no calls. From then on,
    /// [`Router::next_due_us`] always returns a time.
    pub fn refresh_while_idle(&mut self) {
        self.refreshes.enable_while_idle(self.now_us);
    }

    /// Makes the router expect nodes of version 19, for a driver that does not know their versions.
    /// Other drivers adapt the requests to each connection.
    pub fn expect_old_nodes(&mut self) {
        self.expects_old_nodes = true;
    }

    /// Takes in that the database has a version, so that the first commits need not ask for it.
    pub fn report_version(&mut self, version: ClusterVersion) {
        self.version.report(version);
    }

    /// Returns the version whose limits apply to commits. A layout needs version 20.
    pub(super) fn request_version(&self) -> ClusterVersion {
        let is_old = self.expects_old_nodes && self.topology().ranges.layout().number() == 0;
        if is_old { ClusterVersion::OLDEST } else { ClusterVersion::NEWEST }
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
            self.send(at, Request::new(request_id, self.map_request()));
        }
    }

    /// Requests the topology from a shard whose map differs, unless a fetch is in flight.
    pub(super) fn refresh_at(&mut self, at: PeerAddress) {
        self.fetch_from(at, self.map_request(), Progress::default());
    }

    /// Continues a [`ConfirmTopology`](super::Call::ConfirmTopology) whose barrier `leader` has
    /// applied. Replaces the fetch in flight, which may return an older map.
    pub(super) fn fetch_confirmed(&mut self, leader: PeerAddress, request_id: u64) {
        let mut progress = self.take_progress(request_id);
        if let Some(replaced) = self.fetch.take() {
            progress.waiting.extend(replaced.progress.waiting);
        }
        self.fetch_from(leader, self.map_request(), progress);
    }

    /// Returns the first request of a refresh.
    pub(super) fn map_request(&self) -> Operation {
        if self.expects_old_nodes {
            return Operation::RangeMap;
        }
        Operation::MapPart(MapQuery::Since(self.topology().ranges.version()))
    }

    /// Sends the next request of a fetch, or leaves its calls to the fetch that is in flight.
    fn fetch_from(&mut self, at: PeerAddress, operation: Operation, progress: Progress) {
        let now_us = self.now_us;
        self.abandon_fetch(|fetch| fetch.sent_us + FETCH_US <= now_us);
        if let Some(other) = &mut self.fetch {
            return other.progress.waiting.extend(progress.waiting);
        }
        let request_id = self.next_request_id();
        self.fetch = Some(Fetch { at, request_id, sent_us: now_us, progress });
        self.send(at, Request::new(request_id, operation));
    }

    /// Ends the fetch if it has failed, and retries its calls.
    pub(super) fn abandon_fetch(&mut self, has_failed: impl FnOnce(&mut Fetch) -> bool) {
        let Some(fetch) = self.fetch.take_if(has_failed) else { return };
        for request_id in fetch.progress.waiting {
            self.dispatch_later(request_id, "the transfer of the range map was interrupted");
        }
    }

    /// Takes in an answer with a whole topology.
    pub(super) fn receive_topology(&mut self, request_id: u64, topology: &Bytes) {
        let progress = self.take_progress(request_id);
        let learned = Topology::from_bytes(topology).map(|topology| self.learn(topology));
        self.end_fetch(progress, &learned);
    }

    /// Takes in an answer with a difference or a page, and asks its shard for the rest.
    pub(super) fn receive_map_part(&mut self, from: PeerAddress, request_id: u64, part: &Bytes) {
        let mut progress = self.take_progress(request_id);
        let learned = TopologyPart::from_bytes(part).and_then(|part| {
            let updates = progress.receive(&part.reply, &self.topology().ranges)?;
            self.install(&updates, part.nodes, part.now_ts);
            Ok(())
        });
        match (progress.next_query(&self.topology().ranges), &learned) {
            (Some(query), Ok(())) => self.fetch_from(from, Operation::MapPart(query), progress),
            _ => self.end_fetch(progress, &learned),
        }
    }

    /// Returns the fetch that an answer continues or begins.
    fn take_progress(&mut self, request_id: u64) -> Progress {
        let fetch = self.fetch.take_if(|fetch| fetch.request_id == request_id);
        let mut progress = fetch.map(|fetch| fetch.progress).unwrap_or_default();
        if let Some(pending) = self.requests.get_mut(request_id) {
            pending.leave(&mut self.windows, &mut self.freed);
            pending.at = None;
            progress.waiting.push(request_id);
        }
        progress
    }

    fn end_fetch(&mut self, progress: Progress, learned: &Result<(), WireError>) {
        if let Some(view) = progress.other_view {
            self.switch_view(view);
        }
        for request_id in progress.waiting {
            let result = match learned {
                Ok(()) => Ok(Outcome::RangeMap(self.topology().to_bytes())),
                Err(error) => Err(RouterError::Protocol(error.to_string())),
            };
            self.finish(request_id, result);
        }
    }

    /// Takes in the topology that a shard returned, however late.
    pub(super) fn learn(&mut self, later: Topology) {
        if later.ranges.visible_keys() == self.topology().ranges.visible_keys() {
            return self.install(&later.ranges.updates(), later.nodes, later.now_ts);
        }
        self.install(&[], later.nodes, later.now_ts);
        self.switch_view(later.ranges);
    }

    fn install(
        &mut self,
        updates: &[MapUpdate],
        nodes: Vec<NodeAddress>,
        now_ts: Option<Timestamp>,
    ) {
        self.refreshes.answered(self.now_us);
        if let Some(now_ts) = now_ts {
            self.sessions.learn(now_ts, self.now_us);
        }
        let map = &mut self.routes.topology.ranges;
        let known = map.layout().number();
        updates.iter().for_each(|update| map.install(update));
        let may_have_retired = map.layout().number() != known;
        let added = self.routes.learn_nodes(nodes);
        self.effects.extend(added.into_iter().map(RouterEffect::Connect));
        if may_have_retired {
            self.follow_retirements();
        }
    }
}
