//! What the log of a stopped shard holds of each range, also if it has holes.

use std::collections::{BTreeMap, BTreeSet};

use palisade_control::Shape;
use palisade_replication::{Append, Departure, RecoveredGroup};
use palisade_wal::{RecordKind, Salvaged};
use palisade_wire::{PeerAddress, RangeId, WireError};

use crate::{
    Recovered, Replayed,
    cluster::admission::{self, Admission},
    replay::SHARD_RECORD,
};

/// The log of a stopped shard. Each range has its last checkpoint, and the entries that follow it
/// without a gap.
#[derive(Debug)]
pub struct StoppedLog {
    groups: BTreeMap<RangeId, RecoveredGroup>,
    /// The ranges that have entries behind a gap.
    gaps: BTreeSet<RangeId>,
    /// The ranges that have an entry behind the last hole.
    continued: BTreeSet<RangeId>,
    /// The place and the cause of the last hole, or `None` if the log is complete.
    hole: Option<String>,
    /// Why records may be those of another database.
    foreign: Option<String>,
    /// The shard's own record, unless it is lost.
    pub record: Option<ShardRecord>,
}

/// Why a log may lack entries of a range.
#[derive(Clone, Debug)]
pub struct Cut {
    /// The damage, and its place.
    pub cause: String,
    /// True if the entries that it has may be those of another database.
    pub is_foreign: bool,
}

/// What a shard has recorded about itself and its peers.
#[derive(Clone, Debug)]
pub struct ShardRecord {
    /// The shape of the cluster. `None` for an embedded database.
    pub shape: Option<Shape>,
    /// The random number that the shard drew when its log was created.
    pub incarnation: u64,
    /// The incarnations of the peers that it has met.
    pub peers: BTreeMap<PeerAddress, u64>,
    /// True if a peer has confirmed its incarnation.
    pub is_known: bool,
    /// True if nodes were added to the cluster, and not removed.
    pub has_added_nodes: bool,
    /// What the replicas that were dropped have left.
    pub departures: BTreeMap<RangeId, Departure>,
    stored: admission::ShardRecord,
}

impl StoppedLog {
    /// Collects the parts of a log, which `read` passes to its argument in order.
    ///
    /// # Errors
    ///
    /// That of `read`, or [`WireError`] if the shard's record can't be decoded.
    pub fn read<E: From<WireError>>(
        read: impl FnOnce(&mut dyn FnMut(Salvaged<'_>)) -> Result<(), E>,
    ) -> Result<Self, E> {
        let (mut replayed, mut continued, mut hole) = (Replayed::default(), BTreeSet::new(), None);
        let mut foreign = None;
        read(&mut |part| match part {
            Salvaged::Record(record) => {
                if matches!(record.kind, RecordKind::Entry | RecordKind::Members) {
                    continued.insert(RangeId(record.group));
                }
                replayed.visit(record);
            }
            Salvaged::Foreign(cause) => foreign = Some(cause),
            Salvaged::Hole(cause) => {
                continued.clear();
                hole = Some(cause);
            }
        })?;
        let record = replayed.shard_record().cloned();
        let (groups, gaps) = replayed.finish_with_gaps();
        let record = record.map(ShardRecord::decode).transpose()?;
        Ok(Self { groups, gaps, continued, hole, foreign, record })
    }

    /// Returns what the log holds of a range.
    pub fn group(&self, range: RangeId) -> Option<&RecoveredGroup> {
        self.groups.get(&range)
    }

    /// Returns why the log is not whole, or `None` if it is.
    pub fn flaw(&self) -> Option<String> {
        self.foreign.as_ref().or(self.hole.as_ref()).cloned()
    }

    /// Returns why a range with a single replica may lack its last entries, or `None` if it has
    /// all. Entries are numbered, so one behind the last hole shows that none is missing.
    pub fn cut(&self, range: RangeId) -> Option<Cut> {
        let is_foreign = self.foreign.is_some();
        let cause = if self.gaps.contains(&range) {
            self.flaw().unwrap_or_else(|| format!("the log lacks entries of {range}"))
        } else {
            self.flaw().filter(|_| is_foreign || !self.continued.contains(&range))?
        };
        Some(Cut { cause, is_foreign })
    }

    /// Returns the groups for [`stored_ranges`](crate::stored_ranges).
    pub fn recovered(&self) -> Recovered {
        Recovered { bounds: BTreeMap::new(), groups: self.groups.clone(), shard: None }
    }
}

impl ShardRecord {
    fn decode(stored: admission::ShardRecord) -> Result<Self, WireError> {
        let admission = Admission::new(Some(stored.clone()), None, 0, None, false)?;
        let (incarnation, peers, is_known) = admission.incarnations();
        Ok(Self {
            shape: admission.shape().cloned(),
            incarnation,
            peers,
            is_known,
            has_added_nodes: admission.added_nodes().iter().any(|node| !node.is_removed),
            departures: admission.departures().collect(),
            stored,
        })
    }

    /// Returns the write that puts the record into another log.
    pub fn to_append(&self) -> (RangeId, Append) {
        let (term, payload) = (self.stored.session, self.stored.payload.clone());
        (SHARD_RECORD, Append::State { term, payload })
    }
}
