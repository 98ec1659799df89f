//! Decides with which peers a shard exchanges messages, and writes its own record: see `admission`.

use palisade_clock::Now;
use palisade_wire::{NodeVersions, PeerAddress, ShardId};

use super::Shard;
use crate::{
    messages::{Hello, PeerBody},
    refusal::RefusalCause,
    replay::SHARD_RECORD,
};

impl Shard {
    /// Returns true if the shard's replicas take part in their groups.
    pub fn is_admitted(&self) -> bool {
        self.admission.is_admitted()
    }

    /// Returns why the shard will never take part, or `None` if it may.
    ///
    /// A refused shard does not answer its pending requests, so the driver must close the
    /// connections of clients once. It must also call [`Shard::follow_refusal`] on the other shards
    /// of the node.
    pub fn refusal(&self) -> Option<RefusalCause> {
        self.admission.refusal()
    }

    /// Stops taking part until the next start, because another shard of the node is refused.
    pub fn follow_refusal(&mut self, sibling: ShardId) {
        self.admission.follow_refusal(sibling);
    }

    /// Returns true once this start has compared its log with the marks of its peers, and lacks
    /// none. The driver must then call [`Shard::sibling_checked`] on the other shards of the node.
    pub fn is_log_checked(&self) -> bool {
        self.admission.lineage().is_log_checked()
    }

    /// Records that another shard of the node has checked its log. A restart waits for all of them.
    pub fn sibling_checked(&mut self, sibling: ShardId) {
        self.admission.lineage_mut().sibling_checked(sibling);
    }

    /// Compares logs with the sender of a heartbeat. Returns true if the heartbeat counts.
    pub(super) fn meet(
        &mut self,
        from: PeerAddress,
        hello: &Hello,
        versions: NodeVersions,
        now: Now,
    ) -> bool {
        // Another incarnation is another log than the one that is registered for the address.
        let is_registered = self.admission.receive(from, hello.incarnation, hello.registered);
        if !is_registered || !self.peers.knows(from) {
            return false;
        }
        let meeting = self.admission.receive_marks(from, hello.marks, now.monotonic_us);
        if meeting.is_reply_due {
            self.peers.hasten_heartbeat(from);
        }
        if self.refusal().is_some() {
            // A copy of version 19 can record its refusal only at a later version.
            self.upgrade.receive(from.node, versions);
        }
        meeting.is_valid
    }

    /// Ends the wait for the first heartbeats of peers when it is due, and announces its end.
    pub(super) fn advance_admission(&mut self, now: Now) {
        if !self.was_admitted {
            // A start waits as long before it votes.
            let wait_us = self.config.peer_timing().promise_us;
            if self.admission.has_become_checked(wait_us, now.monotonic_us) {
                let peers: Vec<_> = self.peers.addresses().collect();
                peers.into_iter().for_each(|peer| self.peers.hasten_heartbeat(peer));
            }
        }
    }

    /// Drops the messages to peers that are not linked, as if they were lost.
    pub(super) fn drop_unlinked(&self, sends: &mut Vec<(PeerAddress, PeerBody)>) {
        sends.retain(|(to, body)| !body.needs_link() || self.admission.is_linked(*to));
    }

    /// Writes the shard's record if it has changed.
    pub(super) fn write_record(&mut self) {
        self.admission.set_version(self.upgrade.own().cluster);
        if let Some(record) = self.admission.record(self.appends) {
            self.effects.appends.push((SHARD_RECORD, record));
            self.appends += 1;
            self.unsynced.push_back((self.appends, SHARD_RECORD));
        }
    }

    /// Writes the shard's record if the marks of peers are due, and the log has room. Call it after
    /// the other writes of the turn.
    pub(super) fn record_marks(&mut self, now: Now) {
        let (has_writes, is_stopping) = (!self.effects.appends.is_empty(), self.drain.rejects());
        if self.admission.lineage().is_record_due(has_writes, is_stopping, now.monotonic_us)
            && self.log.room.accepts_peers(self.log_reserve)
        {
            self.admission.rewrite();
            self.write_record();
        }
    }
}
