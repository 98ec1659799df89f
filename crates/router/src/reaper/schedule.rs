//! The earliest deadlines of one kind of record, in bounded memory.
//!
//! Invariant: once its scan has ended, each record that is due before `horizon_ts` is in the
//! schedule or in a job. The watch adds those that are written during the scan.
//!
//! A full schedule drops its latest entry, and lowers the horizon to that deadline. When the time
//! reaches the horizon, the records are scanned again.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{ExpiryRecord, MAX_PAGE_BYTES, Prefix};

use crate::calls::ScanSpan;

/// The memory of a schedule, in bytes: about 85,000 short keys.
pub(super) const SCHEDULE_BYTES: usize = 16 << 20;

/// Migrations may exceed that by so many bytes, which hold those of a page. Otherwise each scan
/// could repeat the first ones, and drop the others.
const MIGRATION_BYTES: usize = 2 * MAX_PAGE_BYTES;

/// The memory of an entry beside its key, about.
const ENTRY_BYTES: usize = 176;

/// What the reaper knows of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The version of the record.
    pub(super) version_ts: Timestamp,
    /// When it was due for the first time.
    pub(super) deadline_ts: Timestamp,
    /// When the reaper next acts on it.
    pub(super) due_ts: Timestamp,
    /// True for a lease that has ended.
    pub(super) has_ended: bool,
    /// The record, as long as its row may have another deadline. It is due at once then.
    pub(super) migration: Option<ExpiryRecord>,
    /// The number of jobs that have failed on this version.
    pub(super) failures: u32,
}

impl Entry {
    /// Returns the deadline that its migration gives the row, or `Timestamp::MAX`.
    pub(super) fn migrated_deadline_ts(&self) -> Timestamp {
        self.migration.map_or(Timestamp::MAX, |record| record.deadline().ts(self.version_ts))
    }
}

/// The entries that wait for the same jobs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Queue {
    Main,
    /// A full disk refuses them until deletes have made room, so they must hold up nothing.
    FailedMigrations,
}

impl Queue {
    pub(super) const ALL: [Self; 2] = [Self::Main, Self::FailedMigrations];

    fn of(entry: &Entry) -> Self {
        let has_failed = entry.migration.is_some() && entry.failures > 0;
        if has_failed { Self::FailedMigrations } else { Self::Main }
    }
}

#[derive(Debug)]
pub(super) struct Schedule {
    prefix: &'static [u8],
    /// By the key of the record.
    entries: BTreeMap<Bytes, Entry>,
    /// One for each [`Queue`].
    by_time: [BTreeSet<(Timestamp, Bytes)>; 2],
    bytes: usize,
    limit_bytes: usize,
    horizon_ts: Timestamp,
    /// The records that the present scan has not returned yet.
    unscanned: Option<ScanSpan>,
    /// True while a page of the scan is requested.
    is_reading: bool,
    /// True if a record may need a migration that has no entry. The next scan then looks for those.
    lacks_migrations: bool,
    /// True if the present scan does.
    finds_migrations: bool,
}

impl Schedule {
    /// Returns an empty schedule of the records with a prefix. Its scan is due.
    pub(super) fn new(prefix: &'static [u8], limit_bytes: usize) -> Self {
        Self {
            prefix,
            entries: BTreeMap::new(),
            by_time: Default::default(),
            bytes: 0,
            limit_bytes,
            horizon_ts: Timestamp::ZERO,
            unscanned: None,
            is_reading: false,
            lacks_migrations: true,
            finds_migrations: false,
        }
    }

    /// Forgets all records, and makes a scan due.
    pub(super) fn reset(&mut self) {
        *self = Self::new(self.prefix, self.limit_bytes);
    }

    /// Returns true if there may be records.
    pub(super) fn has_records(&self) -> bool {
        !self.entries.is_empty() || self.horizon_ts < Timestamp::MAX || self.unscanned.is_some()
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.unscanned.is_some()
    }

    /// Returns true if the records of the present scan may need a migration.
    pub(super) fn finds_migrations(&self) -> bool {
        self.finds_migrations
    }

    pub(super) fn len(&self, queue: Queue) -> usize {
        self.by_time[queue as usize].len()
    }

    /// Leaves the migrations that have no entry to a scan that begins by `scan_ts`.
    pub(super) fn defer_migrations(&mut self, scan_ts: Timestamp) {
        self.horizon_ts = self.horizon_ts.min(scan_ts);
        (self.lacks_migrations, self.finds_migrations) = (true, false);
    }

    /// Returns when an entry or a scan is due.
    pub(super) fn next_due_ts(&self) -> Timestamp {
        self.first_due_ts().map_or(self.horizon_ts, |due_ts| self.horizon_ts.min(due_ts))
    }

    /// Returns when the first entry is due.
    pub(super) fn first_due_ts(&self) -> Option<Timestamp> {
        self.by_time.iter().filter_map(BTreeSet::first).map(|(due_ts, _)| *due_ts).min()
    }

    /// Adds a record, unless a later version of it is known, or its migration is.
    pub(super) fn insert(&mut self, key: &[u8], entry: Entry) {
        let rank = |entry: &Entry| (entry.version_ts, entry.migration.is_some());
        if self.entries.get(key).is_some_and(|known| rank(known) > rank(&entry)) {
            return;
        }
        self.remove(key);
        if entry.due_ts >= self.horizon_ts && entry.migration.is_none() {
            return;
        }
        // A copy does not keep the page in memory.
        let key = Bytes::copy_from_slice(key);
        self.bytes += ENTRY_BYTES + key.len();
        self.by_time[Queue::of(&entry) as usize].insert((entry.due_ts, key.clone()));
        self.entries.insert(key, entry);
        while self.bytes > self.limit_bytes
            && let Some((due_ts, latest)) =
                self.by_time.iter().filter_map(BTreeSet::last).max().cloned()
        {
            let is_migration = self.entries[&latest].migration.is_some();
            if is_migration && self.bytes <= self.limit_bytes + MIGRATION_BYTES {
                break;
            }
            self.horizon_ts = self.horizon_ts.min(due_ts);
            self.lacks_migrations |= is_migration;
            self.remove(&latest);
        }
        debug_assert!(self.bytes <= self.limit_bytes + MIGRATION_BYTES, "a schedule is bounded");
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Entry> {
        self.entries.get(key).copied()
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let (key, entry) = self.entries.remove_entry(key)?;
        self.bytes -= ENTRY_BYTES + key.len();
        self.by_time[Queue::of(&entry) as usize].remove(&(entry.due_ts, key));
        Some(entry)
    }

    /// Removes and returns the earliest record of a queue, if it is due.
    pub(super) fn take_due(&mut self, queue: Queue, now_ts: Timestamp) -> Option<(Bytes, Entry)> {
        let key = self.first_due(queue, now_ts)?.clone();
        self.remove(&key).map(|entry| (key, entry))
    }

    fn first_due(&self, queue: Queue, now_ts: Timestamp) -> Option<&Bytes> {
        let (due_ts, key) = self.by_time[queue as usize].first()?;
        (*due_ts <= now_ts).then_some(key)
    }

    /// Returns the span of the next page to read. The scan waits while entries are due, so that a
    /// backlog is read once, at the pace at which it is deleted.
    pub(super) fn next_page(&mut self, now_ts: Timestamp) -> Option<ScanSpan> {
        if self.is_reading || self.first_due(Queue::Main, now_ts).is_some() {
            return None;
        }
        if self.unscanned.is_none() && self.horizon_ts <= now_ts {
            self.unscanned = Some(ScanSpan::over(Prefix(self.prefix)));
            self.horizon_ts = Timestamp::MAX;
            self.finds_migrations = mem::take(&mut self.lacks_migrations);
        }
        self.is_reading = self.unscanned.is_some();
        self.unscanned.clone()
    }

    /// Records that a page was read, after which the scan resumes at a key or ends.
    pub(super) fn page_read(&mut self, resume: Option<Bytes>) {
        let rest = self.unscanned.take().zip(resume).map(|(span, resume)| span.split(resume).1);
        (self.unscanned, self.is_reading) = (rest.filter(|span| !span.is_empty()), false);
    }

    /// Records that a page could not be read.
    pub(super) fn page_failed(&mut self) {
        self.is_reading = false;
    }
}
