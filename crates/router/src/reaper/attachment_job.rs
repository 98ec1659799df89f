//! Deletes one batch of attachments: those of a lease that has ended, with their keys, or the stale
//! ones of any lease.
//!
//! ```text
//! scan the attachments ──> read their expiries ──> read their keys ──> one commit
//! ```
//!
//! An expiry is read before its key, and the commit expects its version. So it had that version
//! when the key was read. Attaching a key writes both of its records, so the condition on either
//! fails if the key is attached again.
//!
//! A key that reads as absent may be hidden by an earlier deadline that no migration has removed
//! yet. A purge deletes it. A sweep migrates it, and reads it again. If the database is not known
//! to have deadlines, the sweep asks for its version after the read.

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{
    ClusterVersion, Commit, Deadline, DeadlineChange, Expected, ExpiryRecord, LeaseId, Outcome,
    Page, RecordKey, Row,
};

use super::{
    calls::{
        self, Answer, BATCH_BYTES, BATCH_KEYS, Calls, Failed, delete_version, key_of, page_of,
        value_of,
    },
    fault::ReaperFault,
};
use crate::calls::{Call, ScanSpan};

/// What a job does with the attachments.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    /// Deletes the stale ones.
    Sweep,
    /// Deletes all, and the keys of the current ones.
    Purge {
        lease: LeaseId,
        /// The version that marks the lease as ended.
        ended_ts: Timestamp,
        /// True if all earlier batches are deleted, so that the last one deletes the lease.
        is_complete: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Scan,
    ReadExpiries,
    ReadKeys,
    ReadVersion,
    Migrate,
    ReadAbsentKeys,
    Commit,
    Done,
}

#[derive(Debug)]
struct Item {
    attachment: Bytes,
    attached_ts: Timestamp,
    /// The version of the key's expiry, if that names the lease of the attachment.
    expiry_ts: Option<Timestamp>,
    /// The version of the key's value, if it has one.
    key_ts: Option<Timestamp>,
}

#[derive(Debug)]
pub(super) struct AttachmentJob {
    pub(super) purpose: Purpose,
    step: Step,
    /// The attachments after this batch, or `None` if there are none.
    pub(super) rest: Option<ScanSpan>,
    items: Vec<Item>,
    /// The number of calls without an answer.
    pending: usize,
    /// True if a call has failed, or a condition.
    pub(super) has_failed: bool,
    /// True if the lease does not have the version of its purge any more.
    pub(super) is_outdated: bool,
    /// The number of attachments that the commit deletes.
    pub(super) deletes: usize,
    /// True if the database has rows with deadlines.
    has_deadlines: bool,
    planted: Planted<ReaperFault>,
}

impl AttachmentJob {
    pub(super) fn start(
        purpose: Purpose,
        span: ScanSpan,
        has_deadlines: bool,
        planted: Planted<ReaperFault>,
    ) -> (Self, Calls) {
        let mut job = Self {
            purpose,
            step: Step::Scan,
            rest: Some(span),
            items: Vec::new(),
            pending: 0,
            has_failed: false,
            is_outdated: false,
            deletes: 0,
            has_deadlines,
            planted,
        };
        let calls = job.next_calls();
        (job, calls)
    }

    pub(super) fn is_done(&self) -> bool {
        self.pending == 0
    }

    pub(super) fn answered(&mut self, number: usize, answer: Answer) -> Calls {
        self.pending -= 1;
        self.has_failed |= self.take_in(number, answer).is_err();
        if self.pending > 0 || self.has_failed { Vec::new() } else { self.next_calls() }
    }

    fn take_in(&mut self, number: usize, answer: Answer) -> Result<(), Failed> {
        match self.step {
            Step::Scan => {
                let page = page_of(answer).inspect_err(|_| self.rest = None)?;
                self.add_page(page);
            }
            Step::ReadExpiries => {
                let item = &mut self.items[number];
                let expiry = value_of(answer)?.filter(|(_, value)| item.is_named_by(value));
                item.expiry_ts = expiry.map(|(expiry_ts, _)| expiry_ts);
            }
            Step::ReadKeys | Step::ReadAbsentKeys => {
                self.items[number].key_ts = value_of(answer)?.map(|(key_ts, _)| key_ts);
            }
            Step::ReadVersion => {
                let Ok(Outcome::Versions(versions)) = answer else { return Err(Failed) };
                // No row has a deadline before all directories are raised. A later sweep migrates.
                if versions.directory >= ClusterVersion::DEADLINES {
                    self.items.retain(|item| item.absent_key().is_none());
                }
            }
            Step::Migrate | Step::Commit | Step::Done => match (answer, self.purpose) {
                (Ok(Outcome::Committed { .. }), _) => {}
                // The lease has changed, which the watch reports. Nothing is left to do.
                (Ok(Outcome::ConditionFailed { condition: 0, .. }), Purpose::Purge { .. }) => {
                    (self.rest, self.is_outdated) = (None, true);
                }
                _ => return Err(Failed),
            },
        }
        Ok(())
    }

    fn add_page(&mut self, Page { rows, mut resume, .. }: Page) {
        for Row { key: attachment, version_ts: attached_ts, .. } in rows {
            if self.is_full() {
                resume = Some(attachment);
                break;
            }
            // A copy does not keep the page in memory.
            let attachment = Bytes::copy_from_slice(&attachment);
            self.items.push(Item { attachment, attached_ts, expiry_ts: None, key_ts: None });
        }
        let rest = self.rest.take().zip(resume).map(|(span, resume)| span.split(resume).1);
        self.rest = rest.filter(|span| !span.is_empty());
    }

    fn is_full(&self) -> bool {
        let max_keys = if self.planted.is(ReaperFault::KeyByKey) { 1 } else { BATCH_KEYS };
        let bytes: usize = self.items.iter().map(|item| item.attachment.len()).sum();
        self.items.len() >= max_keys || bytes >= BATCH_BYTES
    }

    /// Returns the calls of the next step that has any.
    fn next_calls(&mut self) -> Calls {
        let mut calls = Vec::new();
        while calls.is_empty() && self.step != Step::Done {
            (self.step, calls) = match (self.step, &self.rest) {
                // A page ends with its range, so a batch may take several.
                (Step::Scan, Some(rest)) if !self.is_full() => {
                    let max_rows = u32::try_from(BATCH_KEYS).unwrap_or(u32::MAX);
                    (Step::Scan, vec![(0, calls::scan(ScanSpan { max_rows, ..rest.clone() }))])
                }
                (Step::Scan, _) => (Step::ReadExpiries, self.reads(Item::expiry_key)),
                (Step::ReadExpiries, _) => (Step::ReadKeys, self.reads(Item::expiring_key)),
                (Step::ReadKeys, _) if self.has_deadlines && self.is_sweep() => {
                    (Step::Migrate, self.migration())
                }
                (Step::ReadKeys, _) if self.is_sweep() => (Step::ReadVersion, self.inquiry()),
                (Step::Migrate, _) => (Step::ReadAbsentKeys, self.reads(Item::absent_key)),
                (Step::ReadKeys | Step::ReadVersion | Step::ReadAbsentKeys, _) => {
                    (Step::Commit, self.commit())
                }
                (Step::Commit | Step::Done, _) => (Step::Done, Vec::new()),
            };
        }
        self.pending = calls.len();
        calls
    }

    fn reads(&self, key: fn(&Item) -> Option<Bytes>) -> Calls {
        let read = |(number, item)| Some((number, calls::get(key(item)?)));
        self.items.iter().enumerate().filter_map(read).collect()
    }

    fn is_sweep(&self) -> bool {
        matches!(self.purpose, Purpose::Sweep)
    }

    fn inquiry(&self) -> Calls {
        let has_absent_key = self.items.iter().any(|item| item.absent_key().is_some());
        if has_absent_key { vec![(0, Call::Versions)] } else { Vec::new() }
    }

    fn migration(&self) -> Calls {
        let mut commit = Commit::new();
        // It writes only the few rows that are hidden.
        (commit.knows_deadlines, commit.makes_room) = (true, true);
        for item in &self.items {
            if let Some(((key, expiry), as_of_ts)) =
                item.absent_key().zip(item.expiry_key()).zip(item.expiry_ts)
            {
                let change = DeadlineChange { as_of_ts, deadline: Deadline::NEVER };
                commit =
                    commit.expect(expiry, Expected::Version(as_of_ts)).change_deadline(key, change);
            }
        }
        if commit.writes.is_empty() { Vec::new() } else { vec![(0, calls::commit(commit))] }
    }

    fn commit(&mut self) -> Calls {
        let (mut commit, is_sweep) = (Commit::new(), self.is_sweep());
        if let Purpose::Purge { lease, ended_ts, is_complete } = self.purpose {
            // Another reaper may have deleted the lease, or a restore may have made it live again.
            let key = RecordKey::Lease(lease).to_bytes();
            commit = commit.expect(&key, Expected::Version(ended_ts));
            if is_complete && self.rest.is_none() {
                commit = commit.delete(key).delete(RecordKey::Renewal(lease).to_bytes());
            }
        }
        for item in self.items.iter().filter(|item| !(is_sweep && item.is_current())) {
            commit = item.delete(commit, self.planted);
            if let Some((key, as_of_ts)) = item.absent_key().zip(item.expiry_ts)
                && self.has_deadlines
                && !is_sweep
            {
                commit = commit
                    .change_deadline(key, DeadlineChange { as_of_ts, deadline: Deadline::PASSED });
            }
            self.deletes += 1;
        }
        commit.knows_deadlines = self.has_deadlines;
        if commit.writes.is_empty() { Vec::new() } else { vec![(0, calls::commit(commit))] }
    }
}

impl Item {
    /// Returns the key of the expiry, unless the attachment is malformed.
    fn expiry_key(&self) -> Option<Bytes> {
        Some(RecordKey::Expiry(&key_of(&self.attachment)?).to_bytes())
    }

    /// Returns the attached key, if its expiry names the lease.
    fn expiring_key(&self) -> Option<Bytes> {
        self.expiry_ts.and(key_of(&self.attachment))
    }

    fn absent_key(&self) -> Option<Bytes> {
        self.expiring_key().filter(|_| self.key_ts.is_none())
    }

    fn is_named_by(&self, expiry: &[u8]) -> bool {
        match (RecordKey::parse(&self.attachment), ExpiryRecord::from_bytes(expiry)) {
            (Some(RecordKey::Attachment(own, _)), Some(ExpiryRecord::Lease(named))) => own == named,
            _ => false,
        }
    }

    fn is_current(&self) -> bool {
        self.expiry_ts.is_some_and(|expiry_ts| ExpiryRecord::is_current(expiry_ts, self.key_ts))
    }

    /// Adds the deletes of the attachment, of the expiry that names it, and of a current key.
    fn delete(&self, commit: Commit, planted: Planted<ReaperFault>) -> Commit {
        let Some((expiry, expiry_ts)) = self.expiry_key().zip(self.expiry_ts) else {
            return delete_version(commit, &self.attachment, self.attached_ts);
        };
        let commit = delete_version(commit, &expiry, expiry_ts).delete(&self.attachment);
        match self.expiring_key().zip(self.key_ts).filter(|_| self.is_current()) {
            Some((key, _)) if planted.is(ReaperFault::NoVersionCondition) => commit.delete(key),
            Some((key, key_ts)) => delete_version(commit, &key, key_ts),
            None => commit,
        }
    }
}
