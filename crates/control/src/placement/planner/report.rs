//! What a shard reports of its load to the leader of range 0. Reports are not logged.

use bytes::Bytes;
use palisade_wire::{MAX_COUNT, NodeId, RangeId, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::sample::KeyPattern;

/// A report has this many of the busiest ranges, of the largest, and of the others in turn.
pub const REPORTED_RANGES: usize = 16;

/// About the work of a transaction that reads and writes ten keys.
const LARGE_COMMIT_WORK: u64 = 150;

/// The load of a shard in one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadReport {
    /// The units of work of all replicas.
    pub work_per_s: u64,
    /// The size of the rows of all replicas, in bytes.
    pub data_bytes: u64,
    /// The room for more SSTables, in bytes.
    pub free_bytes: u64,
    /// The number of replicas with keys.
    pub replicas: u32,
    /// The number of ranges that it leads. `None` if it is slow, full or stopping, and should
    /// receive nothing.
    pub leaderships: Option<u32>,
    /// Some of the ranges that it leads: at most three times [`REPORTED_RANGES`].
    pub ranges: Vec<RangeLoad>,
}

/// The load of a range at its leader or head.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeLoad {
    /// The id of the range.
    pub range: RangeId,
    /// The size of its rows, in bytes.
    pub data_bytes: u64,
    /// All of its units of work.
    pub work_per_s: u64,
    /// The part of that work which every replica has.
    pub applied_work_per_s: u64,
    /// The key that halves its bytes. Only a few ranges of a report have one.
    pub middle_key: Option<Vec<u8>>,
    /// How its requests spread over its keys.
    pub pattern: KeyPattern,
    /// True if many commits have keys on both sides of `middle_key`, or of the key that divides its
    /// requests.
    pub is_crossed: bool,
    /// Its commits without another range.
    pub local_commits_per_s: u64,
    /// Its commits with other ranges. A coordinator counts one for each participant.
    pub shared_commits_per_s: u64,
    /// The ranges with most of these commits: at most [`RangeLoad::MAX_PARTNERS`].
    pub partners: Vec<RangeId>,
    /// The node in whose process most of its requests begin. From version 22 on.
    #[serde(skip)]
    pub client_node: Option<NodeId>,
}

impl RangeLoad {
    /// Limit on the partners of a range in a report.
    pub const MAX_PARTNERS: usize = 8;

    /// Returns true if the range is above a split size. That is raised by up to a fifth, so that
    /// ranges which grow together do not split together.
    pub fn is_large(&self, split_bytes: u64) -> bool {
        self.data_bytes > split_bytes.saturating_add(split_bytes / 35 * u64::from(self.range.0 % 8))
    }

    /// Returns true if it has enough work for many keys in each commit. It may have none at all,
    /// because a large one can outlast many reports.
    pub(super) fn may_have_large_commits(&self) -> bool {
        self.work_per_s > LARGE_COMMIT_WORK && !self.has_small_commits()
    }

    /// Returns true if it has commits, and too little work for many keys in each.
    pub(super) fn has_small_commits(&self) -> bool {
        let commits_per_s = self.local_commits_per_s.saturating_add(self.shared_commits_per_s);
        commits_per_s >= (self.work_per_s / LARGE_COMMIT_WORK).max(1)
    }

    /// Returns the newest of ascending keys, once the range has three quarters of a split size. A
    /// split there leaves a full part that need not split again.
    pub fn newest_key(&self, split_bytes: u64) -> Option<&[u8]> {
        let KeyPattern::Ascending(key) = &self.pattern else { return None };
        (self.data_bytes > split_bytes / 4 * 3).then_some(key)
    }
}

impl LoadReport {
    /// Encodes the report for a message. If any range has a client node, those of all follow it.
    pub fn to_bytes(&self) -> Bytes {
        let nodes = Vec::from_iter(self.ranges.iter().map(|load| load.client_node));
        let encoded = if nodes.iter().any(Option::is_some) {
            postcard::to_vec(&(self, nodes))
        } else {
            postcard::to_vec(self)
        };
        encoded.expect("a report always encodes").into()
    }

    /// Decodes the output of [`LoadReport::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no report that a shard can make. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let (mut report, rest): (Self, _) = postcard::take_from_bytes(bytes)?;
        if !rest.is_empty() {
            let nodes: Vec<Option<NodeId>> = decode_cold(rest)?;
            if nodes.len() != report.ranges.len() || nodes.iter().all(Option::is_none) {
                return Err(WireError::Invalid("the client nodes of a report fit no ranges"));
            }
            report.ranges.iter_mut().zip(nodes).for_each(|(load, node)| load.client_node = node);
        }
        let is_possible = |load: &RangeLoad| {
            load.range != RangeId::CONTROL
                && load.data_bytes < MAX_COUNT
                && load.applied_work_per_s <= load.work_per_s
                && load.partners.len() <= RangeLoad::MAX_PARTNERS
        };
        let is_valid =
            report.ranges.len() <= 3 * REPORTED_RANGES && report.ranges.iter().all(is_possible);
        is_valid.then_some(report).ok_or(WireError::Invalid("a report has an impossible load"))
    }
}
