//! Reads that lock what they return, for a transaction.
//!
//! A read waits for the locks of older transactions, and takes those of younger ones. A read of a
//! key can do neither: if others have locked the key, it is refused.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_replication::EntryKind;
use palisade_storage::span_of;
use palisade_txn::{Commands, CommitCommand, Prepared, Priority, Strength, Until};
use palisade_wire::{LockClaim, Locking, NewValue, Rejection, ScanRequest, Span, Write};

use super::{Leading, sequencer::Sequencer};
use crate::{
    TestFault,
    replica::reads::pending::{Confirmation, Level, Locked, PendingRead, Read, UnappliedVersion},
    turn::{RequestOrigin, Served, Turn},
};

/// Limit on a speculative value, in bytes. The reader's commit repeats it as a condition.
const MAX_SPECULATIVE_BYTES: usize = 4 * 1024;

impl Leading<'_> {
    /// Starts a read of a key for a transaction, and locks the key.
    pub(crate) fn locked_get(
        &mut self,
        origin: RequestOrigin,
        key: &[u8],
        locking: Locking,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let lock = (self.sequencer.locks.key_span(key), strength(locking));
        let read = Read::Key(lock.0.begin.clone());
        if !locking.waits {
            let LockClaim { owner, start_ts, .. } = locking.claim;
            let start_ts = start_ts.unwrap_or_else(|| turn.hlc.tick(turn.now.wall));
            if !self.sequencer.locks.is_free(lock.clone(), Priority { start_ts, txn: owner }) {
                return Err(Rejection::LockHeld);
            }
        }
        let (locked, priority) = self.enter_read(origin, locking.claim, turn)?;
        let level = Level::Locked(Box::new(Locked { speculates: locking.speculates, ..locked }));
        self.lock_and_read(
            PendingRead::new(origin, read, level),
            Some(lock),
            locking.waits,
            priority,
            turn,
        )
    }

    /// Locks the span of a page that ends at `resume`, and starts to read it.
    pub(crate) fn lock_page(
        &mut self,
        origin: RequestOrigin,
        mut scan: ScanRequest,
        resume: Option<Bytes>,
        locking: Locking,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let (start, end) = (&self.sequencer.descriptor.start, &self.sequencer.descriptor.end);
        if **start > *scan.begin {
            scan.begin = Bytes::copy_from_slice(start);
        }
        if let Some(end) = end
            && scan.end.as_ref().is_none_or(|scan_end| **end < **scan_end)
        {
            scan.end = Some(Bytes::copy_from_slice(end));
        }
        if let Some(resume) = &resume {
            if scan.backward {
                scan.begin = resume.clone().max(scan.begin);
            } else if scan.end.as_ref().is_none_or(|end| resume < end) {
                scan.end = Some(resume.clone());
            }
        }
        let span = span_of(&scan);
        let lock = Some(span).filter(|span| !span.is_empty()).map(|span| (span, strength(locking)));
        let (locked, priority) = self.enter_read(origin, locking.claim, turn)?;
        let level = Level::Locked(Box::new(Locked { resume, ..locked }));
        let read = PendingRead::new(origin, Read::Span(Box::new(scan)), level);
        self.lock_and_read(read, lock, locking.waits, priority, turn)
    }

    /// Registers the transaction of a read. Returns its locks and its age.
    fn enter_read(
        &mut self,
        origin: RequestOrigin,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> Result<(Locked, Priority), Rejection> {
        self.sequencer.check_read_room()?;
        // The writes of a restore would wait for this lock.
        self.sequencer.check_commit_restored(origin, turn)?;
        let (owner, fresh_ts) = (claim.owner, turn.hlc.tick(turn.now.wall));
        let grant = self.sequencer.locks.table.enter(claim, fresh_ts, turn.now.monotonic_us)?;
        let locked = Locked { owner, grant, resume: None, speculates: false, unapplied: None };
        Ok((locked, Priority { start_ts: grant.start_ts, txn: owner }))
    }

    fn lock_and_read(
        &mut self,
        read: PendingRead,
        lock: Option<(Span, Strength)>,
        waits: bool,
        priority: Priority,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let now_us = turn.now.monotonic_us;
        if let Some(read) = self.sequencer.locks.lock_read(read, lock, waits, priority, now_us)? {
            self.read_locked(read, turn);
        }
        self.continue_locked(turn);
        Ok(Served::Pending)
    }

    /// Answers a locked read once all writes proposed before it are certain and leadership is
    /// confirmed. What it reads must be true even if the transaction never commits: its caller may
    /// act on it, unless it speculates.
    pub(super) fn read_locked(&mut self, mut read: PendingRead, turn: &mut Turn<'_>) {
        let mut after = self.sequencer.unapplied.before(&read.read);
        if let (Level::Locked(locked), Read::Key(key)) = (&mut read.level, &read.read)
            && after > self.sequencer.applied.index
        {
            locked.unapplied = self.decided_version(key);
            // Each read decodes the entry, and a commit may wake a thousand.
            if locked.speculates && locked.unapplied.is_none() && turn.work.is_left() {
                locked.unapplied = self.speculative_version(key, after, turn);
            }
            if locked.unapplied.is_some() {
                after = 0;
            }
        }
        if self.sequencer.config.planted.is(TestFault::EarlyLockedReads) {
            after = 0;
        }
        if self.sequencer.config.planted.is(TestFault::UnconfirmedLockedReads) {
            let after = after.max(self.sequencer.group.commit_index());
            return self.sequencer.reads.wait_for_entry(after, read);
        }
        let origin = read.origin;
        if let Err(rejection) = self.sequencer.confirm(Confirmation::Read { after, read }) {
            turn.reject(origin, rejection);
        }
    }

    /// Returns the version of a key that a decided transaction is certain to write, if the entry of
    /// the decision is the last one that writes the key, and is not applied.
    fn decided_version(&self, key: &[u8]) -> Option<UnappliedVersion> {
        let prepared = &self.sequencer.applied.state.distributed()?.prepared;
        let txn = prepared.writer_of(key, Until { index: u64::MAX, ts: Timestamp::MAX })?;
        let (index, commit_ts) = self.two_phase.pending_resolve(txn)?;
        let Prepared { prepare_ts, prepare, evaluation, .. } = prepared.get(txn)?;
        // Below its prepare timestamp, the part is a late copy, and writes nothing.
        if commit_ts < *prepare_ts
            || self.sequencer.unapplied.last_write_of(key) != index
            || prepare.writes.is_staged()
        {
            return None;
        }
        let value = evaluation.written(&prepare.writes, key)?;
        Some(UnappliedVersion { commit_ts, value, is_speculative: false })
    }

    /// Returns the value that the entry at `index` puts into a key, if that is nearly certain: its
    /// commit has held locks, and computes nothing. The reader's commit checks the value.
    #[cold]
    fn speculative_version(
        &mut self,
        key: &[u8],
        index: u64,
        turn: &mut Turn<'_>,
    ) -> Option<UnappliedVersion> {
        let Sequencer { group, locks, config, .. } = &mut self.sequencer;
        if index == group.last_index() {
            group.close_batch(turn.context());
        }
        let entry = &group.entry(index).filter(|it| it.kind == EntryKind::Command)?.payload;
        let commits = Commands::of(entry)
            .map_while(|it| CommitCommand::from_payload(entry.slice_ref(it.payload)).ok());
        let writers = commits.filter_map(|it| {
            turn.work.keys(it.request.commit.parts(), 0);
            Some((it.request.commit.written(key)?, it))
        });
        let (NewValue::Bytes(value), CommitCommand { proposed_ts, request }) = writers.last()?
        else {
            return None;
        };
        let is_usable = value.len() <= MAX_SPECULATIVE_BYTES
            && !request.commit.writes.iter().any(Write::is_computed)
            && locks.is_proposed(request.txn);
        is_usable.then_some(UnappliedVersion {
            commit_ts: proposed_ts,
            value: Some(value),
            is_speculative: !config.planted.is(TestFault::UnmarkedSpeculation),
        })
    }
}

fn strength(locking: Locking) -> Strength {
    if locking.exclusive { Strength::Exclusive } else { Strength::Shared }
}
