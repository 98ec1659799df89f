//! Why requests are rejected.

use std::{error::Error, fmt};

use palisade_wire::{self as wire, PeerAddress};

/// Why a request was rejected. Unless stated otherwise, the request had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// This replica does not serve the request now. Retryable at `hint`, or at another replica.
    NotServing {
        /// The replica that serves it, if known.
        hint: Option<PeerAddress>,
    },
    /// The range has no replica on this shard. Retryable after fetching the range map again.
    NotHere,
    /// A queue is full. Retryable later.
    Overloaded,
    /// The node is shutting down. Retryable at another node.
    Draining,
    /// The outcome is unknown: leadership changed while the entry was in flight, or an earlier try
    /// of the commit is still in flight. Retrying a commit under the same id returns its outcome.
    Unknown,
    /// The log has reached its configured limit, or the disk is full. Retryable later, once
    /// checkpoints have released segments of the log. Writes are slowed down before.
    LogFull,
    /// The file of the shard's tables can't grow, and its log can hold no more rows, so commits
    /// that write values are refused. Deletes are accepted. Not retryable: delete data, raise
    /// `data_limit_bytes`, or make room on the disk.
    StateTooLarge,
    /// The key is empty or longer than [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES). Not retryable.
    KeySize {
        /// The length in bytes.
        bytes: u32,
    },
    /// The value is longer than [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES), or than the version or
    /// the log of this database allows. Not retryable.
    ValueSize {
        /// The length in bytes.
        bytes: u32,
    },
    /// The commit has no parts, too many parts, or too many bytes. If `parts` and `bytes` are both
    /// within their limits, it covers more than 1,024 ranges, or 64 at cluster version 19. Not
    /// retryable: split it.
    CommitSize {
        /// The number of conditions and writes.
        parts: u32,
        /// The total size of keys and values, in bytes.
        bytes: u32,
    },
    /// The key lies outside the range. Retryable after fetching the range map again.
    WrongRange,
    /// The commit has expired, or its session has settled it. This try had no effect, but an
    /// earlier one may have taken effect. Not retryable.
    Expired,
    /// The commit would expire more than 15 minutes from now, which is longer than ranges remember
    /// outcomes. Not retryable.
    LifetimeTooLong,
    /// A different commit was sent under the same transaction id. Not retryable.
    IdReused,
    /// The range remembers too many outcomes to add another. Retryable later.
    TooManyOutcomes,
    /// The change of the range map can't be decoded, or is invalid in the map's current state. Not
    /// retryable.
    InvalidChange,
    /// The leadership can't be transferred now: another transfer is pending, or the target is not
    /// another live voter. Retryable later.
    NotNow,
    /// The error bound of the node's clock exceeds the cluster's limit. Retryable at another node,
    /// or once the clock is synchronised.
    ClockUncertain,
    /// The transaction has lost its locks: an older one took them, leadership changed, or it was
    /// idle for too long. Nothing was or will be written. The request is not retryable; run the
    /// transaction again.
    Aborted,
    /// A lock was not granted in time, or the lock table is full. The transaction keeps the locks
    /// that it holds. Retryable.
    Locked,
    /// Another transaction has locked the key, and the request does not wait for that. The
    /// transaction keeps its locks and may continue. Not retryable in itself: read another key.
    LockHeld,
    /// This replica has collected versions that a read at the timestamp needs, or can't protect so
    /// old a timestamp. Not retryable here. Another replica may still have the versions; otherwise
    /// read at a later timestamp.
    Collected,
    /// The timestamp of the read lies too far in the future. Retryable later.
    NotYet,
    /// The disk has damaged the rows, and no other node has them. Not retryable: restore a backup,
    /// or repair a single copy. Other rows can be read.
    Damaged,
    /// The cluster began with this node alone, and its configuration names no other. If its log
    /// were lost, it would not know that there are others. Not retryable: add the new node to
    /// `nodes` there, with `joined = true`, and restart this node.
    NotConfigured,
    /// Only administrators may change ranges, members and modes, or restore a backup. Not
    /// retryable.
    NotPermitted,
    /// A backup is being restored, or its restore was interrupted: the range has a part of the
    /// rows. Not retryable until a restore has ended.
    Restoring,
}

impl Rejection {
    /// Another name of [`Rejection::TooManyOutcomes`]. It can be used as a pattern.
    #[deprecated = "use `Rejection::TooManyOutcomes`"]
    #[expect(non_upper_case_globals, reason = "it stands for a variant")]
    pub const TooManySessions: Self = Self::TooManyOutcomes;

    /// Returns true if the same request may succeed later or at another replica. False for
    /// [`Rejection::Collected`], although another replica may still have the versions.
    pub fn is_retryable(self) -> bool {
        self.internal().is_retryable()
    }

    /// Returns a name without parameters, for counters.
    pub fn name(self) -> &'static str {
        self.internal().name()
    }

    /// Returns true if this or an earlier try of the request may have taken effect.
    pub fn is_outcome_unknown(self) -> bool {
        self.internal().is_outcome_unknown()
    }

    /// Converts a reason that this type has. `ClientError::rejected` takes all others first.
    pub(crate) fn of(rejection: wire::Rejection) -> Self {
        match rejection {
            wire::Rejection::NotServing { hint } => Self::NotServing { hint },
            wire::Rejection::NotHere => Self::NotHere,
            wire::Rejection::Overloaded => Self::Overloaded,
            wire::Rejection::Draining => Self::Draining,
            wire::Rejection::Unknown => Self::Unknown,
            wire::Rejection::LogFull | wire::Rejection::OutOfResources => Self::LogFull,
            wire::Rejection::StateTooLarge => Self::StateTooLarge,
            wire::Rejection::KeySize { bytes } => Self::KeySize { bytes },
            wire::Rejection::ValueSize { bytes } => Self::ValueSize { bytes },
            wire::Rejection::CommitSize { parts, bytes } => Self::CommitSize { parts, bytes },
            wire::Rejection::WrongRange => Self::WrongRange,
            wire::Rejection::Expired => Self::Expired,
            wire::Rejection::LifetimeTooLong => Self::LifetimeTooLong,
            wire::Rejection::IdReused => Self::IdReused,
            wire::Rejection::TooManyOutcomes => Self::TooManyOutcomes,
            wire::Rejection::InvalidChange => Self::InvalidChange,
            wire::Rejection::NotNow => Self::NotNow,
            wire::Rejection::ClockUncertain => Self::ClockUncertain,
            wire::Rejection::Aborted | wire::Rejection::Deadlock { .. } => Self::Aborted,
            wire::Rejection::Locked | wire::Rejection::Installing => Self::Locked,
            wire::Rejection::LockHeld => Self::LockHeld,
            wire::Rejection::Collected => Self::Collected,
            wire::Rejection::NotYet => Self::NotYet,
            wire::Rejection::Damaged => Self::Damaged,
            wire::Rejection::NotConfigured => Self::NotConfigured,
            wire::Rejection::NotPermitted => Self::NotPermitted,
            wire::Rejection::Restoring | wire::Rejection::Restored => Self::Restoring,
        }
    }

    fn internal(self) -> wire::Rejection {
        match self {
            Self::NotServing { hint } => wire::Rejection::NotServing { hint },
            Self::NotHere => wire::Rejection::NotHere,
            Self::Overloaded => wire::Rejection::Overloaded,
            Self::Draining => wire::Rejection::Draining,
            Self::Unknown => wire::Rejection::Unknown,
            Self::LogFull => wire::Rejection::LogFull,
            Self::StateTooLarge => wire::Rejection::StateTooLarge,
            Self::KeySize { bytes } => wire::Rejection::KeySize { bytes },
            Self::ValueSize { bytes } => wire::Rejection::ValueSize { bytes },
            Self::CommitSize { parts, bytes } => wire::Rejection::CommitSize { parts, bytes },
            Self::WrongRange => wire::Rejection::WrongRange,
            Self::Expired => wire::Rejection::Expired,
            Self::LifetimeTooLong => wire::Rejection::LifetimeTooLong,
            Self::IdReused => wire::Rejection::IdReused,
            Self::TooManyOutcomes => wire::Rejection::TooManyOutcomes,
            Self::InvalidChange => wire::Rejection::InvalidChange,
            Self::NotNow => wire::Rejection::NotNow,
            Self::ClockUncertain => wire::Rejection::ClockUncertain,
            Self::Aborted => wire::Rejection::Aborted,
            Self::Locked => wire::Rejection::Locked,
            Self::LockHeld => wire::Rejection::LockHeld,
            Self::Collected => wire::Rejection::Collected,
            Self::NotYet => wire::Rejection::NotYet,
            Self::Damaged => wire::Rejection::Damaged,
            Self::NotConfigured => wire::Rejection::NotConfigured,
            Self::NotPermitted => wire::Rejection::NotPermitted,
            Self::Restoring => wire::Rejection::Restoring,
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.internal().fmt(f)
    }
}

impl Error for Rejection {}
