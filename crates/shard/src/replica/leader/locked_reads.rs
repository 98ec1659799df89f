//! Reads that lock what they return, for a transaction.
//!
//! A read waits for the locks of others or takes them, by the rules of the lock table. A read of a
//! key can do neither: if others have locked the key, it is refused.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_replication::EntryKind;
use palisade_storage::span_of;
use palisade_txn::{Commands, CommitCommand, Prepared, Priority, ReadLock, Strength, Until};
use palisade_wire::{
    LockClaim, Locking, NewValue, Outcome, ReadItem, ReadTarget, Rejection, ScanRequest, Span,
    Write,
};

use super::{Leading, sequencer::Sequencer};
use crate::{
    TestFault,
    replica::reads::pending::{
        Confirmation, Item, Level, Locked, PendingRead, Read, UnappliedVersion,
    },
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
        let lock = (self.sequencer.locks.key_span(key), Strength::of(&locking));
        let read = Read::Key(lock.0.begin.clone());
        if !locking.waits && !self.is_free(lock.clone(), locking.claim, turn) {
            return Err(Rejection::LockHeld);
        }
        let (locked, priority) = self.enter_read(origin, locking.claim, turn)?;
        let level = Level::Locked(Box::new(Locked { speculates: locking.speculates, ..locked }));
        let read = PendingRead::new(origin, read, level);
        self.lock_and_read(read, read_lock(Some(lock), locking, priority), turn)
    }

    /// Returns true if a transaction gets a lock without waiting, and without taking any.
    fn is_free(&self, lock: (Span, Strength), claim: LockClaim, turn: &mut Turn<'_>) -> bool {
        let (locks, txn) = (&self.sequencer.locks, claim.owner);
        let start_ts = claim.start_ts.filter(|_| !txn.is_patient());
        let start_ts = start_ts.unwrap_or_else(|| turn.hlc.tick(turn.now.wall));
        locks.is_free(lock, Priority { start_ts, txn })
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
        let span = self.narrow_to_page(&mut scan, resume.as_ref());
        let lock = span.map(|span| (span, Strength::of(&locking)));
        let (locked, priority) = self.enter_read(origin, locking.claim, turn)?;
        let level = Level::Locked(Box::new(Locked { resume, ..locked }));
        let read = PendingRead::new(origin, Read::Span(Box::new(scan)), level);
        self.lock_and_read(read, read_lock(lock, locking, priority), turn)
    }

    /// Narrows a scan to this range and to a page that ends at `resume`. Returns its span, unless
    /// that is empty.
    fn narrow_to_page(&self, scan: &mut ScanRequest, resume: Option<&Bytes>) -> Option<Span> {
        let (start, end) = (&self.sequencer.descriptor.start, &self.sequencer.descriptor.end);
        if **start > *scan.begin {
            scan.begin = Bytes::copy_from_slice(start);
        }
        if let Some(end) = end
            && scan.end.as_ref().is_none_or(|scan_end| **end < **scan_end)
        {
            scan.end = Some(Bytes::copy_from_slice(end));
        }
        if let Some(resume) = resume {
            if scan.backward {
                scan.begin = resume.max(&scan.begin).clone();
            } else if scan.end.as_ref().is_none_or(|end| resume < end) {
                scan.end = Some(resume.clone());
            }
        }
        Some(span_of(scan)).filter(|span| !span.is_empty())
    }

    /// Locks the items that are free, and starts to read them. A patient transaction takes its
    /// locks in order, so it gets none after one for which it must wait.
    pub(crate) fn lock_many(
        &mut self,
        origin: RequestOrigin,
        claim: LockClaim,
        mut items: Vec<Item>,
        wanted: &[ReadItem],
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        // Its client would never learn of a registration without a lock.
        if claim.owner.is_patient() && self.must_wait_for(&mut items[0], &wanted[0], claim, turn) {
            let refusal = Some(Outcome::Rejected(Rejection::LockHeld));
            return Ok(Served::Done(Outcome::Many(vec![refusal; items.len()])));
        }
        let (locked, priority) = self.enter_read(origin, claim, turn)?;
        let is_planted = self.sequencer.config.planted.is(TestFault::UnlockedItems);
        let to_lock = if is_planted { 1 } else { items.len() };
        let mut must_wait = false;
        for (item, wanted) in items.iter_mut().zip(wanted).take(to_lock) {
            if must_wait {
                *item = Item::Refused;
                continue;
            }
            self.lock_item(item, wanted, priority);
            // A page that is read alone waits for its lock.
            let is_page = matches!(wanted.target, ReadTarget::Page { .. });
            must_wait = claim.owner.is_patient()
                && (matches!(item, Item::Refused) || is_page && matches!(item, Item::Skipped));
        }
        let level = Level::Locked(Box::new(locked));
        self.read_locked(PendingRead::new(origin, Read::Many(items.into()), level), turn);
        self.continue_locked(turn);
        Ok(Served::Pending)
    }

    /// Returns true if a patient transaction gets the lock of an item only by a read that may wait.
    fn must_wait_for(
        &mut self,
        item: &mut Item,
        wanted: &ReadItem,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> bool {
        match self.span_of_item(item) {
            Some(span) => !self.is_free((span, wanted.strength), claim, turn),
            None => item.read().is_none(),
        }
    }

    /// Returns the span to lock for an item, unless it reads no key.
    fn span_of_item(&mut self, item: &mut Item) -> Option<Span> {
        match item {
            Item::Wanted { read: Read::Key(key), .. } => Some(self.sequencer.locks.key_span(key)),
            Item::Wanted { read: Read::Span(scan), resume } => {
                self.narrow_to_page(scan, resume.as_ref())
            }
            _ => None,
        }
    }

    /// Locks an item, or marks it as one that is not read.
    fn lock_item(&mut self, item: &mut Item, wanted: &ReadItem, priority: Priority) {
        let Some(span) = self.span_of_item(item) else { return };
        let (strength, number) = match wanted.strength {
            strength if priority.txn.is_patient() => (strength, wanted.number),
            strength if strength.is_exclusive() => (Strength::Exclusive, 0),
            _ => (Strength::Shared, 0),
        };
        match self.sequencer.locks.try_lock_read((span, strength), priority, number) {
            Ok(true) => {}
            Ok(false) => *item = Item::Refused,
            Err(_) => *item = Item::Skipped,
        }
    }

    /// Locks the part of a span that lies in this range. The answer is a page without rows.
    pub(crate) fn lock_span(
        &mut self,
        origin: RequestOrigin,
        scan: ScanRequest,
        locking: Locking,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let (whole, range) = (span_of(&scan), self.sequencer.descriptor);
        let span = whole.within(&range.start, range.end.as_deref());
        let resume = span.as_ref().and_then(|span| match scan.backward {
            true => (span.begin != whole.begin).then(|| span.begin.clone()),
            false => span.end.clone().filter(|_| span.end != whole.end),
        });
        let (locked, priority) = self.enter_read(origin, locking.claim, turn)?;
        let level = Level::Locked(Box::new(Locked { resume, ..locked }));
        let begin = span.as_ref().map_or(scan.begin, |span| span.begin.clone());
        let empty = ScanRequest { end: Some(begin.clone()), begin, ..scan };
        let read = PendingRead::new(origin, Read::Span(Box::new(empty)), level);
        let lock = span.map(|span| (span, Strength::of(&locking)));
        self.lock_and_read(read, read_lock(lock, locking, priority), turn)
    }

    /// Registers the transaction of a read. Returns its locks, and the priority of the read.
    fn enter_read(
        &mut self,
        origin: RequestOrigin,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> Result<(Locked, Priority), Rejection> {
        self.sequencer.check_read_room()?;
        self.check_not_handed_over(claim.owner)?;
        // The writes of a restore would wait for this lock.
        self.sequencer.check_commit_restored(origin, turn)?;
        let (owner, fresh_ts) = (claim.owner, turn.hlc.tick(turn.now.wall));
        let grant = self.sequencer.locks.table.enter(claim, fresh_ts, turn.now.monotonic_us)?;
        let locked = Locked { owner, grant, resume: None, speculates: false, unapplied: None };
        let start_ts = if owner.is_patient() { fresh_ts } else { grant.start_ts };
        Ok((locked, Priority { start_ts, txn: owner }))
    }

    fn lock_and_read(
        &mut self,
        read: PendingRead,
        lock: ReadLock,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let now_us = turn.now.monotonic_us;
        if let Some(read) = self.sequencer.locks.lock_read(read, lock, now_us)? {
            self.read_locked(read, turn);
        }
        self.continue_locked(turn);
        Ok(Served::Pending)
    }

    /// Continues a read that has waited for its lock. A hand-over may have begun meanwhile.
    pub(super) fn read_after_wait(&mut self, read: PendingRead, turn: &mut Turn<'_>) {
        if let Level::Locked(locked) = &read.level
            && let Err(rejection) = self.check_not_handed_over(locked.owner)
        {
            return turn.reject(read.origin, rejection);
        }
        self.read_locked(read, turn);
    }

    /// Answers a locked read once all writes proposed before it are certain and leadership is
    /// confirmed. What it reads must be true even if the transaction never commits: its caller may
    /// act on it, unless it speculates.
    fn read_locked(&mut self, mut read: PendingRead, turn: &mut Turn<'_>) {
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

fn read_lock(lock: Option<(Span, Strength)>, locking: Locking, priority: Priority) -> ReadLock {
    ReadLock { lock, priority, may_escalate: locking.waits, number: locking.number }
}
