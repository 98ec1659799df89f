//! Applies committed entries to the state, and answers their proposers.

use std::collections::VecDeque;

use palisade_clock::Timestamp;
use palisade_replication::{Entry, EntryKind, Planted};
use palisade_storage::MAX_PREFETCHED_KEYS;
use palisade_txn::{Command, CommitCommand};
use palisade_wire::{Outcome, RangeId, Rejection};

use crate::{
    TestFault,
    doubts::Doubts,
    metrics::SlowRequest,
    snapshot_state::Built,
    state_machine::{Effect, NotApplied, StateMachine},
    turn::{RequestOrigin, Turn},
    work::Work,
};

/// The state of a range after the entries up to an index.
#[derive(Debug)]
pub(crate) struct Applied {
    pub(crate) state: StateMachine,
    /// Index of the last entry applied to the state.
    pub(crate) index: u64,
    /// Digest of every entry applied so far, in order.
    pub(crate) digest: u32,
    pub(crate) doubts: Doubts,
}

impl Applied {
    /// Returns a state before the first entry.
    pub(crate) fn new(state: StateMachine) -> Self {
        Self { state, index: 0, digest: 0, doubts: Doubts::default() }
    }

    /// Returns a state that was rebuilt from a snapshot up to `index`.
    pub(crate) fn from_snapshot(built: Built, index: u64) -> Self {
        Self { index, digest: built.digest, ..Self::new(built.state) }
    }

    /// Prefetches the first key of each of the next entries. Returns how many entries this covers.
    pub(super) fn prefetch(&self, entries: &VecDeque<Entry>) -> usize {
        let count = entries.len().min(MAX_PREFETCHED_KEYS);
        // A single entry would wait for the same memory here.
        if count > 1
            && let StateMachine::Keys { store, .. } = &self.state
        {
            let entries = entries.iter().take(count);
            store.prefetch(entries.filter_map(|entry| CommitCommand::first_key(&entry.payload)));
        }
        count
    }

    /// Applies the next entry. Returns what follows from it, or `None` for an entry that only marks
    /// the start of a term. Versions that a read at `oldest_ts` or later sees are kept.
    ///
    /// # Errors
    ///
    /// [`NotApplied`]. The index stays before an entry that is unreadable.
    ///
    /// # Panics
    ///
    /// If the entry does not follow the last one.
    pub(crate) fn apply(
        &mut self,
        range: RangeId,
        entry: &Entry,
        oldest_ts: Timestamp,
        planted: Planted<TestFault>,
        work: &mut Work,
    ) -> Result<Option<Effect>, NotApplied> {
        let Entry { index, term, kind, ref payload } = *entry;
        assert_eq!(index, self.index + 1, "{range}: applies out of order");
        let applied = match kind {
            EntryKind::Command if payload.is_empty() => Ok(None),
            EntryKind::Command => {
                let apply = |state: &mut StateMachine| {
                    state.apply(index, payload.clone(), oldest_ts, planted, work)
                };
                self.doubts.apply(&mut self.state, payload, apply).map(Some)
            }
            EntryKind::Members => Ok(Some(Effect::done())),
            EntryKind::Seal => {
                self.state.advance(Command::proposed_ts_of(payload));
                Ok(None)
            }
        };
        if !matches!(applied, Err(NotApplied::Unreadable(_))) {
            (self.index, self.digest) = (index, digest(self.digest, index, term, payload));
        }
        applied
    }
}

/// Requests whose entries are ordered but not applied.
#[derive(Debug, Default)]
pub(super) struct Proposals {
    /// In the order of their indexes.
    pending: VecDeque<Proposal>,
}

#[derive(Debug)]
struct Proposal {
    index: u64,
    term: u64,
    origin: RequestOrigin,
    /// When the entry was ordered, on the monotonic clock.
    since_us: u64,
}

impl Proposals {
    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns when the oldest request was ordered, on the monotonic clock.
    pub(super) fn oldest_us(&self) -> Option<u64> {
        Some(self.pending.front()?.since_us)
    }

    /// Adds a request whose entry was ordered at an index and term.
    pub(super) fn push(&mut self, at: (u64, u64), origin: RequestOrigin, turn: &Turn<'_>) {
        let ((index, term), since_us) = (at, turn.now.monotonic_us);
        self.pending.push_back(Proposal { index, term, origin, since_us });
    }

    /// Answers the proposer of an applied entry. Proposals that were replaced by it, or by an
    /// earlier entry, have an unknown outcome.
    pub(super) fn applied(
        &mut self,
        range: RangeId,
        (index, term): (u64, u64),
        outcome: Option<&Outcome>,
        turn: &mut Turn<'_>,
    ) {
        let now_us = turn.now.monotonic_us;
        while let Some(proposal) = self.pending.pop_front_if(|proposal| proposal.index <= index) {
            let is_own = proposal.index == index && proposal.term == term;
            let outcome = outcome.filter(|_| is_own).cloned();
            let Proposal { origin, since_us, .. } = proposal;
            turn.metrics.replicate.record(now_us.saturating_sub(since_us));
            turn.metrics.done(SlowRequest::Commit {
                range,
                ordered_after_us: since_us.saturating_sub(origin.since_us),
                done_after_us: now_us.saturating_sub(origin.since_us),
            });
            turn.reply(origin, outcome.unwrap_or(Outcome::Rejected(Rejection::Unknown)));
        }
    }

    /// Answers all proposers: this replica can no longer commit their entries.
    pub(super) fn lost(&mut self, turn: &mut Turn<'_>) {
        for proposal in self.pending.drain(..) {
            turn.reject(proposal.origin, Rejection::Unknown);
        }
    }
}

fn digest(before: u32, index: u64, term: u64, payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(before);
    // Together, because CRC-32 takes a slower path for less than 16 bytes.
    hasher.update([index, term].map(u64::to_le_bytes).as_flattened());
    hasher.update(payload);
    hasher.finalize()
}
