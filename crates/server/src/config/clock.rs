//! The section `clock` of a node's configuration.

use palisade_clock::{ClockSource, KernelClock};
use palisade_timekeeping::TimeKind;
use palisade_wire::ClusterVersion;
use serde::{Deserialize, Serialize};

/// Settings of the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClockConfig {
    /// Where the time and its error bound come from. `None` means `cluster`, or `kernel` in a
    /// cluster that was created at version 19. A change from or to `cluster` takes effect once all
    /// nodes run with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<ClockSourceConfig>,
    /// Error bound of the wall clock where a source of UTC gives none, in microseconds. A commit is
    /// acknowledged about twice the error bound after it was ordered, less the time that
    /// replication takes.
    pub bound_us: u64,
    /// Messages from a clock further ahead than this are rejected, in microseconds. A node serves
    /// nothing while the error bound of its own clock is larger. It must be the same on all nodes.
    pub max_offset_us: u64,
}

/// Where the time and its error bound come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClockSourceConfig {
    /// Round trips to the cluster's timekeeper. The wall clocks may be wrong by any amount.
    Cluster,
    /// The kernel's estimate while a time daemon gives it a true bound, else `bound_us`.
    Kernel,
    /// Always `bound_us`. For nodes that read the same clock.
    Fixed,
    /// The ClockBound daemon's bound. While the daemon gives none, the node serves nothing.
    #[cfg(feature = "clockbound")]
    ClockBound,
}

impl Default for ClockConfig {
    fn default() -> Self {
        Self { source: None, bound_us: 250_000, max_offset_us: 500_000 }
    }
}

impl ClockConfig {
    /// Returns the settings of a fixed error bound.
    pub fn fixed(bound_us: u64) -> Self {
        Self { source: Some(ClockSourceConfig::Fixed), bound_us, ..Self::default() }
    }

    /// Returns the clock that counts while the cluster runs on UTC.
    pub fn utc_clock(&self) -> KernelClock {
        let source = match self.source {
            None | Some(ClockSourceConfig::Cluster | ClockSourceConfig::Kernel) => {
                ClockSource::Kernel
            }
            Some(ClockSourceConfig::Fixed) => ClockSource::Fixed,
            #[cfg(feature = "clockbound")]
            Some(ClockSourceConfig::ClockBound) => ClockSource::ClockBound,
        };
        KernelClock::new(source, self.bound_us)
    }

    /// Returns the configured kind of time, for a cluster that was created at `first_version`.
    pub(crate) fn kind(&self, first_version: ClusterVersion, peer_round_trip_ms: u16) -> TimeKind {
        // A configuration of an earlier release may have a limit that only precise clocks keep.
        let fits = self.max_offset_us >= least_cluster_offset_us(peer_round_trip_ms);
        match self.source {
            Some(ClockSourceConfig::Cluster) => TimeKind::Cluster,
            None if first_version > ClusterVersion::OLDEST && fits => TimeKind::Cluster,
            _ => TimeKind::Utc,
        }
    }
}

/// Returns the least `max_offset_us` for the cluster's own time: half a round trip, and the growth
/// of the bound in two seconds without a timekeeper.
pub(super) fn least_cluster_offset_us(peer_round_trip_ms: u16) -> u64 {
    2_000 + u64::from(peer_round_trip_ms) * 500
}
