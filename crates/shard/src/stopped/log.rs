//! What the log of a stopped shard holds of each range, also if it has holes.

use std::collections::{BTreeMap, BTreeSet};

use palisade_control::Holding;
use palisade_map::{RangeMap, Shape};
use palisade_replication::{Append, Departure, EntryKind, RecoveredGroup};
use palisade_wal::{RecordKind, Salvaged};
use palisade_wire::{Generation, PeerAddress, RangeId, ShardId, Span, WireError};

use crate::{
    Recovered, Replayed,
    registration::{self, Registration},
    replay::SHARD_RECORD,
};

/// The log of a stopped shard. Each range has its last checkpoint, and the entries that follow it
/// without a gap.
#[derive(Debug)]
pub struct StoppedLog {
    groups: BTreeMap<RangeId, RecoveredGroup>,
    /// The keys of the groups that the first map lacks.
    bounds: BTreeMap<RangeId, Span>,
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
    /// The number of the layout in which the last replica has retired.
    pub layout_floor: u64,
    /// The ranges whose replicas were dropped, and have not returned.
    dropped: BTreeSet<RangeId>,
    stored: registration::ShardRecord,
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
        let (record, bounds) = (replayed.shard_record().cloned(), replayed.bounds().clone());
        let (groups, gaps) = replayed.finish_with_gaps();
        let record = record.map(ShardRecord::decode).transpose()?;
        Ok(Self { groups, bounds, gaps, continued, hole, foreign, record })
    }

    /// Returns what the log holds of a range.
    pub fn group(&self, range: RangeId) -> Option<&RecoveredGroup> {
        self.groups.get(&range)
    }

    /// Returns the ranges that the first map lacks, with their keys. Pending children are among
    /// them.
    pub fn children(&self) -> impl Iterator<Item = (RangeId, &Span)> {
        self.bounds.iter().map(|(range, bounds)| (*range, bounds))
    }

    /// Returns how much the log holds of a range. `first` is the first range map.
    pub fn holding(&self, range: RangeId, first: &RangeMap) -> Holding {
        let last = self.group(range).map_or((0, 0), RecoveredGroup::last_entry);
        Holding::of(last, first.get(range).is_none(), self.is_sealed(range))
    }

    /// Returns false if the log lacks the beginning of a range, or has dropped it. A range of the
    /// `first` map begins without any record.
    pub fn has_copy(&self, range: RangeId, first: &RangeMap) -> bool {
        let is_dropped = self.record.as_ref().is_some_and(|it| it.dropped.contains(&range));
        self.holding(range, first) > Holding::Nothing || first.get(range).is_some() && !is_dropped
    }

    /// Returns true if the last generation in the log of a range has a seal.
    pub fn is_sealed(&self, range: RangeId) -> bool {
        self.group(range).is_some_and(|group| {
            let seal = group.entries.iter().rfind(|entry| entry.kind == EntryKind::Seal);
            seal.is_some_and(|it| Generation::of(it.term) == Generation::of(group.last_entry().0))
        })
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
        Recovered { bounds: self.bounds.clone(), groups: self.groups.clone(), shard: None }
    }
}

impl ShardRecord {
    fn decode(stored: registration::ShardRecord) -> Result<Self, WireError> {
        let registration = Registration::new(Some(stored.clone()), None, 0, None, false)?;
        let (incarnation, peers, is_known) = registration.incarnations();
        let is_dropped =
            |range: &RangeId| matches!(registration.departure(*range), Some((_, false)));
        Ok(Self {
            shape: registration.shape().cloned(),
            incarnation,
            peers,
            is_known,
            has_added_nodes: registration.added_nodes().iter().any(|node| !node.is_removed),
            departures: registration.departures().collect(),
            layout_floor: registration.layout_floor(),
            dropped: registration.departures().map(|(range, _)| range).filter(is_dropped).collect(),
            stored,
        })
    }

    /// Returns the write that puts the record into a new log of a single copy's `shard`, which has
    /// the ranges of `map`. A start then creates no retired range of the `first` map.
    pub fn to_append(&self, shard: ShardId, map: &RangeMap, first: &RangeMap) -> (RangeId, Append) {
        if map.layout().number() == 0 {
            let (term, payload) = (self.stored.session, self.stored.payload.clone());
            return (SHARD_RECORD, Append::State { term, payload });
        }
        let registration = Registration::new(Some(self.stored.clone()), None, 0, None, false);
        let mut registration = registration.expect("it was decoded before");
        self.departures.keys().for_each(|range| registration.forget_departure(*range));
        let retired = first.ranges().iter().filter(|it| map.get(it.range).is_none());
        for descriptor in retired.filter(|it| it.shard() == shard) {
            registration.left(descriptor.range, Departure::default());
        }
        (SHARD_RECORD, registration.record(0).expect("a new session has written no record"))
    }
}
