//! Spreads the range map among peers. See `docs/design/routing.md`.
//!
//! Each heartbeat has the version of its sender's map. From cluster version 20 on, a shard that
//! lags asks one peer at a time. At version 19, each peer sends it all that has ever changed.

use std::collections::BTreeSet;

use palisade_clock::Now;
use palisade_control::{Fetched, MapFetch, MapUpdate};
use palisade_replication::InvalidMessage;
use palisade_wire::{
    ClusterVersion, MapQuery, MapReply, NodeVersions, PeerAddress, RangeId, WireError,
};

use super::Cluster;
use crate::{outbox::Outbox, protocol::messages::PeerBody, turn::Turn};

/// Wait for a reply beyond a round trip, and for a further page, in microseconds.
const REPLY_US: u64 = 50_000;
const PAGE_US: u64 = 1_000_000;

/// Wait for the driver to install the updates of a reply, in microseconds.
const INSTALL_US: u64 = 10_000;

/// Head start of other peers over one that has not replied, in microseconds.
const SILENT_US: u64 = 200_000;

/// The fetch of a shard whose map lags.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    fetch: MapFetch,
    /// The peers that were asked since the last reply.
    asked: BTreeSet<PeerAddress>,
    /// The earliest time at which a heartbeat causes a query.
    due_us: u64,
    round_trip_us: u64,
}

impl CatchUp {
    pub(super) fn new(round_trip_us: u64) -> Self {
        Self { round_trip_us, ..Self::default() }
    }

    /// Returns the query for a peer whose map is ahead of `version`, unless another is pending.
    fn ask(&mut self, peer: PeerAddress, version: u64, now_us: u64) -> Option<MapQuery> {
        let delay_us = if self.asked.contains(&peer) { SILENT_US } else { 0 };
        if now_us < self.due_us + delay_us {
            return None;
        }
        if self.fetch.next_query(version).is_none() {
            self.fetch = MapFetch::default();
        }
        let query = self.fetch.next_query(version)?;
        let wait_us = if matches!(query, MapQuery::Page { .. }) { PAGE_US } else { REPLY_US };
        self.due_us = now_us + self.round_trip_us + wait_us;
        self.asked.insert(peer);
        Some(query)
    }

    /// Takes in a reply. Of several peers that were asked, the first to reply continues the fetch.
    fn receive(
        &mut self,
        from: PeerAddress,
        reply: &MapReply,
        now_us: u64,
    ) -> Result<Fetched, WireError> {
        if !self.asked.contains(&from) {
            return Ok(Fetched::Stray);
        }
        let fetched =
            self.fetch.receive(reply).inspect_err(|_| self.fetch = MapFetch::default())?;
        self.due_us = match fetched {
            Fetched::Stray => return Ok(fetched),
            Fetched::Page => now_us,
            Fetched::Updates(_) | Fetched::Map(_) => now_us + INSTALL_US,
        };
        self.asked.clear();
        Ok(fetched)
    }
}

impl Cluster {
    /// Returns a part of the range map, for a client or a peer.
    pub(crate) fn answer_map_query(&mut self, query: MapQuery) -> MapReply {
        self.journal.answer(&self.ranges, query)
    }

    /// Compares the map with that of a peer, whose heartbeat shows the version `theirs`.
    pub(super) fn compare_maps(
        &mut self,
        (peer, versions): (PeerAddress, NodeVersions),
        theirs: u64,
        outbox: &mut Outbox,
        now: Now,
    ) {
        let own = self.ranges_version;
        if own == theirs || !self.peers.knows(peer) {
            return;
        }
        let is_asked = |at: NodeVersions| at.cluster >= ClusterVersion::RECORDED_VERSIONS;
        if own < theirs {
            if is_asked(versions) && !self.joins_too_early(versions) {
                self.ask_for_map(peer, outbox, now);
            }
        } else if !is_asked(self.versions()) && self.ranges.layout().number() == 0 {
            outbox.send(peer, PeerBody::Ranges(MapUpdate::to_bytes(&self.ranges.updates())));
        }
    }

    fn ask_for_map(&mut self, peer: PeerAddress, outbox: &mut Outbox, now: Now) {
        if let Some(query) = self.catch_up.ask(peer, self.ranges_version, now.monotonic_us) {
            outbox.send(peer, PeerBody::MapQuery(query));
        }
    }

    /// Takes in the reply to a query, and asks for the next page. Returns the updates so far.
    pub(crate) fn receive_map_reply(
        &mut self,
        from: PeerAddress,
        reply: &MapReply,
        outbox: &mut Outbox,
        now: Now,
    ) -> Result<Vec<MapUpdate>, WireError> {
        let fetched = self.catch_up.receive(from, reply, now.monotonic_us)?;
        if matches!(fetched, Fetched::Page) {
            self.ask_for_map(from, outbox, now);
        }
        Ok(fetched.into_updates())
    }

    /// Takes in changes of the range map that a peer has sent.
    pub(crate) fn receive_ranges(
        &self,
        from: PeerAddress,
        updates: Result<Vec<MapUpdate>, WireError>,
        versions: NodeVersions,
        turn: &mut Turn<'_>,
    ) {
        if self.joins_too_early(versions) {
            // They come again after a later heartbeat.
            return;
        }
        let Ok(mut updates) = updates else {
            let reason = "invalid changes of the range map";
            return turn.invalid(RangeId::CONTROL, InvalidMessage { from: Some(from), reason });
        };
        updates.retain(|update| self.may_lack(update));
        // For every shard of this node, including this one.
        turn.effects.installs.append(&mut updates);
    }

    /// Returns true if the map lacks an update, or may lack it after earlier ones are installed.
    fn may_lack(&self, update: &MapUpdate) -> bool {
        let map = &self.ranges;
        match update {
            MapUpdate::Layout(step) => step.number > map.layout().number(),
            MapUpdate::Range(later) if map.get(later.range).is_none() => {
                !map.is_retired(later.range)
            }
            _ => map.lacks(update),
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{MapPage, NodeId, ShardId};

    use super::*;

    #[test]
    fn one_peer_is_asked_at_a_time_and_a_silent_one_is_passed_over() {
        let [silent, other] = [1, 2].map(|id| PeerAddress { node: NodeId(id), shard: ShardId(0) });
        let mut catch_up = CatchUp::new(0);
        assert_eq!(catch_up.ask(silent, 7, 0), Some(MapQuery::Since(7)));
        assert_eq!(catch_up.ask(other, 7, REPLY_US - 1), None);
        assert_eq!(catch_up.ask(silent, 7, REPLY_US), None);
        assert_eq!(catch_up.ask(other, 7, REPLY_US), Some(MapQuery::Since(7)));
        let first_page = |checksum| {
            let page = Some(MapPage { checksum, offset_bytes: 0, is_last: false });
            MapReply { version: 9, page, bytes: "page".into() }
        };
        assert!(matches!(catch_up.receive(other, &first_page(1), REPLY_US), Ok(Fetched::Page)));
        assert!(matches!(catch_up.receive(silent, &first_page(2), REPLY_US), Ok(Fetched::Stray)));
        let next = MapQuery::Page { checksum: 1, offset_bytes: 4 };
        assert_eq!(catch_up.ask(other, 7, REPLY_US), Some(next));
    }
}
