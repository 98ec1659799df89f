//! Converts between log records and the writes of groups, and recovers groups from a log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use palisade_map::Shape;
use palisade_replication::{Append, Entry, EntryKind, RecoveredGroup, RecoveredSnapshot};
use palisade_wal::{Record, RecordKind};
use palisade_wire::{RangeId, Span, WireError};
use thiserror::Error;

use crate::{
    TestFault,
    recorded_bounds::take_bounds,
    registration::{Registration, ShardRecord, rollback::RecordedMarks},
};

/// The group number of the shard's own records.
pub(crate) const SHARD_RECORD: RangeId = RangeId(u32::MAX);

/// Collects a shard's log record by record.
#[derive(Debug, Default)]
pub struct Replayed {
    groups: BTreeMap<RangeId, ReplayedGroup>,
    bounds: BTreeMap<RangeId, Span>,
    shard: Option<ShardRecord>,
}

#[derive(Debug, Default)]
struct ReplayedGroup {
    recovered: RecoveredGroup,
    /// A snapshot whose last part has not been read yet.
    unfinished: RecoveredSnapshot,
    /// A gap before the first of the entries. It is valid where the log's head was truncated, if a
    /// later snapshot covers it.
    missing: Option<Missing>,
    /// The entries before the gaps that no snapshot covers, in order.
    before_gaps: Vec<Entry>,
    /// The copies of entries that no later record has replaced, by index.
    copies: BTreeMap<u64, Entry>,
}

#[derive(Clone, Copy, Debug)]
struct Missing {
    /// The index that should follow the last entry or snapshot.
    expected: u64,
    /// Index of the first entry after the gap.
    first: u64,
}

/// What a shard's log held, for [`Shard::new`](crate::Shard::new).
#[derive(Debug, Default)]
pub struct Recovered {
    pub(crate) groups: BTreeMap<RangeId, RecoveredGroup>,
    /// The keys of the groups that the cluster's first map lacks.
    pub(crate) bounds: BTreeMap<RangeId, Span>,
    pub(crate) shard: Option<ShardRecord>,
}

/// Why the valid records of a log are inconsistent. Not retryable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReplayError {
    /// Entries are missing, and no snapshot covers them.
    #[error(
        "the log of {range} has entry {index} where at most {expected} can follow, and no snapshot \
         of what is between: the log was written by a faulty build; replace this replica"
    )]
    Gap {
        /// The range of the group.
        range: RangeId,
        /// Index of the first entry after the gap.
        index: u64,
        /// The index that should follow the last entry or snapshot.
        expected: u64,
    },
}

/// Returns the log record for a group's write.
pub fn record_of(range: RangeId, append: &Append) -> Record<'_> {
    let group = range.0;
    match append {
        Append::Entry(Entry { index, term, kind, payload }) => {
            let kind = record_kind(*kind);
            Record { kind, group, term: *term, index: *index, part: 0, payload }
        }
        Append::EntryCopy(Entry { index, term, kind, payload }) => {
            let part = record_kind(*kind) as u32;
            Record { kind: RecordKind::EntryCopy, group, term: *term, index: *index, part, payload }
        }
        Append::State { term, payload } => {
            Record { kind: RecordKind::State, group, term: *term, index: 0, part: 0, payload }
        }
        Append::Snapshot { part, replaces } => {
            let kind = match (part.last, replaces) {
                (false, _) => RecordKind::Snapshot,
                (true, false) => RecordKind::SnapshotEnd,
                (true, true) => RecordKind::Replacement,
            };
            let (term, index, payload) = (part.term, part.index, &part.payload);
            Record { kind, group, term, index, part: part.part, payload }
        }
        Append::Removal => {
            Record { kind: RecordKind::Removal, group, term: 0, index: 0, part: 0, payload: &[] }
        }
    }
}

fn record_kind(kind: EntryKind) -> RecordKind {
    match kind {
        EntryKind::Command => RecordKind::Entry,
        EntryKind::Members => RecordKind::Members,
        EntryKind::Seal => RecordKind::GroupSeal,
    }
}

/// Returns the kind of entry that the `part` of a copy names.
fn copied_kind(part: u32) -> EntryKind {
    let mut kinds = [EntryKind::Members, EntryKind::Seal].into_iter();
    kinds.find(|kind| record_kind(*kind) as u32 == part).unwrap_or(EntryKind::Command)
}

impl Replayed {
    /// Adds the next record of the log.
    pub fn visit(&mut self, record: Record<'_>) {
        let range = RangeId(record.group);
        let mut payload = Bytes::copy_from_slice(record.payload);
        if range == SHARD_RECORD && record.kind == RecordKind::State {
            self.shard = Some(ShardRecord { session: record.term, payload, later_writes: 0 });
            return;
        }
        if let Some(shard) = &mut self.shard {
            shard.later_writes += u64::from(record.kind != RecordKind::Seal);
        }
        let group = self.groups.entry(range).or_default();
        let (index, term) = (record.index, record.term);
        let kind = match record.kind {
            RecordKind::Entry => EntryKind::Command,
            RecordKind::Members => EntryKind::Members,
            RecordKind::GroupSeal => EntryKind::Seal,
            RecordKind::EntryCopy => {
                let kind = copied_kind(record.part);
                group.copies.insert(index, Entry { index, term, kind, payload });
                return;
            }
            RecordKind::State => {
                self.bounds.extend(take_bounds(&mut payload).map(|bounds| (range, bounds)));
                group.recovered.state = Some((term, payload));
                return;
            }
            RecordKind::Snapshot | RecordKind::SnapshotEnd | RecordKind::Replacement => {
                if group.add_part(index, term, record.part, payload)
                    && record.kind != RecordKind::Snapshot
                {
                    group.finish_snapshot(record.kind == RecordKind::Replacement);
                }
                return;
            }
            RecordKind::Removal => {
                self.groups.remove(&range);
                self.bounds.remove(&range);
                return;
            }
            RecordKind::Seal => return,
        };
        group.push(Entry { index, term, kind, payload });
    }

    /// Returns the shape of the cluster that the log has recorded, or `None` if the log is new.
    /// Call it after all records were visited.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the shard's record can't be decoded. Not retryable.
    pub fn shape(&self) -> Result<Option<Shape>, WireError> {
        self.shard.clone().map_or(Ok(None), Registration::shape_in)
    }

    /// Returns how far the log has come, and how far it has seen those of its peers. `None` if the
    /// log is new or of cluster version 19. Call it after all records were visited.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the shard's record can't be decoded. Not retryable.
    pub fn marks(&self) -> Result<Option<RecordedMarks>, WireError> {
        self.shard.clone().map_or(Ok(None), Registration::marks_in)
    }

    /// Returns what the log held. Call it after all records were visited.
    ///
    /// # Errors
    ///
    /// [`ReplayError::Gap`] if entries of a group are missing. Not retryable.
    pub fn finish(self) -> Result<Recovered, ReplayError> {
        let mut recovered = Recovered::default();
        for (range, mut group) in self.groups {
            group.merge_copies();
            if let Some(Missing { expected, first: index }) = group.missing {
                return Err(ReplayError::Gap { range, index, expected });
            }
            recovered.groups.insert(range, group.recovered);
        }
        (recovered.bounds, recovered.shard) = (self.bounds, self.shard);
        Ok(recovered)
    }

    /// Returns the shard's own last record.
    pub(crate) fn shard_record(&self) -> Option<&ShardRecord> {
        self.shard.as_ref()
    }

    /// Returns the keys of the groups that the cluster's first map lacks.
    pub(crate) fn bounds(&self) -> &BTreeMap<RangeId, Span> {
        &self.bounds
    }

    /// Returns each group up to its first gap, and the groups that have one.
    pub(crate) fn finish_with_gaps(self) -> (BTreeMap<RangeId, RecoveredGroup>, BTreeSet<RangeId>) {
        let (mut groups, mut gaps) = (BTreeMap::new(), BTreeSet::new());
        for (range, mut group) in self.groups {
            group.merge_copies();
            let ReplayedGroup { mut recovered, missing, before_gaps, .. } = group;
            if missing.is_some() {
                let first = recovered.snapshot.as_ref().map_or(0, |snapshot| snapshot.index) + 1;
                let numbered = before_gaps.into_iter().zip(first..);
                recovered.entries =
                    numbered.map_while(|(it, index)| (it.index == index).then_some(it)).collect();
                gaps.insert(range);
            }
            groups.insert(range, recovered);
        }
        (groups, gaps)
    }
}

impl ReplayedGroup {
    /// Returns the index that precedes the first of the entries.
    fn base(&self) -> u64 {
        self.missing.map_or(self.snapshot_index(), |missing| missing.first.saturating_sub(1))
    }

    fn snapshot_index(&self) -> u64 {
        self.recovered.snapshot.as_ref().map_or(0, |snapshot| snapshot.index)
    }

    /// Adds the copies to the entries. Their originals may be truncated with the log's head.
    fn merge_copies(&mut self) {
        if self.copies.is_empty() {
            return;
        }
        let originals = self.recovered.entries.drain(..);
        let mut entries: BTreeMap<_, _> = originals.map(|entry| (entry.index, entry)).collect();
        entries.append(&mut self.copies);
        self.missing = None;
        entries.into_values().for_each(|entry| self.push(entry));
    }

    fn push(&mut self, entry: Entry) {
        drop(self.copies.split_off(&entry.index));
        if entry.index.checked_sub(1) == Some(self.snapshot_index()) {
            // It replaces the missing entries too.
            self.missing = None;
        }
        let (base, index) = (self.base(), entry.index);
        let expected = base + self.recovered.entries.len() as u64 + 1;
        let entries = &mut self.recovered.entries;
        if index > expected || index == 0 {
            self.before_gaps.append(entries);
            self.missing = Some(Missing { expected, first: index });
        } else if index > base {
            let keep = usize::try_from(index - base - 1).expect("it is at most a length");
            entries.truncate(keep);
        } else if let Some(missing) = &mut self.missing {
            entries.clear();
            missing.first = index;
        } else {
            // The snapshot covers it.
            return;
        }
        entries.push(entry);
    }

    /// Adds a part to the unfinished snapshot. Returns false unless it follows the last one.
    fn add_part(&mut self, index: u64, term: u64, part: u32, payload: Bytes) -> bool {
        if part == 0 {
            self.unfinished = RecoveredSnapshot { index, term, parts: Vec::new() };
        }
        let snapshot = &mut self.unfinished;
        let follows = part as usize == snapshot.parts.len();
        if (snapshot.index, snapshot.term) != (index, term) || !follows {
            // The transfer was abandoned, or its first parts were truncated with the log's head.
            return false;
        }
        snapshot.parts.push(payload);
        true
    }

    /// Replaces the entries that the finished snapshot covers, or all entries if `replaces`.
    fn finish_snapshot(&mut self, replaces: bool) {
        let snapshot = std::mem::take(&mut self.unfinished);
        // Of two snapshots at one index, the later one counts: it names the tables that exist.
        if snapshot.index < self.snapshot_index() {
            return;
        }
        let entries = &mut self.recovered.entries;
        if replaces {
            entries.clear();
        } else {
            let held = entries.partition_point(|entry| entry.index <= snapshot.index);
            entries.drain(..held);
        }
        self.copies.retain(|index, _| !replaces && *index > snapshot.index);
        self.before_gaps.retain(|entry| entry.index > snapshot.index);
        let expected = snapshot.index + 1;
        self.missing = entries.first().filter(|entry| entry.index > expected).map(|entry| {
            // Entries between the snapshot and this one may be truncated with the log's head.
            Missing { expected, first: entry.index }
        });
        self.recovered.snapshot = Some(snapshot);
    }
}

impl Recovered {
    /// Forgets what a planted fault forgets at a restart.
    pub(crate) fn break_promises(&mut self, fault: TestFault) {
        for (_, group) in self.groups.iter_mut().filter(|(range, _)| **range != RangeId::CONTROL) {
            match fault {
                TestFault::ForgetOnRestart { entries } => {
                    group.entries.truncate(group.entries.len().saturating_sub(entries));
                }
                TestFault::ForgetVotes => group.state = None,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_replication::SnapshotPart;
    use palisade_wal::{MemoryLog, Remains};

    use super::*;

    fn entry(index: u64, term: u64) -> Append {
        let payload = Bytes::from(format!("{index}@{term}"));
        Append::Entry(Entry { index, term, kind: EntryKind::Command, payload })
    }

    fn part(index: u64, term: u64, part: u32, last: bool) -> Append {
        let payload = Bytes::from(format!("part {part} of {index}"));
        let part = SnapshotPart { index, term, part, last, payload };
        Append::Snapshot { part, replaces: false }
    }

    fn replacement(index: u64, term: u64) -> [Append; 2] {
        let mut parts = [part(index, term, 0, false), part(index, term, 1, true)];
        if let Append::Snapshot { replaces, .. } = &mut parts[1] {
            *replaces = true;
        }
        parts
    }

    fn recover(appends: &[Append]) -> RecoveredGroup {
        let mut replayed = Replayed::default();
        for append in appends {
            replayed.visit(record_of(RangeId(1), append));
        }
        let mut recovered = replayed.finish().expect("there are no gaps");
        recovered.groups.remove(&RangeId(1)).expect("there were records")
    }

    fn indexes(group: &RecoveredGroup) -> Vec<(u64, u64)> {
        group.entries.iter().map(|entry| (entry.index, entry.term)).collect()
    }

    #[test]
    fn later_entry_replaces_suffix_from_its_index() {
        let group = recover(&[entry(1, 1), entry(2, 1), entry(3, 1), entry(2, 2)]);
        assert_eq!(indexes(&group), [(1, 1), (2, 2)]);
    }

    #[test]
    fn complete_snapshot_replaces_covered_entries() {
        let before = [entry(1, 1), entry(2, 1), part(2, 1, 0, false), entry(3, 1)];
        let group = recover(&before);
        assert!(group.snapshot.is_none());
        let group = recover(&[&before[..], &[part(2, 1, 1, true)]].concat());
        assert_eq!(group.snapshot.as_ref().map(|s| (s.index, s.parts.len())), Some((2, 2)));
        assert_eq!(indexes(&group), [(3, 1)]);
    }

    #[test]
    fn later_snapshot_at_same_index_counts() {
        let part = |number, payload: &'static str| {
            let part = SnapshotPart {
                index: 2,
                term: 1,
                part: number,
                last: number == 1,
                payload: Bytes::from_static(payload.as_bytes()),
            };
            Append::Snapshot { part, replaces: false }
        };
        let log = [entry(1, 1), entry(2, 1), part(0, "head"), part(1, "old tables"), entry(3, 1)];
        let group = recover(&[&log[..], &[part(0, "head"), part(1, "new tables")]].concat());
        let parts = group.snapshot.as_ref().map(|snapshot| snapshot.parts[1].clone());
        assert_eq!(parts, Some(Bytes::from_static(b"new tables")));
        assert_eq!(indexes(&group), [(3, 1)]);
        // An unfinished one does not count.
        let group = recover(&[&log[..], &[part(0, "head")]].concat());
        let parts = group.snapshot.map(|snapshot| snapshot.parts[1].clone());
        assert_eq!(parts, Some(Bytes::from_static(b"old tables")));
    }

    #[test]
    fn snapshot_conflicting_with_log_replaces_it() {
        let before = [entry(1, 1), entry(2, 1), entry(3, 1)];
        let group = recover(&[&before[..], &replacement(2, 2), &[entry(3, 2)]].concat());
        assert_eq!(indexes(&group), [(3, 2)]);
        let group = recover(&[&before[..1], &replacement(9, 2)].concat());
        assert_eq!(indexes(&group), []);
    }

    #[test]
    fn snapshot_ignores_parts_of_abandoned_transfer() {
        let group = recover(&[
            part(5, 1, 0, false),
            part(7, 1, 0, false),
            part(5, 1, 1, true),
            part(7, 1, 1, false),
            part(7, 1, 2, true),
        ]);
        assert_eq!(group.snapshot.map(|s| (s.index, s.parts.len())), Some((7, 3)));
    }

    /// Draws the next writes of a group, and applies them to its entries after the index `base`.
    fn draw_writes(
        (base, entries): &mut (u64, Vec<Entry>),
        term: u64,
        random: &mut fastrand::Rng,
    ) -> Vec<Append> {
        let some = random.usize(..=entries.len());
        match random.u8(..16) {
            0 => {
                *base += entries.drain(..some).count() as u64;
                return vec![part(*base, term, 0, false), part(*base, term, 1, true)];
            }
            1 => {
                (*base, *entries) = (*base + some as u64, Vec::new());
                return replacement(*base, term).into();
            }
            2..8 => {
                return entries[some / 2..].iter().rev().cloned().map(Append::EntryCopy).collect();
            }
            8 => entries.truncate(some),
            _ => {}
        }
        let kind = [EntryKind::Command, EntryKind::Members, EntryKind::Seal][random.usize(..3)];
        let index = *base + entries.len() as u64 + 1;
        let entry = Entry { index, term, kind, payload: term.to_string().into() };
        entries.push(entry.clone());
        vec![Append::Entry(entry)]
    }

    #[test]
    fn truncated_log_with_copies_replays_to_the_same_entries() {
        let open = |remains, replayed: &mut Replayed| {
            MemoryLog::recover(1, 200, remains, false, &mut |it: Record<'_>| replayed.visit(it))
                .unwrap()
        };
        for seed in 0..200 {
            let (mut random, mut model) = (fastrand::Rng::with_seed(seed), (0, Vec::new()));
            let mut log = open(Remains::blank(), &mut Replayed::default());
            for term in 1..100 {
                for append in draw_writes(&mut model, term, &mut random) {
                    log.append(&record_of(RangeId(1), &append));
                    log.synced(log.end());
                }
                let mut replayed = Replayed::default();
                let reopened = open(log.remains().clone(), &mut replayed);
                let group = replayed.finish().unwrap().groups.remove(&RangeId(1));
                assert_eq!(group.unwrap_or_default().entries, model.1, "seed {seed}");
                if random.u8(..8) == 0 {
                    log = reopened;
                }
            }
            assert!(log.first() > 0);
        }
    }

    #[test]
    fn removal_ends_what_was_written_before() {
        let group = recover(&[entry(1, 1), entry(2, 1), Append::Removal, entry(1, 2)]);
        assert_eq!(indexes(&group), [(1, 2)]);
        // The beginning of the removed group may be truncated.
        let group = recover(&[entry(9, 1), Append::Removal, entry(1, 2)]);
        assert_eq!(indexes(&group), [(1, 2)]);
    }

    #[test]
    fn gap_is_refused_unless_snapshot_covers_it() {
        let mut replayed = Replayed::default();
        replayed.visit(record_of(RangeId(1), &entry(2, 1)));
        assert!(matches!(replayed.finish(), Err(ReplayError::Gap { expected: 1, .. })));
        let cut = [
            part(2, 1, 3, true),
            entry(4, 1),
            entry(5, 1),
            entry(6, 1),
            part(5, 1, 0, false),
            entry(7, 1),
            part(5, 1, 1, true),
        ];
        let group = recover(&cut);
        assert_eq!(indexes(&group), [(6, 1), (7, 1)]);
        assert_eq!(group.snapshot.map(|snapshot| snapshot.index), Some(5));
    }

    #[test]
    fn gap_after_snapshot_needs_later_snapshot() {
        let log = [part(2, 1, 0, false), part(2, 1, 1, true), entry(9, 2)];
        let mut replayed = Replayed::default();
        log.iter().for_each(|append| replayed.visit(record_of(RangeId(1), append)));
        assert!(matches!(replayed.finish(), Err(ReplayError::Gap { expected: 3, .. })));
        let more = [part(9, 2, 0, false), part(9, 2, 1, true), entry(10, 2)];
        let group = recover(&[&log[..], &more].concat());
        assert_eq!(indexes(&group), [(10, 2)]);
        // A gap follows a snapshot, where the head was truncated: the entries after it are kept.
        let log = [part(5, 1, 0, false), entry(7, 1), part(5, 1, 1, true), entry(8, 1)];
        let more = [part(6, 1, 0, false), part(6, 1, 1, true)];
        let group = recover(&[&log[..], &more].concat());
        assert_eq!(indexes(&group), [(7, 1), (8, 1)]);
    }
}
