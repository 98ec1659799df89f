//! Votes that arrive before their commit, because the client has sent the parts itself.

use std::collections::{BTreeMap, btree_map::Entry};

use palisade_wire::{RangeId, TxnId};

use crate::Vote;

/// How long a vote may come before the request of the client, in microseconds, and how many may.
const EARLY_US: u64 = 100_000;
const MAX_EARLY: usize = 8 * 1024;

#[derive(Debug, Default)]
pub(super) struct EarlyVotes {
    /// First votes, and when they came, on the monotonic clock.
    votes: BTreeMap<(TxnId, RangeId), (Vote, u64)>,
}

impl EarlyVotes {
    pub(super) fn is_empty(&self) -> bool {
        self.votes.is_empty()
    }

    /// Keeps a vote about a transaction that is not known here yet. Returns false if its request
    /// should have come by now.
    pub(super) fn keep(&mut self, from: RangeId, vote: Vote, now_us: u64) -> bool {
        let has_room = self.votes.len() < MAX_EARLY;
        match self.votes.entry((vote.txn, from)) {
            Entry::Occupied(_) => true,
            // An earlier leader may have known it.
            Entry::Vacant(_) if vote.is_repeated => false,
            Entry::Vacant(entry) => {
                if has_room {
                    entry.insert((vote, now_us));
                }
                true
            }
        }
    }

    /// Removes and returns the votes about a transaction.
    #[inline]
    pub(super) fn take(&mut self, txn: TxnId) -> Vec<(RangeId, Vote)> {
        if self.votes.is_empty() {
            return Vec::new();
        }
        let of_txn = (txn, RangeId(0))..=(txn, RangeId(u32::MAX));
        let early = self.votes.extract_if(of_txn, |_, _| true);
        early.map(|((_, from), (vote, _))| (from, vote)).collect()
    }

    /// Drops the votes whose transaction has not begun in time.
    pub(super) fn expire(&mut self, now_us: u64) {
        self.votes.retain(|_, (_, since_us)| *since_us + EARLY_US > now_us);
    }
}
