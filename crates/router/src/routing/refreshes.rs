//! Decides when the router requests the topology: the ranges, the nodes and their addresses.
//!
//! A request that fails causes a refresh. That is not enough for an idle client: all nodes that it
//! knows may be replaced before its next call. So a client of a cluster also refreshes when a
//! connection closes, and every 10 s. A client that has missed the replacement nevertheless, as
//! during a suspend, searches the cluster at the addresses with which it was opened.

use palisade_map::{Fetched, MapFetch, MapUpdate, RangeMap};
use palisade_wire::{MapQuery, MapReply, PeerAddress, WireError};

/// Shortest time between two requests for the topology, in microseconds.
const PAUSE_US: u64 = 200_000;

/// Time after which a request without an answer is repeated, in microseconds.
const REPEAT_US: u64 = 500_000;

/// Longest time without a refresh, in microseconds.
const IDLE_US: u64 = 10_000_000;

/// A fetch of the map that a rejection has caused, or that takes several requests. At most one is
/// in flight.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) at: PeerAddress,
    pub(super) request_id: u64,
    pub(super) sent_us: u64,
    pub(super) progress: Progress,
}

/// The state of a fetch between its requests.
#[derive(Debug, Default)]
pub(super) struct Progress {
    map: MapFetch,
    /// The shard's map, if that is another view than the router's. Pages may be old, so it receives
    /// the later updates before it replaces the router's map.
    pub(super) other_view: Option<RangeMap>,
    /// The requests of the calls that end with the fetch.
    pub(super) waiting: Vec<u64>,
}

impl Progress {
    /// Takes in a reply, and returns the updates for the router's `own` map.
    pub(super) fn receive(
        &mut self,
        reply: &MapReply,
        own: &RangeMap,
    ) -> Result<Vec<MapUpdate>, WireError> {
        let fetched = self.map.receive(reply)?;
        let is_own_view = self.map.view_id() == own.view_id();
        match (fetched, &mut self.other_view) {
            (fetched, None) if is_own_view => return Ok(fetched.into_updates()),
            (Fetched::Updates(_), None) => self.map.reload(),
            (Fetched::Updates(updates), Some(view)) => {
                updates.iter().for_each(|it| view.install(it));
            }
            (Fetched::Map(map), view) => *view = Some(*map),
            (Fetched::Page | Fetched::Stray, _) => {}
        }
        Ok(Vec::new())
    }

    /// Returns the next query, or `None` if the fetch has ended.
    pub(super) fn next_query(&self, own: &RangeMap) -> Option<MapQuery> {
        self.map.next_query(self.other_view.as_ref().unwrap_or(own).version())
    }
}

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

    /// Makes requests due also while there are no calls.
    pub(super) fn enable_while_idle(&mut self, now_us: u64) {
        self.due_us = Some(now_us + IDLE_US);
    }

    /// Returns true if the last request is long enough ago for another one.
    pub(super) fn is_allowed(&self, now_us: u64) -> bool {
        self.allowed_us <= now_us
    }

    /// Records a request.
    pub(super) fn asked(&mut self, now_us: u64) {
        self.allowed_us = now_us + PAUSE_US;
        self.reschedule(now_us + REPEAT_US);
    }

    /// Records an answer.
    pub(super) fn answered(&mut self, now_us: u64) {
        self.reschedule(now_us + IDLE_US);
    }

    /// Makes the next request due as soon as it is allowed.
    pub(super) fn hasten(&mut self, now_us: u64) {
        self.reschedule(self.allowed_us.max(now_us));
    }

    fn reschedule(&mut self, due_us: u64) {
        self.due_us = self.due_us.and(Some(due_us));
    }
}
