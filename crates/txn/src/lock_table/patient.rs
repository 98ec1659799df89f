//! The locks of patient transactions, which outlast a cancelled request, an aborted commit and a
//! planned change of the leader.
//!
//! After the last two, the owner has a new token, and its locks are only *reserved*: they keep
//! others out, but its client has to read their keys again before it relies on them. So no rule in
//! this file is needed for the order of transactions.

use std::{collections::VecDeque, mem, ops::RangeBounds};

use palisade_clock::Timestamp;
use palisade_wire::{LockChange, TxnId};

use super::{
    IDLE_US, LockTable, MAX_OWNERS, Obstacle, Waiting,
    owner::{MAX_LOCKS_OF_ALL, NEARLY_FULL_LOCKS, Owner},
};
use crate::{
    LockEvent, LockRequest, Priority,
    escalation::cover,
    hand_over::{HandedLock, HandedOwner},
    lock_request::{OF_COMMIT, Precedence},
};

/// An escalation that would have to wait is tried again after so many further locks.
const ESCALATION_INTERVAL: usize = 1024;

impl LockTable {
    /// Gives the read of a patient owner the place at which it first arrived. It is sent again
    /// whenever its deadline has passed.
    pub(super) fn keep_place(owner: &mut Owner, request: &mut LockRequest) {
        if request.number != OF_COMMIT {
            let arrival = &mut owner.begin_reading().arrival;
            arrival.take_if(|(number, _)| *number != request.number);
            let (_, arrival_ts) =
                arrival.get_or_insert((request.number, request.priority.start_ts));
            request.priority.start_ts = *arrival_ts;
        }
    }

    /// Returns true if a read that is not to wait should escalate the locks of its patient owner.
    /// Most of its reads are of that kind. In a table that is nearly full, it waits after all.
    pub(super) fn escalates_without_waiting(&self, request: &LockRequest) -> bool {
        let owner = &self.owners[&request.priority.txn];
        let is_cover_free = || {
            let mut wide = LockRequest { wants: cover(&owner.locks).collect(), ..request.clone() };
            wide.wants.sort_unstable_by(|(one, _), (other, _)| one.begin.cmp(&other.begin));
            self.is_free(&wide)
        };
        !request.may_escalate
            && owner.has_too_many(self.locks)
            && (self.locks > NEARLY_FULL_LOCKS
                || owner.locks.len().is_multiple_of(ESCALATION_INTERVAL) && is_cover_free())
    }

    /// Restarts the idle time of a patient transaction, whose client may not know its token.
    pub(crate) fn renew(&mut self, txn: TxnId, now_us: u64) {
        if let Some(owner) = self.owners.get_mut(&txn) {
            owner.idle_since_us = now_us;
        }
    }

    /// Ends the aborted commit of a transaction, also if it is prepared. Releases its locks, or
    /// reserves them if it is patient.
    pub fn abort(&mut self, txn: TxnId) {
        if self.owners.get(&txn).is_none_or(|owner| owner.reader.is_none()) {
            return self.resolve(txn);
        }
        let token = self.next_token();
        let owner = self.owners.get_mut(&txn).expect("it was found above");
        owner.priority = owner.prepared.take().unwrap_or(owner.priority);
        (owner.token, owner.deadline_ts) = (token, Timestamp::MAX);
        owner.idle_since_us = self.now_us;
        self.footprints.retain(|(other, _)| *other != txn);
        let mut gone = VecDeque::from([Obstacle::Owner(txn)]);
        self.withdraw(txn, &.., &mut gone);
        self.release_numbered(txn, &(OF_COMMIT..));
        self.wake(gone);
    }

    /// Does that unless the transaction is prepared.
    pub fn abort_unprepared(&mut self, txn: TxnId) {
        if !self.is_prepared(txn) {
            self.abort(txn);
        }
    }

    /// Carries out a change that a patient transaction has sent. A prepared one makes none.
    pub fn change(&mut self, txn: TxnId, change: &LockChange) {
        let owner = self.owners.get_mut(&txn).filter(|owner| owner.prepared.is_none());
        let Some(reader) = owner.and_then(|owner| owner.reader.as_mut()) else { return };
        let mut gone = VecDeque::new();
        match change {
            LockChange::Release(numbers) => {
                reader.released = numbers.clone();
                self.withdraw(txn, numbers, &mut gone);
                self.release_numbered(txn, numbers);
                gone.push_back(Obstacle::Owner(txn));
            }
            LockChange::Overtake(number) => {
                self.promote((txn, *number), Precedence::BeforeQueue, &mut gone);
            }
            LockChange::Wound(number) => {
                self.promote((txn, *number), Precedence::BeforeHolders, &mut gone);
            }
        }
        self.wake(gone);
    }

    /// Raises the precedence of the waiting requests that an owner has made under one number.
    /// Returns false if they have it already.
    pub(super) fn promote(
        &mut self,
        (txn, number): (TxnId, u32),
        precedence: Precedence,
        gone: &mut VecDeque<Obstacle>,
    ) -> bool {
        let mut has_raised = false;
        for ((priority, _), Waiting { request, behind, .. }) in &mut self.waiting {
            if priority.txn == txn && request.number == number && request.precedence < precedence {
                (request.precedence, has_raised) = (precedence, true);
                gone.push_back(*behind);
            }
        }
        has_raised
    }

    /// Ends the waiting requests with some numbers as [`LockEvent::Wounded`].
    fn withdraw(
        &mut self,
        txn: TxnId,
        numbers: &impl RangeBounds<u32>,
        gone: &mut VecDeque<Obstacle>,
    ) {
        for place in self.owners[&txn].waiting.clone() {
            if numbers.contains(&self.waiting[&place].request.number) {
                self.leave(place, gone);
                self.events.push_back((place.1, LockEvent::Wounded));
            }
        }
    }

    /// Releases the locks that the requests with some numbers have taken.
    fn release_numbered(&mut self, txn: TxnId, numbers: &impl RangeBounds<u32>) {
        let owner = self.owners.get_mut(&txn).expect("the caller has found it");
        if !owner.begin_reading().numbers.iter().any(|number| numbers.contains(number)) {
            return;
        }
        // A hold stands for all locks of its owner on a key, so those that stay are taken again.
        let own_numbers = mem::take(&mut owner.begin_reading().numbers);
        let locks = mem::take(&mut owner.locks);
        owner.locks_bytes = 0;
        self.unlock(txn, &locks);
        for (lock, number) in locks.into_iter().zip(own_numbers) {
            if !numbers.contains(&number) {
                self.lock(txn, [lock].into_iter(), number);
            }
        }
    }

    /// Returns the locks that patient transactions have read under, for the next leader.
    pub fn hand_over(&self, now_us: u64) -> Vec<HandedOwner> {
        let mut handed =
            Vec::from_iter(self.owners.keys().filter_map(|txn| self.handed(*txn, now_us)));
        handed.sort_unstable_by_key(|owner| owner.priority);
        handed
    }

    /// Returns those of one transaction, if it has any.
    pub(crate) fn handed(&self, txn: TxnId, now_us: u64) -> Option<HandedOwner> {
        let owner = self.owners.get(&txn)?;
        let numbered = owner.locks.iter().zip(&owner.reader.as_ref()?.numbers);
        let of_reads = numbered.filter(|(_, number)| **number != OF_COMMIT);
        let locks = Vec::from_iter(of_reads.map(|((span, strength), number)| HandedLock {
            span: span.clone(),
            strength: *strength,
            number: *number,
        }));
        let is_busy = owner.prepared.is_some() || !owner.waiting.is_empty();
        let idle_us = if is_busy { 0 } else { now_us.saturating_sub(owner.idle_since_us) };
        let priority = Priority { start_ts: owner.start_ts(), txn };
        (!locks.is_empty()).then_some(HandedOwner { priority, idle_us, commit_at: None, locks })
    }

    /// Reserves the locks that an earlier leader has handed over. Leaves out those that this leader
    /// has granted to others meanwhile, and all of them if the table is full.
    pub fn inherit(&mut self, handed: HandedOwner, now_us: u64) {
        let HandedOwner { priority, idle_us, locks, .. } = handed;
        let txn = priority.txn;
        let is_full =
            self.owners.len() >= MAX_OWNERS || self.locks + locks.len() > MAX_LOCKS_OF_ALL;
        if is_full || idle_us >= IDLE_US || !txn.is_patient() {
            return;
        }
        let new = Owner::new(self.next_token(), priority, now_us.saturating_sub(idle_us));
        let reader = self.owners.entry(txn).or_insert(new).begin_reading();
        reader.has_inherited = true;
        let released = reader.released.clone();
        for HandedLock { span, strength, number } in locks {
            // A restored part has stronger locks than it had.
            let is_taken = self.spans.holders(&span).any(|hold| {
                hold.owner != txn
                    && hold.strength.conflicts(strength)
                    && !self.is_prepared(hold.owner)
            });
            if !is_taken && !released.contains(&number) {
                self.lock(txn, [(span, strength)].into_iter(), number);
            }
        }
    }
}
