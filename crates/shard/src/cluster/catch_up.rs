//! Decides when a shard whose range map lags asks which peer.

use std::collections::BTreeSet;

use palisade_map::{Fetched, MapFetch};
use palisade_wire::{MapQuery, MapReply, PeerAddress, WireError};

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
    pub(super) fn ask(&mut self, peer: PeerAddress, version: u64, now_us: u64) -> Option<MapQuery> {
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
    pub(super) fn receive(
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
