//! The frozen calls of the released router.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router as routing;
use palisade_wire::{
    LockClaim, LockToken, MAX_PAGE_ROWS, PeerAddress, RangeId, ReadKind, RestoreMark, TxnId,
};

use crate::{Commit, CommitProtocol};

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
    /// Ends a transaction without a commit, and releases its locks.
    Rollback(Locks),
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
    /// Fetches the topology that some shard knows.
    FetchTopology,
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
    /// Changes the range map. The control plane defines the encoding.
    Control(Bytes),
}

impl Call {
    pub(super) fn internal(self) -> routing::Call {
        use routing::Call as Internal;
        match self {
            Self::Commit { commit, locks, protocol } => Internal::Commit {
                commit: commit.internal(),
                locks: locks.map(Locks::internal),
                protocol: protocol.internal(),
            },
            Self::Get { key, mode } => Internal::Get { key, mode: mode.internal() },
            Self::Scan { span, mode } => {
                Internal::Scan { span: span.internal(), mode: mode.internal() }
            }
            Self::Rollback(locks) => Internal::Rollback(locks.internal()),
            Self::Release { claim, range } => Internal::Release { claim, range },
            Self::KeepLocks { claim, range } => Internal::KeepLocks { claim, range },
            Self::Topology => Internal::Topology,
            Self::FetchTopology => Internal::FetchTopology,
            Self::Transfer { range, to } => Internal::Transfer { range, to },
            Self::MarkRestore { range, mark } => Internal::MarkRestore { range, mark },
            Self::Status(at) => Internal::Status(at),
            Self::Control(change) => Internal::Control(change),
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
    fn internal(self) -> routing::ReadMode {
        use routing::ReadMode as Internal;
        match self {
            Self::Latest => Internal::Latest,
            Self::LatestOfKey { anywhere } => Internal::LatestOfKey { anywhere },
            Self::Locked(locks) => Internal::Locked(locks.internal()),
            Self::AtTimestamp { kind, anywhere } => Internal::AtTimestamp { kind, anywhere },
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
    /// The reads that may have taken locks although the transaction has not seen their answers.
    /// Each went to the range in which its span begins, or ends if it is read backward.
    pub unanswered: Vec<ScanSpan>,
}

impl Locks {
    /// Returns the claim of the transaction in a range.
    pub fn claim_in(&self, range: RangeId) -> LockClaim {
        let token = self.tokens.iter().find(|token| token.range == range).copied();
        LockClaim { owner: self.owner, start_ts: self.start_ts, token }
    }

    fn internal(self) -> routing::Locks {
        let Self { owner, start_ts, tokens, exclusive, waits, unanswered } = self;
        let unanswered = unanswered.into_iter().map(ScanSpan::internal).collect();
        let new = routing::Locks::new(owner, start_ts);
        routing::Locks { tokens, exclusive, waits, unanswered, ..new }
    }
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

    fn internal(self) -> routing::ScanSpan {
        let Self { begin, end, backward, max_rows, after_ts } = self;
        routing::ScanSpan { begin, end, backward, max_rows, after_ts }
    }
}
