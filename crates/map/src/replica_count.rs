//! The numbers of replicas that can be set.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Replicas of a range by default, or one per node in a smaller cluster.
pub const REPLICAS: usize = ReplicaCount::DEFAULT.get();

/// A number of replicas per range: 1, 3, 5 or 7.
///
/// # Examples
///
/// ```
/// use palisade_map::ReplicaCount;
///
/// assert_eq!(ReplicaCount::try_from(5).unwrap().get(), 5);
/// assert!("4".parse::<ReplicaCount>().is_err());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct ReplicaCount(u8);

/// Why a number of replicas can't be set. Not retryable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidReplicas {
    /// The number is even, or too high.
    #[error("replicas must be 1, 3, 5 or 7")]
    Unsupported,
    /// The cluster has only so many nodes that are not drained.
    #[error("{0} replicas need {0} nodes, and only {1} can hold one: add nodes, or choose fewer")]
    FewNodes(ReplicaCount, usize),
}

impl ReplicaCount {
    /// The number of a new cluster, unless another is configured.
    pub const DEFAULT: Self = Self(3);

    pub(crate) const MAX: Self = Self(7);

    /// Returns the number.
    pub const fn get(self) -> usize {
        self.0 as usize
    }

    /// Checks that a cluster has enough nodes. The default suits any cluster.
    ///
    /// # Errors
    ///
    /// [`InvalidReplicas::FewNodes`]. Not retryable.
    pub fn check_nodes(self, nodes: usize) -> Result<(), InvalidReplicas> {
        let fits = self.get() <= nodes.max(REPLICAS);
        fits.then_some(()).ok_or(InvalidReplicas::FewNodes(self, nodes))
    }

    /// Returns the replicas of range 0 if this is the highest setting. Other ranges need range 0
    /// for repairs, so it must survive as many failures as any of them.
    pub(crate) fn of_control_range(self, nodes: usize) -> usize {
        match nodes {
            ..5 => REPLICAS,
            5..7 => 5,
            _ => self.get().max(5),
        }
    }
}

impl TryFrom<u8> for ReplicaCount {
    type Error = InvalidReplicas;

    fn try_from(count: u8) -> Result<Self, InvalidReplicas> {
        matches!(count, 1 | 3 | 5 | 7).then_some(Self(count)).ok_or(InvalidReplicas::Unsupported)
    }
}

impl From<ReplicaCount> for u8 {
    fn from(count: ReplicaCount) -> Self {
        count.0
    }
}

impl FromStr for ReplicaCount {
    type Err = InvalidReplicas;

    fn from_str(text: &str) -> Result<Self, InvalidReplicas> {
        text.parse::<u8>().map_err(|_| InvalidReplicas::Unsupported)?.try_into()
    }
}

impl fmt::Display for ReplicaCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
