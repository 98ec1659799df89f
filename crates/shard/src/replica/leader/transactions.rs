//! The locks of transactions at the replica that sequences the writes, and the requests that wait
//! for them.
//!
//! The problem: a transaction reads at the leader, computes, and commits later. What it read must
//! still be true at its commit's position in the log. If its locks were held until the commit is
//! replicated, every conflicting transaction would wait for a disk.
//!
//! So the log defines the order. An entry that writes a key is appended only while no other
//! transaction has a lock on that key. Every later entry comes after it in the log, so the
//! transaction's locks are released as soon as the entry is appended. Only a locked read must see
//! the entries ordered before it: it waits until the pending writes of its key are applied.
//!
//! A transaction at a deposed leader never commits. But its reads could still reach the caller, as
//! an error that the transaction's body derives from them. So locked reads are answered only once
//! leadership is confirmed.
//!
//! In a new term, reads wait and aborts are refused until all entries of earlier terms are applied.
//! Locks of earlier leaders are lost, and their tokens name another term. A transaction that shows
//! such a token is aborted, unless its commit is among the applied entries.
//!
//! Both modes work alike: a Raft leader uses its term, a chain's head its epoch.
//!
//! The locks of transactions that cover several ranges outlast a term once they are prepared: see
//! `participant`.

use std::collections::{BTreeMap, VecDeque};

use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_txn::{
    Footprint, LockError, LockEvent, LockRequest, LockTable, Prepare, Priority, Strength,
};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, LockClaim, LockGrant, LockToken, Participant, RangeId,
    Rejection, Span, TxnId,
};

use crate::{
    TestFault,
    replica::{
        pending_writes::PendingWrites,
        reads::pending::{PendingRead, Read},
    },
    turn::{RequestOrigin, Turn},
};

/// How long a request may wait for locks, in microseconds.
const MAX_LOCK_WAIT_US: u64 = 4_000_000;

/// Bytes of commits that may wait for locks at one replica.
const MAX_WAITING_BYTES: usize = 64 * 1024 * 1024;

/// The locks and the pending writes of one term.
#[derive(Debug)]
pub(super) struct Transactions {
    /// Entries up to this index may be of earlier terms.
    begun_at: u64,
    /// Index of the last abort of a prepared transaction.
    aborted_at: u64,
    locks: LockTable,
    next_ticket: u64,
    /// Requests that wait for locks, by ticket, and since when on the monotonic clock.
    waiting: BTreeMap<u64, (Step, u64)>,
    waiting_bytes: usize,
    /// Among them the parts of commits that other ranges decide about, with the owners of their
    /// locks.
    waiting_parts: BTreeMap<(TxnId, Timestamp), TxnId>,
    pending_writes: PendingWrites,
    /// Commits with locks that are ordered but not applied, by entry index.
    ordered: VecDeque<(u64, TxnId)>,
    planted: Planted<TestFault>,
}

/// A commit that is ordered once it has its locks.
#[derive(Debug)]
pub(super) struct PendingCommit {
    /// The client that waits for it. `None` if another range does.
    pub(super) origin: Option<RequestOrigin>,
    pub(super) request: CommitRequest,
    /// The transaction whose locks end with the commit.
    pub(super) owner: Option<TxnId>,
    pub(super) role: CommitRole,
}

/// What this range does for a commit.
#[derive(Debug)]
pub(super) enum CommitRole {
    /// The commit covers this range alone.
    Alone,
    /// It decides about a commit that covers these parts as well.
    Coordinator {
        participants: Vec<Participant>,
        protocol: CommitProtocol,
        start_ts: Timestamp,
        /// True if the transaction has read nothing in this range. A late copy of the request could
        /// then take the locks once more, so the loss of its locks does not mean that it is
        /// aborted.
        is_fresh: bool,
        /// True if it takes its locks after all votes, as a [`CommitRole::LastPart`].
        is_last: bool,
    },
    /// It decides about a commit for which all other ranges have voted.
    LastPart,
    /// It prepares its part of a commit that another range decides about.
    Participant { coordinator: RangeId, start_ts: Timestamp },
}

impl PendingCommit {
    fn bytes(&self) -> usize {
        let participants = match &self.role {
            CommitRole::Coordinator { participants, .. } => &participants[..],
            _ => &[],
        };
        let parts = participants.iter().map(|participant| participant.commit.bytes());
        self.request.commit.bytes() + parts.sum::<usize>()
    }

    /// Returns the transaction, the expiry of the request and the owner of the locks, if another
    /// range decides about the commit.
    fn part_of_other(&self) -> Option<((TxnId, Timestamp), TxnId)> {
        let is_part = matches!(self.role, CommitRole::Participant { .. });
        let part = (self.request.txn, self.request.expires_ts);
        self.owner.filter(|_| is_part).map(|owner| (part, owner))
    }

    /// Returns the answer to the client if the locks are lost before anything is ordered.
    pub(super) fn lost(&self) -> Rejection {
        match self.role {
            CommitRole::Coordinator { is_fresh: true, .. } => Rejection::Locked,
            _ => Rejection::Aborted,
        }
    }

    /// Copies keys and values: a waiting commit must not keep its receive buffer alive.
    fn detach(&mut self) {
        self.request.commit = self.request.commit.detached();
        if let CommitRole::Coordinator { participants, .. } = &mut self.role {
            for participant in participants {
                participant.commit = participant.commit.detached();
            }
        }
    }
}

/// A request that waits for locks.
#[derive(Debug)]
enum Step {
    Read(PendingRead),
    Commit(PendingCommit),
}

/// A request that no longer waits for locks.
#[derive(Debug)]
pub(super) enum Continued {
    /// The read has its locks.
    Read(PendingRead),
    /// The commit has its locks.
    Commit(PendingCommit),
    /// The request gets no locks. Another range that waits for it gets no answer, and asks again.
    Rejected(Option<RequestOrigin>, Rejection),
}

/// State of the locks that a commit relies on.
#[derive(Debug)]
pub(super) enum Claimed {
    /// The locks are held. `start_ts` is when the transaction's first try began.
    Held { start_ts: Timestamp },
    /// A copy of the commit is ordered already, and has released the locks.
    Ordered,
    /// The locks are not held.
    Lost,
}

impl Transactions {
    /// Begins a term with an empty lock table, after the entries up to `begun_at`.
    pub(super) fn new(locks: LockTable, begun_at: u64, planted: Planted<TestFault>) -> Self {
        Self {
            begun_at,
            aborted_at: 0,
            locks,
            next_ticket: 0,
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            waiting_parts: BTreeMap::new(),
            pending_writes: PendingWrites::default(),
            ordered: VecDeque::new(),
            planted,
        }
    }

    /// Returns true if locks may expire.
    pub(super) fn wants_ticks(&self) -> bool {
        self.has_locks()
    }

    /// Returns true if a transaction has locks.
    pub(super) fn has_locks(&self) -> bool {
        !self.locks.is_empty()
    }

    /// Returns true if no request waits for locks.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the bytes of the commits that wait for locks.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Returns the index up to which entries may be of earlier terms.
    pub(super) fn begun_at(&self) -> u64 {
        self.begun_at
    }

    pub(super) fn locks(&self) -> &LockTable {
        &self.locks
    }

    pub(super) fn locks_mut(&mut self) -> &mut LockTable {
        &mut self.locks
    }

    /// Returns the timestamp below which a transaction must commit: the first deadline of the rows
    /// that it has read here.
    pub(super) fn deadline_ts(&self, owner: TxnId) -> Timestamp {
        let is_ignored = self.planted.is(TestFault::CommitAfterDeadline);
        if is_ignored { Timestamp::MAX } else { self.locks.deadline_ts(owner) }
    }

    /// Drops all locks, and rejects the requests that wait for some. Returns the number of the next
    /// lock token.
    pub(super) fn end_term(mut self, turn: &mut Turn<'_>) -> u64 {
        for origin in self.waiting.into_values().filter_map(|(step, _)| step.origin()) {
            turn.reject(origin, Rejection::NotServing { hint: None });
        }
        self.locks.end_term()
    }

    /// Registers the use of a transaction's locks, or its start. `fresh_ts` becomes its priority if
    /// it has none yet.
    pub(super) fn enter(
        &mut self,
        claim: LockClaim,
        fresh_ts: Timestamp,
        now_us: u64,
    ) -> Result<LockGrant, Rejection> {
        self.locks.enter(claim, fresh_ts, now_us).map_err(rejection)
    }

    /// Restarts the idle time of a transaction, if it holds locks under this claim.
    pub(super) fn keep(&mut self, claim: LockClaim, now_us: u64) {
        if claim.token.is_some_and(|token| self.locks.is_held(claim.owner, token)) {
            let _ = self.locks.enter(claim, Timestamp::ZERO, now_us);
        }
    }

    /// Returns the state of the locks that the commit `txn` relies on.
    pub(super) fn claim(&mut self, claim: LockClaim, txn: TxnId, now_us: u64) -> Claimed {
        let fresh_ts = claim.start_ts.unwrap_or_default();
        let entered = match claim.token {
            Some(_) => self.locks.enter(claim, fresh_ts, now_us),
            None => Err(LockError::Lost),
        };
        match entered {
            Ok(grant) => Claimed::Held { start_ts: grant.start_ts },
            Err(_) if self.is_ordered(txn) => Claimed::Ordered,
            Err(_) => Claimed::Lost,
        }
    }

    /// Returns true if a transaction still has all the locks that it was granted.
    pub(super) fn is_held(&self, owner: TxnId, token: LockToken) -> bool {
        self.locks.is_held(owner, token)
    }

    /// Returns true if it has these locks, and no prepared part relies on them. Only a faulty
    /// client uses one owner for two commits.
    pub(super) fn may_commit(&self, owner: TxnId, token: LockToken) -> bool {
        self.is_held(owner, token) && !self.locks.is_prepared(owner)
    }

    /// Requests exclusive locks on the keys that a commit writes, and shared locks on those that it
    /// only checks: a prepared transaction may write them. Returns the commit if it has them now,
    /// or `None` if it waits for them.
    pub(super) fn lock_commit(
        &mut self,
        commit: PendingCommit,
        footprint: Option<Footprint>,
        priority: Priority,
        now_us: u64,
    ) -> Result<Option<PendingCommit>, Rejection> {
        let writes = &commit.request.commit;
        let conditions = writes.conditions.iter().map(|condition| &condition.key);
        let keys = if writes.conditions.is_empty() { Vec::new() } else { writes.written_keys() };
        let checked = conditions.filter(|key| keys.binary_search(key).is_err());
        let checked = checked.map(|key| (Span::key(key), Strength::Shared));
        let unlocked = self.planted.is(TestFault::UnlockedSpans);
        let written = written_spans(writes).filter(|span| span.is_key() || !unlocked);
        let written = written.map(|span| (span, Strength::Exclusive));
        let wants = written.chain(checked).collect();
        let ticket = self.ticket();
        let bytes = commit.bytes();
        if self.waiting_bytes + bytes > MAX_WAITING_BYTES {
            return Err(Rejection::Overloaded);
        }
        if matches!(commit.role, CommitRole::LastPart)
            && self.planted.is(TestFault::UnlockedLastPart)
        {
            return Ok(Some(commit));
        }
        let keeps = commit.owner.is_some();
        let deadline_us = now_us + MAX_LOCK_WAIT_US;
        let footprint = footprint.filter(|_| !self.planted.is(TestFault::UnlockedStages));
        let request = LockRequest::new(ticket, priority, wants, deadline_us);
        if self.lock(LockRequest { keeps, footprint, ..request })? {
            return Ok(Some(commit));
        }
        let mut commit = commit;
        commit.detach();
        self.waiting_bytes += bytes;
        if let Some((part, owner)) = commit.part_of_other() {
            self.waiting_parts.insert(part, owner);
        }
        self.waiting.insert(ticket, (Step::Commit(commit), now_us));
        Ok(None)
    }

    /// Returns true if a transaction can lock a span without waiting, and without taking locks from
    /// others.
    pub(super) fn is_free(&self, lock: (Span, Strength), priority: Priority) -> bool {
        let request = LockRequest::new(u64::MAX, priority, vec![lock], u64::MAX);
        self.planted.is(TestFault::IgnoreLocks) || self.locks.is_free(&request)
    }

    /// Requests a lock on the span of a read, if it is not empty. Returns the read if it has the
    /// lock now, or `None` if it waits for it.
    pub(super) fn lock_read(
        &mut self,
        read: PendingRead,
        lock: Option<(Span, Strength)>,
        may_escalate: bool,
        priority: Priority,
        now_us: u64,
    ) -> Result<Option<PendingRead>, Rejection> {
        let ticket = self.ticket();
        let wants = lock.into_iter().collect();
        let deadline_us = now_us + MAX_LOCK_WAIT_US;
        let request = LockRequest::new(ticket, priority, wants, deadline_us);
        if self.lock(LockRequest { may_escalate, ..request })? {
            return Ok(Some(read));
        }
        self.waiting.insert(ticket, (Step::Read(read), now_us));
        Ok(None)
    }

    /// Releases the locks of a transaction that commits nothing.
    pub(super) fn release(&mut self, claim: LockClaim) {
        // A client without a token may own locks: the reply with the token may not have arrived.
        if claim.token.is_none_or(|token| self.locks.is_held(claim.owner, token)) {
            self.locks.release(claim.owner);
        }
    }

    /// Releases the locks of a transaction that was refused for good.
    pub(super) fn end(&mut self, owner: Option<TxnId>) {
        if let Some(owner) = owner {
            self.locks.release(owner);
        }
    }

    /// Releases the locks of a part that waits for others, because its transaction is aborted. The
    /// part is named by the transaction and the expiry of the request.
    pub(super) fn cancel_part(&mut self, part: (TxnId, Timestamp)) {
        if let Some(owner) = self.waiting_parts.get(&part) {
            self.locks.release(*owner);
        }
    }

    /// Ends the waits that have taken too long, and releases the locks of idle transactions.
    pub(super) fn expire(&mut self, now_us: u64) {
        if self.wants_ticks() {
            self.locks.expire(now_us);
        }
    }

    /// Returns the next request that no longer waits for locks, and since when it has waited.
    pub(super) fn next_continued(&mut self) -> Option<(Continued, u64)> {
        let (ticket, event) = self.locks.next_event()?;
        let (step, since_us) =
            self.waiting.remove(&ticket).expect("a request that waits for locks is known");
        if let Step::Commit(commit) = &step {
            self.waiting_bytes -= commit.bytes();
            if let Some((part, _)) = commit.part_of_other() {
                self.waiting_parts.remove(&part);
            }
        }
        let rejection = match (event, &step) {
            (LockEvent::Granted, _) => {
                let continued = match step {
                    Step::Read(read) => Continued::Read(read),
                    Step::Commit(commit) => Continued::Commit(commit),
                };
                return Some((continued, since_us));
            }
            // The locks were released when the first copy was ordered.
            (LockEvent::Wounded, Step::Commit(commit)) if self.is_ordered(commit.request.txn) => {
                Rejection::Unknown
            }
            (LockEvent::Wounded, Step::Commit(commit)) => commit.lost(),
            (LockEvent::Wounded, Step::Read(_)) => Rejection::Aborted,
            (LockEvent::TimedOut, _) => Rejection::Locked,
        };
        Some((Continued::Rejected(step.origin(), rejection), since_us))
    }

    /// Returns true if a request of a transaction waits for locks.
    pub(super) fn is_waiting(&self, owner: TxnId) -> bool {
        self.locks.is_waiting(owner)
    }

    /// Returns the token of a transaction that has entered.
    pub(super) fn token_of(&self, owner: TxnId) -> Option<LockToken> {
        self.locks.token_of(owner)
    }

    /// Returns the spans that a transaction has locked.
    pub(super) fn spans_of(&self, owner: TxnId) -> impl Iterator<Item = &Span> {
        self.locks.spans_of(owner)
    }

    /// Records that the part of a transaction was appended to the log, with its writes, and makes
    /// the transaction keep its locks until the decision is ordered.
    ///
    /// A read of the latest state must wait for the entry: the transaction may commit at a
    /// timestamp from before the read.
    pub(super) fn prepare(&mut self, index: u64, writes: &Commit, owner: TxnId) {
        self.pending_writes.push_all_of(index, writes);
        self.locks.prepare(owner);
    }

    /// Makes a transaction keep its locks until they are resolved.
    pub(super) fn pin(&mut self, owner: TxnId) {
        self.locks.prepare(owner);
    }

    /// Takes the locks of a transaction that was prepared in an earlier term.
    pub(super) fn restore(&mut self, prepare: Prepare, footprint: Option<Footprint>) {
        let Prepare { start_ts, owner, reads, writes, .. } = prepare;
        let checked = writes.conditions.iter().map(|condition| Span::key(&condition.key));
        let checked = checked.filter(|_| !self.planted.is(TestFault::ForgetConditionLocks));
        let shared = reads.into_iter().chain(checked).map(|span| (span, Strength::Shared));
        let exclusive = written_spans(&writes).map(|span| (span, Strength::Exclusive));
        let locks: Vec<_> = shared.chain(exclusive).collect();
        let footprint = footprint.filter(|_| !self.planted.is(TestFault::ForgetStagedLocks));
        self.locks.restore(Priority { start_ts, txn: owner }, &locks, footprint);
    }

    /// Returns true if an older transaction waits for the locks of a prepared one.
    pub(super) fn blocks_older(&self, owner: TxnId) -> bool {
        self.locks.blocks_older(owner)
    }

    /// Releases the locks of a transaction that keeps them until then.
    pub(super) fn resolve(&mut self, owner: TxnId) {
        self.locks.resolve(owner);
    }

    /// Records that the decision about a prepared transaction was appended to the log, with its
    /// writes, and releases its locks.
    pub(super) fn resolved(&mut self, index: u64, writes: Option<&Commit>, owner: TxnId) {
        writes.iter().for_each(|writes| self.pending_writes.push_all_of(index, writes));
        self.locks.resolve(owner);
    }

    /// Records that a commit was appended to the log, and releases its owner's locks.
    pub(super) fn ordered(&mut self, index: u64, request: &CommitRequest, owner: Option<TxnId>) {
        self.pending_writes.push_all_of(index, &request.commit);
        if let Some(owner) = owner {
            self.ordered.push_back((index, request.txn));
            self.locks.release(owner);
        }
    }

    /// Records that the abort of a transaction whose own part is prepared was appended to the log.
    /// If the entry is lost, a later leader may still commit the transaction. So reads must wait
    /// for it.
    pub(super) fn aborted(&mut self, index: u64) {
        self.aborted_at = index;
    }

    /// Returns the index of the last entry that a read of the latest state must see: a pending
    /// write of what is read, an abort, or the last entry of an earlier term.
    pub(super) fn ordered_before(&self, read: &Read) -> u64 {
        match read {
            Read::Key(key) => self.ordered_before_key(key),
            Read::Span(_) => self.ordered_before_span(),
        }
    }

    pub(super) fn ordered_before_key(&self, key: &[u8]) -> u64 {
        self.pending_writes.last_of_key(key).max(self.begun_at).max(self.aborted_at)
    }

    pub(super) fn ordered_before_span(&self) -> u64 {
        self.pending_writes.last().max(self.begun_at).max(self.aborted_at)
    }

    /// Returns the index of the last entry that writes a key and is not applied, or 0.
    pub(super) fn last_write_of(&self, key: &[u8]) -> u64 {
        self.pending_writes.last_of_key(key)
    }

    /// Removes the entries up to `applied_index`: reads no longer wait for them.
    pub(super) fn applied(&mut self, applied_index: u64) {
        self.pending_writes.applied(applied_index);
        while self.ordered.pop_front_if(|(index, _)| *index <= applied_index).is_some() {}
    }

    fn ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket
    }

    /// Returns true if a commit with locks is ordered and not applied.
    pub(super) fn is_ordered(&self, txn: TxnId) -> bool {
        self.ordered.iter().any(|(_, ordered)| *ordered == txn)
    }

    fn lock(&mut self, request: LockRequest) -> Result<bool, Rejection> {
        if self.planted.is(TestFault::IgnoreLocks) {
            return Ok(true);
        }
        self.locks.request(request).map_err(rejection)
    }
}

impl Step {
    fn origin(self) -> Option<RequestOrigin> {
        match self {
            Self::Read(read) => Some(read.origin),
            Self::Commit(commit) => commit.origin,
        }
    }
}

/// Returns the spans that a commit writes or deletes. Each key that it writes is one.
fn written_spans(writes: &Commit) -> impl Iterator<Item = Span> {
    let keys = writes.written_keys().into_iter().map(|key| Span::key(key));
    keys.chain(writes.deleted_spans().iter().map(Span::detached))
}

fn rejection(error: LockError) -> Rejection {
    match error {
        LockError::Lost => Rejection::Aborted,
        LockError::Full => Rejection::Locked,
    }
}
