//! The reads of a replica that cannot be answered yet, and what they wait for.
//!
//! At the replica that sequences the writes, a request waits until the protocol confirms that this
//! replica still leads, and a read then for an entry. At a follower, a read at a timestamp waits
//! for that timestamp alone. An entry and a timestamp are a [`Barrier`].

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::FetchedRows;
use palisade_txn::{Attempt, Until};
use palisade_wire::{LockGrant, PeerAddress, RangeId, ScanRequest, TxnId, program::ProgramScan};

use crate::turn::RequestOrigin;

/// The keys that a read covers.
#[derive(Debug)]
pub(crate) enum Read {
    Key(Bytes),
    Span(Box<ScanRequest>),
    /// Only at a timestamp, or under locks. No item is of this kind.
    Many(Box<[Item]>),
    /// Only at a timestamp.
    Program(Box<ProgramScan>),
}

impl Read {
    /// Returns true if it reads the writes after a timestamp, for a watch.
    pub(crate) fn is_of_writes(&self) -> bool {
        matches!(self, Self::Span(scan) if scan.after_ts.is_some())
    }
}

/// One item of a [`Read::Many`].
#[derive(Debug)]
pub(crate) enum Item {
    /// It is read. A locked page continues at `resume`.
    Wanted { read: Read, resume: Option<Bytes> },
    /// Another transaction has its lock, or that of an item which must be locked before it.
    Refused,
    /// It is left to a request of its own.
    Skipped,
}

impl Item {
    pub(crate) fn of(read: Read) -> Self {
        Self::Wanted { read, resume: None }
    }

    pub(crate) fn read(&self) -> Option<&Read> {
        if let Self::Wanted { read, .. } = self { Some(read) } else { None }
    }
}

/// A read that waits for the history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistoryRequest {
    pub(crate) origin: RequestOrigin,
    pub(crate) at_ts: Timestamp,
    /// True if it has asked for the latest state.
    pub(crate) is_latest: bool,
    pub(crate) is_of_writes: bool,
}

/// A read that waits.
#[derive(Debug)]
pub(crate) struct PendingRead {
    pub(crate) origin: RequestOrigin,
    pub(crate) read: Read,
    pub(crate) level: Level,
    /// The rows that were fetched for it. They may leave the memory before the last one is there.
    pub(crate) rows: Option<Box<FetchedRows>>,
}

const _: () = assert!(size_of::<Confirmation>() <= 128, "each move of more calls `memcpy`");

impl PendingRead {
    pub(crate) fn new(origin: RequestOrigin, read: Read, level: Level) -> Self {
        Self { origin, read, level, rows: None }
    }
}

/// The state that a read returns.
#[derive(Debug)]
pub(crate) enum Level {
    /// The latest state.
    Latest,
    /// The state at a timestamp.
    AsOf(Timestamp),
    /// The latest state, read at this timestamp because transactions were undecided.
    LatestAt(Timestamp),
    /// The latest state, under the locks of a transaction.
    Locked(Box<Locked>),
    /// The latest state of a key, with its read lease.
    Leased(Promise),
}

/// What the leader has noted for a client that requests a read lease. The answer must not promise
/// more, or the lease could be given back while this client relies on it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    pub(crate) until_ts: Timestamp,
    /// The leader of a later term may not know of it.
    pub(crate) term: u64,
}

/// The locks that a read relies on.
#[derive(Debug)]
pub(crate) struct Locked {
    pub(crate) owner: TxnId,
    pub(crate) grant: LockGrant,
    /// Key at which the scan continues after the locked span.
    pub(crate) resume: Option<Bytes>,
    /// True if the read accepts a speculative version.
    pub(crate) speculates: bool,
    /// The version of the key, if the read does not wait for the entry that writes it.
    pub(crate) unapplied: Option<UnappliedVersion>,
}

/// A version of a key that the state does not hold yet.
#[derive(Clone, Debug)]
pub(crate) struct UnappliedVersion {
    pub(crate) commit_ts: Timestamp,
    /// `None` if the key is deleted.
    pub(crate) value: Option<Bytes>,
    /// False if its transaction is certain to commit.
    pub(crate) is_speculative: bool,
}

/// A request that waits until leadership is confirmed.
#[derive(Debug)]
pub(crate) enum Confirmation {
    /// A read, to be answered once the entry `after` is applied.
    Read { after: u64, read: PendingRead },
    /// The answer to a commit whose locks are lost.
    Abort { origin: RequestOrigin, lost: Attempt },
    /// The answer to a coordinator whose decision may have been applied long ago.
    Done { coordinator: RangeId, txn: TxnId },
    /// The answer to a follower that asks for the safe time: see `timestamp_reads`.
    SafeTime { to: PeerAddress, index: u64, closed_ts: Timestamp },
}

/// What must happen before a read is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Barrier {
    /// The entry at this index is applied.
    Applied(u64),
    /// This timestamp is safe: all commits up to it are applied.
    Safe(Timestamp),
}

/// The first barrier of a timestamp.
const FIRST_SAFE: (Barrier, u64) = (Barrier::Safe(Timestamp::ZERO), 0);

/// The pending reads of a replica, and the other requests that wait for a confirmation.
#[derive(Debug, Default)]
pub(super) struct PendingReads {
    /// Token of the first slot in `confirming`.
    first_token: u64,
    /// Requests that wait for a confirmation, by token. Tokens are assigned in order and confirmed
    /// nearly in order.
    confirming: VecDeque<Option<Confirmation>>,
    /// Number of requests in `confirming`.
    confirming_count: usize,
    /// Reads by barrier, then in order of arrival, each with its deadline.
    waiting: BTreeMap<(Barrier, u64), (PendingRead, u64)>,
    next_number: u64,
    /// Reads that wait for the decision about distributed transactions. Each is listed under one of
    /// those that it waits for.
    undecided: BTreeMap<TxnId, Vec<UndecidedRead>>,
    /// Number of reads in `undecided`.
    undecided_count: usize,
}

/// A read of what undecided transactions write.
#[derive(Debug)]
pub(super) struct UndecidedRead {
    pub(super) read: PendingRead,
    /// The transactions that it waits for.
    pub(super) until: Until,
    /// When it is given up, on the monotonic clock.
    pub(super) deadline_us: u64,
    /// If it waits for an install: the bytes that the range had left to install when it began to.
    pub(super) uninstalled_bytes: Option<u64>,
}

impl PendingReads {
    /// Returns true if no request waits.
    pub(super) fn is_empty(&self) -> bool {
        self.confirming.is_empty() && self.waiting.is_empty() && self.undecided.is_empty()
    }

    /// Returns the requests of clients that wait.
    pub(super) fn origins(&self) -> impl Iterator<Item = RequestOrigin> {
        let confirming = self.confirming.iter().flatten().filter_map(|request| match request {
            Confirmation::Read { read: PendingRead { origin, .. }, .. }
            | Confirmation::Abort { origin, .. } => Some(*origin),
            Confirmation::SafeTime { .. } | Confirmation::Done { .. } => None,
        });
        let undecided = self.undecided.values().flatten().map(|it| it.read.origin);
        confirming.chain(self.waiting.values().map(|(read, _)| read.origin)).chain(undecided)
    }

    /// Returns the number of requests that wait.
    pub(super) fn len(&self) -> usize {
        self.confirming_count + self.waiting.len() + self.undecided_count
    }

    /// Returns the token of the next request that is passed to [`PendingReads::confirm`].
    pub(super) fn next_token(&self) -> u64 {
        self.first_token + self.confirming.len() as u64
    }

    /// Adds a request that waits for the confirmation of [`PendingReads::next_token`].
    pub(super) fn confirm(&mut self, confirmation: Confirmation) {
        self.confirming.push_back(Some(confirmation));
        self.confirming_count += 1;
    }

    /// Returns the key that the request of a token reads, if it is a read of one key.
    pub(super) fn key_of(&self, token: u64) -> Option<&[u8]> {
        let at = usize::try_from(token.checked_sub(self.first_token)?).ok()?;
        match self.confirming.get(at)?.as_ref()? {
            Confirmation::Read { read: PendingRead { read: Read::Key(key), .. }, .. } => Some(key),
            _ => None,
        }
    }

    /// Removes the request of a token that is confirmed or refused.
    ///
    /// # Panics
    ///
    /// If the token was confirmed or refused before.
    pub(super) fn take(&mut self, token: u64) -> Confirmation {
        let at = token.checked_sub(self.first_token).and_then(|at| usize::try_from(at).ok());
        let slot = at.and_then(|at| self.confirming.get_mut(at));
        let taken = slot.and_then(Option::take).expect("a token is confirmed or refused once");
        self.confirming_count -= 1;
        while self.confirming.pop_front_if(|slot| slot.is_none()).is_some() {
            self.first_token += 1;
        }
        taken
    }

    /// Adds a read that waits for a barrier, until `deadline_us` on the monotonic clock.
    pub(super) fn wait(&mut self, barrier: Barrier, read: PendingRead, deadline_us: u64) {
        self.next_number += 1;
        self.waiting.insert((barrier, self.next_number), (read, deadline_us));
    }

    /// Adds a read that waits for the decision about a transaction.
    pub(super) fn wait_behind(&mut self, txn: TxnId, read: UndecidedRead) {
        self.undecided.entry(txn).or_default().push(read);
        self.undecided_count += 1;
    }

    /// Removes the reads that wait behind a transaction.
    pub(super) fn take_behind(&mut self, txn: TxnId) -> Vec<UndecidedRead> {
        let reads = self.undecided.remove(&txn).unwrap_or_default();
        self.undecided_count -= reads.len();
        reads
    }

    /// Returns the transactions that reads wait behind.
    pub(super) fn waited_for(&self) -> impl Iterator<Item = TxnId> {
        self.undecided.keys().copied()
    }

    /// Removes the reads that have waited for decisions until their deadline.
    pub(super) fn expire_undecided(&mut self, now_us: u64) -> Vec<UndecidedRead> {
        let mut late = Vec::new();
        self.undecided.retain(|_, reads| {
            late.extend(reads.extract_if(.., |read| read.deadline_us <= now_us));
            !reads.is_empty()
        });
        self.undecided_count -= late.len();
        late
    }

    /// Lets no read wait for a decision beyond `deadline_us`.
    pub(super) fn limit_undecided(&mut self, deadline_us: u64) {
        for read in self.undecided.values_mut().flatten() {
            read.deadline_us = read.deadline_us.min(deadline_us);
        }
    }

    /// Returns true if a read waits for decisions.
    pub(super) fn wait_for_decision(&self) -> bool {
        !self.undecided.is_empty()
    }

    /// Removes a read that waits for an entry up to `applied_index`.
    pub(super) fn next_applied(&mut self, applied_index: u64) -> Option<PendingRead> {
        let first = self.waiting.first_entry()?;
        let (barrier, _) = *first.key();
        (barrier <= Barrier::Applied(applied_index)).then(|| first.remove().0)
    }

    /// Removes the reads that wait for entries above `committed_index`.
    pub(super) fn take_uncommitted(
        &mut self,
        committed_index: u64,
    ) -> impl Iterator<Item = PendingRead> {
        let above = (Barrier::Applied(committed_index.saturating_add(1)), 0);
        self.waiting.extract_if(above..FIRST_SAFE, |_, _| true).map(|(_, (read, _))| read)
    }

    /// Removes a read whose timestamp is at most `safe_ts`.
    pub(super) fn next_safe(&mut self, safe_ts: Timestamp) -> Option<PendingRead> {
        let (first, _) = self.waiting.range(FIRST_SAFE..).next()?;
        let first = *first;
        let is_safe = first.0 <= Barrier::Safe(safe_ts);
        is_safe.then(|| self.waiting.remove(&first).expect("it was looked at just now").0)
    }

    /// Returns true if a read waits for an entry up to `applied_index`, or for a timestamp up to
    /// `safe_ts`.
    pub(super) fn is_any_ready(&self, applied_index: u64, safe_ts: Timestamp) -> bool {
        let Some(((first, _), _)) = self.waiting.first_key_value() else { return false };
        let is_applied = *first <= Barrier::Applied(applied_index);
        let first_safe = self.waiting.range(FIRST_SAFE..).next();
        is_applied || first_safe.is_some_and(|((first, _), _)| *first <= Barrier::Safe(safe_ts))
    }

    /// Removes the reads that wait for a timestamp and whose deadline has passed.
    pub(super) fn expire(&mut self, now_us: u64) -> impl Iterator<Item = PendingRead> {
        let is_late = move |_: &_, (_, deadline_us): &mut (_, u64)| *deadline_us <= now_us;
        self.waiting.extract_if(FIRST_SAFE.., is_late).map(|(_, (read, _))| read)
    }

    /// Returns true if a read waits for a timestamp.
    pub(super) fn wait_for_safe_time(&self) -> bool {
        let last = self.waiting.last_key_value();
        last.is_some_and(|((barrier, _), _)| matches!(barrier, Barrier::Safe(_)))
    }
}
