//! Requests without an outcome, their retries and their deadlines.
//!
//! Almost every request ends long before its deadline. So deadlines are not kept in order: one
//! lower bound covers all of them, and each time it passes, one scan computes the next. Under
//! overload, deadlines pass all the time. With many requests, the next scan then comes later, so
//! that scans take a small part of the time: a call may end late by a quarter of a microsecond for
//! each request.
//!
//! Invariants:
//! - With fewer than [`MANY`] requests, none has a deadline below the bound.
//! - A request that waits for a retry is in flight at no shard.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use bytes::Bytes;
use hashbrown::{HashMap, hash_map::Entry};
use palisade_clock::Timestamp;
use palisade_map::Change;
use palisade_wire::{
    CommitProtocol, CommitRequest, LockClaim, Mode, Operation, Participant, PeerAddress, RangeId,
    ReadKind, Request, TxnId, program::ProgramScan,
};
use smallvec::SmallVec;

use super::{
    cut::Cut,
    sessions::Sessions,
    windows::{WindowKey, Windows},
};
use crate::{
    RouterError,
    calls::{Call, CallId, DEFAULT_TIMEOUT_US, MAX_PENDING, MAX_PENDING_BYTES},
};

/// A change that every map refuses. The leader of range 0 does so when it applies the entry, so its
/// map has all earlier changes by then.
const BARRIER: Change = Change::SetMode { range: RangeId::CONTROL, version: 0, mode: Mode::Chain };

/// Requests from which on deadlines are not checked at once.
const MANY: usize = 1024;

/// Requests that have ended and whose memory is kept, at most.
const MAX_SPARE: usize = 256;

/// A try that is refused after this long has waited for locks in vain, in microseconds.
const BLOCKED_US: u64 = 2_000_000;

/// Identifies a call that is to be started, and its time limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewCall {
    pub(super) id: Option<CallId>,
    pub(super) deadline_us: u64,
    pub(super) timeout_us: u64,
    pub(super) is_restore: bool,
    pub(super) bound_ts: Timestamp,
}

impl NewCall {
    /// Returns a call that the router makes by itself, and that uses no data.
    pub(super) fn own(now_us: u64, timeout_us: u64) -> Self {
        let deadline_us = now_us + timeout_us;
        Self { id: None, deadline_us, timeout_us, is_restore: false, bound_ts: Timestamp::MAX }
    }
}

/// Returns the deadline of a call that has made progress at `now_us`, or `None` if its time limit
/// is firm. Only the default limit starts again: a caller who chooses another one relies on it.
pub(super) fn restarted_deadline_us(timeout_us: u64, now_us: u64) -> Option<u64> {
    (timeout_us == DEFAULT_TIMEOUT_US).then_some(now_us + timeout_us)
}

/// A request without an outcome.
#[derive(Debug)]
pub(super) struct Pending {
    /// The call that it belongs to. `None` if no caller waits for it.
    pub(super) id: Option<CallId>,
    pub(super) call: Call,
    pub(super) commit: Option<PendingCommit>,
    pub(super) deadline_us: u64,
    pub(super) timeout_us: u64,
    /// True if the call is a part of a restore.
    pub(super) is_restore: bool,
    /// See [`Request::bound_ts`].
    pub(super) bound_ts: Timestamp,
    /// The time of the next try, while the request waits for one.
    pub(super) retry_us: Option<u64>,
    /// Number of tries that have failed.
    pub(super) tries: u32,
    /// The range of the last try. `None` before the first, and for requests to one shard.
    pub(super) tried_range: Option<RangeId>,
    /// The shard at which the request is in flight, or `None` while it waits.
    pub(super) at: Option<PeerAddress>,
    /// True if the replica that serves the request is not connected, so that another must pass the
    /// present try on.
    pub(super) is_forwarded: bool,
    /// The window in which the request is in flight, or that it waits for.
    pub(super) window: Option<WindowKey>,
    /// About the size of the request, in bytes.
    pub(super) bytes: usize,
    /// When the last try was sent.
    pub(super) sent_us: u64,
    /// Why the last try failed.
    pub(super) reason: &'static str,
    /// True if an earlier try may have taken effect, although it was not answered.
    pub(super) may_have_run: bool,
    /// Replicas that no longer keep the versions that this call reads.
    pub(super) collected_at: Vec<PeerAddress>,
}

/// The parts of a commit that stay the same on all tries.
#[derive(Clone, Debug)]
pub(super) struct PendingCommit {
    pub(super) txn: TxnId,
    pub(super) cut: Cut,
    /// Its age in conflicts, if it was aborted before. Older transactions win.
    pub(super) start_ts: Option<Timestamp>,
    /// `None` before the first send, and when a commit that has expired needs a later expiry.
    pub(super) expires_ts: Option<Timestamp>,
    /// A key in the chunks of the call's own part, if it has any.
    pub(super) staged_key: Option<Bytes>,
}

impl Pending {
    /// Returns when the call started, in microseconds.
    pub(super) fn start_us(&self) -> u64 {
        self.deadline_us.saturating_sub(self.timeout_us)
    }

    /// Ends the try of the request: it leaves the window in which it is in flight, if it is in one.
    pub(super) fn leave(&mut self, windows: &mut Windows, freed: &mut Vec<WindowKey>) {
        if self.at.is_some()
            && let Some(key) = self.window.take()
            && windows.get(key).leave()
        {
            freed.push(key);
        }
    }

    /// Returns true if its last try has taken long.
    pub(super) fn was_blocked(&self, now_us: u64) -> bool {
        self.sent_us + BLOCKED_US <= now_us
    }

    /// Returns the same time limit for a further request that no caller waits for.
    pub(super) fn own_call(&self) -> NewCall {
        let Self { deadline_us, timeout_us, is_restore, bound_ts, .. } = *self;
        NewCall { id: None, deadline_us, timeout_us, is_restore, bound_ts }
    }

    /// Returns true for a conditional commit over several ranges whose last try has taken long.
    pub(super) fn has_blocked_conditions(&self, now_us: u64) -> bool {
        let (Call::Commit { commit, .. }, Some(named)) = (&self.call, &self.commit) else {
            return false;
        };
        let mut parts = named.cut.participants.iter().map(|(_, part)| part).chain([commit]);
        self.was_blocked(now_us)
            && !named.cut.participants.is_empty()
            && parts.any(|part| !part.conditions.is_empty())
    }

    /// Returns true if the last try explains a missed deadline. Otherwise earlier tries have taken
    /// most of the time, as in a write stall, where a shard holds each for a second and rejects it.
    pub(super) fn is_late_by_last_try(&self, now_us: u64) -> bool {
        self.tries == 0 || now_us.saturating_sub(self.sent_us) > self.timeout_us / 2
    }

    /// Returns the error of the call, once its deadline has passed.
    pub(super) fn late(&self) -> RouterError {
        let (after, reason) = (Duration::from_micros(self.timeout_us), self.reason);
        // Every rejection but `Unknown` guarantees that its try had no effect.
        let outcome_unknown = self.call.is_change() && (self.may_have_run || self.at.is_some());
        RouterError::Deadline { after, reason, outcome_unknown }
    }

    /// Returns the request to send to `range`. A commit of another range asks for its outcome.
    pub(super) fn request(
        &self,
        request_id: u64,
        range: Option<RangeId>,
        sessions: &Sessions,
        now_us: u64,
    ) -> Request {
        let left_us = self.deadline_us.saturating_sub(now_us);
        let limit_us = left_us.try_into().unwrap_or(u32::MAX);
        let mut operation = self.operation(range, sessions);
        if let Operation::Scan { kind: ReadKind::NextChange { max_hold_us }, .. } = &mut operation {
            *max_hold_us = (left_us - left_us / 4).min(*max_hold_us);
        }
        let Self { is_forwarded: may_forward, is_restore, bound_ts, .. } = *self;
        Request { request_id, limit_us, may_forward, is_restore, bound_ts, operation }
    }

    fn operation(&self, range: Option<RangeId>, sessions: &Sessions) -> Operation {
        let range = range.unwrap_or(RangeId::CONTROL);
        match &self.call {
            Call::Commit { commit, locks, protocol } => {
                let PendingCommit { txn, cut, start_ts, expires_ts, .. } =
                    self.commit.as_ref().expect("a commit was named");
                let Cut { range: own, participants, .. } = cut;
                let (txn, start_ts) = (*txn, *start_ts);
                let expires_ts = expires_ts.expect("it is set before each send");
                if range != *own {
                    return Operation::FindOutcome { range, txn, expires_ts };
                }
                let settled_below = sessions.settled_below(txn, range);
                let commit = commit.clone();
                let request = CommitRequest { txn, settled_below, expires_ts, commit };
                let claim = locks.as_ref().map(|locks| locks.claim_in(range));
                if participants.is_empty() && !request.commit.is_staged() {
                    // Without a token it has read nothing.
                    let claim =
                        claim.filter(|claim| claim.token.is_some() || claim.owner.is_patient());
                    return Operation::Commit { range, request, claim };
                }
                // Without locks, the commit holds those that it needs under its own name.
                let unlocked = LockClaim { owner: txn, start_ts, token: None };
                let participants = participants.iter().map(|(range, commit)| Participant {
                    range: *range,
                    settled_below: sessions.settled_below(txn, *range),
                    claim: locks.as_ref().map_or(unlocked, |locks| locks.claim_in(*range)),
                    commit: commit.clone(),
                    is_sent: false,
                });
                let (claim, participants) = (claim.unwrap_or(unlocked), participants.collect());
                // In the classic protocol, updates of a contended row overlap.
                let protocol = if cut.is_popular { CommitProtocol::Classic } else { *protocol };
                Operation::CommitDistributed { range, request, claim, participants, protocol }
            }
            Call::Stage { request, .. } => Operation::Stage { range, request: request.clone() },
            &Call::Discard { txn, expires_ts, .. } => Operation::Discard { range, txn, expires_ts },
            Call::Get { key, mode } => {
                Operation::Get { range, key: key.clone(), kind: mode.kind(range) }
            }
            Call::Scan { span, mode } => {
                Operation::Scan { scan: span.to_request(range), kind: mode.kind(range) }
            }
            Call::RunProgram { span, mode } => {
                let (scan, program) = (span.span.to_request(range), span.program.clone());
                let scan = Box::new(ProgramScan { scan, program });
                Operation::RunProgram { scan, kind: mode.kind(range) }
            }
            Call::ReadMany { items, mode } => {
                Operation::ReadMany { range, items: items.clone(), kind: mode.kind(range) }
            }
            Call::Release { claim, range } => Operation::Rollback { range: *range, claim: *claim },
            Call::KeepLocks { claim, range } => {
                Operation::KeepLocks { range: *range, claim: *claim }
            }
            Call::ChangeLocks { owner, change, .. } => {
                Operation::ChangeLocks { range, owner: *owner, change: change.clone() }
            }
            Call::LockWaits(_) => Operation::LockWaits,
            Call::SqlSessions(_, request) => Operation::SqlSessions(*request),
            Call::Rollback(_)
            | Call::Withdraw(..)
            | Call::WideScan { .. }
            | Call::AwaitChanges { .. } => {
                unreachable!("it is sent as several calls")
            }
            Call::RangeBounds(_) => unreachable!("the router answers it"),
            Call::Topology | Call::FetchTopology => Operation::RangeMap,
            Call::Transfer { range, to } => Operation::Transfer { range: *range, to: *to },
            Call::ChangeFeed { range, request } => {
                Operation::ChangeFeed { range: *range, request: request.clone() }
            }
            &Call::MarkRestore { range, mark } => Operation::MarkRestore { range, mark },
            Call::Status(_) => Operation::Status,
            &Call::Compact { ticket, .. } => Operation::Compact { ticket },
            Call::ConfirmTopology => Operation::Control(BARRIER.to_bytes()),
            Call::Control(change) => Operation::Control(change.clone()),
            Call::Policy(request) => Operation::Policy(request.clone()),
            Call::Identity(_) => Operation::Identity,
            Call::Versions => Operation::Versions,
            Call::Bound(..) => unreachable!("the router has taken the bound"),
        }
    }
}

/// The requests without an outcome.
#[derive(Debug)]
pub(super) struct Requests {
    /// By id. The order of the map is random, so lists of its requests are sorted. Boxed, because
    /// the map keeps its largest size.
    pending: HashMap<u64, Box<Pending>>,
    /// The requests that wait for a retry, by its time and their id.
    retries: BTreeSet<(u64, u64)>,
    /// The reads that take locks, by their transaction. No list is empty.
    locking: HashMap<TxnId, SmallVec<u64, 2>>,
    /// When the deadlines are checked next. `u64::MAX` if there is none.
    next_check_us: u64,
    /// The memory of requests that have ended, for the next ones. Their calls are empty.
    #[expect(clippy::vec_box, reason = "the allocations are what is kept")]
    spare: Vec<Box<Pending>>,
    /// The bytes of all requests.
    bytes: usize,
}

impl Default for Requests {
    fn default() -> Self {
        let (pending, retries, locking) = Default::default();
        Self { pending, retries, locking, next_check_us: u64::MAX, spare: Vec::new(), bytes: 0 }
    }
}

impl Requests {
    /// Returns true if no further call may be added.
    pub(super) fn is_full(&self) -> bool {
        self.pending.len() >= MAX_PENDING || self.bytes >= MAX_PENDING_BYTES
    }

    /// Returns a request in the memory of one that has ended, if there is one.
    #[inline]
    pub(super) fn allocate(&mut self, pending: impl FnOnce() -> Pending) -> Box<Pending> {
        let Some(mut spare) = self.spare.pop() else { return Box::new(pending()) };
        *spare = pending();
        spare
    }

    /// Keeps the memory of a request that has ended, without its keys and values.
    #[inline]
    pub(super) fn reuse(&mut self, mut ended: Box<Pending>) {
        if self.spare.len() < MAX_SPARE {
            (ended.call, ended.commit) = (Call::Topology, None);
            self.spare.push(ended);
        }
    }

    pub(super) fn insert(&mut self, request_id: u64, pending: Box<Pending>) {
        self.bytes += pending.bytes;
        self.next_check_us = self.next_check_us.min(pending.deadline_us);
        if let Some(owner) = pending.call.locks_for() {
            self.locking.entry(owner).or_default().push(request_id);
        }
        self.pending.insert(request_id, pending);
    }

    pub(super) fn get_mut(&mut self, request_id: u64) -> Option<&mut Pending> {
        self.pending.get_mut(&request_id).map(Box::as_mut)
    }

    /// Returns all requests with their ids, in a random order.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Pending)> {
        self.pending.iter_mut().map(|(request_id, pending)| (*request_id, pending.as_mut()))
    }

    pub(super) fn remove(&mut self, request_id: u64) -> Option<Box<Pending>> {
        let pending = self.pending.remove(&request_id)?;
        self.bytes -= pending.bytes;
        if let Some(retry_us) = pending.retry_us {
            self.retries.remove(&(retry_us, request_id));
        }
        if let Some(owner) = pending.call.locks_for()
            && let Entry::Occupied(mut reads) = self.locking.entry(owner)
        {
            if reads.get().len() == 1 {
                reads.remove();
            } else if let Some(at) = reads.get().iter().position(|other| *other == request_id) {
                reads.get_mut().remove(at);
            }
        }
        if self.pending.is_empty() {
            self.next_check_us = u64::MAX;
        }
        Some(pending)
    }

    /// Returns the reads that take locks for a transaction, and have one of some numbers.
    pub(super) fn locking_for(&self, owner: TxnId, numbers: &Range<u32>) -> SmallVec<u64, 2> {
        let has_number = |request_id: &u64| {
            self.pending[request_id].call.locks().is_some_and(|it| numbers.contains(&it.number))
        };
        self.locking.get(&owner).into_iter().flatten().copied().filter(has_number).collect()
    }

    /// Makes a request wait until `retry_us` for its next try.
    pub(super) fn retry_at(&mut self, request_id: u64, retry_us: u64) {
        if let Some(pending) = self.pending.get_mut(&request_id) {
            if pending.call.is_held() {
                // The rest of its time was for waiting at a leader.
                pending.deadline_us =
                    pending.deadline_us.min(retry_us.saturating_add(pending.timeout_us));
                self.next_check_us = self.next_check_us.min(pending.deadline_us);
            }
            if let Some(earlier_us) = pending.retry_us.replace(retry_us) {
                self.retries.remove(&(earlier_us, request_id));
            }
            self.retries.insert((retry_us, request_id));
        }
    }

    /// Ends the wait of a request for its next try.
    pub(super) fn cancel_retry(&mut self, request_id: u64) {
        if let Some(retry_us) = self.get_mut(request_id).and_then(|it| it.retry_us.take()) {
            self.retries.remove(&(retry_us, request_id));
        }
    }

    /// Returns a request whose retry is due, and removes the retry.
    pub(super) fn take_retry(&mut self, now_us: u64) -> Option<u64> {
        let (_, request_id) = self.retries.first().copied().filter(|(us, _)| *us <= now_us)?;
        self.retries.pop_first();
        self.get_mut(request_id)?.retry_us = None;
        Some(request_id)
    }

    /// Returns the requests whose deadline has passed. They must be removed.
    pub(super) fn late(&mut self, now_us: u64) -> Vec<u64> {
        let mut late = Vec::new();
        if self.next_check_us <= now_us {
            let count = self.pending.len();
            let earliest_us = if count < MANY { now_us } else { now_us + count as u64 / 4 };
            let mut next_us = u64::MAX;
            for (request_id, pending) in &self.pending {
                if pending.deadline_us <= now_us {
                    late.push(*request_id);
                } else {
                    next_us = next_us.min(pending.deadline_us);
                }
            }
            self.next_check_us = next_us.max(earliest_us);
        }
        late.sort_unstable();
        late
    }

    /// Returns the time of the next retry, or `u64::MAX`.
    pub(super) fn next_retry_us(&self) -> u64 {
        self.retries.first().map_or(u64::MAX, |(retry_us, _)| *retry_us)
    }

    /// Returns when the deadlines must be checked, or `u64::MAX`.
    pub(super) fn next_deadline_us(&self) -> u64 {
        self.next_check_us
    }

    /// Records that the requests in flight at a shard may have run, and returns them.
    pub(super) fn lose(&mut self, at: PeerAddress) -> Vec<u64> {
        let lost = self.pending.iter_mut().filter(|(_, pending)| pending.at == Some(at));
        let lost = lost.map(|(request_id, pending)| {
            pending.may_have_run = true;
            *request_id
        });
        let mut lost: Vec<_> = lost.collect();
        lost.sort_unstable();
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(deadline_us: u64) -> Box<Pending> {
        Box::new(Pending {
            is_restore: false,
            bound_ts: Timestamp::MAX,
            id: Some(CallId(0)),
            call: Call::Topology,
            commit: None,
            deadline_us,
            timeout_us: 1,
            retry_us: None,
            tries: 0,
            tried_range: None,
            at: None,
            is_forwarded: false,
            window: None,
            bytes: 1,
            sent_us: 0,
            reason: "",
            may_have_run: false,
            collected_at: Vec::new(),
        })
    }

    #[test]
    fn deadlines_share_a_lower_bound() {
        let mut requests = Requests::default();
        for (request_id, deadline_us) in [(1, 30), (2, 10), (3, 20), (4, 20)] {
            requests.insert(request_id, pending(deadline_us));
        }
        assert_eq!((requests.next_deadline_us(), requests.late(9)), (10, Vec::new()));
        assert!(requests.remove(2).is_some());
        assert_eq!((requests.next_deadline_us(), requests.late(10)), (10, Vec::new()));
        assert_eq!((requests.next_deadline_us(), requests.late(20)), (20, vec![3, 4]));
        assert!(requests.remove(3).is_some() && requests.remove(4).is_some());
        assert_eq!(requests.next_deadline_us(), 30);
        assert!(requests.remove(1).is_some());
        assert_eq!(requests.next_deadline_us(), u64::MAX, "nothing is pending");
    }

    #[test]
    fn deadlines_of_many_requests_are_checked_less_often() {
        let mut requests = Requests::default();
        (0..4_000).for_each(|number| requests.insert(number, pending(1_000 + number)));
        let late = requests.late(1_000);
        assert_eq!((late, requests.next_deadline_us()), (vec![0], 2_000));
        requests.insert(4_000, pending(1_500));
        assert_eq!(requests.next_deadline_us(), 1_500, "of a new call at once");
        assert_eq!(requests.late(2_000).len(), 1_002);
    }

    #[test]
    fn retries_are_due_in_order_and_end_with_their_request() {
        let mut requests = Requests::default();
        (1..=3).for_each(|request_id| requests.insert(request_id, pending(100)));
        requests.retry_at(1, 30);
        requests.retry_at(2, 20);
        requests.retry_at(3, 10);
        requests.retry_at(1, 15);
        assert!(requests.remove(3).is_some());
        assert_eq!((requests.next_retry_us(), requests.take_retry(14)), (15, None));
        assert_eq!([requests.take_retry(20), requests.take_retry(20)], [Some(1), Some(2)]);
        assert_eq!((requests.take_retry(99), requests.next_retry_us()), (None, u64::MAX));
    }
}
