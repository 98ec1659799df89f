//! The locks of one term, and the reads and commits that wait for them.
//!
//! A transaction's reads must still be true at its commit's position in the log. If its locks were
//! held until the commit is replicated, every conflicting transaction would wait for a disk. So the
//! log defines the order.
//!
//! Invariants:
//! - An entry that writes a key is proposed only while no other transaction has a lock on that key.
//! - A transaction's locks end as soon as its commit or its decision is proposed. So a locked read
//!   must wait until the pending writes of its key are applied.
//! - Tokens end with their term. A transaction that shows the token of another term is aborted,
//!   unless its commit is among the applied entries.

use std::collections::{BTreeMap, VecDeque};

use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{
    Commit, LockClaim, LockToken, MAX_PATIENT_COMMIT_WAIT_US, NewValue, Rejection, Span, TxnId,
    Write,
};
use smallvec::SmallVec;

use crate::{
    CommitRole, Footprint, HandedOwner, LockError, LockEvent, LockRequest, LockTable,
    PendingCommit, Prepare, Priority, Strength, TxnFault, span_arena::SpanArena,
};

/// How long a request may wait for locks, in microseconds.
const MAX_LOCK_WAIT_US: u64 = 4_000_000;

/// Bytes of commits that may wait for locks at one replica.
const MAX_WAITING_BYTES: usize = 64 * 1024 * 1024;

/// A lock table with its waiting requests. `C` is the address of a reply, and `R` a read.
#[derive(Debug)]
pub struct LockManager<C, R> {
    /// The locks. Request them through the manager, which keeps the requests that wait.
    pub table: LockTable,
    /// True while the next leader has a copy of the patient locks. No client may see a further one.
    pub is_frozen: bool,
    next_ticket: u64,
    /// Requests that wait for locks, by ticket, and since when on the monotonic clock.
    waiting: BTreeMap<u64, (Waiter<C, R>, u64)>,
    waiting_bytes: usize,
    /// Among them the parts that other ranges decide about, with the owners of their locks.
    waiting_parts: BTreeMap<(TxnId, Timestamp), TxnId>,
    /// Commits that have released their locks and are not applied, by entry index.
    proposed: VecDeque<(u64, TxnId)>,
    /// The locks that the patient ones among them have had.
    committing: VecDeque<HandedOwner>,
    span_arena: SpanArena,
    planted: Planted<TxnFault>,
}

/// A request that waits for locks.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost each commit an allocation")]
pub enum Waiter<C, R> {
    /// A locked read.
    Read(R),
    /// A commit, or a part of one.
    Commit(PendingCommit<C>),
}

/// The lock that a read requests.
#[derive(Debug)]
pub struct ReadLock {
    /// `None` if its span is empty.
    pub lock: Option<(Span, Strength)>,
    /// See [`LockRequest::priority`].
    pub priority: Priority,
    /// See [`LockRequest::may_escalate`].
    pub may_escalate: bool,
    /// See [`LockRequest::number`].
    pub number: u32,
}

/// A request whose wait has ended.
#[derive(Debug)]
pub struct Woken<C, R> {
    /// The request.
    pub waiter: Waiter<C, R>,
    /// `Ok` if it has its locks.
    pub result: Result<(), Rejection>,
    /// When it began to wait, on the monotonic clock.
    pub since_us: u64,
}

/// State of the locks that a commit relies on.
#[derive(Debug)]
pub enum Claimed {
    /// The locks are held.
    Held(Priority),
    /// A copy of the commit is proposed already, and has released the locks.
    Proposed,
    /// The locks are not held.
    Lost,
}

impl<C: Copy, R> LockManager<C, R> {
    /// Begins a term with an empty table.
    pub fn new(table: LockTable, planted: Planted<TxnFault>) -> Self {
        let (next_ticket, waiting, waiting_bytes, waiting_parts, proposed, span_arena) =
            Default::default();
        Self {
            table,
            is_frozen: false,
            next_ticket,
            waiting,
            waiting_bytes,
            waiting_parts,
            proposed,
            committing: VecDeque::new(),
            span_arena,
            planted,
        }
    }

    /// Returns the span of a key, for a lock. Unlike [`Span::key`], it seldom allocates.
    #[inline]
    pub fn key_span(&mut self, key: &[u8]) -> Span {
        self.span_arena.of(key)
    }

    /// Returns true if no request waits for locks.
    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the bytes of the commits that wait for locks.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Returns the timestamp below which a transaction must commit: the first deadline of the rows
    /// that it has read here.
    pub fn deadline_ts(&self, owner: TxnId) -> Timestamp {
        let is_ignored = self.planted.is(TxnFault::CommitAfterDeadline);
        if is_ignored { Timestamp::MAX } else { self.table.deadline_ts(owner) }
    }

    /// Drops all locks. Returns the number of the next lock token, and the requests that wait.
    pub fn end_term(mut self) -> (u64, impl Iterator<Item = Waiter<C, R>>) {
        (self.table.end_term(), self.waiting.into_values().map(|(waiter, _)| waiter))
    }

    /// Restarts the idle time of a transaction, if it holds locks under this claim.
    pub fn renew(&mut self, claim: LockClaim, now_us: u64) {
        if claim.owner.is_patient() {
            self.table.renew(claim.owner, now_us);
        } else if claim.token.is_some() {
            let _ = self.table.enter(claim, Timestamp::ZERO, now_us);
        }
    }

    /// Returns the state of the locks that the commit `txn` relies on.
    pub fn claim(&mut self, claim: LockClaim, txn: TxnId, now_us: u64) -> Claimed {
        match claim.token.and_then(|_| self.table.enter(claim, Timestamp::ZERO, now_us).ok()) {
            Some(grant) => Claimed::Held(Priority { start_ts: grant.start_ts, txn: claim.owner }),
            None if self.is_proposed(txn) => Claimed::Proposed,
            None => Claimed::Lost,
        }
    }

    /// Returns true if an owner has these locks, and no prepared part relies on them. Only a faulty
    /// client uses one owner for two commits.
    pub(crate) fn may_commit(&self, owner: TxnId, token: LockToken) -> bool {
        self.table.is_held(owner, token) && !self.table.is_prepared(owner)
    }

    /// Requests locks on the keys that a commit writes, and shared locks on those that it only
    /// checks: a prepared transaction may write them. Returns the commit if it has them now, or
    /// `None` if it waits for them.
    ///
    /// # Errors
    ///
    /// [`Rejection::Overloaded`] if 64 MiB of commits wait, or [`Rejection::Locked`] if the table
    /// is full. Both are retryable.
    #[inline]
    pub fn lock_commit(
        &mut self,
        commit: PendingCommit<C>,
        footprint: Option<Footprint>,
        now_us: u64,
    ) -> Result<Option<PendingCommit<C>>, Rejection> {
        // Most transactions have read their keys for update.
        let part = &commit.request.commit;
        let has_locked = |owner: TxnId| {
            let is_update = owner.is_patient() && part.writes.iter().all(keeps_key);
            let strength = if is_update { Strength::Update } else { Strength::Exclusive };
            self.table.has_locked(owner, strength, part.keys().map(|key| &key[..]))
        };
        if footprint.is_none()
            && part.deleted_spans().is_empty()
            && commit.owner().is_some_and(has_locked)
        {
            return Ok(Some(commit));
        }
        self.request_for_commit(commit, footprint, now_us)
    }

    fn request_for_commit(
        &mut self,
        mut commit: PendingCommit<C>,
        footprint: Option<Footprint>,
        now_us: u64,
    ) -> Result<Option<PendingCommit<C>>, Rejection> {
        let bytes = commit.bytes();
        if self.waiting_bytes + bytes > MAX_WAITING_BYTES {
            return Err(Rejection::Overloaded);
        }
        if matches!(commit.role, CommitRole::LastPart)
            && self.planted.is(TxnFault::UnlockedLastPart)
        {
            return Ok(Some(commit));
        }
        let (ticket, keeps, writes) =
            (self.ticket(), commit.owner().is_some(), &commit.request.commit);
        let written = writes.written_keys();
        let conditions = writes.conditions.iter().map(|condition| &condition.key);
        let checked = conditions.filter(|key| written.binary_search(key).is_err());
        let is_patient = commit.priority.txn.is_patient();
        let least = if is_patient { Strength::Update } else { Strength::Exclusive };
        let removed = writes.writes.iter().filter(|write| is_patient && !keeps_key(write));
        let keys = written.iter().map(|key| (*key, least));
        let keys = keys.chain(removed.map(|write| (&write.key, Strength::Exclusive)));
        let keys = keys.chain(checked.map(|key| (key, Strength::Shared)));
        let unlocked = self.planted.is(TxnFault::UnlockedSpans);
        let spans = writes.deleted_spans().iter().filter(|span| span.is_key() || !unlocked);
        let spans = spans.map(|span| (span.detached(), Strength::Exclusive));
        let wants = keys.map(|(key, strength)| (self.span_arena.of(key), strength)).chain(spans);
        let footprint = footprint.filter(|_| !self.planted.is(TxnFault::UnlockedStages));
        // Its client could not wait for a key that the footprint has only by chance.
        let gives_way = is_patient && footprint.is_none();
        let wait_us = if gives_way { MAX_PATIENT_COMMIT_WAIT_US } else { MAX_LOCK_WAIT_US };
        let request = LockRequest::new(ticket, commit.priority, wants, now_us + wait_us);
        drop(written);
        if self.lock(LockRequest { keeps, footprint, ..request })? {
            return Ok(Some(commit));
        }
        commit.detach();
        self.waiting_bytes += bytes;
        self.waiting_parts.extend(commit.part_of_other().zip(commit.owner()));
        self.waiting.insert(ticket, (Waiter::Commit(commit), now_us));
        Ok(None)
    }

    /// Returns true if a transaction can lock a span without waiting, and without taking locks from
    /// others.
    pub fn is_free(&self, lock: (Span, Strength), priority: Priority) -> bool {
        let request = LockRequest::new(u64::MAX, priority, [lock], u64::MAX);
        self.planted.is(TxnFault::IgnoreLocks) || self.table.is_free(&request)
    }

    /// Requests a lock on the span of a read, if it is not empty. Returns the read if it has the
    /// lock now, or `None` if it waits for it.
    ///
    /// # Errors
    ///
    /// [`Rejection::Locked`] if the table is full. Retryable.
    pub fn lock_read(
        &mut self,
        read: R,
        ReadLock { lock, priority, may_escalate, number }: ReadLock,
        now_us: u64,
    ) -> Result<Option<R>, Rejection> {
        let ticket = self.ticket();
        let request = LockRequest::new(ticket, priority, lock, now_us + MAX_LOCK_WAIT_US);
        if self.lock(LockRequest { may_escalate, number, ..request })? {
            return Ok(Some(read));
        }
        self.waiting.insert(ticket, (Waiter::Read(read), now_us));
        Ok(None)
    }

    /// Takes the lock of a read if that needs no wait and wounds no holder. Otherwise returns
    /// false.
    ///
    /// # Errors
    ///
    /// [`LockError::Full`] if the table is full, or if the owner has so many locks that its next
    /// request must escalate them.
    pub fn try_lock_read(
        &mut self,
        lock: (Span, Strength),
        priority: Priority,
        number: u32,
    ) -> Result<bool, LockError> {
        if self.table.must_escalate(priority.txn) {
            return Err(LockError::Full);
        }
        if !self.is_free(lock.clone(), priority) {
            return Ok(false);
        }
        let request = LockRequest::new(self.ticket(), priority, [lock], u64::MAX);
        let is_granted = self.lock(LockRequest { may_escalate: false, number, ..request })?;
        assert!(is_granted, "a free lock is granted at once");
        Ok(true)
    }

    /// Releases the locks of a transaction that commits nothing.
    pub fn roll_back(&mut self, claim: LockClaim) {
        // A client without a token may own locks: the reply with the token may not have arrived.
        // A patient one may not know the token of its reserved locks.
        let token = claim.token.filter(|_| !claim.owner.is_patient());
        if token.is_none_or(|token| self.table.is_held(claim.owner, token)) {
            self.table.release(claim.owner);
        }
    }

    /// Releases the locks of a part that waits for others, because its transaction is aborted. The
    /// part is named by the transaction and the expiry of the request.
    pub(crate) fn cancel_part(&mut self, part: (TxnId, Timestamp)) {
        if let Some(owner) = self.waiting_parts.get(&part) {
            self.table.abort_unprepared(*owner);
        }
    }

    /// Takes the next request whose wait has ended. Take all of them after each input.
    #[inline]
    pub fn next_woken(&mut self) -> Option<Woken<C, R>> {
        let (ticket, event) = self.table.next_event()?;
        let (waiter, since_us) =
            self.waiting.remove(&ticket).expect("the manager made the request");
        let mut result = match event {
            LockEvent::Granted => Ok(()),
            LockEvent::Wounded => Err(Rejection::Aborted),
            LockEvent::Deadlock { label } if matches!(waiter, Waiter::Read(_)) => {
                Err(Rejection::Deadlock { label })
            }
            LockEvent::TimedOut | LockEvent::Deadlock { .. } => Err(Rejection::Locked),
        };
        if let Waiter::Commit(commit) = &waiter {
            self.waiting_bytes -= commit.bytes();
            if let Some(part) = commit.part_of_other() {
                self.waiting_parts.remove(&part);
            }
            result = self.special_rejection(commit, event).map_or(result, Err);
        }
        Some(Woken { waiter, result, since_us })
    }

    /// Returns the rejection of a commit, if that is not the usual result of the event.
    fn special_rejection(&self, commit: &PendingCommit<C>, event: LockEvent) -> Option<Rejection> {
        match (event, &commit.role) {
            // It has lost its locks since the grant, and with them the deadline of its reads.
            (LockEvent::Granted, CommitRole::Alone { has_locks: true, .. })
                if self.table.token_of(commit.priority.txn).is_none() =>
            {
                let is_proposed = self.is_proposed(commit.request.txn);
                Some(if is_proposed { Rejection::Unknown } else { Rejection::Aborted })
            }
            // A faulty client may have used the owner for another commit meanwhile.
            (LockEvent::Granted, role) if !matches!(role, CommitRole::LastPart) => {
                self.table.is_prepared(commit.owner()?).then_some(Rejection::Unknown)
            }
            // The locks were released when the first copy was proposed.
            (LockEvent::Wounded, _) if self.is_proposed(commit.request.txn) => {
                Some(Rejection::Unknown)
            }
            (LockEvent::Wounded, CommitRole::Coordinator(plan)) => {
                Some(plan.rejection_without_locks())
            }
            _ => None,
        }
    }

    /// Returns the spans that an owner has locked, without those that its part names.
    pub(crate) fn read_spans(&self, owner: TxnId, writes: &Commit) -> Vec<Span> {
        if self.planted.is(TxnFault::ForgetReadLocks) {
            return Vec::new();
        }
        let mut keys = SmallVec::<_, 4>::new();
        writes.keys().for_each(|key| keys.push(key));
        keys.sort_unstable();
        let is_named = |span: &Span| {
            let is_key = span.is_key() && keys.binary_search(&&span.begin).is_ok();
            is_key || writes.deleted_spans().contains(span)
        };
        self.table.spans_of(owner).filter(|span| !is_named(span)).cloned().collect()
    }

    /// Takes the locks of a transaction that was prepared in an earlier term.
    pub(crate) fn restore(&mut self, prepare: Prepare, footprint: Option<Footprint>) {
        let Prepare { start_ts, owner, reads, writes, .. } = prepare;
        let checked = writes.conditions.iter().map(|condition| Span::key(&condition.key));
        let checked = checked.filter(|_| !self.planted.is(TxnFault::ForgetConditionLocks));
        let shared = reads.into_iter().chain(checked).map(|span| (span, Strength::Shared));
        let written = writes.written_keys().into_iter().map(|key| Span::key(key));
        let written = written.chain(writes.deleted_spans().iter().map(Span::detached));
        let exclusive = written.map(|span| (span, Strength::Exclusive));
        let locks: Vec<_> = shared.chain(exclusive).collect();
        let footprint = footprint.filter(|_| !self.planted.is(TxnFault::ForgetStagedLocks));
        self.table.restore(Priority { start_ts, txn: owner }, &locks, footprint);
    }

    /// Records that the entry at `index` commits a transaction, and releases its owner's locks.
    pub fn proposed(&mut self, index: u64, txn: TxnId, owner: TxnId) {
        self.proposed.push_back((index, txn));
        if owner.is_patient()
            && let Some(handed) = self.table.handed(owner, 0)
        {
            let commit_at = Some((index, self.table.term()));
            self.committing.push_back(HandedOwner { commit_at, ..handed });
        }
        self.table.release(owner);
    }

    /// Records that the entries up to `applied_index` are applied.
    pub fn applied(&mut self, applied_index: u64) {
        while self.proposed.pop_front_if(|(index, _)| *index <= applied_index).is_some() {}
        let is_applied = |owner: &mut HandedOwner| {
            owner.commit_at.is_none_or(|(index, _)| index <= applied_index)
        };
        while self.committing.pop_front_if(is_applied).is_some() {}
    }

    /// Returns the locks of patient transactions, for the next leader. That may lack a pending
    /// commit. So its locks come first, before those that others have got since its proposal.
    pub fn hand_over(&self, now_us: u64) -> Vec<HandedOwner> {
        self.committing.iter().cloned().chain(self.table.hand_over(now_us)).collect()
    }

    /// Reserves the locks that an earlier leader has handed over. Those of a pending commit are
    /// only kept for the next leader, until its entry is applied.
    pub fn inherit(&mut self, owner: HandedOwner, now_us: u64) {
        if owner.commit_at.is_none() {
            return self.table.inherit(owner, now_us);
        }
        let place = self.committing.partition_point(|other| other.commit_at <= owner.commit_at);
        self.committing.insert(place, owner);
    }

    /// Returns true if a commit with locks is proposed and not applied.
    pub fn is_proposed(&self, txn: TxnId) -> bool {
        self.proposed.iter().any(|(_, proposed)| *proposed == txn)
    }

    fn ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket
    }

    fn lock(&mut self, request: LockRequest) -> Result<bool, LockError> {
        if self.planted.is(TxnFault::IgnoreLocks) { Ok(true) } else { self.table.request(request) }
    }
}

/// Returns true for a write that leaves its key in place for good.
fn keeps_key(write: &Write) -> bool {
    matches!(write.value, NewValue::Bytes(_) | NewValue::Incremented(_))
}

#[cfg(test)]
mod tests {
    use palisade_wire::{CommitRequest, Patience, RangeId, SessionId};

    use super::*;

    fn priority(number: u64) -> Priority {
        let txn = TxnId { session: SessionId(number), sequence: 1 };
        Priority { start_ts: Timestamp::from_physical_us(number), txn }
    }

    fn lock(locks: &mut LockManager<(), ()>, number: u64, key: &[u8]) {
        let priority @ Priority { start_ts, txn } = priority(number);
        let claim = LockClaim { owner: txn, start_ts: None, token: None };
        locks.table.enter(claim, start_ts, 0).unwrap();
        let lock = Some((Span::key(key), Strength::Exclusive));
        let lock = ReadLock { lock, priority, may_escalate: false, number: 0 };
        assert_eq!(locks.lock_read((), lock, 0), Ok(Some(())));
    }

    #[test]
    fn locks_of_a_pending_commit_are_handed_over_first_until_it_is_applied() {
        let mut locks =
            LockManager::<(), ()>::new(LockTable::new(RangeId(1), 70), Planted::default());
        for number in [2, 1] {
            let Priority { start_ts, txn } = priority(number);
            let owner = txn.with_patience(Patience { label: 0, is_repeatable: false });
            locks
                .table
                .enter(LockClaim { owner, start_ts: None, token: None }, start_ts, 0)
                .unwrap();
            let (lock, priority) =
                (Some((Span::key(b"row"), Strength::Update)), Priority { start_ts, txn: owner });
            let lock = ReadLock { lock, priority, may_escalate: false, number: 1 };
            assert_eq!(locks.lock_read((), lock, 0), Ok(Some(())));
            if number == 2 {
                locks.proposed(7, txn, owner);
            }
        }
        let mut next =
            LockManager::<(), ()>::new(LockTable::new(RangeId(1), 90), Planted::default());
        locks.hand_over(0).into_iter().for_each(|owner| next.inherit(owner, 0));
        for (applied_index, handed) in [(6, &[Some((7, 0)), None][..]), (7, &[None])] {
            for locks in [&mut locks, &mut next] {
                locks.applied(applied_index);
                let found = Vec::from_iter(locks.hand_over(0).iter().map(|owner| owner.commit_at));
                assert_eq!(found, handed);
            }
        }
    }

    #[test]
    fn commit_that_is_wounded_between_its_grant_and_its_turn_is_aborted() {
        let mut locks = LockManager::new(LockTable::new(RangeId(1), 70), Planted::default());
        lock(&mut locks, 1, b"written");
        lock(&mut locks, 3, b"read");
        let (priority_3, commit) = (priority(3), Commit::new().put("written", ""));
        let (txn, expires_ts) = (priority_3.txn, Timestamp::MAX);
        let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
        let role = CommitRole::Alone { client: (), has_locks: true };
        let commit = PendingCommit { request, priority: priority_3, role };
        assert!(locks.lock_commit(commit, None, 0).unwrap().is_none());
        locks.table.release(priority(1).txn);
        lock(&mut locks, 2, b"read");
        assert_eq!(locks.next_woken().unwrap().result, Err(Rejection::Aborted));
    }
}
