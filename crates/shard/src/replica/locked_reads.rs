//! Reads that lock what they return, for a transaction.
//!
//! A read waits for the locks of older transactions, and takes those of younger ones. A read of a
//! key can do neither: if others have locked the key, it is refused.

use bytes::Bytes;
use palisade_storage::{LoadedRows, Miss, span_of};
use palisade_txn::{Priority, Strength};
use palisade_wire::{LockClaim, Locking, Rejection, ScanRequest, Span};

use super::{
    Replica,
    loads::Waiter,
    pending_reads::{Confirmation, Level, Locked, PendingRead, Read},
};
use crate::{
    TestFault,
    turn::{RequestOrigin, Served, Turn},
};

impl Replica {
    /// Starts a read of a key for a transaction, and locks the key.
    pub(super) fn locked_get(
        &mut self,
        origin: RequestOrigin,
        read: Read,
        locking: Locking,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let Read::Key(key) = &read else { unreachable!("it reads a key") };
        let lock = (Span::key(key), strength(locking));
        if !locking.waits {
            self.lead(turn)?;
            let LockClaim { owner, start_ts, .. } = locking.claim;
            let start_ts = start_ts.unwrap_or_else(|| turn.hlc.tick(turn.now.wall));
            if !self.transactions.is_free(lock.clone(), Priority { start_ts, txn: owner }) {
                return Err(Rejection::LockHeld);
            }
        }
        let (locked, priority) = self.enter_read(locking.claim, turn)?;
        let level = Level::Locked(Box::new(locked));
        self.lock_and_read(PendingRead::new(origin, read, level), Some(lock), priority, turn)
    }

    /// Starts a scan for a transaction, and locks the span of the page.
    pub(super) fn locked_scan(
        &mut self,
        origin: RequestOrigin,
        mut scan: ScanRequest,
        locking: Locking,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        // Find where the page ends now. Only that span is locked, and then read under the lock.
        let page = match self.applied.page(&scan, None, &LoadedRows::default(), turn.work) {
            Ok(page) | Err(Miss::Rows { short_page: Some(page), .. }) => page,
            Err(Miss::Collected) => return Err(Rejection::WrongRange),
            Err(Miss::Rows { wanted, .. }) => {
                self.check_room()?;
                self.load(wanted, Waiter::LockedScan(origin, Box::new(scan), locking), turn);
                return Ok(Served::Pending);
            }
        };
        let (start, end) = (&self.descriptor.start, &self.descriptor.end);
        if **start > *scan.begin {
            scan.begin = Bytes::copy_from_slice(start);
        }
        if let Some(end) = end
            && scan.end.as_ref().is_none_or(|scan_end| **end < **scan_end)
        {
            scan.end = Some(Bytes::copy_from_slice(end));
        }
        let resume = page.resume;
        if let Some(resume) = &resume {
            if scan.backward {
                scan.begin = resume.clone().max(scan.begin);
            } else if scan.end.as_ref().is_none_or(|end| resume < end) {
                scan.end = Some(resume.clone());
            }
        }
        let span = span_of(&scan);
        let lock = Some(span).filter(|span| !span.is_empty()).map(|span| (span, strength(locking)));
        let (locked, priority) = self.enter_read(locking.claim, turn)?;
        let level = Level::Locked(Box::new(Locked { resume, ..locked }));
        let read = PendingRead::new(origin, Read::Span(Box::new(scan)), level);
        self.lock_and_read(read, lock, priority, turn)
    }

    /// Registers the transaction of a read. Returns its locks and its age.
    fn enter_read(
        &mut self,
        claim: LockClaim,
        turn: &mut Turn<'_>,
    ) -> Result<(Locked, Priority), Rejection> {
        self.lead(turn)?;
        self.check_room()?;
        let (owner, fresh_ts) = (claim.owner, turn.hlc.tick(turn.now.wall));
        let grant = self.transactions.enter(claim, fresh_ts, turn.now.monotonic_us)?;
        let locked = Locked { owner, grant, resume: None, decided: None };
        Ok((locked, Priority { start_ts: grant.start_ts, txn: owner }))
    }

    fn lock_and_read(
        &mut self,
        read: PendingRead,
        lock: Option<(Span, Strength)>,
        priority: Priority,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let now_us = turn.now.monotonic_us;
        if let Some(read) = self.transactions.lock_read(read, lock, priority, now_us)? {
            self.read_locked(read, turn);
        }
        self.continue_locked(turn);
        Ok(Served::Pending)
    }

    /// Answers a locked read once all writes ordered before it are certain and leadership is
    /// confirmed. What it reads must be true even if the transaction never commits: its caller may
    /// act on it.
    pub(super) fn read_locked(&mut self, mut read: PendingRead, turn: &mut Turn<'_>) {
        let mut after = self.transactions.ordered_before(&read.read);
        if let (Level::Locked(locked), Read::Key(key)) = (&mut read.level, &read.read)
            && let Some(decided) = self.decided_version(key)
        {
            locked.decided = Some(decided);
            after = 0;
        }
        if self.config.planted.is(TestFault::EarlyLockedReads) {
            after = 0;
        }
        if self.config.planted.is(TestFault::UnconfirmedLockedReads) {
            return self.read_once_applied(after, read, turn);
        }
        let origin = read.origin;
        if let Err(rejection) = self.confirm(Confirmation::Read { after, read }) {
            turn.reject(origin, rejection);
        }
    }
}

fn strength(locking: Locking) -> Strength {
    if locking.exclusive { Strength::Exclusive } else { Strength::Shared }
}
