//! The cluster version, as far as a router has seen it.
//!
//! A commit takes a form of version 20 only once that is certain. After a broken connection, a
//! refusal of the form would not show that no earlier try has run.

use palisade_map::RangeMap;
use palisade_wire::ClusterVersion;

/// The least time between two requests for the version, in microseconds.
const INQUIRY_US: u64 = 1_000_000;

/// A lower bound of the cluster version.
#[derive(Debug, Default)]
pub(super) struct KnownVersion {
    reported: Option<ClusterVersion>,
    next_inquiry_us: u64,
}

impl KnownVersion {
    pub(super) fn report(&mut self, version: ClusterVersion) {
        self.reported = self.reported.max(Some(version));
    }

    pub(super) fn is_at_least(&self, version: ClusterVersion) -> bool {
        self.reported >= Some(version)
    }

    /// Returns true if the cluster has version 20, which a layout needs too.
    pub(super) fn evaluates_parts(&self, map: &RangeMap) -> bool {
        let has_layout = map.layout().number() > 0 || map.layout().is_automatic();
        has_layout || self.is_at_least(ClusterVersion::RECORDED_VERSIONS)
    }

    /// Returns true if a shard may be asked now.
    pub(super) fn take_inquiry(&mut self, now_us: u64) -> bool {
        let is_due = self.next_inquiry_us <= now_us;
        if is_due {
            self.next_inquiry_us = now_us + INQUIRY_US;
        }
        is_due
    }
}
