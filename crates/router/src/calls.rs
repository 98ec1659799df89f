//! The calls that a client makes of a cluster, as the router receives them.

use std::ops::Range;

use bytes::Bytes;
use palisade_access::PolicyRequest;
use palisade_clock::Timestamp;
use palisade_wire::{
    ChangeFeedRequest, Commit, CommitProtocol, KeySpan, LeaseStep, LockChange, LockClaim,
    LockToken, Locking, MAX_PAGE_ROWS, Mode, PeerAddress, RangeId, ReadItem, ReadKind, ReadTarget,
    Rejection, RestoreMark, ScanRequest, SessionRequest, Span, StageRequest, TxnId, check_bounds,
    program::Program,
};

/// Bytes of a request beside its keys and values, about.
const OVERHEAD_BYTES: usize = 64;

/// The default time limit of a call, in microseconds.
pub const DEFAULT_TIMEOUT_US: u64 = 10_000_000;

/// Calls without an outcome at which further calls are refused.
pub const MAX_PENDING: usize = 256 * 1024;

/// The same limit for the bytes of their requests.
pub const MAX_PENDING_BYTES: usize = 256 * 1024 * 1024;

/// Identifies a call. The driver chooses it; it is unique among the calls that have not completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

/// A call of a client. The sizes of its keys and values must have been checked.
#[derive(Clone, Debug)]
pub enum Call {
    /// Commits writes, in one range or in several.
    Commit {
        /// The conditions and writes. Not empty, unless `locks` is set. Without conditions if it
        /// covers several ranges.
        commit: Commit,
        /// The locks that the commit relies on, if it ends a transaction that holds any.
        locks: Option<Locks>,
        /// How the commit becomes certain if it covers several ranges.
        protocol: CommitProtocol,
    },
    /// Reads one key.
    Get {
        /// The key.
        key: Bytes,
        /// The consistency of the read.
        mode: ReadMode,
    },
    /// Reads one page of a scan.
    Scan {
        /// The span that is still to be read.
        span: ScanSpan,
        /// The consistency of the read.
        mode: ReadMode,
    },
    /// Like [`Call::Scan`], but a page at a known timestamp may cover several ranges, which are
    /// read side by side. For changes, the limits of a page apply to each range.
    WideScan {
        /// The span that is still to be read.
        span: ScanSpan,
        /// The consistency of the read.
        mode: ReadMode,
    },
    /// Reads several keys and first pages, with one request for each of their ranges. The result is
    /// [`Outcome::Many`](palisade_wire::Outcome::Many), and the caller reads each item alone that
    /// has no answer there. None has one unless the cluster is known to have version 22. A read
    /// that is to choose its timestamp covers only the range of its first item.
    ReadMany {
        /// The reads. Their number is not limited.
        items: Vec<ReadItem>,
        /// A timestamp, or locks.
        mode: ReadMode,
    },
    /// Runs a program over one page of a span. The result is
    /// [`Outcome::Packed`](palisade_wire::Outcome::Packed), or else a plain page. It is always that
    /// unless the cluster is known to have version 22.
    RunProgram {
        /// The span that is still to be read, and the program.
        span: Box<ProgramSpan>,
        /// A read as of a known timestamp.
        mode: ReadMode,
    },
    /// Returns a page whose rows have the keys at which a scan enters its next ranges, in the order
    /// of the scan, and at most `max_rows` of them. Sends nothing, so they may be outdated.
    RangeBounds(ScanSpan),
    /// Waits until a span has changes after its `after_ts`, or until some time has passed. For a
    /// span in one range, the result is their page. Otherwise the page is empty and covers no time,
    /// and its basis is a timestamp up to which the caller should read. `Outcome::Kept` means that
    /// the call can't wait, so that the caller must poll.
    ///
    /// The deadline should allow for the wait. Once a try has failed, the timeout is what is left.
    AwaitChanges {
        /// The span, which is not empty.
        span: ScanSpan,
        /// See [`ReadKind::NextChange`].
        max_hold_us: u64,
    },
    /// Ends a transaction without a commit, and releases its locks.
    Rollback(Locks),
    /// Releases the locks that a patient transaction has requested under some numbers, and ends
    /// those of its reads. Does not wait for the ranges.
    Withdraw(Locks, Range<u32>),
    /// Changes the requests and the locks of a patient transaction in one range.
    ChangeLocks {
        /// The range.
        range: RangeId,
        /// The transaction.
        owner: TxnId,
        /// The change.
        change: LockChange,
    },
    /// Fetches the waits for locks at one shard.
    LockWaits(PeerAddress),
    /// Lists or signals the sessions of SQL at the node of one shard.
    SqlSessions(PeerAddress, SessionRequest),
    /// Stages a chunk. The router makes these calls of a large commit.
    Stage {
        /// The range of its keys.
        range: RangeId,
        /// The chunk.
        request: StageRequest,
    },
    /// Drops the chunks of a large commit that has failed.
    Discard {
        /// The range that has some.
        range: RangeId,
        /// The id of the commit.
        txn: TxnId,
        /// Its expiry.
        expires_ts: Timestamp,
    },
    /// Releases the locks of a transaction in one range. The router makes it of a
    /// [`Call::Rollback`].
    Release {
        /// The claim of the transaction in that range.
        claim: LockClaim,
        /// The range.
        range: RangeId,
    },
    /// Keeps the locks of a transaction in one range, while it is busy in others.
    KeepLocks {
        /// The claim of the transaction in that range.
        claim: LockClaim,
        /// The range.
        range: RangeId,
    },
    /// Returns the topology that the router knows. Sends nothing.
    Topology,
    /// Takes in the topology that some shard knows, and returns that of the router.
    FetchTopology,
    /// Like [`Call::FetchTopology`], with every change that was committed before the call. Needs
    /// the leader of range 0, and the key of an administrator.
    ConfirmTopology,
    /// Transfers the leadership of a range.
    Transfer {
        /// The range.
        range: RangeId,
        /// The next leader.
        to: PeerAddress,
    },
    /// Begins or ends a restore of a range.
    MarkRestore {
        /// The range.
        range: RangeId,
        /// The beginning or the end.
        mark: RestoreMark,
    },
    /// Fetches the status of one shard.
    Status(PeerAddress),
    /// Begins a compaction of one shard, or waits briefly for its end.
    Compact {
        /// The shard.
        at: PeerAddress,
        /// 0, or the ticket of the shard's last reply.
        ticket: u64,
    },
    /// Reads or changes the change feeds of a range.
    ChangeFeed {
        /// The range.
        range: RangeId,
        /// The request.
        request: Box<ChangeFeedRequest>,
    },
    /// Changes the range map. The control plane defines the encoding.
    Control(Bytes),
    /// Reads or changes users and roles. The crate `palisade-access` defines the encoding.
    Policy(Bytes),
    /// Fetches the user and the rights of the client, from one shard or from any.
    Identity(Option<PeerAddress>),
    /// Fetches the versions of any shard.
    Versions,
    /// A read or a commit that fails with [`Rejection::Restored`] if a restore has ended after a
    /// timestamp. [`Call::bound_to`] makes it.
    Bound(Timestamp, Box<Call>),
}

impl Call {
    /// Binds a read or a commit to the data of a timestamp. Other calls stay as they are.
    #[must_use]
    pub fn bound_to(self, bound_ts: Timestamp) -> Self {
        match self {
            Self::Commit { .. }
            | Self::Get { .. }
            | Self::Scan { .. }
            | Self::WideScan { .. }
            | Self::ReadMany { .. }
            | Self::RunProgram { .. } => Self::Bound(bound_ts, Box::new(self)),
            other => other,
        }
    }

    /// Returns the call without its bound.
    #[inline]
    pub fn unbound(&self) -> &Self {
        if let Self::Bound(_, call) = self { call } else { self }
    }

    /// Returns about how many bytes the request of the call takes.
    pub(crate) fn bytes(&self) -> usize {
        let bytes = match self {
            Self::Commit { commit, .. } => commit.bytes(),
            Self::Stage { request, .. } => request.writes.bytes(),
            Self::Get { key, .. } => key.len(),
            Self::ReadMany { items, .. } => {
                items.iter().map(|it| it.target.bytes() + OVERHEAD_BYTES).sum()
            }
            Self::Scan { span, .. }
            | Self::WideScan { span, .. }
            | Self::AwaitChanges { span, .. } => span.bytes(),
            Self::RunProgram { span, .. } => span.span.bytes() + span.program.bytes(),
            Self::Control(request) | Self::Policy(request) => request.len(),
            Self::Bound(_, call) => return call.bytes(),
            Self::Rollback(_)
            | Self::Withdraw(..)
            | Self::ChangeLocks { .. }
            | Self::LockWaits(_)
            | Self::SqlSessions(..)
            | Self::Release { .. }
            | Self::KeepLocks { .. }
            | Self::Topology
            | Self::RangeBounds(_)
            | Self::FetchTopology
            | Self::ConfirmTopology
            | Self::Transfer { .. }
            | Self::MarkRestore { .. }
            | Self::ChangeFeed { .. }
            | Self::Compact { .. }
            | Self::Discard { .. }
            | Self::Identity(_)
            | Self::Versions
            | Self::Status(_) => 0,
        };
        bytes + OVERHEAD_BYTES
    }

    /// Returns true for calls that do not wait for others: those of transactions with locks, for
    /// which other calls wait, and those of operators.
    pub(crate) fn is_urgent(&self) -> bool {
        match self {
            Self::Commit { locks, .. } => locks.is_some(),
            Self::Stage { .. } | Self::AwaitChanges { .. } | Self::RunProgram { .. } => false,
            Self::Bound(_, call) => call.is_urgent(),
            Self::Get { mode, .. }
            | Self::Scan { mode, .. }
            | Self::WideScan { mode, .. }
            | Self::ReadMany { mode, .. } => {
                matches!(mode, ReadMode::Locked(locks) if !locks.tokens.is_empty())
            }
            Self::Rollback(_)
            | Self::Withdraw(..)
            | Self::ChangeLocks { .. }
            | Self::LockWaits(_)
            | Self::SqlSessions(..)
            | Self::Release { .. }
            | Self::KeepLocks { .. }
            | Self::Topology
            | Self::RangeBounds(_)
            | Self::FetchTopology
            | Self::ConfirmTopology
            | Self::Transfer { .. }
            | Self::MarkRestore { .. }
            | Self::ChangeFeed { .. }
            | Self::Status(_)
            | Self::Compact { .. }
            | Self::Discard { .. }
            | Self::Policy(_)
            | Self::Identity(_)
            | Self::Versions
            | Self::Control(_) => true,
        }
    }

    /// Returns the locks that it requests, if it is a read.
    pub(crate) fn locks(&self) -> Option<&Locks> {
        match self {
            Self::Get { mode: ReadMode::Locked(locks), .. }
            | Self::Scan { mode: ReadMode::Locked(locks), .. }
            | Self::ReadMany { mode: ReadMode::Locked(locks), .. } => Some(locks),
            _ => None,
        }
    }

    /// Returns the transaction for which the call is a read that takes locks.
    pub(crate) fn locks_for(&self) -> Option<TxnId> {
        self.locks().map(|locks| locks.owner)
    }

    /// Returns true if it requests, relies on or changes the locks of a patient transaction.
    pub(crate) fn is_patient(&self) -> bool {
        let owner = match self {
            Self::Commit { locks, .. } => locks.as_ref().map(|locks| locks.owner),
            Self::Release { claim, .. } | Self::KeepLocks { claim, .. } => Some(claim.owner),
            Self::ChangeLocks { owner, .. } => Some(*owner),
            _ => self.locks_for(),
        };
        owner.is_some_and(TxnId::is_patient)
    }

    /// Returns a release, a renewal or a change of locks for another range.
    pub(crate) fn for_heir(&self, range: RangeId) -> Option<Self> {
        Some(match *self {
            Self::Release { claim, .. } => Self::Release { claim, range },
            Self::KeepLocks { claim, .. } => Self::KeepLocks { claim, range },
            Self::ChangeLocks { owner, ref change, .. } => {
                Self::ChangeLocks { range, owner, change: change.clone() }
            }
            _ => return None,
        })
    }

    /// Returns true for a read that waits at its shard for the next change.
    pub(crate) fn awaits_change(&self) -> bool {
        let Self::Scan { mode: ReadMode::AtTimestamp { kind, .. }, .. } = self else {
            return false;
        };
        matches!(kind, ReadKind::NextChange { .. })
    }

    /// Returns true for a read that waits at its shard for that, or for the recall of a read lease.
    pub(crate) fn is_held(&self) -> bool {
        match self {
            Self::Get { mode: ReadMode::RecallableLease { step, .. }, .. } => {
                *step == LeaseStep::AwaitRecall
            }
            _ => self.awaits_change(),
        }
    }

    /// Returns true for a commit that need not wait for locks.
    pub(crate) fn is_exclusive(&self) -> bool {
        matches!(self, Self::Commit { locks: Some(locks), .. } if locks.exclusive)
    }

    /// Returns true if the call may change data, the range map or the policy.
    pub(crate) fn is_change(&self) -> bool {
        match self {
            Self::Policy(request) => *request != PolicyRequest::Read.to_bytes(),
            Self::ChangeFeed { request, .. } => !matches!(**request, ChangeFeedRequest::List(_)),
            _ => matches!(self, Self::Commit { .. } | Self::Control(_) | Self::MarkRestore { .. }),
        }
    }

    /// Returns the shard of a call that no other shard can serve.
    pub(crate) fn only_shard(&self) -> Option<PeerAddress> {
        match *self {
            Self::Status(at)
            | Self::Compact { at, .. }
            | Self::Identity(Some(at))
            | Self::LockWaits(at)
            | Self::SqlSessions(at, _) => Some(at),
            _ => None,
        }
    }

    /// Returns true if the next try may go to any replica of a range in this mode.
    pub(crate) fn may_read_anywhere(&self, replication: Mode) -> bool {
        match self {
            Self::Get { mode, .. }
            | Self::Scan { mode, .. }
            | Self::ReadMany { mode, .. }
            | Self::RunProgram { mode, .. } => match mode {
                ReadMode::AtTimestamp { anywhere, .. } => *anywhere,
                ReadMode::LatestOfKey { anywhere } => *anywhere && replication == Mode::Chain,
                ReadMode::Latest
                | ReadMode::Leased
                | ReadMode::RecallableLease { .. }
                | ReadMode::Locked(_) => false,
            },
            _ => false,
        }
    }

    /// Makes further tries of a read go to the replica that sequences the writes. Returns false if
    /// they do already.
    pub(crate) fn read_at_sequencer(&mut self) -> bool {
        match self {
            Self::Get { mode, .. }
            | Self::Scan { mode, .. }
            | Self::ReadMany { mode, .. }
            | Self::RunProgram { mode, .. } => match mode {
                ReadMode::AtTimestamp { anywhere, .. } | ReadMode::LatestOfKey { anywhere } => {
                    std::mem::take(anywhere)
                }
                ReadMode::Latest
                | ReadMode::Leased
                | ReadMode::RecallableLease { .. }
                | ReadMode::Locked(_) => false,
            },
            _ => false,
        }
    }
}

/// The consistency of a read, and the locks that it takes.
#[derive(Clone, Debug)]
pub enum ReadMode {
    /// The latest value, strictly serializable over all keys.
    Latest,
    /// The latest value, linearizable for its key alone.
    LatestOfKey {
        /// True if the first try may go to any member of a chain.
        anywhere: bool,
    },
    /// The latest value, with a read lease.
    Leased,
    /// See [`ReadKind::RecallableLease`].
    RecallableLease {
        /// Names the lease.
        holder: TxnId,
        /// The step.
        step: LeaseStep,
    },
    /// The latest value, locked for a transaction.
    Locked(Locks),
    /// The state at a timestamp.
    AtTimestamp {
        /// The timestamp, or how the replica chooses it.
        kind: ReadKind,
        /// True if the first try goes to a random replica.
        anywhere: bool,
    },
}

impl ReadMode {
    /// Returns the kind of the read, in the range that serves it.
    pub(crate) fn kind(&self, range: RangeId) -> ReadKind {
        match self {
            Self::Latest => ReadKind::Latest,
            Self::Leased => ReadKind::Leased,
            &Self::RecallableLease { holder, step } => ReadKind::RecallableLease { holder, step },
            Self::LatestOfKey { .. } => ReadKind::LatestOfKey,
            Self::Locked(locks) => {
                let Locks { exclusive, waits, speculates, is_narrow, number, .. } = *locks;
                ReadKind::Locking(Locking {
                    claim: locks.claim_in(range),
                    exclusive,
                    waits,
                    speculates,
                    is_narrow,
                    number,
                })
            }
            Self::AtTimestamp { kind, .. } => *kind,
        }
    }
}

/// The locks that a call of a transaction requests or relies on.
#[derive(Clone, Debug)]
pub struct Locks {
    /// The transaction.
    pub owner: TxnId,
    /// The start of its first try; `None` before the first grant.
    pub start_ts: Option<Timestamp>,
    /// The tokens that were granted: one for each range in which the transaction has read.
    pub tokens: Vec<LockToken>,
    /// True if a read takes exclusive locks, and if a commit has one on each key that it writes.
    pub exclusive: bool,
    /// False if a read neither waits for the locks of others nor takes them.
    pub waits: bool,
    /// True if the read of a key may return the value of a pending commit.
    pub speculates: bool,
    /// See [`Locking::is_narrow`].
    pub is_narrow: bool,
    /// See [`Locking::number`].
    pub number: u32,
    /// The reads that may have taken locks although the transaction has not seen their answers.
    /// Each went to the range in which its span begins, or ends if it is read backward.
    pub unanswered: Vec<ScanSpan>,
}

impl Locks {
    /// Returns those of a transaction that has none yet, for a shared read that waits.
    pub fn new(owner: TxnId, start_ts: Option<Timestamp>) -> Self {
        Self {
            owner,
            start_ts,
            tokens: Vec::new(),
            exclusive: false,
            waits: true,
            speculates: false,
            is_narrow: false,
            number: 0,
            unanswered: Vec::new(),
        }
    }

    /// Returns true if the transaction was granted locks.
    pub fn is_any(&self) -> bool {
        !self.tokens.is_empty()
    }

    /// Returns the claim of the transaction in a range.
    pub fn claim_in(&self, range: RangeId) -> LockClaim {
        let token = self.tokens.iter().find(|token| token.range == range).copied();
        LockClaim { owner: self.owner, start_ts: self.start_ts, token }
    }
}

/// A span, and the program that reads it.
#[derive(Clone, Debug)]
pub struct ProgramSpan {
    /// It has no `after_ts`.
    pub span: ScanSpan,
    /// The program.
    pub program: Program,
}

/// The part of a scan that is still to be read.
#[derive(Clone, Debug)]
pub struct ScanSpan {
    /// The inclusive lower bound.
    pub begin: Bytes,
    /// The exclusive upper bound, or `None` for no bound.
    pub end: Option<Bytes>,
    /// True to read in descending order, from the end of the span.
    pub backward: bool,
    /// Maximum number of rows of a page.
    pub max_rows: u32,
    /// If set, the writes after this timestamp are read instead of the state.
    pub after_ts: Option<Timestamp>,
}

impl ScanSpan {
    /// Returns a forward span from `begin` to `end`, with pages of the largest size.
    pub fn new(begin: Bytes, end: Option<Bytes>) -> Self {
        Self { begin, end, backward: false, max_rows: MAX_PAGE_ROWS, after_ts: None }
    }

    /// Returns a forward scan of a caller's span.
    pub fn over(span: impl KeySpan) -> Self {
        let (begin, end) = span.into_bounds();
        Self::new(begin, end)
    }

    /// Checks the bounds of a caller, because a request with longer ones could exceed the limit of
    /// a frame. The resume key of a page may have one byte more than a key, so spans that continue
    /// at one are not checked.
    pub fn check(&self) -> Result<(), Rejection> {
        check_bounds(&self.begin, self.end.as_deref())
    }

    /// Returns its first page, as an item of a [`Call::ReadMany`] reads it.
    pub fn first_page(&self) -> ReadTarget {
        let span = Span { begin: self.begin.clone(), end: self.end.clone() };
        ReadTarget::Page { span, backward: self.backward, max_rows: self.max_rows }
    }

    /// Returns the request of its next page, which lies in a range.
    #[inline]
    pub(crate) fn to_request(&self, range: RangeId) -> ScanRequest {
        let Self { begin, end, backward, max_rows, after_ts } = self.clone();
        ScanRequest { range, begin, end, backward, max_rows, after_ts }
    }

    fn bytes(&self) -> usize {
        self.begin.len() + self.end.as_ref().map_or(0, Bytes::len)
    }

    /// Returns true if the span can hold no key.
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| self.begin >= *end)
    }

    /// Splits the span at the key where a page ended: the part that the page covers, and the rest.
    pub fn split(self, resume: Bytes) -> (Self, Self) {
        let before = Self { end: Some(resume.clone()), ..self.clone() };
        let after = Self { begin: resume, ..self };
        if after.backward { (after, before) } else { (before, after) }
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::MAX_KEY_BYTES;

    use super::*;

    #[test]
    fn scan_bound_over_max_key_size_is_rejected() {
        let key = |bytes| Bytes::from(vec![b'k'; bytes]);
        let check = |begin, end| ScanSpan::new(begin, end).check();
        let refused = Err(Rejection::KeySize { bytes: MAX_KEY_BYTES as u32 + 1 });
        assert_eq!(check(key(0), None), Ok(()));
        assert_eq!(check(key(0), Some(key(0))), Ok(()));
        assert_eq!(check(key(MAX_KEY_BYTES), Some(key(MAX_KEY_BYTES))), Ok(()));
        assert_eq!(check(key(MAX_KEY_BYTES + 1), None), refused);
        assert_eq!(check(key(0), Some(key(MAX_KEY_BYTES + 1))), refused);
    }
}
