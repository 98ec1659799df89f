//! Answers the requests for the range map.

use palisade_clock::Now;
use palisade_map::{Topology, TopologyPart};
use palisade_wire::{MAX_FRAME_BYTES, MapQuery, MapReply, Outcome};

use super::Shard;

/// Limit on a topology in one response, in bytes. The rest of the frame is for the response's head,
/// and for addresses that replace shorter names.
const MAX_TOPOLOGY_BYTES: usize = MAX_FRAME_BYTES - 256 * 1024;

impl Shard {
    /// Returns the whole topology, or its first page if it does not fit a frame.
    pub(super) fn topology(&mut self, now: Now) -> Outcome {
        let topology = Topology {
            cluster_id: self.config.cluster_id,
            nodes: self.config.nodes.clone(),
            ranges: self.cluster.ranges().clone(),
            now_ts: self.clock.now_ts(now),
        };
        let bytes = topology.to_bytes();
        if bytes.len() > MAX_TOPOLOGY_BYTES {
            return self.topology_part(MapQuery::Whole, now);
        }
        Outcome::RangeMap(bytes)
    }

    pub(super) fn topology_part(&mut self, query: MapQuery, now: Now) -> Outcome {
        let (nodes, now_ts) = (self.config.nodes.clone(), self.clock.now_ts(now));
        let reply = self.answer_map_query(query);
        Outcome::MapPart(TopologyPart { nodes, now_ts, reply }.to_bytes())
    }

    /// Answers a query, and counts the reply as work of the turn.
    pub(super) fn answer_map_query(&mut self, query: MapQuery) -> MapReply {
        let reply = self.cluster.answer_map_query(query);
        self.work.input(reply.bytes.len() as u64);
        reply
    }
}
