//! The reaper's view of the records: it follows their changes, and knows which are due.

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{
    Basis, ExpiryRecord, KeySpan, LEASE_ENDED, LeaseId, Outcome, Prefix, ReadKind, RecordKey, Row,
};

use super::{
    calls::{self, Answer, BATCH_BYTES, BATCH_KEYS, Failed, page_of},
    fault::ReaperFault,
    outages::{Outages, ttl_us},
    schedule::{Entry, Queue, Schedule},
    sweeps::Sweeps,
};
use crate::{
    DataChange, RouterError, WatchEvent, WatchLoop,
    calls::{Call, ReadMode, ScanSpan},
};

/// The first and the longest pause before a record is tried again, in microseconds.
const RETRY_US: [u64; 2] = [20_000, 5_000_000];

/// The failed migrations that are tried again. A full database refuses all, and a longer queue
/// would delay the deletes of their keys.
pub(super) const MAX_FAILED_MIGRATIONS: usize = 5 * BATCH_KEYS;

/// After how long a scan looks for the others, in microseconds.
pub(super) const MIGRATION_PAUSE_US: u64 = 30_000_000;

/// How early the planted fault expires keys and leases, in microseconds.
const PLANTED_LEAD_US: u64 = 200_000;

/// The two kinds of records with deadlines.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Lease,
    Expiry,
}

#[derive(Debug)]
pub(super) struct Records {
    /// `None` until a read has chosen the timestamp at which it begins.
    watch: Option<WatchLoop>,
    leases: Schedule,
    expiries: Schedule,
    /// How often the schedules were reset.
    pub(super) scans: u64,
    /// True once the database is known to have rows with deadlines.
    has_deadlines: bool,
    /// True if there was a time to live since the reaper began.
    has_seen_ttl: bool,
    /// The migrations that were scheduled and have not committed. Their rows may have deadlines.
    /// One that is dropped stays counted, so each later attachment then costs a migration.
    unmigrated: u64,
    pub(super) outages: Outages,
    /// The earliest deadline of the records that fail, and until when it counts.
    failing: Option<(Timestamp, Timestamp)>,
    pub(super) sweeps: Sweeps,
    pub(super) planted: Planted<ReaperFault>,
}

impl Records {
    pub(super) fn new(schedule_bytes: usize) -> Self {
        Self {
            watch: None,
            leases: Schedule::new(RecordKey::LEASES, schedule_bytes),
            expiries: Schedule::new(RecordKey::EXPIRIES, schedule_bytes),
            scans: 0,
            has_deadlines: false,
            has_seen_ttl: false,
            unmigrated: 0,
            outages: Outages::default(),
            failing: None,
            sweeps: Sweeps::default(),
            planted: Planted::default(),
        }
    }

    /// Returns the reaper's time: all changes of records up to it are known, and it has passed.
    pub(super) fn now_ts(&self) -> Option<Timestamp> {
        self.watch.as_ref().map(WatchLoop::seen_ts)
    }

    pub(super) fn has_deadlines(&self) -> bool {
        self.has_deadlines
    }

    /// Begins to migrate the deadlines of the records into their rows.
    pub(super) fn enable_deadlines(&mut self) {
        self.has_deadlines = true;
        self.rescan();
    }

    pub(super) fn of(&self, kind: Kind) -> &Schedule {
        match kind {
            Kind::Lease => &self.leases,
            Kind::Expiry => &self.expiries,
        }
    }

    pub(super) fn of_mut(&mut self, kind: Kind) -> &mut Schedule {
        match kind {
            Kind::Lease => &mut self.leases,
            Kind::Expiry => &mut self.expiries,
        }
    }

    /// Returns the next read of the watch, which ends by `wake_ts` even without a change.
    pub(super) fn watch_call(&mut self, wake_ts: Option<Timestamp>, now_us: u64) -> Option<Call> {
        let Some(watch) = &mut self.watch else {
            let mode = ReadMode::AtTimestamp { kind: ReadKind::Snapshot, anywhere: false };
            return Some(Call::Get { key: Bytes::from_static(RecordKey::LEASES), mode });
        };
        watch.wake_by(wake_ts.unwrap_or(Timestamp::MAX));
        watch.next_call(now_us)
    }

    /// Takes in the answer to [`Records::watch_call`].
    pub(super) fn watched(&mut self, answer: Answer, now_us: u64) -> Result<(), Failed> {
        match self.watch.as_mut() {
            None => self.begin_watch(&answer)?,
            Some(watch) => match watch.answered(answer, now_us) {
                Ok(events) => events.into_iter().flatten().for_each(|event| self.apply(event)),
                Err(RouterError::WatchTooOld { .. }) => self.watch = None,
                Err(_) => return Err(Failed),
            },
        }
        self.now_ts().into_iter().for_each(|now_ts| self.outages.progress(now_ts, now_us));
        Ok(())
    }

    fn begin_watch(&mut self, answer: &Answer) -> Result<(), Failed> {
        let Ok(Outcome::Value { basis: Basis::AsOf(now_ts), .. }) = *answer else {
            return Err(Failed);
        };
        let (_, end) = Prefix(RecordKey::LEASES).into_bounds();
        let span = ScanSpan::new(Bytes::from_static(RecordKey::EXPIRIES), end);
        self.watch = Some(WatchLoop::after(span, now_ts));
        self.rescan();
        Ok(())
    }

    fn rescan(&mut self) {
        self.scans += 1;
        self.leases.reset();
        self.expiries.reset();
    }

    pub(super) fn apply(&mut self, WatchEvent { change, commit_ts }: WatchEvent) {
        match change {
            DataChange::Put { key, value } => {
                self.forget(&key);
                // The row of a lease's key has no deadline unless it had a time to live.
                let is_lease =
                    matches!(ExpiryRecord::from_bytes(&value), Some(ExpiryRecord::Lease(_)));
                let may_have_ttl =
                    self.has_seen_ttl || self.unmigrated > 0 || self.expiries.has_records();
                self.learn(&key, &value, commit_ts, !is_lease || may_have_ttl);
            }
            DataChange::Delete { key } => self.forget(&key),
            DataChange::DeleteSpan(_) => self.rescan(),
        }
    }

    fn forget(&mut self, key: &[u8]) {
        self.leases.remove(key);
        self.expiries.remove(key);
    }

    /// Schedules a record. A malformed expiry is ignored, and a malformed lease counts as live.
    fn learn(&mut self, key: &[u8], value: &[u8], version_ts: Timestamp, may_migrate: bool) {
        let lead_us = if self.planted.is(ReaperFault::EarlyDeadline) { PLANTED_LEAD_US } else { 0 };
        let at = |due_ts: Timestamp| {
            let (has_ended, migration, failures) = Default::default();
            Entry { version_ts, deadline_ts: due_ts, due_ts, has_ended, migration, failures }
        };
        match (RecordKey::parse(key), ExpiryRecord::from_bytes(value)) {
            (Some(RecordKey::Lease(_)), _) if value == LEASE_ENDED => {
                self.leases.insert(key, Entry { has_ended: true, ..at(version_ts) });
            }
            (Some(RecordKey::Lease(lease)), _) => {
                self.leases.insert(key, at(version_ts.saturating_add_us(ttl_us(lease) - lead_us)));
            }
            (Some(RecordKey::Renewal(lease)), _) => {
                let (key, due_ts) = (
                    RecordKey::Lease(lease).to_bytes(),
                    version_ts.saturating_add_us(ttl_us(lease)),
                );
                if let Some(entry) =
                    self.leases.get(&key).filter(|it| !it.has_ended && it.due_ts < due_ts)
                {
                    self.extend_lease(&key, entry, due_ts.saturating_sub_us(lead_us));
                }
            }
            (Some(RecordKey::Expiry(_)), Some(record)) => {
                let deadline_ts = record.deadline().ts(version_ts);
                self.has_seen_ttl |= deadline_ts < Timestamp::MAX;
                if let ExpiryRecord::Lease(_) = record {
                    self.sweeps.count_attachment();
                }
                let now_ts = self.now_ts().unwrap_or_default();
                let migrates = may_migrate
                    && self.has_deadlines
                    && !record.is_in_row()
                    && now_ts < deadline_ts
                    && !self.planted.is(ReaperFault::NoMigration);
                if migrates {
                    self.unmigrated += 1;
                    self.expiries.insert(key, Entry { migration: Some(record), ..at(now_ts) });
                } else if deadline_ts < Timestamp::MAX {
                    self.expiries.insert(key, at(deadline_ts.saturating_sub_us(lead_us)));
                }
            }
            _ => {}
        }
    }

    /// Schedules a record whose row has its deadline now.
    pub(super) fn migrated(&mut self, key: &[u8], entry: Entry) {
        self.unmigrated -= 1;
        self.schedule_delete(key, entry);
    }

    /// Replaces the migration of a record by the delete of its key, if it has a deadline.
    fn schedule_delete(&mut self, key: &[u8], entry: Entry) {
        let due_ts = entry.migrated_deadline_ts();
        if due_ts < Timestamp::MAX {
            let entry =
                Entry { deadline_ts: due_ts, due_ts, migration: None, failures: 0, ..entry };
            self.expiries.insert(key, entry);
        }
    }

    /// Returns the read of the next page of a scan, if one is due.
    pub(super) fn scan_call(&mut self, kind: Kind) -> Option<Call> {
        let now_ts = self.now_ts()?;
        self.of_mut(kind).next_page(now_ts).map(calls::scan)
    }

    /// Takes in the answer to [`Records::scan_call`], unless the scan has begun again since.
    pub(super) fn scanned(&mut self, kind: Kind, scan: u64, answer: Answer) -> Result<(), Failed> {
        if scan != self.scans {
            return Ok(());
        }
        let page = page_of(answer).inspect_err(|_| self.of_mut(kind).page_failed())?;
        if !self.planted.is(ReaperFault::NoScan) {
            let may_migrate = self.of(kind).finds_migrations();
            for Row { key, value, version_ts } in &page.rows {
                self.learn(key, value, *version_ts, may_migrate);
            }
        }
        self.of_mut(kind).page_read(page.resume);
        Ok(())
    }

    /// Removes and returns a lease that has ended, or whose time is over.
    pub(super) fn take_due_lease(&mut self) -> Option<(LeaseId, Entry)> {
        let now_ts = self.now_ts()?;
        loop {
            let (key, entry) = self.leases.take_due(Queue::Main, now_ts)?;
            let Some(RecordKey::Lease(lease)) = RecordKey::parse(&key) else { continue };
            let grace_us = self.outages.grace_us(lease);
            if entry.has_ended || grace_us == 0 || self.planted.is(ReaperFault::NoGrace) {
                return Some((lease, entry));
            }
            self.extend_lease(&key, entry, now_ts.saturating_add_us(grace_us));
        }
    }

    /// Schedules a live lease for a later deadline.
    pub(super) fn extend_lease(&mut self, key: &[u8], entry: Entry, due_ts: Timestamp) {
        self.leases.insert(key, Entry { deadline_ts: due_ts, due_ts, ..entry });
    }

    /// Removes and returns a batch of expiries that are due.
    pub(super) fn take_due_expiries(&mut self, queue: Queue) -> Option<Vec<(Bytes, Entry)>> {
        let (now_ts, mut batch, mut bytes) = (self.now_ts()?, Vec::new(), 0);
        while batch.len() < BATCH_KEYS
            && bytes < BATCH_BYTES
            && let Some((key, mut entry)) = self.expiries.take_due(queue, now_ts)
        {
            // A full database refuses a migration until its key is due.
            if entry.migrated_deadline_ts() <= now_ts {
                entry.migration = None;
            }
            bytes += key.len();
            batch.push((key, entry));
        }
        Some(batch).filter(|batch| !batch.is_empty())
    }

    /// Schedules a record again, after a pause that doubles with each failure.
    pub(super) fn retry(&mut self, kind: Kind, key: &[u8], entry: Entry) {
        let Some(now_ts) = self.now_ts() else { return };
        let [first_us, longest_us] = RETRY_US;
        if entry.migration.is_some()
            && self.expiries.len(Queue::FailedMigrations) >= MAX_FAILED_MIGRATIONS
        {
            self.expiries.defer_migrations(now_ts.saturating_add_us(MIGRATION_PAUSE_US));
            self.schedule_delete(key, entry);
        } else {
            self.postpone(kind, key, entry, longest_us.min(first_us << entry.failures.min(16)));
        }
        if self.failing_since_ts(now_ts).is_none_or(|since_ts| entry.deadline_ts <= since_ts) {
            // By then the record has failed again, or is gone.
            self.failing = Some((entry.deadline_ts, now_ts.saturating_add_us(2 * longest_us)));
        }
    }

    fn failing_since_ts(&self, now_ts: Timestamp) -> Option<Timestamp> {
        self.failing.filter(|(_, until_ts)| now_ts < *until_ts).map(|(since_ts, _)| since_ts)
    }

    /// Returns for how long the oldest record has been due that waits for a job or keeps failing.
    pub(super) fn overdue_us(&self) -> u64 {
        let Some(now_ts) = self.now_ts() else { return 0 };
        let due = [
            self.leases.first_due_ts(),
            self.expiries.first_due_ts(),
            self.failing_since_ts(now_ts),
        ];
        let due_ts = due.into_iter().flatten().fold(now_ts, Ord::min);
        now_ts.physical_us() - due_ts.physical_us()
    }

    /// Schedules a record again. Without a watch, the next scan does.
    pub(super) fn postpone(&mut self, kind: Kind, key: &[u8], entry: Entry, pause_us: u64) {
        let Some(now_ts) = self.now_ts() else { return };
        let due_ts = now_ts.saturating_add_us(pause_us).min(entry.migrated_deadline_ts());
        let failures = entry.failures.saturating_add(1);
        self.of_mut(kind).insert(key, Entry { due_ts, failures, ..entry });
    }
}
