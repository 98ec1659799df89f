//! The parts of a replica that its components share.

use palisade_map::RangeDescriptor;
use palisade_replication::{After, Outgoing};
use palisade_storage::Damaged;
use palisade_wire::{PeerAddress, Rejection};

use crate::{
    config::{DamagedTable, ReplicaConfig},
    group::Group,
    protocol::messages::{PeerBody, SafeTimeMessage, SnapshotMessage},
    snapshot::StateReader,
    state::Applied,
};

/// A replica as a member of its group: its log, its applied state and its messages to the other
/// members. A component borrows it for one call.
pub(super) struct Member<'a> {
    pub(super) descriptor: &'a RangeDescriptor,
    pub(super) config: &'a ReplicaConfig,
    pub(super) group: &'a mut Group,
    pub(super) applied: &'a mut Applied,
    pub(super) outgoing: &'a mut Vec<Outgoing<PeerBody>>,
}

impl Member<'_> {
    /// Returns true if the range has other replicas, or will have. After a start, the log may know
    /// more of them than the range map.
    pub(super) fn has_others(&self) -> bool {
        let (members, _) = self.group.members();
        let mut all = members.iter().chain(&self.descriptor.placement.replicas);
        all.any(|replica| *replica != self.config.me)
    }

    /// Returns the answer to a read whose rows are damaged.
    pub(super) fn rejection_for_damage(&self) -> Rejection {
        if self.has_others() { Rejection::NotServing { hint: None } } else { Rejection::Damaged }
    }

    pub(super) fn damaged_table(&self, Damaged { slot, what }: Damaged) -> DamagedTable {
        DamagedTable { range: self.descriptor.range, slot, what }
    }

    pub(super) fn state_reader(&self) -> StateReader {
        StateReader::new(self.applied, self.config.part_bytes, self.config.planted)
    }

    pub(super) fn send(&mut self, to: PeerAddress, message: PeerBody, after: After) {
        self.outgoing.push(Outgoing { to, message, after });
    }

    pub(super) fn send_snapshot(
        &mut self,
        to: PeerAddress,
        message: SnapshotMessage,
        after: After,
    ) {
        let range = self.descriptor.range;
        self.send(to, PeerBody::Snapshot { range, message }, after);
    }

    pub(super) fn send_safe_time(&mut self, to: PeerAddress, message: SafeTimeMessage) {
        let range = self.descriptor.range;
        self.send(to, PeerBody::SafeTime { range, message }, After::Nothing);
    }
}
