//! The conditions in which a shard and its node can be.

use std::fmt;

use palisade_clock as clock;
use palisade_wire as wire;
use serde::{Deserialize, Serialize};

/// Whether a shard's replicas take part in replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Admission {
    /// Not yet: the shard is starting, or too few peers have registered it.
    Joining,
    /// The replicas take part.
    Admitted,
    /// Never: peers know an earlier log at this address, so that log was lost.
    Refused,
}

impl Admission {
    pub(super) fn of(admission: wire::Admission) -> Self {
        match admission {
            wire::Admission::Joining => Self::Joining,
            wire::Admission::Admitted => Self::Admitted,
            wire::Admission::Refused => Self::Refused,
        }
    }
}

/// Where the present error bound comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BoundSource {
    /// The configuration.
    #[default]
    Config,
    /// The kernel.
    Kernel,
    /// The ClockBound daemon.
    ClockBound,
    /// No source: the kernel or the daemon has no valid estimate.
    Unknown,
}

impl BoundSource {
    pub(super) fn of(source: clock::BoundSource) -> Self {
        match source {
            clock::BoundSource::Config | clock::BoundSource::Cluster => Self::Config,
            clock::BoundSource::Kernel => Self::Kernel,
            clock::BoundSource::ClockBound => Self::ClockBound,
            clock::BoundSource::Unknown => Self::Unknown,
        }
    }
}

/// What is wrong with a node. Ordered by precedence: if members of a chain report different
/// problems of a node, the control plane records the largest. It records `SlowLink` only if there
/// is no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeProblem {
    /// Heartbeats do not pass in both directions.
    Silent,
    /// The node is about to stop.
    Stopping,
    /// The node lacks entries that the other members of a chain have dropped.
    Lagging,
    /// The node's disk is slow: compared with its peers', or because a write took 0.5 s.
    SlowDisk,
    /// All round trips of the node are slow, compared with those of its peers.
    SlowNetwork,
    /// No write of the node has become durable for 5 s.
    HungDisk,
    /// The node can't read all rows of the range: its disk returns other bytes than were written.
    DamagedTables,
    /// The link between the node and its neighbour in a chain is much slower than their others.
    SlowLink,
}

impl NodeProblem {
    /// Returns true if the node works, but much more slowly than its peers.
    pub fn is_slowness(self) -> bool {
        matches!(self, Self::SlowDisk | Self::SlowNetwork | Self::SlowLink)
    }

    pub(super) fn of(problem: wire::NodeProblem) -> Self {
        match problem {
            wire::NodeProblem::Silent => Self::Silent,
            wire::NodeProblem::Stopping => Self::Stopping,
            wire::NodeProblem::Lagging => Self::Lagging,
            wire::NodeProblem::SlowDisk => Self::SlowDisk,
            wire::NodeProblem::SlowNetwork => Self::SlowNetwork,
            wire::NodeProblem::HungDisk => Self::HungDisk,
            wire::NodeProblem::DamagedTables => Self::DamagedTables,
            wire::NodeProblem::SlowLink => Self::SlowLink,
        }
    }
}

impl fmt::Display for NodeProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Silent => "is silent",
            Self::Stopping => "is about to stop",
            Self::Lagging => "lacks entries that the other members have dropped",
            Self::SlowDisk => "has a slow disk",
            Self::SlowNetwork => "has a slow network",
            Self::DamagedTables => "has damaged tables",
            Self::HungDisk => "has a disk that hangs",
            Self::SlowLink => "has a slow link to its neighbour in the chain",
        })
    }
}
