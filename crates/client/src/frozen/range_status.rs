//! The status of one replica.

use palisade_wire::{self as wire, Mode, RangeId};
use serde::{Deserialize, Serialize};

/// The status of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeStatus {
    /// The id of the range.
    pub range: RangeId,
    /// How the range is replicated.
    pub mode: Mode,
    /// The role of the replica.
    pub role: Role,
    /// The Raft term, or the chain epoch.
    pub term: u64,
    /// The latest epoch of the range's membership that this replica knows.
    pub epoch: u64,
    /// Index of the last entry in the log.
    pub last_index: u64,
    /// Index of the last entry known to be committed.
    pub commit_index: u64,
    /// Raft: true if a leader is known and heard. Chain: true if the replica's links are up and all
    /// members are heard.
    pub ready: bool,
}

impl RangeStatus {
    pub(super) fn of(status: &wire::RangeStatus) -> Self {
        let wire::RangeStatus { range, mode, role, term, epoch, last_index, commit_index, ready } =
            *status;
        Self { range, mode, role: Role::of(role), term, epoch, last_index, commit_index, ready }
    }
}

/// The role of a replica in its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Raft: replicates the leader's log, or waits for a leader.
    Follower,
    /// Receives the entries, and does not count: has no vote in Raft, or is no member of the chain
    /// yet.
    Learner,
    /// Raft: requests votes.
    Candidate,
    /// Raft: sequences the writes and serves current reads.
    Leader,
    /// Chain: sequences the writes and serves strictly serializable reads.
    Head,
    /// Chain: forwards the writes to the next member.
    Middle,
    /// Chain: commits the writes and serves reads that are linearizable for one key.
    Tail,
    /// Chain: both head and tail, the only member.
    Single,
    /// Raft: not a member, because it was removed or not added yet.
    Removed,
}

impl Role {
    fn of(role: wire::Role) -> Self {
        match role {
            wire::Role::Follower => Self::Follower,
            wire::Role::Learner => Self::Learner,
            wire::Role::Candidate => Self::Candidate,
            wire::Role::Leader => Self::Leader,
            wire::Role::Head => Self::Head,
            wire::Role::Middle => Self::Middle,
            wire::Role::Tail => Self::Tail,
            wire::Role::Single => Self::Single,
            wire::Role::Removed => Self::Removed,
        }
    }
}
