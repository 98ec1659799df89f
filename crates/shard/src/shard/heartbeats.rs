//! Sends and receives the heartbeats of a shard.

use palisade_clock::Now;
use palisade_control::MapUpdate;
use palisade_wire::PeerAddress;

use super::Shard;
use crate::{
    messages::{Hello, PeerBody},
    spreading::PeerLoad,
};

impl Shard {
    /// Builds the heartbeats that are due. They must carry the revocations of this turn, so every
    /// replica must have been flushed before.
    pub(super) fn send_heartbeats(&mut self, now: Now) {
        let ranges_version = self.ranges_version;
        let due = self.peers.heartbeats(now.monotonic_us);
        let leaderships = if due.is_empty() { 0 } else { self.announced_leaderships(now) };
        for (to, heartbeat) in due {
            let (incarnation, registered) = self.admission.introduction(to);
            let shape_checksum = self.admission.shape_checksum();
            let is_admitted = self.admission.is_admitted();
            let hello = Hello {
                shape_checksum,
                incarnation,
                registered,
                is_admitted,
                leaderships,
                ranges_version,
                heartbeat,
                marks: self.admission.marks_for(to),
            };
            self.hellos.push((to, PeerBody::Hello(hello)));
        }
    }

    /// Sends the range map to a peer whose heartbeat shows an older one.
    pub(super) fn update_range_map_of(&mut self, peer: PeerAddress, hello: &Hello) {
        if hello.ranges_version < self.ranges_version && self.peers.knows(peer) {
            let updates = MapUpdate::to_bytes(&self.ranges.updates());
            self.hellos.push((peer, PeerBody::Ranges(updates)));
        }
    }

    /// Takes in a heartbeat of a linked peer.
    pub(super) fn receive_hello(&mut self, from: PeerAddress, hello: &Hello, now: Now) {
        let revocations = self.peers.receive(from, &hello.heartbeat, now.monotonic_us);
        let Hello { is_admitted, leaderships, .. } = *hello;
        self.loads.insert(from, PeerLoad { is_admitted, leaderships });
        if !self.admission.is_admitted() {
            return;
        }
        for revocation in revocations {
            self.with_replica(revocation.range, now, |replica, turn| {
                replica.group.revoked(from, revocation, turn.context());
            });
        }
    }
}
