//! The shards whose logs take no more values, so that a leader admits only what its group commits.
//!
//! From cluster version 21 on, each heartbeat of such a shard states what it still takes. A group
//! is *full* if it can't commit without one of them. Its leader then refuses what they have no room
//! for, and its followers take the pending entries and the deletes with the last bytes of their
//! logs.

use std::collections::BTreeMap;

use palisade_replication::Peers;
use palisade_wire::PeerAddress;

use crate::{group::Group, room::log_room::Intake};

/// What the shards of one number have stated last. Those that take all commits have no entry.
#[derive(Debug)]
pub(crate) struct FullShards {
    me: PeerAddress,
    stated: BTreeMap<PeerAddress, Intake>,
}

impl FullShards {
    pub(super) fn new(me: PeerAddress) -> Self {
        Self { me, stated: BTreeMap::new() }
    }

    /// Records what a peer has stated, or what this shard states.
    pub(crate) fn record(&mut self, shard: PeerAddress, intake: Intake) {
        if intake == Intake::ALL {
            self.stated.remove(&shard);
        } else {
            self.stated.insert(shard, intake);
        }
    }

    /// Returns the commits that enough members of a group have room for.
    #[inline]
    pub(crate) fn intake_of(&self, group: &Group, peers: &Peers) -> Intake {
        if self.stated.is_empty() {
            return Intake::ALL;
        }
        let growth = self.of_quorum(group, peers, |intake| intake.growth);
        Intake { growth, removal: self.of_quorum(group, peers, |intake| intake.removal) }
    }

    /// Returns the mildest limit that a quorum is within. Without a quorum, the strictest live
    /// member counts.
    #[cold]
    fn of_quorum<T: Ord>(&self, group: &Group, peers: &Peers, limit_of: fn(Intake) -> T) -> T {
        let (members, _) = group.members();
        let live = members.iter().filter(|at| **at == self.me || peers.is_heard(**at));
        let stated = live.map(|at| self.stated.get(at).copied().unwrap_or(Intake::ALL));
        let mut limits: Vec<_> = stated.map(limit_of).collect();
        limits.sort_unstable();
        let quorum =
            if matches!(group, Group::Raft(_)) { members.len() / 2 + 1 } else { members.len() };
        limits.into_iter().take(quorum).next_back().unwrap_or(limit_of(Intake::ALL))
    }
}
