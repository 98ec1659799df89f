//! The changes of the range map as its log holds them: each with its reason.

use std::fmt;

use bytes::Bytes;
use palisade_map::{Change, PlanFailure};
use palisade_wire::{NodeId, NodeProblem, PeerAddress, WireError, decode_cold};
use serde::{Deserialize, Serialize};

/// A change of the range map, why it is made, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The change.
    pub change: Change,
    /// The reason.
    pub reason: Reason,
    /// When the change was proposed, on the proposer's clock, in microseconds since the Unix epoch.
    pub proposed_us: u64,
}

/// Why a change is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// An administrator requested the change.
    Requested,
    /// A member of a chain is unavailable, lags or has a slow disk.
    MemberLost(NodeId, NodeProblem),
    /// A node was unavailable for `rebuild_after_s`, so its replicas are rebuilt on other nodes.
    NodeLost(NodeId),
    /// A node is drained.
    Drained(NodeId),
    /// Some nodes have more replicas than others.
    Unbalanced,
    /// Replicas of a range share a zone, and another zone has fewer.
    SharedZone,
    /// The previous step of a move, a repair or a mode change is complete.
    StepDone,
    /// The range has fewer replicas than it should have.
    FewReplicas,
    /// A split, a merge or a change of shard can't be completed. From cluster version 20 on.
    PlanFailed(PlanFailure),
    /// The range has more than the split size. This and the next reasons need cluster version 20.
    Large,
    /// The range is not small, and the cluster has too few ranges to give each shard a replica.
    FewRanges,
    /// The range is nearly full, and its new keys ascend.
    Appended,
    /// A shard has more load than others.
    Busy(PeerAddress),
    /// A shard has more data or replicas than others.
    Full(PeerAddress),
    /// A shard leads more ranges than others.
    ManyLeaders(PeerAddress),
    /// The range and a neighbour are small, and have had little load for `merge_after_s`.
    Cold,
    /// The range often commits with a neighbour, or with ranges that another node leads.
    SharedCommits,
    /// The range has more replicas than its setting, or than there are nodes for.
    SurplusReplicas,
    /// This node sends most requests of the range. From cluster version 22 on.
    Clients(NodeId),
}

impl Decision {
    /// Encodes the decision for the log.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a decision always encodes").into()
    }

    /// Decodes the output of [`Decision::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no decision, or if bytes follow it. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requested => write!(f, "an administrator requested it"),
            Self::MemberLost(node, problem) => write!(f, "{node} {problem}"),
            Self::NodeLost(node) => write!(f, "{node} was unavailable for `rebuild_after_s`"),
            Self::Drained(node) => write!(f, "{node} is drained"),
            Self::Unbalanced => write!(f, "some nodes have more replicas than others"),
            Self::SharedZone => write!(f, "its replicas share a zone"),
            Self::FewReplicas => write!(f, "it has too few replicas"),
            Self::SurplusReplicas => write!(f, "it has too many replicas"),
            Self::PlanFailed(failure) => failure.fmt(f),
            Self::Large => write!(f, "it is larger than `split_bytes`"),
            Self::FewRanges => write!(f, "the cluster has too few ranges for its shards"),
            Self::Appended => write!(f, "it is nearly full, and its new keys ascend"),
            Self::Busy(at) => write!(f, "{at} has more load than others"),
            Self::Full(at) => write!(f, "{at} has more data or replicas than others"),
            Self::ManyLeaders(at) => write!(f, "{at} leads more ranges than others"),
            Self::Cold => write!(f, "it and its neighbour are small, and have little load"),
            Self::SharedCommits => write!(f, "it often commits together with other ranges"),
            Self::Clients(node) => write!(f, "{node} sends most of its requests"),
            Self::StepDone => write!(f, "the previous step is complete"),
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::RangeId;

    use super::*;

    #[test]
    fn decision_reads_as_a_sentence_and_survives_its_encoding() {
        let decision = Decision {
            change: Change::RemoveFromChain { range: RangeId(3), epoch: 1, node: NodeId(2) },
            reason: Reason::MemberLost(NodeId(2), NodeProblem::SlowDisk),
            proposed_us: 7,
        };
        assert_eq!(Decision::from_bytes(&decision.to_bytes()).unwrap(), decision);
        let text = format!("{}, because {}", decision.change, decision.reason);
        assert_eq!(text, "r3: n2 leaves the chain, because n2 has a slow disk");
    }
}
