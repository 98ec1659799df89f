//! Delivers messages between ranges.
//!
//! The sender knows a range and not the replica that sequences its writes. It uses the shard that
//! last sent a message of that range. If that is suspected, and for every second try, it uses the
//! live replicas of the range in turn. A replica that follows passes the message on to its leader.
//! So the time of a search does not depend on the number of nodes.
//!
//! Two shards of different nodes have a connection only if they have the same number. So a message
//! goes to the shard of that number on the receiver's node, which passes it on within the process.

use std::mem;

use palisade_clock::Now;
use palisade_control::RangeDescriptor;
use palisade_replication::Peers;
use palisade_wire::{NodeProblem, PeerAddress, RangeId};

use super::Shard;
use crate::{
    messages::PeerBody,
    range_messages::{RangeEnvelope, RangeMessage},
    turn::Addressed,
};

/// How often a message is passed on to another leader.
const MAX_REDIRECTS: u8 = 2;

/// Returns true if heartbeats pass both ways, or the peer has only just started to send them.
pub(super) fn is_reachable(peers: &Peers, peer: PeerAddress) -> bool {
    peers.is_heard(peer) && peers.loss_of(peer) != Some(NodeProblem::Silent)
}

impl Shard {
    /// Sends the messages that replicas have addressed to ranges.
    pub(super) fn address_messages(&mut self) {
        for addressed in mem::take(&mut self.effects.addressed) {
            let Addressed { from_range, to_range, tries, message } = addressed;
            if let Some(to) = self.sequencer_of(to_range, tries) {
                let from = self.config.at;
                self.post(RangeEnvelope { from, from_range, to, to_range, redirects: 0, message });
            }
        }
    }

    /// Returns the shard that probably sequences the writes of a range, or after `tries` without an
    /// answer another one that may know it.
    fn sequencer_of(&mut self, range: RangeId, tries: u32) -> Option<PeerAddress> {
        let RangeDescriptor { members, placement, is_moving, .. } = self.ranges.get(range)?;
        let first = *members.first()?;
        // A replica here may have been removed, and know an earlier leader only. Only shard 0 has a
        // replica of the control plane's range.
        let here = || match self.replicas.get(&range) {
            Some(replica) => replica.group.leader(),
            None if range == RangeId::CONTROL => {
                members.iter().copied().find(|member| member.node == self.config.at.node)
            }
            None => None,
        };
        let known = self.sequencers.get(&range).copied().or_else(here).unwrap_or(first);
        let (me, peers) = (self.config.at, &self.peers);
        let is_live = |at: &PeerAddress| {
            at.node == me.node || is_reachable(peers, PeerAddress { node: at.node, ..me })
        };
        if tries.is_multiple_of(2) && is_live(&known) {
            return Some(known);
        }
        let search = self.searches.entry(range).or_default();
        // A Raft group whose placement has changed twice may be on nodes that the map does not
        // name. The replicas of a range are shards with the same number.
        if *is_moving && tries % 4 == 3 {
            let all = self.config.nodes.iter().map(|node| PeerAddress { node: node.node, ..first });
            let live: Vec<_> = all.filter(is_live).collect();
            return search.next_node(&live).or(Some(known));
        }
        let new = placement.replicas.iter().filter(|replica| !members.contains(replica));
        let live: Vec<_> = members.iter().chain(new).copied().filter(is_live).collect();
        // A suspicion may be wrong.
        search.next_replica(&live).or(Some(known))
    }

    /// Sends a message towards its shard.
    pub(super) fn post(&mut self, envelope: RangeEnvelope) {
        if envelope.to.node == self.config.at.node {
            self.effects.relays.push(envelope);
        } else {
            let next = PeerAddress { node: envelope.to.node, ..self.config.at };
            self.hellos.push((next, PeerBody::Envelope(Box::new(envelope))));
        }
    }

    /// Passes a message for this shard to the replica that it is for.
    pub(super) fn receive_envelope(&mut self, envelope: RangeEnvelope, now: Now) {
        let RangeEnvelope { from, from_range, to_range, redirects, .. } = envelope;
        let Some(replica) = self.replicas.get(&to_range) else { return };
        if !self.admission.is_admitted() || self.ranges.get(from_range).is_none() {
            return;
        }
        if !matches!(envelope.message, RangeMessage::Reports(_)) {
            self.sequencers.insert(from_range, from);
        }
        if !replica.group.orders_writes() {
            let leader = replica.group.leader().filter(|leader| *leader != self.config.at);
            if let Some(to) = leader.filter(|_| redirects < MAX_REDIRECTS) {
                self.post(RangeEnvelope { to, redirects: redirects + 1, ..envelope });
            }
            return;
        }
        if let RangeMessage::Reports(reports) = &envelope.message {
            return self.receive_reports(from, to_range, reports, now);
        }
        self.pace_message((from_range, to_range), envelope.message, now);
    }
}
