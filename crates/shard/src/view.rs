//! A read-only view of a replica, for the simulator and for tests.

use palisade_clock::Timestamp;
use palisade_replication::Entry;
use palisade_wire::{Mode, PeerAddress, RangeId, Role, Span};

use crate::replica::Replica;

/// A replica between two turns. All getters are cheap, except those that return lists of members.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaView<'a> {
    replica: &'a Replica,
}

impl<'a> ReplicaView<'a> {
    pub(crate) fn new(replica: &'a Replica) -> Self {
        Self { replica }
    }

    /// Returns the range.
    pub fn range(&self) -> RangeId {
        self.replica.descriptor.range
    }

    /// Returns the keys of the range.
    pub fn bounds(&self) -> Span {
        self.replica.descriptor.bounds()
    }

    /// Returns true in a child that has not applied all that it inherits. Its entries and its
    /// digest may differ from those on other nodes.
    pub fn is_pending_child(&self) -> bool {
        self.replica.is_pending_child()
    }

    /// Returns the replication mode of the replica.
    pub fn mode(&self) -> Mode {
        self.replica.group.mode()
    }

    /// Returns the replica's role in its group.
    pub fn role(&self) -> Role {
        self.replica.group.role()
    }

    /// Returns the Raft term, or the chain epoch.
    pub fn term(&self) -> u64 {
        self.replica.group.term()
    }

    /// Returns the chain epoch; 0 in Raft mode.
    pub fn epoch(&self) -> u64 {
        self.replica.group.epoch()
    }

    /// Returns Raft's leader if it is known, or the chain's head.
    pub fn leader(&self) -> Option<PeerAddress> {
        self.replica.group.leader()
    }

    /// Returns the index of the last entry that is applied.
    pub fn applied_index(&self) -> u64 {
        self.replica.last_applied()
    }

    /// Returns the index of the last entry known to be committed.
    pub fn commit_index(&self) -> u64 {
        self.replica.group.commit_index()
    }

    /// Returns the index of the first entry in memory; one after the last index if there is none.
    pub fn first_index(&self) -> u64 {
        self.replica.group.first_index()
    }

    /// Returns the index of the last entry.
    pub fn last_index(&self) -> u64 {
        self.replica.group.last_index()
    }

    /// Returns the index of the last entry that is durable here together with all earlier ones.
    pub fn durable_index(&self) -> u64 {
        self.replica.group.durable_index()
    }

    /// Returns an entry, or `None` if it is not in memory.
    pub fn entry(&self, index: u64) -> Option<&'a Entry> {
        self.replica.group.entry(index)
    }

    /// Returns true if some rows can't be read.
    pub fn is_damaged(&self) -> bool {
        self.replica.is_damaged()
    }

    /// Returns the timestamp from which on the history has all versions, or `None` if there is
    /// none.
    pub fn history_ts(&self) -> Option<Timestamp> {
        self.replica.engine().status().history_ts
    }

    /// Returns true if a change feed has not read changes that this replica lacks.
    pub fn lacks_held_history(&self) -> bool {
        self.replica.lacks_held_history()
    }

    /// Returns the number of prepared transactions whose decision is not applied here, and of
    /// decisions that some participants may not know.
    pub fn undecided(&self) -> usize {
        let state = self.replica.distributed();
        state.map_or(0, |state| {
            state.prepared.len() + state.decided.len() + state.stages.iter().count()
        })
    }

    /// Returns the index of each chunk in the storage engine, with true if it is only on disk.
    pub fn staged_chunks(&self) -> Vec<(u64, bool)> {
        let engine = self.replica.engine();
        engine.staged_ids().into_iter().map(|id| (id, engine.staged(id).is_none())).collect()
    }

    /// Returns a digest of all applied entries, in order.
    pub fn digest(&self) -> u32 {
        self.replica.digest()
    }

    /// Returns the voters, of both halves of a joint configuration; or the members of the chain.
    pub fn voters(&self) -> Vec<PeerAddress> {
        self.replica.group.members().0
    }

    /// Returns the sets of members that decide. In Raft a majority of each is needed: one set, or
    /// two while the voters change. In a chain all members are needed.
    pub fn electorates(&self) -> Vec<Vec<PeerAddress>> {
        self.replica.group.electorates()
    }

    /// Returns the members that receive entries but do not vote.
    pub fn learners(&self) -> Vec<PeerAddress> {
        self.replica.group.members().1
    }

    /// Returns true if Raft's leader is known and not lost, or if the chain's links are up.
    pub fn is_ready(&self) -> bool {
        self.replica.group.is_ready()
    }
}
