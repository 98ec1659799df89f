//! Finds the receivers of messages between ranges.
//!
//! The sender knows a range and not the replica that sequences its writes. It uses the shard that
//! last sent a message of that range. If that is suspected, and for every second try, it uses the
//! live replicas of the range in turn. A replica that follows passes the message on to its leader.
//! So the time of a search does not depend on the number of nodes.
//!
//! Two shards of different nodes have a connection only if they have the same number. So a message
//! goes to the shard of that number on the receiver's node, which passes it on within the process.
//! If that node has no such shard, the message travels between the shards 0 of both nodes.
//!
//! If the link between two nodes is cut, the message takes a *detour* over a node that reaches
//! both.

use std::collections::BTreeMap;

use palisade_map::RangeDescriptor;
use palisade_replication::Peers;
use palisade_wire::{PeerAddress, RangeId};

use crate::{config::ShardConfig, range_table::RangeTable, replicas::Replicas};

/// The sequencers of other ranges, as far as this shard knows them.
#[derive(Debug, Default)]
pub(super) struct Courier {
    /// The shard that last sent a message of each range: it sequences the writes.
    sequencers: RangeTable<PeerAddress>,
    /// How far the search for the sequencer of each range has come.
    searches: BTreeMap<RangeId, SequencerSearch>,
    /// The number of detours so far.
    detours: usize,
}

impl Courier {
    /// Records that a message of `range` came from the shard `from`.
    pub(super) fn record_sequencer(&mut self, range: RangeId, from: PeerAddress) {
        *self.sequencers.get_or_default(range) = from;
    }

    /// Forgets a range that has retired.
    pub(super) fn forget(&mut self, range: RangeId) {
        self.sequencers.remove(range);
        self.searches.remove(&range);
    }

    /// Returns the peer that passes a message on to a silent one. They take turns, because
    /// heartbeats do not show every cut. `None` if the link works, or if no peer hears the
    /// receiver.
    #[inline]
    pub(super) fn detour_to(&mut self, to: PeerAddress, peers: &Peers) -> Option<PeerAddress> {
        let mut detours = peers.detours_to(to);
        let turn = self.detours.checked_rem(detours.clone().count())?;
        self.detours = self.detours.wrapping_add(1);
        detours.nth(turn)
    }

    /// Returns the shard that probably sequences the writes of a range, or after `tries` without an
    /// answer another one that may know it.
    pub(super) fn sequencer_of(
        &mut self,
        descriptor: &RangeDescriptor,
        tries: u32,
        config: &ShardConfig,
        peers: &Peers,
        replicas: &Replicas,
    ) -> Option<PeerAddress> {
        let RangeDescriptor { members, placement, is_moving, .. } = descriptor;
        let (me, range) = (config.at, descriptor.range);
        let first = *members.first()?;
        // A replica here may have been removed, and know an earlier leader only. Only shard 0 has a
        // replica of the control plane's range.
        let here = || match replicas.get(range) {
            Some(replica) => replica.group.leader(),
            None if range == RangeId::CONTROL => {
                members.iter().copied().find(|member| member.node == me.node)
            }
            None => None,
        };
        let known = self.sequencers.get(range).copied().or_else(here).unwrap_or(first);
        let peer = |at: &PeerAddress| PeerAddress { node: at.node, ..me };
        let is_heard = |at: &PeerAddress| {
            at.node == me.node || peers.is_reachable(peer(at)) || has_detour(peers, peer(at))
        };
        // No heartbeat shows whether a node without this shard is live.
        let is_live =
            |at: &PeerAddress| is_heard(at) || config.peers().any(|it| it == (peer(at), false));
        if tries.is_multiple_of(2) && is_heard(&known) || tries == 0 && is_live(&known) {
            return Some(known);
        }
        let search = self.searches.entry(range).or_default();
        // A Raft group whose placement has changed twice may be on nodes that the map does not
        // name. The replicas of a range are shards with the same number.
        if *is_moving && tries % 4 == 3 {
            let all = config.nodes.iter().map(|node| PeerAddress { node: node.node, ..first });
            let live: Vec<_> = all.filter(is_live).collect();
            return search.next_node(&live).or(Some(known));
        }
        let new = placement.replicas.iter().filter(|replica| !members.contains(replica));
        let live: Vec<_> = members.iter().chain(new).copied().filter(is_live).collect();
        // A suspicion may be wrong.
        search.next_replica(&live).or(Some(known))
    }
}

/// Returns true if a peer is silent, and another one can pass messages on to it.
pub(super) fn has_detour(peers: &Peers, peer: PeerAddress) -> bool {
    peers.detours_to(peer).next().is_some()
}

/// How many shards were asked for the sequencer of a range. All messages for the range share the
/// counts, so a transaction continues the search where the last one ended it.
#[derive(Debug, Default)]
struct SequencerSearch {
    replicas: usize,
    nodes: usize,
}

impl SequencerSearch {
    /// Returns the next of the range's live replicas in turn, or `None` if there are none.
    fn next_replica(&mut self, live: &[PeerAddress]) -> Option<PeerAddress> {
        next_of(live, &mut self.replicas)
    }

    /// The same for the shards of all live nodes.
    fn next_node(&mut self, live: &[PeerAddress]) -> Option<PeerAddress> {
        next_of(live, &mut self.nodes)
    }
}

fn next_of(candidates: &[PeerAddress], asked: &mut usize) -> Option<PeerAddress> {
    *asked = asked.wrapping_add(1);
    Some(candidates[asked.checked_rem(candidates.len())?])
}
