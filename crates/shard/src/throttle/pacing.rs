//! Slows writes down to what checkpoints keep up with, while the log or the memory has little room.
//!
//! In each interval, writes may take as many bytes as their allowance. The others wait in the order
//! of their arrival: first a client sees longer latency, then `LogFull`.
//!
//! Invariants:
//! - Each part of a commit over several ranges is paced once, by the shard that proposes it.
//! - Deletes never wait behind values: they have their own allowance and queue, which the chunks
//!   of large deletes share.
//! - Values never wait behind the chunks of large transactions, for the same reason.
//! - A vote does not overtake its waiting commit. The coordinator would abort the transaction.

use std::collections::{BTreeMap, VecDeque};

use palisade_clock::Now;
use palisade_txn::{PrepareRequest, Vote};
use palisade_wire::{Commit, Operation, RangeId, TxnId};

use crate::{room::allowance::Allowance, turn::RequestOrigin};

/// Time between two allowances, in microseconds.
const INTERVAL_US: u64 = 10_000;

/// A write that waits longer than this is rejected with `LogFull`, in microseconds.
const MAX_WAIT_US: u64 = 1_000_000;

/// Writes and their bytes that may wait in one queue.
const MAX_WAITING: usize = 16 * 1024;
const MAX_WAITING_BYTES: i64 = 16 * 1024 * 1024;

/// Bytes that a commit takes beside its keys and values, about.
const OVERHEAD_BYTES: i64 = 128;

/// Writes that wait for room in the log or in memory.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    values: Queue,
    deletes: Queue,
    chunks: Queue,
    next_interval_us: u64,
    /// The transactions that wait with a part in a range, and the votes that have arrived for them.
    transactions: BTreeMap<(RangeId, TxnId), Votes>,
}

/// The last vote of each participant.
pub(crate) type Votes = BTreeMap<RangeId, Vote>;

/// Bytes that may be written in an interval. `None` is no limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowances {
    pub(crate) value_bytes: Option<u64>,
    /// For commits that need no room.
    pub(crate) delete_bytes: Option<u64>,
}

impl Allowances {
    /// Returns the allowance for staging chunks, which is also that for installing them.
    pub(super) fn chunk_bytes(self) -> Option<u64> {
        self.value_bytes.map(|bytes| bytes.div_ceil(2))
    }
}

/// Work that may add an entry to the log.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most requests never wait, and need no allocation")]
pub(crate) enum Paced {
    /// A request of a client.
    Request(RequestOrigin, Operation),
    /// A part that the `coordinator` has sent to `range`.
    Part { coordinator: RangeId, range: RangeId, request: Box<PrepareRequest> },
}

/// What becomes of a write.
#[derive(Debug)]
pub(crate) enum Verdict {
    /// It may be served.
    Admitted(Paced),
    /// It is rejected with `LogFull`: it has waited for too long, or the queue is full.
    Refused(Paced),
}

#[derive(Debug, Default)]
struct Queue {
    allowance: Allowance,
    waiting: VecDeque<Waiting>,
    waiting_bytes: i64,
}

#[derive(Debug)]
struct Waiting {
    write: Paced,
    /// Bytes that it takes of the allowance.
    bytes: i64,
    /// Bytes that it holds, with the parts for other ranges.
    held_bytes: i64,
    since_us: u64,
}

impl Pacing {
    /// Returns true if the next interval is to begin.
    pub(crate) fn is_interval_due(&self, now: Now) -> bool {
        now.monotonic_us >= self.next_interval_us
    }

    /// Begins an interval.
    pub(crate) fn begin_interval(&mut self, allowances: Allowances, now: Now) {
        self.next_interval_us = now.monotonic_us + INTERVAL_US;
        self.chunks.allowance.grant(allowances.chunk_bytes());
        self.values.allowance.grant(allowances.value_bytes);
        self.deletes.allowance.grant(allowances.delete_bytes);
    }

    /// Makes values wait until the next interval.
    pub(crate) fn hold_values(&mut self) {
        self.values.allowance.grant(Some(0));
        self.chunks.allowance.grant(Some(0));
    }

    /// Returns true if any kind of write has an allowance.
    pub(crate) fn is_limited(&self) -> bool {
        self.queues().any(|queue| queue.allowance.is_limited())
    }

    /// Decides about a write at once, or queues it and returns `None`.
    pub(crate) fn pass(&mut self, mut write: Paced, now: Now) -> Option<Verdict> {
        let has_staged_values = matches!(
            &write,
            Paced::Request(_, Operation::Stage { request, .. }) if !request.is_removal()
        );
        let Some(commit) = write.commit_mut().filter(|commit| !commit.is_empty()) else {
            return Some(Verdict::Admitted(write));
        };
        let queue = if has_staged_values {
            &mut self.chunks
        } else if commit.needs_room() {
            &mut self.values
        } else {
            &mut self.deletes
        };
        if !queue.allowance.is_limited() {
            return Some(Verdict::Admitted(write));
        }
        let bytes = i64::try_from(commit.bytes()).unwrap_or(i64::MAX / 2) + OVERHEAD_BYTES;
        if queue.waiting.is_empty() && queue.allowance.take(bytes) {
            return Some(Verdict::Admitted(write));
        }
        if queue.waiting.len() >= MAX_WAITING || queue.waiting_bytes + bytes > MAX_WAITING_BYTES {
            return Some(Verdict::Refused(write));
        }
        // A waiting write must not keep its receive buffer alive.
        *commit = commit.detached();
        let mut held_bytes = bytes;
        if let Paced::Request(_, Operation::CommitDistributed { participants, .. }) = &mut write {
            for part in participants {
                part.commit = part.commit.detached();
                held_bytes += i64::try_from(part.commit.bytes()).unwrap_or(MAX_WAITING_BYTES);
            }
        }
        if let Some(transaction) = write.transaction() {
            self.transactions.entry(transaction).or_default();
        }
        queue.waiting_bytes += held_bytes;
        queue.waiting.push_back(Waiting { write, bytes, held_bytes, since_us: now.monotonic_us });
        None
    }

    /// Returns true if a transaction waits with its part in a range.
    pub(crate) fn holds_part(&self, range: RangeId, txn: TxnId) -> bool {
        self.transactions.contains_key(&(range, txn))
    }

    /// Keeps a participant's vote if its commit waits. Returns false if it does not.
    pub(crate) fn hold_vote(&mut self, coordinator: RangeId, from: RangeId, vote: &Vote) -> bool {
        let votes = self.transactions.get_mut(&(coordinator, vote.txn));
        votes.map(|votes| votes.insert(from, vote.clone())).is_some()
    }

    /// Removes and returns a write that may be served or has waited for too long, with its range
    /// and the votes that must follow it.
    pub(crate) fn next(&mut self, now: Now) -> Option<(Verdict, Option<(RangeId, Votes)>)> {
        let verdict = self
            .deletes
            .next(now)
            .or_else(|| self.values.next(now))
            .or_else(|| self.chunks.next(now))?;
        let (Verdict::Admitted(write) | Verdict::Refused(write)) = &verdict;
        let held = write.transaction().and_then(|key| self.transactions.remove_entry(&key));
        Some((verdict, held.map(|((range, _), votes)| (range, votes))))
    }

    /// Returns the microseconds until a write may be served, or `None` if none waits.
    pub(crate) fn next_us(&self, now: Now) -> Option<u64> {
        let queues = self.queues().filter(|it| !it.waiting.is_empty());
        let due_us =
            queues.map(|it| if it.allowance.is_left() { 0 } else { self.next_interval_us });
        due_us.min().map(|due_us| due_us.saturating_sub(now.monotonic_us))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queues().all(|queue| queue.waiting.is_empty())
    }

    fn queues(&self) -> impl Iterator<Item = &Queue> {
        [&self.values, &self.deletes, &self.chunks].into_iter()
    }
}

impl Queue {
    fn next(&mut self, now: Now) -> Option<Verdict> {
        let Waiting { bytes, since_us, .. } = *self.waiting.front()?;
        let is_admitted = self.allowance.take(bytes);
        if !is_admitted && now.monotonic_us < since_us + MAX_WAIT_US {
            return None;
        }
        let Waiting { write, held_bytes, .. } = self.waiting.pop_front()?;
        self.waiting_bytes -= held_bytes;
        Some(if is_admitted { Verdict::Admitted(write) } else { Verdict::Refused(write) })
    }
}

impl Paced {
    /// Returns the writes that this shard proposes.
    fn commit_mut(&mut self) -> Option<&mut Commit> {
        match self {
            Self::Request(
                _,
                Operation::Commit { request, .. } | Operation::CommitDistributed { request, .. },
            ) => Some(&mut request.commit),
            Self::Request(_, Operation::Prepare { part, .. }) => Some(&mut part.commit),
            Self::Request(_, Operation::Stage { request, .. }) => Some(&mut request.writes),
            Self::Request(..) => None,
            Self::Part { request, .. } => Some(&mut request.part.commit),
        }
    }

    /// Returns the range and the transaction, if messages about it may arrive while it waits.
    fn transaction(&self) -> Option<(RangeId, TxnId)> {
        match self {
            Self::Request(_, Operation::CommitDistributed { range, request, participants, .. }) => {
                participants.iter().any(|part| part.is_sent).then_some((*range, request.txn))
            }
            Self::Request(_, Operation::Prepare { txn, part, .. }) => Some((part.range, *txn)),
            Self::Request(..) => None,
            Self::Part { range, request, .. } => Some((*range, request.txn)),
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_clock::{Interval, Timestamp};
    use palisade_wire::{CommitRequest, SessionId};

    use super::*;
    use crate::ConnectionId;
    use crate::restore_rule::RestoreRule;

    fn at(monotonic_us: u64) -> Now {
        Now { monotonic_us, wall: Interval { earliest_us: 0, latest_us: 0 } }
    }

    fn request(request_id: u64, commit: Commit) -> Paced {
        let txn = TxnId { session: SessionId(1), sequence: 1 };
        let request = CommitRequest { txn, settled_below: 0, expires_ts: Timestamp::MAX, commit };
        let connection = ConnectionId(1);
        let origin =
            RequestOrigin { connection, request_id, since_us: 0, restores: RestoreRule::UNBOUND };
        Paced::Request(origin, Operation::Commit { range: RangeId(1), request, claim: None })
    }

    fn put(request_id: u64, bytes: usize) -> Paced {
        request(request_id, Commit::new().put("k", vec![0; bytes - 1]))
    }

    fn allow(pacing: &mut Pacing, bytes: u64, now_us: u64) {
        let allowances = Allowances { value_bytes: Some(bytes), delete_bytes: Some(bytes) };
        pacing.begin_interval(allowances, at(now_us));
    }

    /// Returns the next request that leaves its queue, and true if it is admitted.
    fn next(pacing: &mut Pacing, now_us: u64) -> Option<(u64, bool)> {
        match pacing.next(at(now_us))?.0 {
            Verdict::Admitted(Paced::Request(origin, _)) => Some((origin.request_id, true)),
            Verdict::Refused(Paced::Request(origin, _)) => Some((origin.request_id, false)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn commits_wait_for_their_allowance_in_order() {
        let mut pacing = Pacing::default();
        assert!(pacing.pass(put(1, 900), at(0)).is_some(), "no limit");
        allow(&mut pacing, 100, 0);
        assert!(pacing.pass(put(2, 1_000), at(1)).is_some());
        assert!(pacing.pass(put(3, 1_000), at(1)).is_none());
        assert!(pacing.pass(put(4, 10), at(1)).is_none(), "it stays behind");
        assert_eq!(next(&mut pacing, 9_999), None);
        assert_eq!(pacing.next_us(at(9_000)), Some(1_000));
        assert!(!pacing.is_interval_due(at(9_999)) && pacing.is_interval_due(at(10_000)));
        // The last commit took more than was left.
        allow(&mut pacing, 100, 10_000);
        assert_eq!(next(&mut pacing, 10_000), None, "a debt is left");
        allow(&mut pacing, 900, 20_000);
        assert_eq!(next(&mut pacing, 20_000), None, "a debt is left");
        allow(&mut pacing, 900, 30_000);
        assert_eq!(next(&mut pacing, 30_000), Some((3, true)));
        assert_eq!(next(&mut pacing, 30_000), None, "the allowance is used up");
        assert_eq!(next(&mut pacing, 1_000_001), Some((4, false)));
        assert!(pacing.is_empty());
    }

    #[test]
    fn deletes_are_paced_apart_from_values() {
        let mut pacing = Pacing::default();
        allow(&mut pacing, 100, 0);
        pacing.hold_values();
        assert!(pacing.pass(put(1, 10), at(0)).is_none());
        assert!(pacing.pass(request(2, Commit::new().delete("k")), at(0)).is_some());
        assert!(pacing.pass(request(3, Commit::new().delete_span("a".."b")), at(0)).is_none());
        allow(&mut pacing, 100, 10_000);
        pacing.hold_values();
        assert_eq!([0, 1].map(|_| next(&mut pacing, 10_000)), [Some((3, true)), None]);
    }

    #[test]
    fn waiting_commits_are_bounded_by_bytes() {
        let mut pacing = Pacing::default();
        allow(&mut pacing, 0, 0);
        let full = (0..20).find(|id| pacing.pass(put(*id, 1 << 20), at(0)).is_some());
        assert_eq!(full, Some(15));
    }
}
