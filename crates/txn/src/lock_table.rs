//! The lock table of a leader: strict two-phase locking with wound-wait.
//!
//! Wound-wait (Rosenkrantz, Stearns, Lewis 1978): each transaction has a priority, the time of its
//! first start, which it keeps over retries. A request waits if an older transaction holds a
//! conflicting lock. Otherwise the younger holders lose all their locks: they are "wounded". Waits
//! lead only from younger to older, so there are no cycles, and the oldest transaction always wins.
//!
//! Two kinds of transactions are never wounded, so they may wait in a cycle:
//! - A *prepared* one keeps its locks until another range decides. Its coordinator aborts it once
//!   [`LockTable::blocks_older`] reports that an older transaction waits.
//! - A *patient* one queues in the order of arrival: see `patient`. `cycles` ends its cycles.
//!
//! A request is granted all of its locks at once, or none. It also waits for conflicting older
//! requests, or a stream of readers could keep a writer out for ever. Each waiting request is
//! queued behind exactly one [`Obstacle`], so the end of an obstacle wakes few requests. The next
//! request of a transaction with many locks replaces them by a few spans: see `escalation`.
//!
//! Locks live in the leader's memory. A transaction presents the token that came with its first
//! lock. If the leader's table does not know the token, the locks are lost.

mod cycles;
mod owner;
mod patient;

use std::collections::{BTreeMap, VecDeque};

use hashbrown::HashMap;
use palisade_clock::Timestamp;
use palisade_wire::{LockClaim, LockGrant, LockToken, MAX_IDLE_US, RangeId, Span, TxnId};

use self::owner::{MAX_LOCKS_OF_ALL, MERGED, Owner, Place};
use crate::{
    Footprint, Strength,
    escalation::{cover, covers},
    lock_request::{LockError, LockEvent, LockRequest, OF_COMMIT, Precedence, Priority},
    lock_spans::{Hold, LockSpans},
};

/// Limit on registered transactions.
const MAX_OWNERS: usize = 16 * 1024;

/// The table keeps its memory for this many transactions.
const KEPT_OWNERS: usize = 256;

/// Limit on waiting requests.
const MAX_WAITING: usize = 16 * 1024;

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
    /// True once a request of a patient transaction has waited. No cycle exists without one.
    has_patient_waits: bool,
}

#[derive(Debug)]
struct Waiting {
    request: LockRequest,
    behind: Obstacle,
    /// When it began to wait, on the monotonic clock.
    since_us: u64,
}

/// The one thing that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    /// The locks of a transaction.
    Owner(TxnId),
    /// An older waiting request.
    Request(Place),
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
            has_patient_waits: false,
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
    /// - [`LockError::Full`] if too many transactions are registered, or a patient one without a
    ///   token is prepared. Retryable.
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
                // Or the commit of a patient one is aborted, which this range is still to learn.
                let is_early = txn.is_patient() && token.is_none();
                return Err(if is_early { LockError::Full } else { LockError::Lost });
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
        for place in std::mem::take(&mut owner.waiting) {
            self.leave(place, &mut gone);
            self.events.push_back((place.1, LockEvent::Wounded));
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
        self.lock(txn, locks.iter().cloned(), OF_COMMIT);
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

    /// Returns true if a request waits for the locks of a prepared transaction, and would wound it
    /// otherwise.
    pub fn blocks_older(&self, txn: TxnId) -> bool {
        let born = self.owners.get(&txn).and_then(|owner| owner.prepared);
        let mut places = self.behind.get(&Obstacle::Owner(txn)).into_iter().flatten();
        born.is_some_and(|born| places.any(|place| self.waiting[place].request.wounds(born)))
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
    /// If the request keeps its locks and its transaction is not registered, or has another
    /// priority and is not patient.
    pub fn request(&mut self, mut request: LockRequest) -> Result<bool, LockError> {
        let mut has_room = self.locks + request.wants.len() <= MAX_LOCKS_OF_ALL;
        if request.keeps {
            let is_patient = request.priority.txn.is_patient();
            request.may_escalate |= is_patient && self.escalates_without_waiting(&request);
            let owner = self.owners.get_mut(&request.priority.txn);
            let owner = owner.expect("an owner of locks is registered");
            if is_patient {
                Self::keep_place(owner, &mut request);
            } else {
                assert_eq!(owner.priority, request.priority, "only a new start changes it");
            }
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
                let place = (request.priority, request.ticket);
                self.wait(request, obstacle);
                if self.may_close_cycle(place) {
                    self.wake_and_search(VecDeque::new(), vec![place]);
                }
                Ok(false)
            }
        }
    }

    /// Returns false if no other request can wait for the transaction of a new one. So a long queue
    /// for one key needs no search.
    fn may_close_cycle(&self, place: Place) -> bool {
        let has_locks = self.owners.get(&place.0.txn).is_some_and(|it| !it.locks.is_empty());
        let is_last = self.waiting.last_key_value().is_some_and(|(last, _)| *last == place);
        self.has_patient_waits && (has_locks || !is_last)
    }

    /// Returns true if a request for locks on some keys would change nothing, because their
    /// transaction has them. May return false although it has.
    pub(crate) fn has_locked<'a>(
        &self,
        txn: TxnId,
        strength: Strength,
        mut keys: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        let Some(Owner { locks, priority, reader, .. }) = self.owners.get(&txn) else {
            return false;
        };
        let is_locked = |key: &[u8]| {
            // A footprint may hold the first key of a span that does not meet it.
            let mut strong = locks.iter().filter(|(_, it)| *it >= strength);
            strong.any(|(span, _)| span.begin == key && span.is_key())
        };
        let is_first = match reader {
            Some(reader) => !reader.has_inherited,
            None => !self.has_older_waiter(*priority),
        };
        locks.len() <= FEW_LOCKS && is_first && keys.all(is_locked)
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

    /// Returns true if a transaction has so many locks that its next request may escalate them.
    pub(crate) fn must_escalate(&self, txn: TxnId) -> bool {
        self.owners.get(&txn).is_some_and(|owner| owner.has_too_many(self.locks))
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
        self.wake(gone);
    }

    /// Takes the next event: the ticket of a request that had to wait, and how it ended. The caller
    /// must act on all events before the next request.
    pub fn next_event(&mut self) -> Option<(u64, LockEvent)> {
        self.events.pop_front()
    }

    /// Returns the term or epoch in which locks are granted.
    pub(crate) fn term(&self) -> u64 {
        self.term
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

    /// Returns an older request or an owner that a request must wait for, if there is one.
    fn older_obstacle(&self, request: &LockRequest) -> Option<Obstacle> {
        if request.precedence == Precedence::InOrder {
            for (place, waiting) in self.waiting.range(..(request.priority, request.ticket)).rev() {
                if request.conflicts(&waiting.request) && !self.passes(request, &waiting.request) {
                    return Some(Obstacle::Request(*place));
                }
            }
        }
        self.conflicting(request).find(|txn| self.must_wait(request, *txn)).map(Obstacle::Owner)
    }

    /// Returns true if a request need not wait for an older one: both are of one transaction, or
    /// the older one waits for its locks and can't take them.
    fn passes(&self, request: &LockRequest, older: &LockRequest) -> bool {
        let (txn, other) = (request.priority.txn, older.priority.txn);
        let is_blocked = || self.conflicting(older).any(|holder| holder == txn);
        request.keeps
            && (older.keeps && other == txn
                || (txn.is_patient() || other.is_patient()) && is_blocked())
    }

    /// Returns true if a request can't take the conflicting locks of an owner.
    fn must_wait(&self, request: &LockRequest, holder: TxnId) -> bool {
        let owner = &self.owners[&holder];
        owner.prepared.is_some() || !request.wounds(owner.priority)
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
            (owner.locks_bytes, request.number) = (0, MERGED);
            owner.reader.iter_mut().for_each(|reader| reader.numbers.clear());
            let mut locks = std::mem::take(&mut owner.locks);
            self.unlock(txn, &locks);
            // Others were granted while this request waited.
            let (keys, spans): (Vec<_>, _) = request.wants.iter().partition(|it| it.0.is_key());
            locks.retain(|lock| !spans.iter().chain(&keys).any(|wanted| covers(wanted, lock)));
            self.lock(txn, locks.into_iter(), MERGED);
        }
        self.lock(txn, request.wants.drain(..), request.number);
        if let Some(footprint) = request.footprint {
            self.footprints.retain(|(other, _)| *other != txn);
            self.footprints.push((txn, footprint));
        }
    }

    /// Adds the locks of the request with this number.
    fn lock(&mut self, txn: TxnId, locks: impl Iterator<Item = (Span, Strength)>, number: u32) {
        let owner = self.owners.get_mut(&txn).expect("it keeps locks");
        for (span, strength) in locks {
            self.spans.hold(&span, Hold { owner: txn, strength });
            owner.locks_bytes += span.bytes();
            owner.locks.push((span, strength));
            self.locks += 1;
        }
        if let Some(reader) = &mut owner.reader {
            reader.numbers.resize(owner.locks.len(), number);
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
            owner.waiting.push(place);
        }
        self.behind.entry(behind).or_default().push(place);
        self.locks += request.wants.len();
        self.has_patient_waits |= request.priority.txn.is_patient();
        let before = self.waiting.insert(place, Waiting { request, behind, since_us: self.now_us });
        assert!(before.is_none(), "{place:?} waits twice");
    }

    /// Removes a request that waits.
    fn leave(&mut self, place: Place, gone: &mut VecDeque<Obstacle>) {
        let waiting = self.waiting.remove(&place).expect("the place belongs to a waiter");
        let behind = waiting.behind;
        self.locks -= waiting.request.wants.len();
        if let Some(others) = self.behind.get_mut(&behind) {
            others.retain(|other| *other != place);
            if others.is_empty() {
                self.behind.remove(&behind);
            }
        }
        if let Some(owner) = self.owners.get_mut(&place.0.txn) {
            owner.waiting.retain(|other| *other != place);
            owner.idle_since_us = self.now_us;
        }
        gone.push_back(Obstacle::Request(place));
    }

    fn remove(&mut self, txn: TxnId, gone: &mut VecDeque<Obstacle>) {
        let Some(owner) = self.owners.remove(&txn) else { return };
        // A table without owners gets no ticks.
        if self.owners.is_empty() && self.owners.capacity() > 2 * KEPT_OWNERS {
            self.owners.shrink_to(KEPT_OWNERS);
        }
        self.unlock(txn, &owner.locks);
        self.footprints.retain(|(other, _)| *other != txn);
        for place in owner.waiting {
            self.leave(place, gone);
            self.events.push_back((place.1, LockEvent::Wounded));
        }
        if !self.behind.is_empty() {
            gone.push_back(Obstacle::Owner(txn));
        }
    }

    /// Reconsiders the requests that waited behind the obstacles in `gone`.
    #[inline]
    fn wake(&mut self, gone: VecDeque<Obstacle>) {
        if !gone.is_empty() {
            self.wake_and_search(gone, Vec::new());
        }
    }

    /// Does that, and ends the cycles through the requests that have `moved` behind an obstacle.
    fn wake_and_search(&mut self, mut gone: VecDeque<Obstacle>, mut moved: Vec<Place>) {
        self.reconsider(&mut gone, &mut moved);
        while let Some(place) = moved.last().copied() {
            if !self.end_cycle_through(place, &mut gone) {
                moved.pop();
            }
            self.reconsider(&mut gone, &mut moved);
        }
    }

    /// Grants the requests behind some obstacles, the oldest first, or moves them behind others.
    fn reconsider(&mut self, gone: &mut VecDeque<Obstacle>, moved: &mut Vec<Place>) {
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
                        moved.extend(self.has_patient_waits.then_some(place));
                    }
                    None => {
                        // Granted before the requests behind the owners that it wounds are
                        // reconsidered.
                        self.locks -= waiting.request.wants.len();
                        self.grant(waiting.request, gone);
                        if let Some(owner) = self.owners.get_mut(&place.0.txn) {
                            owner.waiting.retain(|other| *other != place);
                            owner.idle_since_us = self.now_us;
                        }
                        self.events.push_back((place.1, LockEvent::Granted));
                        gone.push_back(Obstacle::Request(place));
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
mod patient_tests;
#[cfg(test)]
mod tests;
