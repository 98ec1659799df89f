//! Names of commits, and their expiry.
//!
//! A commit is named by a session and a sequence number before its first send. It keeps its name
//! and its expiry over all tries, so its range runs it at most once. See
//! `palisade_txn::OutcomeTable`.

use std::collections::{BTreeSet, VecDeque};

use hashbrown::HashMap;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_LIFETIME_US, RangeId, SessionId, TxnId};

/// How long a commit may still take effect after its call has ended, in microseconds. Covers the
/// error of the client's estimate of the cluster's time.
const SLACK_US: u64 = 5_000_000;

/// Limit on the span of one session's sequence numbers at a range, from the first unsettled one to
/// the next one.
const MAX_WINDOW: u64 = 4_096;

/// Limit on the empty lists that are kept.
const MAX_SPARE: usize = 32;

/// The names of a client's commits, and which of them have no outcome yet.
#[derive(Debug)]
pub(crate) struct Sessions {
    current: SessionId,
    next_sequence: u64,
    /// Sequence numbers without an outcome, by session and range. Each list is sorted. Kept by
    /// range, so that a stuck range does not keep other ranges from forgetting outcomes.
    unsettled: HashMap<(SessionId, RangeId), VecDeque<u64>>,
    /// Lists that have become empty, for the next commits that need one.
    spare: Vec<VecDeque<u64>>,
    /// The commits among them whose range is retired. Any range may have inherited their outcomes,
    /// so they count as unsettled at all ranges.
    inherited: BTreeSet<TxnId>,
    /// The cluster's time, and when it was received: microseconds of the client's monotonic clock.
    learned: (Timestamp, u64),
}

impl Sessions {
    /// Starts with the session `first`. `now_ts` is the cluster's time.
    pub(crate) fn new(first: SessionId, now_ts: Timestamp, now_us: u64) -> Self {
        Self {
            current: first,
            next_sequence: 1,
            unsettled: HashMap::new(),
            spare: Vec::new(),
            inherited: BTreeSet::new(),
            learned: (now_ts, now_us),
        }
    }

    /// Names a new commit to a range.
    pub(crate) fn begin(&mut self, range: RangeId) -> TxnId {
        let txn = TxnId { session: self.current, sequence: self.next_sequence };
        self.next_sequence += 1;
        self.join(txn, range);
        txn
    }

    /// Makes a commit cover another range too.
    #[inline]
    pub(crate) fn join(&mut self, txn: TxnId, range: RangeId) {
        let sequences = self.unsettled.entry((txn.session, range));
        let sequences = sequences.or_insert_with(|| self.spare.pop().unwrap_or_default());
        if sequences.back().is_none_or(|last| *last < txn.sequence) {
            sequences.push_back(txn.sequence);
        } else if let Err(at) = sequences.binary_search(&txn.sequence) {
            sequences.insert(at, txn.sequence);
        }
    }

    /// Records that the range which knew the outcome of a commit is retired.
    pub(crate) fn inherit(&mut self, txn: TxnId) {
        self.inherited.insert(txn);
    }

    /// Returns true if a commit has been pending at a range for so long that the range remembers
    /// many outcomes of this session. A range limits the outcomes of one session, so the next
    /// commits should use a new session.
    pub(crate) fn is_wide(&self, range: RangeId) -> bool {
        let first = self.first_unsettled(self.current, range);
        first.is_some_and(|first| self.next_sequence - first > MAX_WINDOW)
    }

    /// Returns the sequence number below which the session waits for no answer from the range.
    pub(crate) fn settled_below(&self, txn: TxnId, range: RangeId) -> u64 {
        self.first_unsettled(txn.session, range).unwrap_or(txn.sequence)
    }

    #[inline(always)]
    fn first_unsettled(&self, session: SessionId, range: RangeId) -> Option<u64> {
        let own = self.unsettled.get(&(session, range)).and_then(VecDeque::front).copied();
        if self.inherited.is_empty() {
            return own;
        }
        let of_session = TxnId { session, sequence: 0 }..=TxnId { session, sequence: u64::MAX };
        let inherited = self.inherited.range(of_session).next().map(|txn| txn.sequence);
        own.into_iter().chain(inherited).min()
    }

    /// Records that a commit to a range has ended, with any outcome.
    pub(crate) fn end(&mut self, txn: TxnId, range: RangeId) {
        self.inherited.remove(&txn);
        if let Some(sequences) = self.unsettled.get_mut(&(txn.session, range)) {
            // Most commits end in the order in which they began.
            if sequences.pop_front_if(|first| *first == txn.sequence).is_none()
                && let Ok(at) = sequences.binary_search(&txn.sequence)
            {
                sequences.remove(at);
            }
            if sequences.is_empty() {
                let emptied = self.unsettled.remove(&(txn.session, range));
                self.spare.extend(emptied.filter(|_| self.spare.len() < MAX_SPARE));
            }
        }
    }

    /// Uses another session for further commits. Called when a connection breaks: the machine may
    /// have been resumed from a saved state, and a copy of it may run under the same session.
    pub(crate) fn renew(&mut self, next: SessionId) {
        self.current = next;
    }

    /// Records the time that a shard has reported.
    pub(crate) fn learn(&mut self, now_ts: Timestamp, now_us: u64) {
        self.learned = (now_ts, now_us);
    }

    /// Returns the expiry of a commit that begins now, if its call may take `timeout_us`.
    pub(crate) fn expires_ts(&self, timeout_us: u64, now_us: u64) -> Timestamp {
        let lifetime_us = timeout_us.saturating_add(SLACK_US).min(MAX_LIFETIME_US / 3 * 2);
        self.now_ts(now_us).saturating_add_us(lifetime_us)
    }

    /// Returns an estimate of the cluster's time.
    pub(crate) fn now_ts(&self, now_us: u64) -> Timestamp {
        let (learned_ts, learned_us) = self.learned;
        learned_ts.saturating_add_us(now_us.saturating_sub(learned_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sessions(now_us: u64) -> Sessions {
        Sessions::new(SessionId(7), Timestamp::from_physical_us(1_000_000), now_us)
    }

    #[test]
    fn settled_below_ignores_stuck_commit_of_other_range() {
        let (stuck, healthy) = (RangeId(1), RangeId(2));
        let mut sessions = sessions(0);
        let first = sessions.begin(stuck);
        for _ in 0..100 {
            let txn = sessions.begin(healthy);
            assert_eq!(sessions.settled_below(txn, healthy), txn.sequence);
            sessions.end(txn, healthy);
        }
        let next = sessions.begin(stuck);
        assert_eq!(sessions.settled_below(next, stuck), first.sequence);
        sessions.end(first, stuck);
        assert_eq!(sessions.settled_below(next, stuck), next.sequence);
        sessions.end(next, stuck);
        assert!(sessions.unsettled.is_empty());
    }

    #[test]
    fn session_renewal_continues_sequence_numbers() {
        let range = RangeId(1);
        let mut sessions = sessions(0);
        let before = sessions.begin(range);
        sessions.renew(SessionId(8));
        let after = sessions.begin(range);
        assert_eq!((after.session, after.sequence), (SessionId(8), before.sequence + 1));
        assert_eq!(sessions.settled_below(after, range), after.sequence);
        assert_eq!(sessions.settled_below(before, range), before.sequence);
    }

    #[test]
    fn session_is_wide_once_window_exceeds_limit() {
        let (stuck, other) = (RangeId(1), RangeId(2));
        let mut sessions = sessions(0);
        let first = sessions.begin(stuck);
        for _ in 0..MAX_WINDOW {
            assert!(!sessions.is_wide(stuck));
            let txn = sessions.begin(stuck);
            sessions.end(txn, stuck);
        }
        assert!(sessions.is_wide(stuck) && !sessions.is_wide(other));
        sessions.renew(SessionId(8));
        assert!(!sessions.is_wide(stuck));
        sessions.end(first, stuck);
        assert!(sessions.unsettled.is_empty());
    }

    #[test]
    fn commit_expiry_adds_slack_up_to_limit() {
        let (start_us, second_us) = (77, 1_000_000);
        let sessions = sessions(start_us);
        let expires_us = |timeout_us, after_us: u64| {
            sessions.expires_ts(timeout_us, start_us + after_us).physical_us()
        };
        assert_eq!(expires_us(second_us, 0), 1_000_000 + 6_000_000);
        assert_eq!(expires_us(second_us, 2 * second_us), 3_000_000 + 6_000_000);
        assert_eq!(expires_us(u64::MAX, 0), 1_000_000 + 600_000_000);
    }
}
