//! The transactions of a client that hold locks.
//!
//! A range releases the locks of a transaction that makes no request there for 4 seconds, because
//! its client may be dead. So the driver renews the locks of each open transaction until its
//! deadline, which a large commit extends. The first round of renewals skips a transaction: a short
//! one costs no request.

use std::{mem, time::Instant};

use hashbrown::HashMap;
use palisade_clock::Timestamp;
use palisade_wire::{LockClaim, LockGrant, LockToken, TxnId};
use parking_lot::Mutex;
use smallvec::SmallVec;

/// The transactions of a client and its clones that hold locks.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    open: HashMap<TxnId, Open>,
    /// The start of the youngest transaction so far.
    youngest_ts: Timestamp,
}

#[derive(Debug)]
struct Open {
    tokens: SmallVec<LockToken, 4>,
    deadline: Instant,
    /// True until a round of renewals has skipped it.
    is_new: bool,
}

impl OpenTransactions {
    /// Records the first lock of a transaction in a range.
    pub(crate) fn add(&self, owner: TxnId, grant: LockGrant, deadline: Instant) {
        let mut state = self.state.lock();
        state.youngest_ts = state.youngest_ts.max(grant.start_ts);
        let new = Open { tokens: SmallVec::new(), deadline, is_new: true };
        state.open.entry(owner).or_insert(new).tokens.push(grant.token);
    }

    /// Replaces the tokens of a transaction, which has got new ones for the same locks.
    pub(crate) fn replace(&self, owner: TxnId, tokens: &[LockToken]) {
        self.state.lock().open.entry(owner).and_modify(|open| open.tokens = tokens.into());
    }

    /// Returns a start at or after `now_ts` that makes a transaction the youngest of this client.
    pub(crate) fn next_start_ts(&self, now_ts: Timestamp) -> Timestamp {
        let mut state = self.state.lock();
        state.youngest_ts = now_ts.max(state.youngest_ts.min(Timestamp::MAX_COMMIT).next());
        state.youngest_ts
    }

    /// Renews the locks of a transaction until a later deadline.
    pub(crate) fn extend(&self, owner: TxnId, deadline: Instant) {
        self.state.lock().open.entry(owner).and_modify(|open| open.deadline = deadline);
    }

    /// Removes a transaction that has ended.
    pub(crate) fn end(&self, owner: TxnId) {
        self.state.lock().open.remove(&owner);
    }

    /// Begins a round of renewals, and returns the locks to renew.
    pub(crate) fn renew(&self, now: Instant) -> Vec<LockClaim> {
        let (mut state, mut claims) = (self.state.lock(), Vec::new());
        state.open.retain(|_, open| now < open.deadline);
        for (&owner, open) in &mut state.open {
            if !mem::take(&mut open.is_new) {
                let claim = |&token| LockClaim { owner, start_ts: None, token: Some(token) };
                claims.extend(open.tokens.iter().map(claim));
            }
        }
        claims.sort_by_key(|claim| claim.owner);
        claims
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use palisade_wire::{RangeId, SessionId};

    use super::*;

    #[test]
    fn locks_are_renewed_from_the_second_round_until_the_end_or_deadline() {
        let (all, start) = (OpenTransactions::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let owner = |sequence| TxnId { session: SessionId(1), sequence };
        let renewed = |seconds| -> Vec<_> {
            all.renew(at(seconds)).iter().map(|claim| claim.token.unwrap().range.0).collect()
        };
        for (sequence, range) in [(1, 1), (1, 2), (2, 3)] {
            let token = LockToken { range: RangeId(range), term: 1, number: 1 };
            all.add(owner(sequence), LockGrant { start_ts: Timestamp::ZERO, token }, at(10));
        }
        assert!(renewed(1).is_empty());
        assert_eq!(renewed(2), [1, 2, 3]);
        all.end(owner(2));
        assert_eq!(renewed(9), [1, 2]);
        assert!(renewed(10).is_empty());
    }

    #[test]
    fn locks_are_renewed_until_the_extended_deadline() {
        let (all, deadline) = (OpenTransactions::default(), Instant::now());
        let owner = TxnId { session: SessionId(1), sequence: 1 };
        let token = LockToken { range: RangeId(1), term: 1, number: 1 };
        all.add(owner, LockGrant { start_ts: Timestamp::ZERO, token }, deadline);
        let extended = deadline + Duration::from_secs(1);
        all.extend(owner, extended);
        assert_eq!([0, 1].map(|_| all.renew(deadline).len()), [0, 1]);
        assert!(all.renew(extended).is_empty());
    }
}
