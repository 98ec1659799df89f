//! Finds and ends the cycles of waits within one range, and reports the waits to clients.
//!
//! A request waits for each holder whose locks it can't take, and for the one request behind which
//! it is queued. It may conflict with further requests before that one. A cycle through those shows
//! once the request is queued behind them.

use std::collections::{BTreeSet, VecDeque};

use palisade_wire::{LockWait, Party, Remedy, TxnId, WaitGraph};

use super::{LockTable, Obstacle, Place};
use crate::{LockEvent, lock_request::Precedence};

/// The requests that one search follows, at most. Clients find longer cycles.
const MAX_SEARCHED: usize = 1024;

/// The conflicting locks of one request whose holders count as its blockers, at most.
const MAX_BLOCKING_LOCKS: usize = 1024;

impl LockTable {
    /// Returns what the waiting requests wait for.
    pub fn waits(&self, now_us: u64) -> impl Iterator<Item = LockWait<TxnId>> {
        self.waiting.keys().flat_map(move |place| self.waits_at(*place, now_us))
    }

    fn waits_at(&self, place: Place, now_us: u64) -> Vec<LockWait<TxnId>> {
        let (waiting, waiter) = (&self.waiting[&place], self.party_at(place));
        let request = &waiting.request;
        let holders = self.conflicting(request).take(MAX_BLOCKING_LOCKS);
        let holders: BTreeSet<_> = holders.filter(|txn| self.must_wait(request, *txn)).collect();
        let held = holders.iter().map(|txn| (self.party_at((self.owners[txn].priority, 0)), false));
        let queued = match waiting.behind {
            Obstacle::Request(before) if !holders.contains(&before.0.txn) => {
                Some((self.party_at(before), true))
            }
            _ => None,
        };
        let (range, number) = (self.range, request.number);
        let waited_us = now_us.saturating_sub(waiting.since_us);
        let wait = |(blocker, is_queued)| LockWait {
            range,
            waiter,
            number,
            waited_us,
            blocker,
            is_queued,
        };
        held.chain(queued).map(wait).collect()
    }

    fn party_at(&self, (priority, _): Place) -> Party<TxnId> {
        let start_ts = self.owners.get(&priority.txn).map_or(priority.start_ts, |it| it.start_ts());
        Party { id: priority.txn, start_ts, patience: priority.txn.patience() }
    }

    /// Returns the waits that can be reached from a request, if they lead back to its transaction.
    fn waits_back_to(&self, start: Place) -> Option<WaitGraph<TxnId>> {
        let (mut seen, mut left, mut waits) = (BTreeSet::from([start]), vec![start], Vec::new());
        while let Some(place) = left.pop().filter(|_| seen.len() <= MAX_SEARCHED) {
            for wait in self.waits_at(place, self.now_us) {
                let next = match &self.waiting[&place].behind {
                    Obstacle::Request(before) if wait.is_queued => std::slice::from_ref(before),
                    _ => &self.owners[&wait.blocker.id].waiting,
                };
                left.extend(next.iter().filter(|place| seen.insert(**place)));
                waits.push(wait);
            }
        }
        let leads_back = waits.iter().any(|wait| wait.blocker.id == start.0.txn);
        leads_back.then(|| waits.into_iter().collect())
    }

    /// Ends one cycle through a request that has got a new obstacle. Returns false if it is on
    /// none, or if the remedy was applied before without ending it.
    pub(super) fn end_cycle_through(
        &mut self,
        place: Place,
        gone: &mut VecDeque<Obstacle>,
    ) -> bool {
        let graph = self.waiting.contains_key(&place).then(|| self.waits_back_to(place)).flatten();
        let Some(cycle) = graph.and_then(|graph| graph.cycle_through(place.0.txn)) else {
            return false;
        };
        let graph = WaitGraph::from_iter(cycle.iter().copied());
        let Some((remedy, cycle)) = cycle.iter().find_map(|wait| graph.remedy_of(wait.waiter.id))
        else {
            return false;
        };
        let LockWait { waiter, number, blocker, .. } = cycle[0];
        match remedy {
            Remedy::Overtake => self.promote((waiter.id, number), Precedence::BeforeQueue, gone),
            Remedy::Wound => self.promote((waiter.id, number), Precedence::BeforeHolders, gone),
            Remedy::GiveUp => {
                let label = blocker.label();
                let places = self.waiting.keys().filter(|(priority, _)| priority.txn == waiter.id);
                for place in places.copied().collect::<Vec<_>>() {
                    self.leave(place, gone);
                    self.events.push_back((place.1, LockEvent::Deadlock { label }));
                }
                true
            }
        }
    }
}
