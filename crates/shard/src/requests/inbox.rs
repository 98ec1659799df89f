//! The inputs of a shard that wait for its next turn.
//!
//! Ticks, finished syncs and heartbeats come before other messages of peers, and those before
//! requests of clients: a shard with too many requests still replicates, and its leaderships last.
//! Inquiries are cheap requests that show that the shard works, and come before the others.
//!
//! A request that has waited for [`MAX_WAIT_US`], or for as long as its client waits for an answer,
//! is rejected instead of served. Under overload the queue would otherwise grow until every answer
//! comes too late, and the shard would work for callers that have given up. Requests that continue
//! a transaction with locks are served however late: others wait for its locks. So are those about
//! users, because a revocation may end the overload.

use std::{collections::VecDeque, mem};

use palisade_wire::{Locking, Operation, PeerAddress, ReadKind, Request, Response};

use super::coalescing::Coalescing;
use crate::{
    protocol::{
        messages::{PeerBody, PeerMessage},
        range_messages::{RangeEnvelope, RangeMessage},
    },
    turn::{ConnectionId, Input},
};

/// How long a request may wait for its turn, in microseconds.
const MAX_WAIT_US: u64 = 100_000;

/// Number of requests, and of messages, beyond which the driver should read no more of them.
const MAX_INPUTS: usize = 8 * 1024;

/// Bytes of requests, and of messages, beyond which the driver should read no more of them.
const MAX_BYTES: u64 = 16 * 1024 * 1024;

/// The inputs that wait for a shard's next turn.
#[derive(Debug, Default)]
pub struct Inbox {
    ticked: bool,
    /// The last [`Input::Durable`], which covers those before it.
    durable_appends: Option<u64>,
    /// Installs, the policy and the drain.
    urgent: VecDeque<Input>,
    heartbeats: VecDeque<(PeerAddress, PeerMessage)>,
    messages: Queue<(PeerAddress, PeerMessage)>,
    /// Messages between ranges that other shards of the node have passed on.
    relayed: Queue<Box<RangeEnvelope>>,
    inquiries: VecDeque<(ConnectionId, Request)>,
    requests: Queue<(ConnectionId, Request)>,
    /// The first turns that found requests waiting: each with its time in microseconds, and the
    /// number of the last request that it found.
    seen: VecDeque<(u64, u64)>,
    /// `None` if every commit is served at once.
    coalescing: Option<Coalescing>,
    /// True if the waiting requests are left for a later turn, which is scheduled.
    is_holding: bool,
}

#[derive(Debug)]
struct Queue<T> {
    /// Each with about how many bytes it adds to the log.
    waiting: VecDeque<(T, u64)>,
    bytes: u64,
    /// Number of items taken so far.
    taken: u64,
}

/// A request that is taken from an [`Inbox`].
#[derive(Debug)]
pub(crate) struct Taken<'a> {
    pub(crate) connection: ConnectionId,
    pub(crate) request: &'a mut Request,
    /// About how many bytes it adds to the log.
    pub(crate) bytes: u64,
    /// When a turn first found the request, on the monotonic clock.
    pub(crate) since_us: u64,
    /// The request has waited for too long.
    pub(crate) is_late: bool,
}

impl Inbox {
    /// Returns an inbox in which the commits for a busy shard wait for each other. Its driver must
    /// begin turns by [`Inbox::needs_turn`], and by [`ShardEffects::wake_after_us`].
    ///
    /// [`ShardEffects::wake_after_us`]: crate::ShardEffects::wake_after_us
    pub fn coalescing() -> Self {
        Self { coalescing: Some(Coalescing::default()), ..Self::default() }
    }

    /// Adds an input. Inlined, so that its caller builds no [`Input`], which is costly to move.
    #[inline(always)]
    pub fn push(&mut self, input: Input) {
        match input {
            // One tick is as good as many.
            Input::Tick => self.ticked = true,
            Input::Request { connection, request } if is_inquiry(&request.operation) => {
                self.inquiries.push_back((connection, request));
            }
            Input::Request { connection, request } => {
                let bytes = request.operation.bytes() as u64;
                if let Some(coalescing) = &mut self.coalescing {
                    coalescing.arrive(&request.operation, self.requests.waiting.len());
                    self.is_holding &= coalescing.holds_until_us().is_some();
                }
                self.requests.push((connection, request), bytes);
            }
            Input::Peer { from, message } if matches!(message.body, PeerBody::Hello(_)) => {
                self.heartbeats.push_back((from, message));
            }
            // No backlog may delay a revocation.
            input if is_about_policy(&input) => self.urgent.push_back(input),
            Input::Peer { from, message } => {
                let bytes = message.body.log_bytes();
                self.messages.push((from, message), bytes);
            }
            // The sender repeats what is dropped.
            Input::Relayed(_) if !self.relayed.has_room() => {}
            Input::Relayed(envelope) => {
                let bytes = envelope.log_bytes();
                self.relayed.push(envelope, bytes);
            }
            Input::Durable { appends } => self.durable_appends = Some(appends),
            Input::Install(_) | Input::Drain => self.urgent.push_back(input),
        }
    }

    /// Returns true if no input waits.
    pub fn is_empty(&self) -> bool {
        self.has_only_requests(0)
    }

    /// Returns true if an input waits, other than commits that are being coalesced.
    #[inline]
    pub fn needs_turn(&self) -> bool {
        !self.has_only_requests(if self.is_holding { self.requests() } else { 0 })
    }

    /// Returns true if `count` requests wait, and no inquiry or other input.
    #[inline]
    pub fn has_only_requests(&self, count: usize) -> bool {
        !self.ticked
            && self.durable_appends.is_none()
            && self.urgent.is_empty()
            && self.heartbeats.is_empty()
            && self.messages.waiting.is_empty()
            && self.relayed.waiting.is_empty()
            && self.inquiries.is_empty()
            && self.requests.waiting.len() == count
    }

    /// Returns true if a waiting commit in one range puts or deletes a key. Looks at all requests.
    pub fn has_write_of(&self, key: &[u8]) -> bool {
        self.requests.waiting.iter().any(|((_, Request { operation, .. }), _)| {
            let Operation::Commit { request, .. } = operation else { return false };
            request.commit.writes.iter().any(|write| write.key == key)
        })
    }

    /// Returns true if more requests of clients may be read.
    pub fn has_room_for_requests(&self) -> bool {
        self.requests.has_room() && self.inquiries.len() < MAX_INPUTS
    }

    /// Returns true if more messages of peers may be read.
    pub fn has_room_for_messages(&self) -> bool {
        self.messages.has_room() && self.heartbeats.len() < MAX_INPUTS
    }

    /// Begins a turn. The age of a request counts from the first turn that finds it here.
    pub(crate) fn begin_turn(&mut self, now_us: u64) {
        let last = self.requests.taken + self.requests.waiting.len() as u64;
        if self.seen.back().is_none_or(|(_, seen)| *seen < last) {
            self.seen.push_back((now_us, last));
        }
        while self.seen.pop_front_if(|(_, last)| *last <= self.requests.taken).is_some() {}
        self.hold(now_us);
    }

    /// Ends a turn. Returns the microseconds after which another one must take the commits that are
    /// being coalesced.
    pub(crate) fn end_turn(
        &mut self,
        replies: &[(ConnectionId, Response)],
        now_us: u64,
    ) -> Option<u64> {
        self.coalescing.as_mut()?.end_turn(replies, self.requests.waiting.len(), now_us);
        self.hold(now_us)
    }

    /// Decides whether the requests wait. Returns for how many microseconds they do.
    fn hold(&mut self, now_us: u64) -> Option<u64> {
        let until_us = self.coalescing.as_ref()?.holds_until_us().filter(|us| now_us < *us);
        self.is_holding = until_us.is_some();
        Some(until_us? - now_us)
    }

    /// Returns true if this turn may take requests, and there are some.
    pub(crate) fn has_due_requests(&self) -> bool {
        !self.is_holding && self.requests() > 0
    }

    /// Takes the tick, if one is due.
    pub(crate) fn take_tick(&mut self) -> bool {
        mem::take(&mut self.ticked)
    }

    /// Takes the number of durable writes, if a sync has ended.
    pub(crate) fn take_durable(&mut self) -> Option<u64> {
        self.durable_appends.take()
    }

    /// Takes an install, the drain, or a message about the policy.
    pub(crate) fn next_urgent(&mut self) -> Option<Input> {
        self.urgent.pop_front()
    }

    /// Takes a heartbeat.
    pub(crate) fn next_heartbeat(&mut self) -> Option<(PeerAddress, PeerMessage)> {
        self.heartbeats.pop_front()
    }

    /// Takes a message between ranges, with about how many bytes it adds to the log.
    pub(crate) fn next_relayed(&mut self) -> Option<(Box<RangeEnvelope>, u64)> {
        self.relayed.pop()
    }

    /// Takes a message of a peer, with about how many bytes it adds to the log.
    pub(crate) fn next_message(&mut self) -> Option<((PeerAddress, PeerMessage), u64)> {
        self.messages.pop()
    }

    /// Takes a request that is an inquiry.
    pub(crate) fn next_inquiry(&mut self) -> Option<(ConnectionId, Request)> {
        self.inquiries.pop_front()
    }

    /// Passes requests to `serve` until it returns false, and then drops them. They are served in
    /// place, because they are costly to move.
    pub(crate) fn take_requests(&mut self, now_us: u64, mut serve: impl FnMut(Taken<'_>) -> bool) {
        let Queue { waiting, bytes: all_bytes, taken } = &mut self.requests;
        let first = *taken;
        for &mut ((connection, ref mut request), bytes) in &mut *waiting {
            (*all_bytes, *taken) = (*all_bytes - bytes, *taken + 1);
            while self.seen.pop_front_if(|(_, last)| *last < *taken).is_some() {}
            let since_us = self.seen.front().map_or(now_us, |(seen_us, _)| *seen_us);
            let is_late = now_us.saturating_sub(since_us)
                >= MAX_WAIT_US.min(request.limit_us.into())
                && !continues_transaction(&request.operation)
                && !matches!(request.operation, Operation::Policy(_));
            if let Some(coalescing) = &mut self.coalescing {
                coalescing.serve(connection, request, now_us);
            }
            if !serve(Taken { connection, request, bytes, since_us, is_late }) {
                break;
            }
        }
        waiting.drain(..(*taken - first) as usize);
    }

    /// Returns the number of messages of peers that wait and are not urgent.
    pub(crate) fn messages(&self) -> usize {
        self.messages.waiting.len()
    }

    /// Returns the number of requests that wait and are no inquiries.
    pub(crate) fn requests(&self) -> usize {
        self.requests.waiting.len()
    }
}

impl<T> Queue<T> {
    #[inline(always)]
    fn push(&mut self, item: T, bytes: u64) {
        self.waiting.push_back((item, bytes));
        self.bytes += bytes;
    }

    #[inline(always)]
    fn pop(&mut self) -> Option<(T, u64)> {
        let (item, bytes) = self.waiting.pop_front()?;
        self.bytes -= bytes;
        self.taken += 1;
        Some((item, bytes))
    }

    fn has_room(&self) -> bool {
        self.waiting.len() < MAX_INPUTS && self.bytes < MAX_BYTES
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), bytes: 0, taken: 0 }
    }
}

/// Returns true for requests that every shard answers in its next turn.
fn is_inquiry(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::RangeMap
            | Operation::MapPart(_)
            | Operation::Status
            | Operation::KeepVersions { .. }
            | Operation::Protect(_)
    )
}

/// Returns true if a request is of a transaction that may hold locks.
fn continues_transaction(operation: &Operation) -> bool {
    match operation {
        Operation::Commit { claim, .. } => claim.is_some(),
        Operation::CommitDistributed { .. }
        | Operation::Prepare { .. }
        | Operation::Discard { .. }
        | Operation::Rollback { .. }
        | Operation::ChangeLocks { .. }
        | Operation::KeepLocks { .. } => true,
        Operation::Get { kind, .. }
        | Operation::Scan { kind, .. }
        | Operation::ReadMany { kind, .. } => {
            matches!(kind, ReadKind::Locking(Locking { claim, .. }) if claim.token.is_some())
        }
        _ => false,
    }
}

fn is_about_policy(input: &Input) -> bool {
    match input {
        Input::Peer { message, .. } => {
            matches!(message.body, PeerBody::PolicyQuery | PeerBody::Policy(_))
        }
        Input::Relayed(envelope) => matches!(envelope.message, RangeMessage::Policy(_)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use palisade_clock::Timestamp;
    use palisade_wire::{Commit, CommitRequest, LockClaim, Outcome, RangeId, SessionId, TxnId};

    use super::*;

    fn request(request_id: u64, operation: Operation) -> Input {
        let request = Request::new(request_id, operation);
        Input::Request { connection: ConnectionId(1), request }
    }

    fn get(kind: ReadKind) -> Operation {
        Operation::Get { range: RangeId(1), key: "k".into(), kind }
    }

    /// Takes all requests, and returns the ids of those in time and of the late ones.
    fn take(inbox: &mut Inbox, now_us: u64) -> (Vec<u64>, Vec<u64>) {
        inbox.begin_turn(now_us);
        let (mut fresh, mut late) = (Vec::new(), Vec::new());
        inbox.take_requests(now_us, |taken| {
            (if taken.is_late { &mut late } else { &mut fresh }).push(taken.request.request_id);
            true
        });
        (fresh, late)
    }

    #[test]
    fn request_age_counts_from_first_turn_that_finds_it() {
        let mut inbox = Inbox::default();
        inbox.push(request(1, get(ReadKind::Latest)));
        assert_eq!(take(&mut inbox, 10 * MAX_WAIT_US), (vec![1], vec![]), "no turn saw it before");
        inbox.push(request(2, get(ReadKind::Latest)));
        inbox.begin_turn(20 * MAX_WAIT_US);
        inbox.push(request(3, get(ReadKind::Latest)));
        inbox.begin_turn(20 * MAX_WAIT_US + 1);
        let in_time = take(&mut inbox, 21 * MAX_WAIT_US);
        assert_eq!(in_time, (vec![3], vec![2]));
        inbox.begin_turn(22 * MAX_WAIT_US);
        inbox.push(request(4, get(ReadKind::Latest)));
        assert_eq!(take(&mut inbox, 23 * MAX_WAIT_US), (vec![4], vec![]));
        assert!(inbox.is_empty());
    }

    #[test]
    fn request_is_late_once_its_client_has_given_up() {
        let mut inbox = Inbox::default();
        for (request_id, limit_us) in [(1, 2_000), (2, 3_000)] {
            let request = Request { limit_us, ..Request::new(request_id, get(ReadKind::Latest)) };
            inbox.push(Input::Request { connection: ConnectionId(1), request });
        }
        inbox.begin_turn(0);
        assert_eq!(take(&mut inbox, 2_000), (vec![2], vec![1]));
    }

    #[test]
    fn transactions_with_locks_are_never_late() {
        let mut inbox = Inbox::default();
        let owner = TxnId { session: SessionId(1), sequence: 1 };
        let token = Some(palisade_wire::LockToken { range: RangeId(1), term: 1, number: 1 });
        for (id, token) in [(1, None), (2, token)] {
            let claim = LockClaim { owner, start_ts: None, token };
            inbox.push(request(id, get(ReadKind::Locking(Locking::new(claim, true)))));
        }
        inbox.begin_turn(0);
        assert_eq!(take(&mut inbox, MAX_WAIT_US), (vec![2], vec![1]));
    }

    fn put(request_id: u64, range: u64) -> Input {
        let (txn, expires_ts) = (TxnId { session: SessionId(1), sequence: 1 }, Timestamp::MAX);
        let commit = Commit::new().put("k", "v");
        let commit = CommitRequest { txn, settled_below: 0, expires_ts, commit };
        let range = RangeId(range as u32);
        request(request_id, Operation::Commit { range, request: commit, claim: None })
    }

    /// Runs a turn that answers some requests. Returns those that it takes, and when one is due.
    fn turn(inbox: &mut Inbox, answered: &[u64], now_us: u64) -> (Vec<u64>, Option<u64>) {
        inbox.begin_turn(now_us);
        let taken = if inbox.has_due_requests() { take(inbox, now_us).0 } else { Vec::new() };
        let reply =
            |&request_id| (ConnectionId(1), Response { request_id, outcome: Outcome::Kept });
        let due_us = inbox.end_turn(&Vec::from_iter(answered.iter().map(reply)), now_us);
        (taken, due_us.map(|us| now_us + us))
    }

    /// Returns an inbox that has served twenty puts for so many ranges, and put 100 at 1,000 µs.
    fn after_a_burst(ranges: u64) -> Inbox {
        let mut inbox = Inbox::coalescing();
        (0..20).for_each(|id| inbox.push(put(id, 1 + id % ranges)));
        assert_eq!(turn(&mut inbox, &[], 0).0.len(), 20);
        turn(&mut inbox, &[0], 400);
        inbox.push(put(100, 1));
        assert_eq!(turn(&mut inbox, &[], 1_000).0, [100]);
        inbox
    }

    #[test]
    fn puts_for_a_busy_shard_wait_until_the_round_ends() {
        let mut inbox = after_a_burst(4);
        (101..103).for_each(|id| inbox.push(put(id, 2)));
        assert!(!inbox.needs_turn() && !inbox.is_empty());
        assert_eq!(turn(&mut inbox, &[], 1_100), (vec![], Some(4_000)), "no reply may ever come");
        assert_eq!(turn(&mut inbox, &[100], 1_400), (vec![], Some(1_700)));
        assert_eq!(turn(&mut inbox, &[], 1_700), (vec![101, 102], None));
    }

    #[test]
    fn read_or_a_large_batch_ends_the_wait() {
        let mut inbox = after_a_burst(4);
        inbox.push(put(101, 2));
        inbox.push(request(102, get(ReadKind::Latest)));
        assert!(inbox.needs_turn());
        assert_eq!(turn(&mut inbox, &[], 1_100).0, [101, 102]);
        (200..232).for_each(|id| inbox.push(put(id, 2)));
        assert!(!inbox.needs_turn());
        inbox.push(put(232, 2));
        assert_eq!(turn(&mut inbox, &[], 1_200).0.len(), 33);
    }

    #[test]
    fn lone_client_and_puts_for_one_range_do_not_wait() {
        let mut inbox = after_a_burst(1);
        inbox.push(put(101, 1));
        assert_eq!(turn(&mut inbox, &[100, 101], 1_009), (vec![101], None));
        for id in 102..200 {
            inbox.push(put(id, 1 + id % 4));
            assert_eq!(turn(&mut inbox, &[], 10 * id), (vec![id], None));
            turn(&mut inbox, &[id], 10 * id + 9);
        }
    }

    #[test]
    fn revocation_is_not_shed() {
        let mut inbox = Inbox::default();
        inbox.push(request(1, Operation::Policy("update".into())));
        inbox.begin_turn(0);
        assert_eq!(take(&mut inbox, MAX_WAIT_US), (vec![1], vec![]));
    }

    #[test]
    fn ticks_and_syncs_are_merged() {
        let mut inbox = Inbox::default();
        for appends in 1..=9 {
            inbox.push(Input::Durable { appends });
            inbox.push(Input::Tick);
        }
        assert!(inbox.take_tick() && !inbox.is_empty());
        assert_eq!(inbox.take_durable(), Some(9));
        assert!(inbox.is_empty());
    }

    #[test]
    fn inquiries_do_not_wait_behind_requests() {
        let mut inbox = Inbox::default();
        inbox.push(request(1, get(ReadKind::Latest)));
        inbox.push(request(2, Operation::Status));
        let (_, inquiry) = inbox.next_inquiry().expect("it waits");
        assert_eq!(inquiry.request_id, 2);
        assert!(inbox.next_inquiry().is_none() && !inbox.is_empty());
    }

    #[test]
    fn room_ends_at_a_number_of_inputs() {
        let mut inbox = Inbox::default();
        for id in 0..MAX_INPUTS as u64 {
            assert!(inbox.has_room_for_requests());
            inbox.push(request(id, get(ReadKind::Latest)));
        }
        assert!(!inbox.has_room_for_requests() && inbox.has_room_for_messages());
        inbox.begin_turn(0);
        inbox.take_requests(0, |_| false);
        assert!(inbox.has_room_for_requests());
        assert_eq!(take(&mut inbox, 0).0, Vec::from_iter(1..MAX_INPUTS as u64));
    }
}
