//! Conditional writes of a pair that the router refuses: large ones, and at version 19 those in two
//! ranges. As in production, each becomes a transaction that locks and checks its keys first.

use palisade_clock::Timestamp;
use palisade_router::{Call, Locks, ReadMode};
use palisade_wire::{Basis, Outcome};

use super::{Clients, task::LockedConditions};
use crate::interactive::{add_grant, no_locks};

impl Clients {
    /// Begins a try of the transaction at `due_us`. It keeps the age of an earlier one.
    pub(super) fn lock_conditions(&mut self, at: usize, due_us: u64) {
        let start_ts = self.release_conditions(at);
        let caller = &mut self.callers[at];
        let locks = Locks { start_ts, exclusive: true, ..no_locks(caller.next_owner()) };
        let current = caller.current.as_mut().expect("it has an operation");
        current.conditions = Some(LockedConditions { locks, checked: 0 });
        current.is_committing = false;
        caller.due_us = due_us;
    }

    /// Returns the read of the next key.
    pub(super) fn condition_call(&self, place: usize, conditions: &LockedConditions) -> Call {
        let key = self.pair_key(place, conditions.checked > 0);
        Call::Get { key, mode: ReadMode::Locked(conditions.locks.clone()) }
    }

    /// Takes in an answer to a conditional write. Returns the outcome of the write, or `None` if
    /// another call follows.
    pub(super) fn check_condition(
        &mut self,
        at: usize,
        expected_ts: Timestamp,
        outcome: Outcome,
    ) -> Option<Outcome> {
        let current = self.callers[at].current.as_mut().expect("it has an operation");
        let (Some(conditions), Outcome::Value { basis: Basis::Locked(grant), version_ts, value }) =
            (&mut current.conditions, &outcome)
        else {
            return Some(outcome);
        };
        add_grant(&mut conditions.locks, *grant);
        if value.is_some() && *version_ts == expected_ts {
            conditions.checked += 1;
            return None;
        }
        let condition = conditions.checked;
        self.release_conditions(at);
        Some(Outcome::ConditionFailed { condition, as_of_ts: *version_ts })
    }

    /// Releases the locks of the present try, and returns its age.
    pub(super) fn release_conditions(&mut self, at: usize) -> Option<Timestamp> {
        let caller = &mut self.callers[at];
        let LockedConditions { locks, .. } = caller.current.as_mut()?.conditions.take()?;
        let start_ts = locks.start_ts;
        self.released.push((caller.client, locks));
        start_ts
    }
}
