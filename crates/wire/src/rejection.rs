//! Why requests are rejected.

use bytes::{BufMut, BytesMut};
use thiserror::Error;

use crate::{
    Decode, Encode, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_KEY_BYTES, MAX_LIFETIME_US,
    MAX_OLDEST_PARTICIPANTS, MAX_PARTICIPANTS, MAX_PIECE_BYTES, MAX_PREPARE_BYTES,
    MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES, PeerAddress, Reader, WireError,
};

/// Why a request was rejected. Unless stated otherwise, the request had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    /// This replica does not serve the request now. Retryable at `hint`, or at another replica.
    #[error("the replica does not serve the range now")]
    NotServing {
        /// The replica that serves it, if known.
        hint: Option<PeerAddress>,
    },
    /// The range has no replica on this shard. Retryable after fetching the range map again.
    #[error("the range has no replica on this shard")]
    NotHere,
    /// A queue is full. Retryable later.
    #[error("the shard is overloaded: retry later")]
    Overloaded,
    /// The node is shutting down. Retryable at another node.
    #[error("the node is shutting down")]
    Draining,
    /// The outcome is unknown: leadership changed while the entry was in flight, or an earlier try
    /// of the commit is still in flight. Retrying a commit under the same id returns its outcome.
    #[error("the outcome is unknown: the answer to a try was lost, or is still to come")]
    Unknown,
    /// The log has reached its configured limit, or the disk is full. Retryable later, once
    /// checkpoints have released segments of the log. Writes are slowed down before.
    #[error(
        "the shard's log is full: if that lasts, raise log.limit_bytes or make room on the disk"
    )]
    LogFull,
    /// The log can't grow, because the process lacks files or memory. Retryable later. Clients
    /// below version 21 get `LogFull`.
    #[error("the database's process has run out of open files or memory")]
    OutOfResources,
    /// The file of the shard's tables can't grow, and its log can hold no more rows, so commits
    /// that write values are refused. Deletes are accepted. Not retryable: delete data, raise
    /// `data_limit_bytes`, or make room on the disk.
    #[error("the shard is full: delete data, raise data_limit_bytes, or make room on the disk")]
    StateTooLarge,
    /// The key is empty or longer than [`MAX_KEY_BYTES`]. Not retryable.
    #[error("a key of {bytes} bytes is not allowed (1 to {MAX_KEY_BYTES})")]
    KeySize {
        /// The length in bytes.
        bytes: u32,
    },
    /// The value is longer than [`MAX_VALUE_BYTES`], or than this database or client allows. Not
    /// retryable.
    #[error("a value of {bytes} bytes {}", exceeded_value_limit(*bytes as usize))]
    ValueSize {
        /// The length in bytes.
        bytes: u32,
    },
    /// The commit has no parts, too many parts, or too many bytes. If `parts` and `bytes` are both
    /// within their limits, it covers more than 1,024 ranges, or 64 at cluster version 19. Not
    /// retryable: split it.
    #[error("{}", exceeded_limit(*parts as usize, *bytes as usize))]
    CommitSize {
        /// The number of conditions and writes.
        parts: u32,
        /// The total size of keys and values, in bytes.
        bytes: u32,
    },
    /// The key lies outside the range. Retryable after fetching the range map again.
    #[error("the key is outside the range")]
    WrongRange,
    /// The commit has expired, or its session has settled it. This try had no effect, but an
    /// earlier one may have taken effect. Not retryable.
    #[error("the commit has expired, and the outcome of its earlier tries is unknown")]
    Expired,
    /// The commit would expire more than [`MAX_LIFETIME_US`] from now, which is longer than ranges
    /// remember outcomes. Not retryable.
    #[error("a transaction may live for {} minutes at most", MAX_LIFETIME_US / 60_000_000)]
    LifetimeTooLong,
    /// A different commit was sent under the same transaction id. Not retryable.
    #[error("another request has used the same transaction id")]
    IdReused,
    /// The range remembers too many outcomes to add another. Retryable later.
    #[error("the range remembers the outcomes of too many transactions: retry later")]
    TooManyOutcomes,
    /// The change of the range map can't be decoded, or is invalid in the map's current state. Not
    /// retryable.
    #[error("the change of the range map is not allowed in its present state")]
    InvalidChange,
    /// The leadership can't be transferred now: another transfer is pending, or the target is not
    /// another live voter. Retryable later.
    #[error(
        "not possible now: a transfer of the leadership is pending, or a node that is needed lags, \
         is not live, or runs an older program"
    )]
    NotNow,
    /// The error bound of the node's clock exceeds the cluster's limit. Retryable at another node,
    /// or once the clock is synchronised.
    #[error("the node has no trusted time: `palisade status` shows why")]
    ClockUncertain,
    /// The transaction has lost its locks: an older one took them, leadership changed, or it was
    /// idle for too long. Nothing was or will be written. The request is not retryable; run the
    /// transaction again.
    #[error("the transaction has lost its locks, and did nothing: run it again")]
    Aborted,
    /// A lock was not granted in time, or the lock table is full. The transaction keeps the locks
    /// that it holds. Retryable.
    #[error("a lock is held by others for too long, or there are too many")]
    Locked,
    /// The read waits for a large transaction that has committed, and has written further rows
    /// meanwhile. Retryable. Clients below version 21 get `Locked`.
    #[error("a large commit is still writing the keys")]
    Installing,
    /// Another transaction has locked the key, and the request does not wait for that. The
    /// transaction keeps its locks and may continue. Not retryable in itself: read another key.
    #[error("another transaction has locked the key")]
    LockHeld,
    /// This replica has collected versions that a read at the timestamp needs, or can't protect so
    /// old a timestamp. Not retryable here. Another replica may still have the versions; otherwise
    /// read at a later timestamp.
    #[error("versions of that time are not kept any more: read at a later one")]
    Collected,
    /// The timestamp of the read lies too far in the future. Retryable later.
    #[error("the timestamp to read at lies in the future")]
    NotYet,
    /// The disk has damaged the rows, and no other node has them. Not retryable: restore a backup,
    /// or repair a single copy. Other rows can be read.
    #[error(
        "the disk has damaged the rows, and no other node has them: restore a backup, or run \
         `palisade storage repair` on a single copy"
    )]
    Damaged,
    /// The cluster began with this node alone, and its configuration names no other. If its log
    /// were lost, it would not know that there are others. Not retryable: add the new node to
    /// `nodes` there, with `joined = true`, and restart this node.
    #[error(
        "the first node's configuration names no other node: add the new one to `nodes` there, \
         with `joined = true`, and restart the first node"
    )]
    NotConfigured,
    /// The request needs an administrator, or covers keys that the user's roles do not grant. Not
    /// retryable.
    #[error(
        "not permitted: it needs an administrator, or keys that the user's roles do not grant \
         (see `palisade user whoami`)"
    )]
    NotPermitted,
    /// A backup is being restored, or its restore was interrupted: the range has a part of the
    /// rows. Not retryable until a restore has ended.
    #[error("a restore has begun and not ended: wait for it, or repeat it with `--replace`")]
    Restoring,
    /// The request is bound to data that a restore has replaced. Not retryable.
    #[error("a restore has replaced the data")]
    Restored,
    /// The read of a patient transaction has closed a cycle of waits, whose victim that is. It
    /// keeps its locks. Not retryable until it has released some. From version 22 on.
    #[error("the transaction waits for locks in a cycle")]
    Deadlock {
        /// The [label](crate::Patience::label) of the transaction that it has waited for, or 0.
        label: u32,
    },
}

impl Rejection {
    /// Returns the rejection of a value of this length.
    pub fn value_size(bytes: usize) -> Self {
        Self::ValueSize { bytes: u32::try_from(bytes).unwrap_or(u32::MAX) }
    }

    /// Returns the refusal of a commit with so many parts and bytes.
    pub fn commit_size(parts: usize, bytes: usize) -> Self {
        let count = |n| u32::try_from(n).unwrap_or(u32::MAX);
        Self::CommitSize { parts: count(parts), bytes: count(bytes) }
    }

    /// Returns true if the same request may succeed later or at another replica. False for
    /// [`Rejection::Collected`], although another replica may still have the versions.
    pub fn is_retryable(self) -> bool {
        match self {
            Self::NotServing { .. }
            | Self::NotHere
            | Self::Overloaded
            | Self::Draining
            | Self::Unknown
            | Self::WrongRange
            | Self::NotNow
            | Self::ClockUncertain
            | Self::Locked
            | Self::Installing
            | Self::NotYet
            | Self::LogFull
            | Self::OutOfResources
            | Self::TooManyOutcomes => true,
            Self::StateTooLarge
            | Self::KeySize { .. }
            | Self::ValueSize { .. }
            | Self::CommitSize { .. }
            | Self::Expired
            | Self::LifetimeTooLong
            | Self::IdReused
            | Self::Aborted
            | Self::LockHeld
            | Self::Collected
            | Self::Damaged
            | Self::NotConfigured
            | Self::NotPermitted
            | Self::Restoring
            | Self::Restored
            | Self::Deadlock { .. }
            | Self::InvalidChange => false,
        }
    }

    /// Returns a name without parameters, for counters.
    pub fn name(self) -> &'static str {
        match self {
            Self::NotServing { .. } => "not_serving",
            Self::NotHere => "not_here",
            Self::Overloaded => "overloaded",
            Self::Draining => "draining",
            Self::Unknown => "unknown",
            Self::LogFull => "log_full",
            Self::OutOfResources => "out_of_resources",
            Self::StateTooLarge => "state_too_large",
            Self::KeySize { .. } => "key_size",
            Self::ValueSize { .. } => "value_size",
            Self::CommitSize { .. } => "commit_size",
            Self::WrongRange => "wrong_range",
            Self::Expired => "expired",
            Self::LifetimeTooLong => "lifetime_too_long",
            Self::IdReused => "id_reused",
            Self::TooManyOutcomes => "too_many_outcomes",
            Self::InvalidChange => "invalid_change",
            Self::NotNow => "not_now",
            Self::ClockUncertain => "clock_uncertain",
            Self::Aborted => "aborted",
            Self::Locked => "locked",
            Self::Installing => "installing",
            Self::LockHeld => "lock_held",
            Self::Collected => "collected",
            Self::NotYet => "not_yet",
            Self::Damaged => "damaged",
            Self::NotConfigured => "not_configured",
            Self::NotPermitted => "not_permitted",
            Self::Restoring => "restoring",
            Self::Restored => "restored",
            Self::Deadlock { .. } => "deadlock",
        }
    }

    /// Returns true if this or an earlier try of the request may have taken effect.
    pub fn is_outcome_unknown(self) -> bool {
        matches!(self, Self::Unknown | Self::Expired)
    }
}

/// Describes the limit that a [`Rejection::ValueSize`] reports.
fn exceeded_value_limit(bytes: usize) -> String {
    if bytes > MAX_VALUE_BYTES {
        return format!("is over the limit of {MAX_VALUE_BYTES}");
    }
    let log_mib = 23 + (5 * bytes).div_ceil(1 << 20);
    format!(
        "is too large for this database: raise the limit of the log to {log_mib} MiB for each \
         shard. Until a cluster of version 19 is finalized, the limit is {MAX_PIECE_BYTES} bytes"
    )
}

/// Describes the limit that a [`Rejection::CommitSize`] reports.
fn exceeded_limit(parts: usize, bytes: usize) -> String {
    if parts > MAX_TRANSACTION_PARTS || bytes > MAX_TRANSACTION_BYTES {
        format!(
            "a commit of {parts} parts and {bytes} bytes is too large: split it. It may have \
             {MAX_TRANSACTION_PARTS} conditions and writes, and {MAX_TRANSACTION_BYTES} bytes of \
             keys and values"
        )
    } else if parts > MAX_COMMIT_PARTS || bytes > MAX_COMMIT_BYTES {
        format!(
            "a commit of {parts} parts and {bytes} bytes is too large: split it. Its deleted spans \
             and lower bounds may be {MAX_COMMIT_PARTS} parts and {MAX_COMMIT_BYTES} bytes. Until \
             a cluster of version 19 is finalized, that is the limit of the whole commit, and \
             {MAX_PREPARE_BYTES} bytes together with its reads in each of several ranges"
        )
    } else if parts == 0 {
        "the commit is empty: it has no condition, no write, and no span that holds a key".into()
    } else {
        let (ranges, oldest) = (MAX_PARTICIPANTS + 1, MAX_OLDEST_PARTICIPANTS + 1);
        format!(
            "the keys that are read and written lie in more than {ranges} ranges, or in more than \
             {oldest} ranges of a cluster of version 19: use fewer"
        )
    }
}

impl Encode for Rejection {
    fn encode(&self, out: &mut BytesMut) {
        match *self {
            Self::NotServing { hint: None } => out.put_u8(1),
            Self::NotServing { hint: Some(address) } => {
                out.put_u8(2);
                address.encode(out);
            }
            Self::NotHere => out.put_u8(3),
            Self::Overloaded => out.put_u8(4),
            Self::Draining => out.put_u8(5),
            Self::Unknown => out.put_u8(6),
            Self::LogFull => out.put_u8(7),
            Self::OutOfResources => out.put_u8(29),
            Self::KeySize { bytes } => {
                out.put_u8(8);
                out.put_u32_le(bytes);
            }
            Self::ValueSize { bytes } => {
                out.put_u8(9);
                out.put_u32_le(bytes);
            }
            Self::WrongRange => out.put_u8(10),
            Self::Expired => out.put_u8(11),
            Self::IdReused => out.put_u8(12),
            Self::TooManyOutcomes => out.put_u8(13),
            Self::InvalidChange => out.put_u8(14),
            Self::NotNow => out.put_u8(15),
            Self::ClockUncertain => out.put_u8(16),
            Self::Aborted => out.put_u8(18),
            Self::Locked => out.put_u8(19),
            Self::Installing => out.put_u8(30),
            Self::LockHeld => out.put_u8(25),
            Self::Collected => out.put_u8(20),
            Self::NotYet => out.put_u8(21),
            Self::LifetimeTooLong => out.put_u8(22),
            Self::StateTooLarge => out.put_u8(23),
            Self::NotPermitted => out.put_u8(24),
            Self::Damaged => out.put_u8(26),
            Self::NotConfigured => out.put_u8(27),
            Self::Restoring => out.put_u8(28),
            Self::Restored => out.put_u8(31),
            Self::Deadlock { label } => {
                out.put_u8(32);
                out.put_u32_le(label);
            }
            Self::CommitSize { parts, bytes } => {
                out.put_u8(17);
                out.put_u32_le(parts);
                out.put_u32_le(bytes);
            }
        }
    }
}

impl Decode for Rejection {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(match reader.u8()? {
            1 => Self::NotServing { hint: None },
            2 => Self::NotServing { hint: Some(PeerAddress::decode(reader)?) },
            3 => Self::NotHere,
            4 => Self::Overloaded,
            5 => Self::Draining,
            6 => Self::Unknown,
            7 => Self::LogFull,
            8 => Self::KeySize { bytes: reader.u32()? },
            9 => Self::ValueSize { bytes: reader.u32()? },
            10 => Self::WrongRange,
            11 => Self::Expired,
            12 => Self::IdReused,
            13 => Self::TooManyOutcomes,
            14 => Self::InvalidChange,
            15 => Self::NotNow,
            16 => Self::ClockUncertain,
            17 => Self::CommitSize { parts: reader.u32()?, bytes: reader.u32()? },
            18 => Self::Aborted,
            19 => Self::Locked,
            30 => Self::Installing,
            20 => Self::Collected,
            21 => Self::NotYet,
            22 => Self::LifetimeTooLong,
            23 => Self::StateTooLarge,
            24 => Self::NotPermitted,
            26 => Self::Damaged,
            27 => Self::NotConfigured,
            28 => Self::Restoring,
            31 => Self::Restored,
            32 => Self::Deadlock { label: reader.u32()? },
            29 => Self::OutOfResources,
            25 => Self::LockHeld,
            tag => return Err(WireError::UnknownTag { what: "rejection", tag }),
        })
    }
}
