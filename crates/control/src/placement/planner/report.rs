//! What a shard reports of its load to the leader of range 0. Reports are not logged.

use bytes::Bytes;
use palisade_wire::{MAX_COUNT, NodeId, RangeId, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use super::{
    sample::{Border, KeyPattern},
    thresholds::Thresholds,
    utilization::{LOADED, ResourceUse, Utilization},
};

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
    /// What it has used of its machine, if its driver measures that. From version 22 on.
    #[serde(skip)]
    pub usage: Option<ResourceUse>,
}

/// The fields that cluster version 22 has added. They follow the others, unless all are empty.
#[derive(Serialize, Deserialize)]
struct Extension {
    usage: Option<ResourceUse>,
    /// The client node and the borders of each range.
    ranges: Vec<(Option<NodeId>, Vec<Border>)>,
}

impl Extension {
    fn is_empty(&self) -> bool {
        let is_empty = |(node, borders): &(Option<_>, Vec<_>)| node.is_none() && borders.is_empty();
        self.usage.is_none() && self.ranges.iter().all(is_empty)
    }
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
    /// Keys that divide its requests, in ascending order. Only a few ranges of a report have them.
    /// From version 22 on.
    #[serde(skip)]
    pub borders: Vec<Border>,
}

impl RangeLoad {
    /// Limit on the partners of a range in a report.
    pub const MAX_PARTNERS: usize = 8;

    /// Returns true if the range is above a split size. That is raised by up to a fifth, so that
    /// ranges which grow together do not split together.
    pub fn is_large(&self, split_bytes: u64) -> bool {
        self.data_bytes > split_bytes.saturating_add(split_bytes / 35 * u64::from(self.range.0 % 8))
    }

    /// Returns the part of its work that moves with its leadership.
    pub(super) fn leader_work_per_s(&self) -> u64 {
        self.work_per_s - self.applied_work_per_s
    }

    /// Returns the size and the work of one of so many equal parts.
    pub(super) fn part(&self, parts: u64) -> Self {
        Self {
            data_bytes: self.data_bytes / parts,
            work_per_s: self.work_per_s / parts,
            applied_work_per_s: self.applied_work_per_s / parts,
            ..Self::default()
        }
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
    pub(super) fn utilization(&self, thresholds: &Thresholds) -> Utilization {
        match self.usage {
            Some(usage) => Utilization::measured(usage, self.work_per_s),
            None => Utilization::counted(self.work_per_s, thresholds),
        }
    }

    /// Returns true if its shard has enough load for a split, so that borders are of use.
    pub fn may_split_by_load(&self, thresholds: &Thresholds) -> bool {
        self.utilization(thresholds).value() >= LOADED
    }

    /// Replaces its units of work by moving averages, in which they have one of so many `parts`.
    pub(super) fn average_with(&mut self, earlier: &Self, parts: u64) {
        let average =
            |own: &mut u64, earlier: u64| *own = *own / parts + earlier / parts * (parts - 1);
        average(&mut self.work_per_s, earlier.work_per_s);
        for load in &mut self.ranges {
            if let Some(earlier) = earlier.ranges.iter().find(|it| it.range == load.range) {
                average(&mut load.work_per_s, earlier.work_per_s);
                average(&mut load.applied_work_per_s, earlier.applied_work_per_s);
            }
        }
    }

    /// Removes all that needs cluster version 22.
    pub fn remove_extension(&mut self) {
        self.usage = None;
        for load in &mut self.ranges {
            (load.client_node, load.borders) = (None, Vec::new());
        }
    }

    /// Encodes the report for a message.
    pub fn to_bytes(&self) -> Bytes {
        let ranges = self.ranges.iter().map(|load| (load.client_node, load.borders.clone()));
        let extension = Extension { usage: self.usage, ranges: ranges.collect() };
        let encoded = if extension.is_empty() {
            postcard::to_vec(self)
        } else {
            postcard::to_vec(&(self, extension))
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
            let extension: Extension = decode_cold(rest)?;
            if extension.ranges.len() != report.ranges.len() || extension.is_empty() {
                return Err(WireError::Invalid("the extension of a report fits no ranges"));
            }
            report.usage = extension.usage;
            for (load, added) in report.ranges.iter_mut().zip(extension.ranges) {
                (load.client_node, load.borders) = added;
            }
        }
        let is_possible = |load: &RangeLoad| {
            load.range != RangeId::CONTROL
                && load.data_bytes < MAX_COUNT
                && load.applied_work_per_s <= load.work_per_s
                && load.partners.len() <= RangeLoad::MAX_PARTNERS
                && Border::are_valid(&load.borders)
        };
        let is_valid =
            report.ranges.len() <= 3 * REPORTED_RANGES && report.ranges.iter().all(is_possible);
        is_valid.then_some(report).ok_or(WireError::Invalid("a report has an impossible load"))
    }
}
