//! Sends and receives the heartbeats of a shard, which decide whose other messages count.

use palisade_clock::Now;
use palisade_replication::{Heartbeat, Revocation};
use palisade_wire::{Mode, NodeId, NodeVersions, PeerAddress, RangeId};

use super::{Cluster, courier::has_detour, leaderships::Decider, siblings::may_lack_peers};
use crate::{
    outbox::Outbox,
    protocol::messages::{Hello, PeerBody},
    replicas::Replicas,
    room::log_room::Intake,
    throttle::Throttle,
};

/// A shard whose writes have waited for this long reports its own node as lost, in microseconds.
const HUNG_DISK_US: u64 = 5_000_000;

impl Cluster {
    /// Builds the heartbeats that are due. They must carry the revocations of this turn, so every
    /// replica must have ended its turn before.
    pub(crate) fn send_heartbeats(
        &mut self,
        replicas: &Replicas,
        throttle: &mut Throttle,
        outbox: &mut Outbox,
        now: Now,
    ) {
        let ranges_version = self.ranges_version;
        let due = self.peers.heartbeats(now.monotonic_us);
        if due.is_empty() {
            if self.peers.addresses().next().is_none() {
                // No later heartbeat would replace what it has stated to its last peer.
                throttle.full_shards_mut().record(self.me, Intake::ALL);
            }
            return;
        }
        let leaderships =
            self.announced_leaderships(Decider::Peer, replicas, throttle, outbox, now);
        let intake = throttle.stated_intake(self.versions().cluster);
        throttle.full_shards_mut().record(self.me, intake);
        for (to, heartbeat) in due {
            let (incarnation, registered) = self.registration.introduction(to);
            let shape_checksum = self.registration.shape_checksum();
            let is_admitted = self.registration.is_admitted();
            let marks = self.registration.marks_for(to);
            let has_claim = marks.is_some() && self.me.shard.0 == 0;
            let hello = Hello {
                shape_checksum,
                incarnation,
                registered,
                is_admitted,
                leaderships,
                ranges_version,
                heartbeat,
                marks,
                intake,
                policy: has_claim.then(|| self.policies.claim(now.monotonic_us)),
            };
            outbox.send(to, PeerBody::Hello(Box::new(hello)));
        }
    }

    /// Returns the number of ranges that this shard leads, or `u32::MAX` if it should lead no more.
    pub(crate) fn announced_leaderships(
        &self,
        decider: Decider,
        replicas: &Replicas,
        throttle: &Throttle,
        outbox: &Outbox,
        now: Now,
    ) -> u32 {
        let is_fit = throttle.accepts_peers() && self.peers.slowness().is_none();
        self.spreading.announced(
            decider,
            is_fit,
            throttle.disk_waits_since_us(outbox),
            replicas,
            now,
        )
    }

    /// Queues the revocations of a group in `mode` for the next heartbeats.
    pub(crate) fn revoke(
        &mut self,
        revoked: impl Iterator<Item = (PeerAddress, Revocation)>,
        mode: Mode,
    ) {
        for (peer, revocation) in revoked {
            self.peers.revoke(peer, revocation);
            if mode == Mode::Chain {
                self.peers.hasten_heartbeat(peer);
            }
        }
    }

    /// Checks the sender of a message. Returns whether it has restarted, or `None` if the message
    /// must be dropped.
    pub(crate) fn check_sender(
        &mut self,
        (from, session): (PeerAddress, u64),
        versions: NodeVersions,
        body: &PeerBody,
        outbox: &mut Outbox,
        now: Now,
    ) -> Option<bool> {
        match body {
            PeerBody::Hello(hello)
                if hello.shape_checksum != self.registration.shape_checksum() =>
            {
                self.other_shape = Some(from);
                None
            }
            PeerBody::Hello(hello) => {
                self.compare_maps((from, versions), hello.ranges_version, outbox, now);
                let is_valid = self.meet(from, hello, versions, now);
                is_valid.then(|| self.peers.observe(from, session)).flatten()
            }
            // The session of a sender that is not linked may be that of a copy.
            _ if !body.needs_link() => self.peers.knows(from).then_some(false),
            _ if self.registration.is_linked(from) => self.peers.observe(from, session),
            _ => None,
        }
    }

    /// Takes in a heartbeat of a linked peer. Returns the revocations for the replicas here.
    pub(crate) fn receive_hello(
        &mut self,
        from: PeerAddress,
        hello: &Hello,
        versions: NodeVersions,
        outbox: &mut Outbox,
        now: Now,
    ) -> Vec<Revocation> {
        self.upgrade.receive(from.node, versions);
        let revocations = self.peers.receive(from, &hello.heartbeat, now.monotonic_us);
        self.spreading.receive(from, hello);
        let Heartbeat { to_session, echo_us, .. } = hello.heartbeat;
        if let Some(claim) = hello.policy
            && to_session == self.registration.session()
            && (1..=now.monotonic_us).contains(&echo_us)
        {
            self.policies.receive_claim((from, echo_us), claim, outbox, now.monotonic_us);
        }
        if self.is_admitted() { revocations } else { Vec::new() }
    }

    /// Returns the nodes whose shard of this number is unavailable. Includes this node if its disk
    /// hangs. Names other nodes only if `hears_control_range`.
    pub(crate) fn lost_nodes(
        &self,
        hears_control_range: bool,
        disk_waits_since_us: Option<u64>,
        now: Now,
    ) -> Vec<NodeId> {
        let silent = self.peers.silent_nodes().into_iter();
        let is_peer = |node| self.peers.knows(PeerAddress { node, ..self.me });
        let is_witness = hears_control_range
            && (!may_lack_peers(self.me.shard, &self.ranges) || self.hears_most_peers());
        let mut lost: Vec<_> = silent.filter(|node| is_witness && is_peer(*node)).collect();
        if disk_waits_since_us.is_some_and(|us| us + HUNG_DISK_US <= now.monotonic_us) {
            lost.push(self.me.node);
        }
        lost
    }

    /// Returns true if this shard and those that it hears are a majority of their number.
    fn hears_most_peers(&self) -> bool {
        let heard = self.peers.addresses().filter(|peer| self.peers.is_heard(*peer)).count();
        2 * (heard + 1) > self.peers.addresses().count() + 1
    }

    /// Returns true if this node hears most members of the control plane's range. If not, the fault
    /// is probably on its own side. A member without this shard counts as heard: the leader
    /// ignores the blame of a node that it misses.
    pub(super) fn hears_control_range(&self) -> bool {
        self.hears_control_range_or(|_| false)
    }

    /// The same, if members count that other nodes hear.
    pub(super) fn reaches_control_range(&self) -> bool {
        self.hears_control_range_or(|peer| has_detour(&self.peers, peer))
    }

    fn hears_control_range_or(&self, counts: impl Fn(PeerAddress) -> bool) -> bool {
        let Some(control) = self.ranges.get(RangeId::CONTROL) else { return false };
        let on_this_shard = |member: &PeerAddress| PeerAddress { node: member.node, ..self.me };
        let is_heard = |peer: &PeerAddress| {
            *peer == self.me
                || self.peers.is_heard(*peer)
                || self.ranges.lacks_shard(*peer)
                || counts(*peer)
        };
        // While the range moves, one or the other may decide.
        [&control.members, &control.placement.replicas].into_iter().any(|members| {
            let heard = members.iter().map(on_this_shard).filter(is_heard).count();
            2 * heard > members.len()
        })
    }

    /// Returns true if a node is this one, or was admitted as of its last heartbeat.
    pub(super) fn takes_part(&self, node: NodeId) -> bool {
        node == self.me.node || self.spreading.is_admitted(PeerAddress { node, ..self.me })
    }

    /// Compares logs with the sender of a heartbeat. Returns true if the heartbeat counts.
    fn meet(&mut self, from: PeerAddress, hello: &Hello, versions: NodeVersions, now: Now) -> bool {
        // Another incarnation is another log than the one that is registered for the address.
        let is_registered = self.registration.receive(from, hello.incarnation, hello.registered);
        if !is_registered || !self.peers.knows(from) {
            return false;
        }
        let meeting = self.registration.receive_marks(from, hello.marks, now.monotonic_us);
        if meeting.is_reply_due {
            self.peers.hasten_heartbeat(from);
        }
        if self.registration.refusal().is_some() {
            // A copy of version 19 can record its refusal only at a later version.
            self.upgrade.receive(from.node, versions);
        }
        meeting.is_valid
    }
}
