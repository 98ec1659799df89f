//! Why connections are refused.

use std::{error::Error, fmt};

use palisade_wire as wire;

/// Why a connection is refused. Nothing was done on it. Not retryable: a setting must change first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The node belongs to another cluster.
    OtherCluster {
        /// The node's cluster.
        cluster_id: u64,
    },
    /// Another shard than the expected one listens at the address, or the connecting shard is not
    /// in the configuration of the node.
    OtherAddress,
    /// The node speaks another version of the protocol.
    OtherVersion {
        /// The version of the side that refuses.
        theirs: u8,
        /// The version of the side that is refused.
        ours: u8,
    },
    /// The cluster has a secret, and the hello names no key.
    KeyNeeded,
    /// The key is not derived from a secret of the cluster, or is for another role.
    UnknownKey,
    /// The cluster has no secret, and so can't prove what it is.
    NoProof,
    /// The node that connects was removed from the cluster.
    Removed,
    /// The other side does not hold the key.
    WrongProof,
}

impl Refusal {
    /// Converts a reason that this type has. `ClientError::refused` takes all others first.
    #[cfg(feature = "remote")]
    pub(crate) fn of(refusal: wire::Refusal) -> Self {
        match refusal {
            wire::Refusal::OtherCluster { cluster_id } => Self::OtherCluster { cluster_id },
            wire::Refusal::OtherAddress => Self::OtherAddress,
            wire::Refusal::OtherVersion { theirs, ours } => Self::OtherVersion { theirs, ours },
            wire::Refusal::KeyNeeded => Self::KeyNeeded,
            wire::Refusal::UnknownKey => Self::UnknownKey,
            wire::Refusal::NoProof => Self::NoProof,
            wire::Refusal::Removed => Self::Removed,
            wire::Refusal::WrongProof => Self::WrongProof,
            wire::Refusal::TooManyConnections { .. }
            | wire::Refusal::PeerPort
            | wire::Refusal::Login(_) => {
                unreachable!("{refusal:?} has a variant of `ClientError`")
            }
        }
    }

    fn internal(self) -> wire::Refusal {
        match self {
            Self::OtherCluster { cluster_id } => wire::Refusal::OtherCluster { cluster_id },
            Self::OtherAddress => wire::Refusal::OtherAddress,
            Self::OtherVersion { theirs, ours } => wire::Refusal::OtherVersion { theirs, ours },
            Self::KeyNeeded => wire::Refusal::KeyNeeded,
            Self::UnknownKey => wire::Refusal::UnknownKey,
            Self::NoProof => wire::Refusal::NoProof,
            Self::Removed => wire::Refusal::Removed,
            Self::WrongProof => wire::Refusal::WrongProof,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.internal().fmt(f)
    }
}

impl Error for Refusal {}
