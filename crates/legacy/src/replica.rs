//! Replays the records of a shard into the logs of its replicas.
//!
//! An entry replaces the entries of its range from its index on. A snapshot counts once its last
//! part is there. Entries may follow a gap, because the head of the log is truncated, but a later
//! snapshot must then cover the gap:
//!
//! ```text
//! truncated │ entry 7, entry 8, snapshot at 7, entry 9        snapshot at 7, entries 8 and 9
//! ```

use std::{collections::BTreeMap, mem, path::Path};

use crate::{
    LegacyError,
    log::{self, Kind, LogOwner, Record},
};

/// The range of the control plane, which holds no rows.
pub(crate) const CONTROL_RANGE: u32 = 0;

/// In place of a range: the record with which a shard registers its peers.
pub(crate) const SHARD_RECORD: u32 = u32::MAX;

/// What the log of a shard holds of one range.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// The last term or epoch, with the vote or the members.
    pub(crate) state: Option<(u64, Vec<u8>)>,
    /// The last complete snapshot. It has index 0 and no parts if there is none.
    pub(crate) snapshot: Snapshot,
    /// Consecutive entries. They follow the snapshot, or the gap.
    pub(crate) entries: Vec<Entry>,
    /// A snapshot without its last part.
    unfinished: Snapshot,
    /// The index of the first entry, if entries before it are missing.
    after_gap: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    index: u64,
    term: u64,
    /// Part 0 holds the members of a Raft group, and is empty for a chain. The state follows.
    pub(crate) parts: Vec<Vec<u8>>,
}

#[derive(Debug)]
pub(crate) struct Entry {
    index: u64,
    term: u64,
    pub(crate) changes_members: bool,
    /// Empty for the entry that begins a term of Raft.
    pub(crate) payload: Vec<u8>,
}

/// Reads the log in `dir`, and returns its replicas by range.
pub(crate) fn replay(dir: &Path, owner: LogOwner) -> Result<BTreeMap<u32, Replica>, LegacyError> {
    let mut replicas = BTreeMap::<u32, Replica>::new();
    log::read(dir, owner, |record| replicas.entry(record.range).or_default().add(record))?;
    match replicas.iter().find_map(|(range, replica)| Some((range, replica.after_gap?))) {
        Some((range, index)) => {
            let what = format!("entries of range {range} are missing before entry {index}");
            Err(LegacyError::damaged(dir, what))
        }
        None => Ok(replicas),
    }
}

impl Replica {
    /// Returns the term and the index of the last entry, which may be in the snapshot.
    pub(crate) fn last(&self) -> (u64, u64) {
        let of_snapshot = (self.snapshot.term, self.snapshot.index);
        self.entries.last().map_or(of_snapshot, |entry| (entry.term, entry.index))
    }

    /// Returns the parts of the snapshot that hold the state.
    pub(crate) fn state_parts(&self) -> impl Iterator<Item = &[u8]> {
        self.snapshot.parts.iter().skip(1).map(Vec::as_slice)
    }

    /// Returns the commands after the snapshot.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &[u8]> {
        let entries = self.entries.iter().filter(|entry| !entry.changes_members);
        entries.map(|entry| entry.payload.as_slice()).filter(|payload| !payload.is_empty())
    }

    fn add(&mut self, record: Record<'_>) {
        let Record { kind, term, index, part, .. } = record;
        let payload = record.payload.to_vec();
        match kind {
            Kind::Command | Kind::Members => {
                self.push(Entry { index, term, changes_members: kind == Kind::Members, payload });
            }
            Kind::State => self.state = Some((term, payload)),
            Kind::SnapshotPart | Kind::SnapshotEnd | Kind::Replacement => {
                let unfinished = &mut self.unfinished;
                if part == 0 {
                    *unfinished = Snapshot { index, term, parts: Vec::new() };
                }
                // Other parts are of an abandoned transfer, or their beginning was truncated.
                if (unfinished.index, unfinished.term) == (index, term)
                    && unfinished.parts.len() == part as usize
                {
                    unfinished.parts.push(payload);
                    if kind != Kind::SnapshotPart {
                        self.finish_snapshot(kind == Kind::Replacement);
                    }
                }
            }
            Kind::Seal => {}
        }
    }

    fn push(&mut self, entry: Entry) {
        let base = self.after_gap.map_or(self.snapshot.index, |first| first.saturating_sub(1));
        let kept = entry.index.checked_sub(base).and_then(|after| after.checked_sub(1));
        match kept.and_then(|kept| usize::try_from(kept).ok()) {
            Some(kept) if kept <= self.entries.len() => self.entries.truncate(kept),
            // The snapshot covers the entry.
            None if self.after_gap.is_none() && entry.index > 0 => return,
            _ => {
                self.entries.clear();
                self.after_gap = Some(entry.index);
            }
        }
        self.entries.push(entry);
    }

    fn finish_snapshot(&mut self, replaces_all: bool) {
        let snapshot = mem::take(&mut self.unfinished);
        let known = self.snapshot.index;
        if snapshot.index < known || (snapshot.index == known && self.after_gap.is_none()) {
            return;
        }
        self.entries.retain(|entry| !replaces_all && entry.index > snapshot.index);
        let first = self.entries.first().map(|entry| entry.index);
        self.after_gap = first.filter(|first| first - 1 > snapshot.index);
        self.snapshot = snapshot;
    }
}
