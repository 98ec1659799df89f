//! Reads the ranges of a single copy whose layout has changed.
//!
//! With whole logs, range 0 names the ranges. Otherwise it may have lost splits and merges, or a
//! child may have lost its records, so the ranges follow from the replicas that are left.

use std::collections::BTreeMap;

use palisade_control::{Holding, SurvivingReplica, continuing_ranges};
use palisade_map::{RangeDescriptor, RangeMap};
use palisade_replication::RecoveredGroup;
use palisade_shard::{Cut, StoppedRange};
use palisade_wire::{Generation, PeerAddress, RangeId, ShardId};

use crate::{directory::Directory, error::SalvageError};

/// The repaired map skips this many ids and changes, which clients may know from lost entries.
const SKIPPED: u32 = 1 << 20;

/// Returns true if a directory shows any step of the layout. `map` is that of its range 0.
pub(crate) fn has_layout(directory: &Directory, map: &RangeMap) -> bool {
    let mut children = directory.shards.iter().flat_map(|shard| shard.log.children());
    map.layout().number().max(directory.layout_floor()) > 0 || children.next().is_some()
}

/// Returns range 0 and all other ranges. Range 0 has a map of these ranges, without plans.
pub(crate) fn read_ranges(
    directory: &Directory,
    map: &RangeMap,
    first: &RangeMap,
) -> Result<Vec<StoppedRange>, SalvageError> {
    let children = directory.shards.iter().flat_map(|shard| shard.log.children());
    let highest = children.map(|(range, _)| range).fold(map.layout().next_id(), RangeId::max);
    let copy =
        SingleCopy { directory, map, first, first_new: RangeId(highest.0.saturating_add(SKIPPED)) };
    let mut ranges = vec![directory.range(&map.ranges()[0], first)?];
    ranges.extend(match directory.shards.iter().find_map(|shard| shard.log.flaw()) {
        Some(flaw) => copy.remaining_ranges(&flaw)?,
        None => copy.mapped_ranges()?,
    });
    let settled =
        |it: &StoppedRange| RangeDescriptor { is_switching: false, ..it.descriptor().clone() };
    let [number, changes] = [map.layout().number().max(directory.layout_floor()), map.version()]
        .map(|count| count.saturating_add(SKIPPED.into()));
    let rebuilt =
        map.rebuilt(ranges.iter().map(settled).collect(), number, copy.first_new, changes)?;
    ranges[0].set_map(rebuilt);
    Ok(ranges)
}

struct SingleCopy<'a> {
    directory: &'a Directory,
    /// The map that range 0 has kept.
    map: &'a RangeMap,
    first: &'a RangeMap,
    /// The id of the first range that is created for keys without a copy.
    first_new: RangeId,
}

impl SingleCopy<'_> {
    fn mapped_ranges(&self) -> Result<Vec<StoppedRange>, SalvageError> {
        self.directory.check_not_ahead_of(self.map)?;
        let read = |it| self.read(it, "the log lacks the records of the range", false);
        self.map.ranges()[1..].iter().map(read).collect()
    }

    /// Returns the ranges that continue after the damage `flaw` of some log.
    fn remaining_ranges(&self, flaw: &str) -> Result<Vec<StoppedRange>, SalvageError> {
        let (mut found, mut surviving_replicas) = (BTreeMap::new(), Vec::new());
        for descriptor in self.replicas() {
            let (log, range) = (&self.directory.shard_of(&descriptor).log, descriptor.range);
            let holding = log.holding(range, self.first);
            if holding > Holding::Nothing {
                // The keys of a sealed range may have continued in the damaged log.
                let read = self.read(&descriptor, flaw, log.is_sealed(range))?;
                surviving_replicas.push(SurvivingReplica {
                    range,
                    bounds: descriptor.bounds(),
                    holding,
                    last_ts: read.last_ts(),
                });
                found.insert(range, read);
            }
        }
        let parts = continuing_ranges(surviving_replicas, self.map).into_iter().zip(0..);
        let ranges = parts.map(|((bounds, range), number)| {
            let known = self.map.find(&bounds.begin);
            match range {
                Some(range) => {
                    found.remove(&range).map_or_else(|| self.read(known, flaw, false), Ok)
                }
                None => {
                    let range = RangeId(self.first_new.0.saturating_add(number));
                    self.read(&known.stand_in(range, &bounds), flaw, true)
                }
            }
        });
        ranges.collect()
    }

    /// Returns the descriptors of all ranges with keys that may have a replica.
    fn replicas(&self) -> Vec<RangeDescriptor> {
        let mapped = [self.first, self.map].into_iter().flat_map(|map| &map.ranges()[1..]);
        let mut all: BTreeMap<_, _> = mapped.map(|it| (it.range, it.clone())).collect();
        for (stopped, shard) in self.directory.shards.iter().zip((0..).map(ShardId)) {
            let at = PeerAddress { shard, ..self.map.ranges()[0].members[0] };
            for (range, bounds) in stopped.log.children() {
                let (term, _) = stopped.log.group(range).map_or((0, 0), RecoveredGroup::last_entry);
                let mut pending_child = RangeDescriptor::of_pending_child(range, bounds, at);
                pending_child.mode = pending_child.mode_in(Generation::of(term));
                all.entry(range).or_insert_with(|| pending_child.stand_in(range, bounds));
            }
        }
        all.into_values().collect()
    }

    /// Reads a range. It reports a loss for the `cause` if it `may_be_stale`, or has no copy.
    fn read(
        &self,
        descriptor: &RangeDescriptor,
        cause: &str,
        may_be_stale: bool,
    ) -> Result<StoppedRange, SalvageError> {
        let (shard, range) = (self.directory.shard_of(descriptor), descriptor.range);
        let has_copy = shard.log.has_copy(range, self.first);
        let group = shard.log.group(range).filter(|_| has_copy).cloned().unwrap_or_default();
        let presumed =
            (may_be_stale || !has_copy).then(|| Cut { cause: cause.to_owned(), is_foreign: false });
        let cut = shard.log.cut(range).or(presumed);
        Ok(StoppedRange::new((descriptor, self.first), group, cut, shard.tables.clone())?)
    }
}
