//! Protects the versions of snapshots whose first read is pending.
//!
//! The client renews a snapshot only once that read has returned its timestamp. After a crash, it
//! may wait for an undecided transaction for longer than the other shards keep their versions.

use std::collections::BTreeMap;

use palisade_clock::{Now, Timestamp};
use palisade_router::{Call, CallId, ReadMode, RouterInput};
use palisade_wire::ReadKind;

/// The pending first reads of one router, each with a lower bound of its timestamp.
#[derive(Debug, Default)]
pub(crate) struct FirstReads(BTreeMap<CallId, Timestamp>);

impl FirstReads {
    /// Records a call if it is the first read of a snapshot.
    pub(crate) fn start(&mut self, id: CallId, call: &Call, now: Now) {
        if let Call::Get { mode, .. } | Call::Scan { mode, .. } | Call::WideScan { mode, .. } = call
            && matches!(mode, ReadMode::AtTimestamp { kind: ReadKind::Snapshot, .. })
        {
            self.0.insert(id, now.wall.last_passed());
        }
    }

    pub(crate) fn complete(&mut self, id: CallId) {
        self.0.remove(&id);
    }

    /// Returns the renewal that protects the versions of all these reads, in all shards.
    pub(crate) fn renewal(&self) -> Option<RouterInput> {
        self.0.values().min().copied().map(RouterInput::KeepVersions)
    }
}
