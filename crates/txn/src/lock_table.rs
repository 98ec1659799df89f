//! The lock table of a leader: strict two-phase locking with wound-wait.
//!
//! The problem: an interactive transaction must not see the partial effects of another one. The
//! naive way, locks that are granted in the order of the requests, deadlocks when two transactions
//! want each other's locks. The cost of a search for cycles grows with the number of waiting
//! requests.
//!
//! Wound-wait (Rosenkrantz, Stearns, Lewis 1978): each transaction has a priority, the time of its
//! first start, which it keeps over retries. A request waits if an older transaction holds a
//! conflicting lock. Otherwise the younger holders lose all their locks: they are "wounded". Waits
//! lead only from younger to older, so there are no cycles. The oldest transaction is never blocked
//! or wounded by others, so every transaction gets its locks in the end.
//!
//! A request is granted all of its locks at once, or none. It also waits for conflicting older
//! requests, or a stream of readers could keep a writer out for ever. Each waiting request is
//! queued behind exactly one [`Obstacle`], so the end of an obstacle wakes few requests.
//!
//! The next request of a transaction with many locks also asks for a few spans that cover them, and
//! these replace them: see `escalation`.
//!
//! Locks live in the leader's memory and end with its leadership. A transaction presents the token
//! that came with its first lock. If the leader's table does not know the token, the locks are
//! lost.
//!
//! The locks of a prepared transaction cannot be wounded: another range decides about it, and it
//! keeps them until the decision is known. It counts as older than all others, so all conflicting
//! requests wait for it. That can close a cycle over several ranges. The coordinator ends it by an
//! abort, once [`LockTable::blocks_older`] reports that an older transaction waits.

use std::collections::{BTreeMap, VecDeque};

use hashbrown::HashMap;
use palisade_clock::Timestamp;
use palisade_wire::{
    LockClaim, LockGrant, LockToken, MAX_COMMIT_BYTES, MAX_IDLE_US, MAX_LOCKS, MAX_PREPARE_BYTES,
    RangeId, Span, TxnId,
};
use smallvec::SmallVec;

use crate::{
    Footprint,
    escalation::{MAX_SPANS, cover, covers},
    lock_request::{LockError, LockEvent, LockRequest, Priority},
    lock_spans::{Hold, LockSpans, Strength},
};

/// Limit on registered transactions.
const MAX_OWNERS: usize = 16 * 1024;

/// The table keeps its memory for this many transactions.
const KEPT_OWNERS: usize = 256;

/// Limit on waiting requests.
const MAX_WAITING: usize = 16 * 1024;

/// Limit on the locks of all transactions, held or waited for.
const MAX_LOCKS_OF_ALL: usize = 256 * 1024;

/// The locks of a transaction are escalated at this size, so that they fit its `Prepare` entry.
const MAX_LOCKS_BYTES: usize = MAX_PREPARE_BYTES - MAX_COMMIT_BYTES - 32 * 1024;

/// The locks of one owner are searched one by one, up to this number.
const FEW_LOCKS: usize = 16;

/// A transaction without a request for this long, in microseconds, loses its locks. Its client may
/// be dead.
pub const IDLE_US: u64 = MAX_IDLE_US;

/// The locks of a range: their owners, and the requests that wait.
#[derive(Debug)]
pub struct LockTable {
    range: RangeId,
    /// No result may depend on their order.
    owners: HashMap<TxnId, Owner>,
    spans: LockSpans,
    /// The staged keys that owners have locked.
    footprints: Vec<(TxnId, Footprint)>,
    waiting: BTreeMap<Place, Waiting>,
    /// The requests that wait behind each obstacle.
    behind: BTreeMap<Obstacle, Vec<Place>>,
    events: VecDeque<(u64, LockEvent)>,
    /// The term or epoch in which locks are granted.
    term: u64,
    next_number: u64,
    /// The number of locks held or waited for.
    locks: usize,
    /// The time of the last call of `enter` or `expire`.
    now_us: u64,
}

/// The order of waiting requests: by age, then by ticket.
type Place = (Priority, u64);

#[derive(Debug)]
struct Owner {
    token: LockToken,
    priority: Priority,
    locks: SmallVec<[(Span, Strength); 2]>,
    /// The size of their spans.
    locks_bytes: usize,
    /// The ticket of its last request for spans that cover them.
    escalation: Option<u64>,
    /// Tickets of its waiting requests that keep their locks.
    waiting: Vec<u64>,
    idle_since_us: u64,
    /// If it is prepared, the priority that it had before.
    prepared: Option<Priority>,
    /// The first deadline of the rows that it has read.
    deadline_ts: Timestamp,
}

impl Owner {
    fn new(token: LockToken, priority: Priority, idle_since_us: u64) -> Self {
        let (locks, locks_bytes, escalation, waiting, prepared) = Default::default();
        let deadline_ts = Timestamp::MAX;
        Self {
            token,
            priority,
            locks,
            locks_bytes,
            escalation,
            waiting,
            idle_since_us,
            prepared,
            deadline_ts,
        }
    }

    /// Returns true if its locks are to be escalated, in a table with `all_locks`.
    fn has_too_many(&self, all_locks: usize) -> bool {
        let most = if all_locks > MAX_LOCKS_OF_ALL / 4 * 3 { 4 * MAX_SPANS } else { MAX_LOCKS };
        (self.locks.len() >= most || self.locks_bytes >= MAX_LOCKS_BYTES)
            && self.escalation.is_none_or(|ticket| !self.waiting.contains(&ticket))
    }
}

#[derive(Debug)]
struct Waiting {
    request: LockRequest,
    behind: Obstacle,
}

/// The one thing that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    /// The locks of an older transaction.
    Owner(TxnId),
    /// An older waiting request.
    Ticket(u64),
}

impl LockTable {
    /// Creates the table of a range, without locks. Tokens are numbered from `first_number` on,
    /// which should be random: a chain's head that restarts within its epoch must not accept a
    /// token from before.
    pub fn new(range: RangeId, first_number: u64) -> Self {
        Self {
            range,
            owners: HashMap::default(),
            spans: LockSpans::default(),
            footprints: Vec::new(),
            waiting: BTreeMap::new(),
            behind: BTreeMap::new(),
            events: VecDeque::new(),
            term: 0,
            next_number: first_number,
            locks: 0,
            now_us: 0,
        }
    }

    /// Returns true if there are no transactions, no waiting requests and no events.
    pub fn is_empty(&self) -> bool {
        self.owners.is_empty() && self.waiting.is_empty() && self.events.is_empty()
    }

    /// Registers a transaction, or checks the token of a registered one and restarts its idle time.
    /// A new transaction's priority is the `start_ts` of its claim, or `fresh_ts` if it has none.
    ///
    /// # Errors
    ///
    /// - [`LockError::Lost`] if the claim has a token that the table does not know. Not retryable.
    /// - [`LockError::Full`] if too many transactions are registered. Retryable.
    pub fn enter(
        &mut self,
        claim: LockClaim,
        fresh_ts: Timestamp,
        now_us: u64,
    ) -> Result<LockGrant, LockError> {
        let LockClaim { owner: txn, start_ts, token } = claim;
        self.now_us = now_us;
        if let Some(owner) = self.owners.get_mut(&txn) {
            // A prepared transaction makes no further requests. This one is late.
            if token.is_some_and(|token| token != owner.token) || owner.prepared.is_some() {
                return Err(LockError::Lost);
            }
            owner.idle_since_us = now_us;
            return Ok(LockGrant { start_ts: owner.priority.start_ts, token: owner.token });
        }
        if token.is_some() {
            return Err(LockError::Lost);
        }
        if self.owners.len() >= MAX_OWNERS {
            return Err(LockError::Full);
        }
        let start_ts = start_ts.unwrap_or(fresh_ts);
        let token = self.next_token();
        self.owners.insert(txn, Owner::new(token, Priority { start_ts, txn }, now_us));
        Ok(LockGrant { start_ts, token })
    }

    fn next_token(&mut self) -> LockToken {
        let number = self.next_number;
        self.next_number = number.wrapping_add(1);
        LockToken { range: self.range, term: self.term, number }
    }

    /// Records that a transaction has read a row with this deadline. Its locks do not keep the row
    /// from expiring, so it must commit before.
    pub fn add_deadline(&mut self, txn: TxnId, deadline_ts: Timestamp) {
        if let Some(owner) = self.owners.get_mut(&txn) {
            owner.deadline_ts = owner.deadline_ts.min(deadline_ts);
        }
    }

    /// Returns the first deadline of the rows that a transaction has read, or [`Timestamp::MAX`].
    pub fn deadline_ts(&self, txn: TxnId) -> Timestamp {
        self.owners.get(&txn).map_or(Timestamp::MAX, |owner| owner.deadline_ts)
    }

    /// Returns the spans that a transaction has locked.
    pub fn spans_of(&self, txn: TxnId) -> impl Iterator<Item = &Span> {
        self.owners.get(&txn).map_or(&[][..], |owner| &owner.locks).iter().map(|(span, _)| span)
    }

    /// Makes a transaction keep its locks until [`LockTable::resolve`]. Its waiting requests end as
    /// [`LockEvent::Wounded`]. Has no effect if it is prepared already.
    ///
    /// # Panics
    ///
    /// If the transaction is not registered.
    pub fn prepare(&mut self, txn: TxnId) {
        let owner = self.owners.get_mut(&txn).expect("a transaction with locks is registered");
        if owner.prepared.is_some() {
            return;
        }
        let born =
            std::mem::replace(&mut owner.priority, Priority { start_ts: Timestamp::ZERO, txn });
        owner.prepared = Some(born);
        if owner.waiting.is_empty() {
            return;
        }
        let mut gone = VecDeque::new();
        for ticket in std::mem::take(&mut owner.waiting) {
            self.leave((born, ticket), &mut gone);
            self.events.push_back((ticket, LockEvent::Wounded));
        }
        // Last, or a request of the same age could still wound it.
        self.wake(gone);
    }

    /// Adds a transaction that was prepared under an earlier leader, with its locks. Call this for
    /// all of them before the first request of a term.
    pub fn restore(
        &mut self,
        born: Priority,
        locks: &[(Span, Strength)],
        footprint: Option<Footprint>,
    ) {
        let (txn, token) = (born.txn, self.next_token());
        let owner = Owner::new(token, Priority { start_ts: Timestamp::ZERO, txn }, 0);
        // A client may have used the name for several transactions.
        self.owners.entry(txn).or_insert(Owner { prepared: Some(born), ..owner });
        self.lock(txn, locks.iter().cloned());
        self.footprints.extend(footprint.map(|footprint| (txn, footprint)));
    }

    /// Returns true if a transaction is prepared.
    pub fn is_prepared(&self, txn: TxnId) -> bool {
        self.owners.get(&txn).is_some_and(|owner| owner.prepared.is_some())
    }

    /// Returns true if a request of a transaction waits for locks.
    pub fn is_waiting(&self, txn: TxnId) -> bool {
        !self.waiting.is_empty() && self.owners.get(&txn).is_some_and(|it| !it.waiting.is_empty())
    }

    /// Returns true if a request of an older transaction waits for the locks of a prepared one.
    pub fn blocks_older(&self, txn: TxnId) -> bool {
        let born = self.owners.get(&txn).and_then(|owner| owner.prepared);
        let behind = self.behind.get(&Obstacle::Owner(txn));
        let mut waiting = behind.into_iter().flatten();
        born.is_some_and(|born| waiting.any(|(priority, _)| *priority < born))
    }

    /// Returns true if a transaction still has all the locks that it was granted under `token`.
    pub fn is_held(&self, txn: TxnId, token: LockToken) -> bool {
        self.owners.get(&txn).is_some_and(|owner| owner.token == token)
    }

    /// Returns the token of a transaction that is registered.
    pub fn token_of(&self, txn: TxnId) -> Option<LockToken> {
        self.owners.get(&txn).map(|owner| owner.token)
    }

    /// Requests locks. Returns true if they are granted at once; the caller acts on that before it
    /// takes events. Returns false if the request waits; an event then reports its end. In both
    /// cases there may be events of other requests.
    ///
    /// # Errors
    ///
    /// [`LockError::Full`] if the table has too many locks, or if too many requests wait.
    /// Retryable.
    ///
    /// # Panics
    ///
    /// If the request keeps its locks and its transaction is not registered or has another
    /// priority.
    pub fn request(&mut self, mut request: LockRequest) -> Result<bool, LockError> {
        let mut has_room = self.locks + request.wants.len() <= MAX_LOCKS_OF_ALL;
        if request.keeps {
            let owner = self.owners.get_mut(&request.priority.txn);
            let owner = owner.expect("an owner of locks is registered");
            assert_eq!(
                owner.priority, request.priority,
                "a priority changes only with a new start"
            );
            if request.may_escalate && owner.has_too_many(self.locks) {
                has_room |= owner.locks.len() > request.wants.len();
                owner.escalation = Some(request.ticket);
                request.wants.extend(cover(&owner.locks));
            }
        }
        if !has_room {
            return Err(LockError::Full);
        }
        request.wants.sort_unstable_by(|(one, _), (other, _)| one.begin.cmp(&other.begin));
        if self.is_uncontended(&request) {
            self.keep(request);
            return Ok(true);
        }
        match self.older_obstacle(&request) {
            None => {
                let mut gone = VecDeque::new();
                self.grant(request, &mut gone);
                self.wake(gone);
                Ok(true)
            }
            Some(_) if self.waiting.len() >= MAX_WAITING => Err(LockError::Full),
            Some(obstacle) => {
                self.wait(request, obstacle);
                Ok(false)
            }
        }
    }

    /// Returns true if a request for exclusive locks on some keys would change nothing, because
    /// their transaction has them. May return false although it has.
    pub(crate) fn has_locked<'a>(
        &self,
        txn: TxnId,
        mut keys: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        let Some(Owner { locks, priority, .. }) = self.owners.get(&txn) else { return false };
        let is_locked = |key: &[u8]| {
            // A footprint may hold the first key of a span that does not meet it.
            let mut exclusive = locks.iter().filter(|(_, it)| *it == Strength::Exclusive);
            exclusive.any(|(span, _)| span.begin == key && span.is_key())
        };
        locks.len() <= FEW_LOCKS && !self.has_older_waiter(*priority) && keys.all(is_locked)
    }

    fn has_older_waiter(&self, priority: Priority) -> bool {
        self.waiting.first_key_value().is_some_and(|((oldest, _), _)| *oldest <= priority)
    }

    /// Returns true if a request meets no lock of others and no older request, as most do.
    fn is_uncontended(&self, request: &LockRequest) -> bool {
        let own = request.keeps.then_some(request.priority.txn);
        self.footprints.is_empty()
            && request.footprint.is_none()
            && !self.has_older_waiter(request.priority)
            && request.wants.iter().all(|(span, _)| self.spans.is_free(span, own))
    }

    /// Returns true if a request would be granted at once, and would take no locks from others.
    pub fn is_free(&self, request: &LockRequest) -> bool {
        self.conflicting(request).next().is_none() && self.older_obstacle(request).is_none()
    }

    /// Releases all locks of a transaction, unless it is prepared. Its waiting requests end as
    /// [`LockEvent::Wounded`].
    pub fn release(&mut self, txn: TxnId) {
        if !self.is_prepared(txn) {
            self.resolve(txn);
        }
    }

    /// Does that for all transactions.
    pub fn release_all(&mut self) {
        let mut gone = VecDeque::new();
        for txn in sorted(self.owners.iter().filter(|(_, owner)| owner.prepared.is_none())) {
            self.remove(txn, &mut gone);
        }
        self.wake(gone);
    }

    /// Releases all locks of a transaction, also if it is prepared.
    pub fn resolve(&mut self, txn: TxnId) {
        let mut gone = VecDeque::new();
        self.remove(txn, &mut gone);
        if !gone.is_empty() {
            self.wake(gone);
        }
    }

    /// Takes the next event: the ticket of a request that had to wait, and how it ended. The caller
    /// must act on all events before the next request.
    pub fn next_event(&mut self) -> Option<(u64, LockEvent)> {
        self.events.pop_front()
    }

    /// Grants locks in this term or epoch from now on.
    ///
    /// # Panics
    ///
    /// If the table is not empty.
    pub fn begin_term(&mut self, term: u64) {
        assert!(self.is_empty(), "locks of term {} are held when term {term} begins", self.term);
        self.term = term;
    }

    /// Drops all locks and requests, without events. Returns the number of the next token, at which
    /// a later table of the range must continue.
    pub fn end_term(&mut self) -> u64 {
        *self = Self::new(self.range, self.next_number);
        self.next_number
    }

    /// Ends waiting requests whose deadline has passed, and transactions that were idle for
    /// [`IDLE_US`]. `now_us` is the monotonic clock in microseconds.
    pub fn expire(&mut self, now_us: u64) {
        self.now_us = now_us;
        let late = self.waiting.iter().filter(|(_, waiting)| waiting.request.deadline_us <= now_us);
        let mut gone = VecDeque::new();
        for place in late.map(|(place, _)| *place).collect::<Vec<_>>() {
            self.leave(place, &mut gone);
            self.events.push_back((place.1, LockEvent::TimedOut));
        }
        let is_idle = |owner: &Owner| {
            let is_late = owner.idle_since_us + IDLE_US <= now_us;
            is_late && owner.waiting.is_empty() && owner.prepared.is_none()
        };
        let idle = self.owners.iter().filter(|(_, owner)| is_idle(owner));
        for txn in sorted(idle) {
            self.remove(txn, &mut gone);
        }
        self.wake(gone);
        // A burst of transactions must not keep its memory, which each call here would scan.
        self.owners.shrink_to(KEPT_OWNERS.max(4 * self.owners.len()));
    }

    /// Returns an older request or an older owner that a request must wait for, if there is one.
    fn older_obstacle(&self, request: &LockRequest) -> Option<Obstacle> {
        let LockRequest { ticket, priority, keeps, .. } = request;
        let older = self.waiting.range(..(*priority, *ticket)).rev();
        for ((other, ticket), waiting) in older {
            let same = *keeps && waiting.request.keeps && other.txn == priority.txn;
            if !same && request.conflicts(&waiting.request) {
                return Some(Obstacle::Ticket(*ticket));
            }
        }
        let mut holders = self.conflicting(request);
        let is_older = |txn: &TxnId| {
            let owner = &self.owners[txn];
            owner.prepared.is_some() || owner.priority < *priority
        };
        holders.find(is_older).map(Obstacle::Owner)
    }

    /// Returns the owners of locks that conflict with a request. An owner may be returned several
    /// times.
    fn conflicting<'a>(&'a self, request: &'a LockRequest) -> impl Iterator<Item = TxnId> {
        let is_other = |txn: &TxnId| !request.keeps || *txn != request.priority.txn;
        let of_spans = request.wants.iter().flat_map(|(span, strength)| {
            self.spans.holders(span).filter(|hold| hold.strength.conflicts(*strength))
        });
        let staged =
            self.footprints.iter().filter(move |(txn, it)| is_other(txn) && request.meets(it));
        let owners = request.footprint.iter().flat_map(|_| &self.owners);
        let of_staged =
            owners.filter(move |(txn, it)| is_other(txn) && request.stages_any(&it.locks));
        let of_staged = std::iter::once(of_staged).flat_map(sorted);
        let of_spans = of_spans.map(|hold| hold.owner).filter(is_other);
        of_spans.chain(staged.map(|(txn, _)| *txn)).chain(of_staged)
    }

    /// Grants a request that has no older obstacle. Wounds the younger owners that conflict with
    /// it.
    fn grant(&mut self, request: LockRequest, gone: &mut VecDeque<Obstacle>) {
        for txn in self.conflicting(&request).collect::<Vec<_>>() {
            self.remove(txn, gone);
        }
        self.keep(request);
    }

    /// Adds the locks of a granted request, if it keeps them.
    #[inline]
    fn keep(&mut self, mut request: LockRequest) {
        if !request.keeps {
            return;
        }
        let txn = request.priority.txn;
        let owner = self.owners.get_mut(&txn).expect("it keeps locks");
        if owner.escalation == Some(request.ticket) {
            owner.locks_bytes = 0;
            let mut locks = std::mem::take(&mut owner.locks);
            self.unlock(txn, &locks);
            // Others were granted while this request waited.
            let (keys, spans): (Vec<_>, _) = request.wants.iter().partition(|it| it.0.is_key());
            locks.retain(|lock| !spans.iter().chain(&keys).any(|wanted| covers(wanted, lock)));
            self.lock(txn, locks.into_iter());
        }
        self.lock(txn, request.wants.drain(..));
        if let Some(footprint) = request.footprint {
            self.footprints.retain(|(other, _)| *other != txn);
            self.footprints.push((txn, footprint));
        }
    }

    fn lock(&mut self, txn: TxnId, locks: impl Iterator<Item = (Span, Strength)>) {
        let owner = self.owners.get_mut(&txn).expect("it keeps locks");
        for (span, strength) in locks {
            self.spans.hold(&span, Hold { owner: txn, strength });
            owner.locks_bytes += span.bytes();
            owner.locks.push((span, strength));
            self.locks += 1;
        }
    }

    /// Releases all locks of a transaction, which were taken out of its owner.
    fn unlock(&mut self, txn: TxnId, locks: &[(Span, Strength)]) {
        locks.iter().for_each(|(span, _)| self.spans.release(span, txn));
        self.locks -= locks.len();
    }

    fn wait(&mut self, request: LockRequest, behind: Obstacle) {
        let place = (request.priority, request.ticket);
        if request.keeps {
            let owner = self.owners.get_mut(&request.priority.txn).expect("it keeps locks");
            owner.waiting.push(request.ticket);
        }
        self.behind.entry(behind).or_default().push(place);
        self.locks += request.wants.len();
        let before = self.waiting.insert(place, Waiting { request, behind });
        assert!(before.is_none(), "{place:?} waits twice");
    }

    /// Removes a request that waits.
    fn leave(&mut self, place: Place, gone: &mut VecDeque<Obstacle>) {
        let (priority, ticket) = place;
        let waiting = self.waiting.remove(&place).expect("the place belongs to a waiter");
        let behind = waiting.behind;
        self.locks -= waiting.request.wants.len();
        if let Some(others) = self.behind.get_mut(&behind) {
            others.retain(|other| *other != place);
            if others.is_empty() {
                self.behind.remove(&behind);
            }
        }
        if let Some(owner) = self.owners.get_mut(&priority.txn) {
            owner.waiting.retain(|other| *other != ticket);
            owner.idle_since_us = self.now_us;
        }
        gone.push_back(Obstacle::Ticket(ticket));
    }

    fn remove(&mut self, txn: TxnId, gone: &mut VecDeque<Obstacle>) {
        let Some(owner) = self.owners.remove(&txn) else { return };
        // A table without owners gets no ticks.
        if self.owners.is_empty() && self.owners.capacity() > 2 * KEPT_OWNERS {
            self.owners.shrink_to(KEPT_OWNERS);
        }
        self.unlock(txn, &owner.locks);
        self.footprints.retain(|(other, _)| *other != txn);
        for ticket in owner.waiting {
            self.leave((owner.priority, ticket), gone);
            self.events.push_back((ticket, LockEvent::Wounded));
        }
        if !self.behind.is_empty() {
            gone.push_back(Obstacle::Owner(txn));
        }
    }

    /// Reconsiders the requests that waited behind the obstacles in `gone`, the oldest first.
    fn wake(&mut self, mut gone: VecDeque<Obstacle>) {
        while let Some(obstacle) = gone.pop_front() {
            let mut places = self.behind.remove(&obstacle).unwrap_or_default();
            places.sort_unstable();
            for place in places {
                // A request granted earlier in this loop may have wounded this one.
                let Some(mut waiting) = self.waiting.remove(&place) else { continue };
                match self.older_obstacle(&waiting.request) {
                    Some(behind) => {
                        self.behind.entry(behind).or_default().push(place);
                        waiting.behind = behind;
                        self.waiting.insert(place, waiting);
                    }
                    None => {
                        // Granted before the requests behind the owners that it wounds are
                        // reconsidered.
                        self.locks -= waiting.request.wants.len();
                        self.grant(waiting.request, &mut gone);
                        if let Some(owner) = self.owners.get_mut(&place.0.txn) {
                            owner.waiting.retain(|other| *other != place.1);
                            owner.idle_since_us = self.now_us;
                        }
                        self.events.push_back((place.1, LockEvent::Granted));
                        gone.push_back(Obstacle::Ticket(place.1));
                    }
                }
            }
        }
    }
}

fn sorted<'a>(owners: impl Iterator<Item = (&'a TxnId, &'a Owner)>) -> Vec<TxnId> {
    let mut txns: Vec<_> = owners.map(|(txn, _)| *txn).collect();
    txns.sort_unstable();
    txns
}

#[cfg(test)]
mod tests;
