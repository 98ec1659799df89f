//! Spreads the range map among peers. See `docs/design/routing.md`.
//!
//! Each heartbeat has the version of its sender's map. From cluster version 20 on, a shard that
//! lags asks one peer at a time. At version 19, each peer sends it all that has ever changed.

use palisade_clock::Now;
use palisade_map::{Fetched, MapUpdate};
use palisade_replication::InvalidMessage;
use palisade_wire::{
    ClusterVersion, MapQuery, MapReply, NodeVersions, PeerAddress, RangeId, WireError,
};

use super::Cluster;
use crate::{outbox::Outbox, protocol::messages::PeerBody, turn::Turn};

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
