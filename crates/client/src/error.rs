//! The errors of a call.

use std::{error, fmt, net::SocketAddr, ops::Deref, sync::Arc, time::Duration};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_router::{MAX_PENDING, MAX_PENDING_BYTES, RouterError};
use palisade_wire::{self as wire, Outcome, PeerAddress, RangeId};
use thiserror::Error;

use crate::{Refusal, Rejection, TlsFailure};

/// An error of a call.
///
/// [`ClientError::kind`] decides what a caller may do next. A read changes nothing, with any error.
///
/// # Examples
///
/// ```
/// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
/// match client.put("key", "value").await {
///     Err(error) if error.kind() == ErrorKind::UnknownOutcome => println!("it may still commit"),
///     Err(error) if error.kind() == ErrorKind::Unavailable => println!("try again: {error}"),
///     result => println!("written at {}", result?.commit_ts),
/// }
/// # Ok::<(), Error>(()) }).unwrap();
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The deadline passed. Retryable. The outcome of a change may be unknown: check
    /// `outcome_unknown` before you repeat it.
    #[error(
        "no answer within {after:?} ({reason}); {}",
        if *outcome_unknown { "the outcome is unknown" } else { "nothing was done" }
    )]
    Deadline {
        /// The time limit of the call.
        after: Duration,
        /// Why the last try did not succeed, such as "the shard's log is full".
        reason: &'static str,
        /// True if the request is a change, and a try of it may have taken effect: its answer is
        /// lost or still to come. False for reads, and if all tries were rejected without effect.
        outcome_unknown: bool,
    },
    /// The request was refused, and a retry within the call would not help. Sizes are checked
    /// before anything is sent. [`Rejection::is_retryable`] and [`Rejection::is_outcome_unknown`]
    /// apply: the outcome is unknown for [`Rejection::Unknown`] and [`Rejection::Expired`].
    #[error("the request was refused: {0}")]
    Rejected(#[source] Rejection),
    /// A condition did not hold. Nothing was changed. Not retryable.
    #[error("condition {condition} of the commit does not hold: nothing was changed")]
    ConditionFailed {
        /// The position of the condition in the commit, from 0.
        condition: usize,
    },
    /// An integer can't be computed: its key has a value of another length than 8 bytes, or the
    /// result is out of range. Nothing was changed. Not retryable.
    #[error(
        "write {write} of the commit can't be computed: the value is no integer of 8 bytes, or the \
         result is out of range; nothing was changed"
    )]
    NotInteger {
        /// The position of the write in the commit, from 0. Always 0 in a transaction.
        write: usize,
    },
    /// The transaction has lost its locks: to an older transaction, after a change of leader, or
    /// because no renewal arrived in time. Nothing was written, and nothing will be.
    /// [`Client::transact`](crate::Client::transact) runs it again. Retryable as a new transaction.
    #[error(
        "the transaction has lost its locks (to an older one, with a leader, or for lack of a \
         renewal), and did nothing: run it again"
    )]
    Aborted,
    /// The savepoint has ended, or belongs to another transaction. The call has changed nothing,
    /// and its transaction may continue. Not retryable.
    #[error(
        "the savepoint was released, ended by a rollback to an earlier one, or belongs to another \
         transaction or try; nothing was changed"
    )]
    InvalidSavepoint,
    /// A node refuses the credential, or a connection without TLS. The calls of a connected client
    /// fail with it once the cluster refuses for good, as after a revocation. Retryable if the
    /// refusal is.
    #[error("{address} refuses the login: {refusal}{}", unknown_note(*outcome_unknown))]
    #[non_exhaustive]
    LoginRefused {
        /// The address of the node.
        address: SocketAddr,
        /// The cause.
        refusal: wire::LoginRefusal,
        /// True if the call is a change that was sent before, and may have taken effect.
        outcome_unknown: bool,
    },
    /// One side refuses the other's certificate, or the node has no TLS. The calls of a connected
    /// client fail with it once no connection is left. Not retryable.
    #[error(
        "TLS with the host {host} at {address} fails: {failure}{}",
        unknown_note(*outcome_unknown)
    )]
    #[non_exhaustive]
    Tls {
        /// The address that was dialed.
        address: SocketAddr,
        /// The host for which the node's certificate must be valid.
        host: String,
        /// The cause.
        failure: TlsFailure,
        /// True if the call is a change that was sent before, and may have taken effect.
        outcome_unknown: bool,
    },
    /// A TLS file is unusable, a token lacks TLS, or several credentials are given. Only connecting
    /// fails with it. Nothing was sent. Not retryable.
    #[error("the client's credentials can't be used: {0}")]
    InvalidCredentials(String),
    /// A leadership can't go to this shard. Nothing was changed. Not retryable.
    #[error("{to} can't lead {range}: {reason}")]
    #[non_exhaustive]
    CannotLead {
        /// The range.
        range: RangeId,
        /// The shard that was to lead it.
        to: PeerAddress,
        /// The cause, such as "the range is a chain".
        reason: &'static str,
    },
    /// A split, a merge or a similar request of an administrator was not completed. Its earlier
    /// steps stay in effect, and no row was changed. Retryable if `is_retryable`.
    #[error("the ranges can't be changed: {reason}")]
    #[non_exhaustive]
    CannotChangeRanges {
        /// The cause, such as a node that does not answer.
        reason: String,
        /// True if the cause may end by itself.
        is_retryable: bool,
    },
    /// No replica keeps the snapshot's versions any more. The snapshot is older than the database
    /// allows with `max_snapshot_age_s`, or its timestamp lay too far in the past when it was
    /// opened. Nothing was changed. Not retryable: open a new snapshot and read from the beginning.
    #[error(
        "the snapshot of {at_ts} is too old: open a new one. Replaced versions are kept for \
         `retention_s`, within `history_limit_bytes`. Only a snapshot that is opened within that \
         time keeps them longer, up to `max_snapshot_age_s`, and not over a restore"
    )]
    SnapshotTooOld {
        /// The timestamp of the snapshot; zero if no read has set it.
        at_ts: Timestamp,
    },
    /// The changes after this timestamp are not kept any more: a watch lagged by more than
    /// `max_snapshot_age_s`, or was begun at too old a timestamp. Nothing was changed. Not
    /// retryable: read the present state in a snapshot, and watch after it.
    #[error(
        "the changes after {after_ts} are not kept any more: read the present state in a snapshot, \
         and begin a new watch after it"
    )]
    WatchTooOld {
        /// The timestamp after which the next changes are.
        after_ts: Timestamp,
    },
    /// Too many calls of this client, or too many bytes, have no answer yet. Nothing was sent.
    /// Retryable, once some have ended.
    #[error(
        "the client has {MAX_PENDING} calls, or {} MiB of requests, without an answer: wait for \
         some before the next",
        MAX_PENDING_BYTES >> 20
    )]
    TooManyCalls,
    /// No address answers as a node of the cluster. Only connecting fails with it. Nothing was
    /// changed. Retryable.
    #[error(
        "no node of the cluster answers at {addresses}: check the addresses, and that the nodes run"
    )]
    Unreachable {
        /// The addresses, comma-separated.
        addresses: String,
    },
    /// A node refuses the connection, or is not the expected one, and no other address answers.
    /// Only connecting fails with it. Nothing was changed. Not retryable.
    #[error("the connection is refused: {0}")]
    Refused(#[source] Refusal),
    /// An address is not the client port of a node, and no other address answers. Only connecting
    /// fails with it. Nothing was changed. Not retryable.
    #[error("{address} is not the client port of a node: {found}")]
    #[non_exhaustive]
    WrongPort {
        /// The address.
        address: SocketAddr,
        /// What answers there.
        found: &'static str,
    },
    /// A node had no room for another connection within the time limit, and no other address
    /// answers. Only connecting fails with it. Nothing was changed. Retryable.
    #[error(
        "{address} refuses the connection: {}",
        wire::Refusal::TooManyConnections { limit: *limit }
    )]
    #[non_exhaustive]
    TooManyConnections {
        /// The address.
        address: SocketAddr,
        /// The connections that the node accepts there.
        limit: u32,
    },
    /// The operating system denies this process a socket or a thread, usually at its limit of open
    /// files. Connecting fails with it, and so does a call that starts the thread for expiry or for
    /// leases. Nothing was changed. Retryable.
    #[error("this process gets no socket or thread for a client: {0}; check its limits (ulimit)")]
    NoResources(String),
    /// The shard whose status was requested is not connected. Nothing was changed. Retryable.
    #[error("the node does not answer, or refuses the connection")]
    NodeDown,
    /// An answer is invalid, because the versions of client and cluster do not match. The outcome
    /// of a change is unknown. Not retryable.
    #[error("the answer of the cluster cannot be understood: {0}")]
    Protocol(String),
    /// The operating system provides no randomness for the names of transactions. Nothing was
    /// changed. Not retryable.
    #[error("the operating system gives no randomness: {0}")]
    NoEntropy(String),
    /// A typed table holds a row whose key or value cannot be decoded, because another type wrote
    /// it. Nothing was changed. Not retryable.
    #[error("the table {table:?} holds a row of another type{}", row_name(key.as_ref()))]
    WrongType {
        /// The name of the table.
        table: String,
        /// The key of the row, if it is known.
        key: Option<Bytes>,
    },
    /// The database in this process has stopped: its disk failed or is full, or it has found an
    /// inconsistency. Acknowledged writes are durable. Not retryable: open the database again, once
    /// the cause is removed.
    #[error(
        "the database has stopped{}: {cause}",
        if *outcome_unknown { ", and the outcome of this call is unknown" } else { "" }
    )]
    Stopped {
        /// The error that stopped it.
        #[source]
        cause: Cause,
        /// True if the call was in progress when the database stopped. A change may have taken
        /// effect.
        outcome_unknown: bool,
    },
    /// The client was closed before or during the call: its `LocalSet` was dropped, or
    /// [`Client::close`](crate::Client::close) has closed the database. The outcome of a change is
    /// unknown. Not retryable with the same client.
    #[error("the client was closed")]
    Closed,
    /// No call fails with it: a commit or a transaction may have keys in several ranges.
    #[deprecated = "no call fails with it"]
    #[error("the keys lie in several ranges: make it several transactions")]
    SeveralRanges,
    /// The client was inherited through `fork`, and only the parent can use it. Nothing was
    /// changed. Not retryable with the same client.
    #[error(
        "the client belongs to the process that this one was forked from: open it after the fork"
    )]
    Forked,
    /// A restore has replaced the data on which a session of SQL or a lease relies. Nothing was
    /// changed. Not retryable: begin another session.
    #[error("a restore has replaced the data")]
    Restored,
    /// A transaction of SQL is the victim of a cycle of waits, and keeps its locks. Retryable as a
    /// new transaction. No call of the public API returns it.
    #[doc(hidden)]
    #[error("the transaction waits for locks in a cycle")]
    Deadlock {
        /// The label of the transaction that it has waited for, or 0.
        label: u32,
    },
    /// A row of a typed table can't be encoded, decoded or indexed. The call has changed nothing,
    /// and its transaction may continue. Not retryable.
    #[error("the row {key} of the table {table:?} is invalid: {cause}")]
    InvalidRow {
        /// The name of the table.
        table: String,
        /// The key of the row, for people to read: `("ann", 7)`.
        key: String,
        /// The error of the encoding, such as that of serde.
        #[source]
        cause: Cause,
    },
    /// Another row of a typed table has the same key, or the same key in a unique index. The call
    /// has changed nothing, and its transaction may continue. Not retryable.
    #[error(
        "another row of the table {table:?} has the key {key}{}",
        index.as_ref().map_or(String::new(), |index| format!(" in the unique index {index:?}"))
    )]
    DuplicateKey {
        /// The name of the table.
        table: String,
        /// The name of the index, or `None` for the table's own key.
        index: Option<String>,
        /// The key, for people to read: `("ann", 7)`.
        key: String,
    },
    /// The types or indexes that a program declares for a table are invalid, or differ from the
    /// recorded ones. The call has changed nothing. Not retryable.
    #[error("the table {table:?} can't be used as declared: {reason}")]
    SchemaMismatch {
        /// The name of the table.
        table: String,
        /// The difference, and its remedy.
        reason: String,
    },
    /// The lease has expired or was revoked, or was never granted by this database. Nothing was
    /// changed. Not retryable: take a new lease.
    #[error("the lease {lease} has expired or was revoked: nothing was changed")]
    #[non_exhaustive]
    LeaseEnded {
        /// The lease.
        lease: wire::LeaseId,
    },
    /// A key can't have an expiry, or the time to live of a lease is out of range. Nothing was
    /// sent. Not retryable.
    #[error("the expiry is invalid: {0}")]
    InvalidExpiry(String),
    /// The cluster has version 19, whose nodes delete no expired keys. Or it has version 20, and
    /// the call keeps an expiry. Nothing was changed. Not retryable before the finalization.
    #[error(
        "expiry and leases need cluster version 20, and keeping an expiry needs 21: upgrade all \
         nodes, and run `palisade upgrade finalize`"
    )]
    ExpiryUnavailable,
    /// The nodes can't evaluate a commit. The client then reads its keys, and commits again, so it
    /// is no part of the public API. Nothing was changed. Retryable.
    #[doc(hidden)]
    #[error("the nodes can't evaluate this commit: nothing was changed")]
    ReadFirst,
}

impl ClientError {
    /// Returns true if the same call may succeed later. Repeating a write whose outcome is unknown
    /// is not safe: the repetition is a new write. So check
    /// [`ClientError::is_outcome_unknown`] first.
    ///
    /// # Examples
    ///
    /// ```
    /// use palisade_client::ClientError;
    ///
    /// assert!(ClientError::NodeDown.is_retryable());
    /// assert!(!ClientError::ConditionFailed { condition: 0 }.is_retryable());
    /// ```
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Deadline { .. }
            | Self::Unreachable { .. }
            | Self::NodeDown
            | Self::TooManyCalls
            | Self::TooManyConnections { .. }
            | Self::NoResources(_)
            | Self::Deadlock { .. }
            | Self::ReadFirst
            | Self::Aborted => true,
            Self::Rejected(rejection) => rejection.is_retryable(),
            Self::LoginRefused { refusal, .. } => refusal.is_retryable(),
            Self::CannotChangeRanges { is_retryable, .. } => *is_retryable,
            Self::ConditionFailed { .. }
            | Self::NotInteger { .. }
            | Self::SnapshotTooOld { .. }
            | Self::WatchTooOld { .. }
            | Self::Refused(_)
            | Self::Protocol(_)
            | Self::NoEntropy(_)
            | Self::WrongType { .. }
            | Self::InvalidRow { .. }
            | Self::DuplicateKey { .. }
            | Self::SchemaMismatch { .. }
            | Self::LeaseEnded { .. }
            | Self::InvalidExpiry(_)
            | Self::ExpiryUnavailable
            | Self::Stopped { .. }
            | Self::Forked
            | Self::Restored
            | Self::InvalidSavepoint
            | Self::CannotLead { .. }
            | Self::WrongPort { .. }
            | Self::Tls { .. }
            | Self::InvalidCredentials(_)
            | Self::Closed => false,
            #[expect(deprecated, reason = "a program may build it")]
            Self::SeveralRanges => false,
        }
    }

    /// Returns true if a change may have taken effect despite the error. Meaningless for a read.
    ///
    /// # Examples
    ///
    /// ```
    /// use palisade_client::ClientError;
    ///
    /// assert!(ClientError::Closed.is_outcome_unknown());
    /// assert!(!ClientError::ConditionFailed { condition: 0 }.is_outcome_unknown());
    /// ```
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Deadline { outcome_unknown, .. }
            | Self::Stopped { outcome_unknown, .. }
            | Self::LoginRefused { outcome_unknown, .. }
            | Self::Tls { outcome_unknown, .. } => *outcome_unknown,
            Self::Rejected(rejection) => rejection.is_outcome_unknown(),
            Self::Closed | Self::Protocol(_) => true,
            Self::ConditionFailed { .. }
            | Self::NotInteger { .. }
            | Self::Aborted
            | Self::SnapshotTooOld { .. }
            | Self::WatchTooOld { .. }
            | Self::WrongType { .. }
            | Self::InvalidRow { .. }
            | Self::DuplicateKey { .. }
            | Self::SchemaMismatch { .. }
            | Self::LeaseEnded { .. }
            | Self::InvalidExpiry(_)
            | Self::ExpiryUnavailable
            | Self::Unreachable { .. }
            | Self::Refused(_)
            | Self::NoEntropy(_)
            | Self::TooManyCalls
            | Self::Deadlock { .. }
            | Self::Forked
            | Self::Restored
            | Self::InvalidSavepoint
            | Self::CannotLead { .. }
            | Self::CannotChangeRanges { .. }
            | Self::WrongPort { .. }
            | Self::TooManyConnections { .. }
            | Self::NoResources(_)
            | Self::InvalidCredentials(_)
            | Self::ReadFirst
            | Self::NodeDown => false,
            #[expect(deprecated, reason = "a program may build it")]
            Self::SeveralRanges => false,
        }
    }

    /// Turns the error of a refused connection into that of a call, which may have taken effect.
    #[cfg(feature = "remote")]
    pub(crate) fn with_unknown_outcome(mut self, is_unknown: bool) -> Self {
        if let Self::LoginRefused { outcome_unknown, .. } | Self::Tls { outcome_unknown, .. } =
            &mut self
        {
            *outcome_unknown = is_unknown;
        }
        self
    }

    /// Returns the error of a call that ends with a rejection. All rejections reach callers through
    /// it, so this is where a reason that the frozen [`Rejection`] lacks gets a variant of its own.
    ///
    /// It is no `From`: with a second such impl, `run(|tx| { …; Ok(()) })?` would need a type
    /// annotation in a function that returns `ClientError`.
    pub(crate) fn rejected(rejection: wire::Rejection) -> Self {
        match rejection {
            wire::Rejection::Restored => Self::Restored,
            wire::Rejection::Deadlock { label } => Self::Deadlock { label },
            other => Self::Rejected(Rejection::of(other)),
        }
    }

    /// Converts an error of the router. For its drivers; no part of the public API.
    #[doc(hidden)]
    #[cold]
    pub fn of_router(error: RouterError) -> Self {
        match error {
            RouterError::Deadline { after, reason, outcome_unknown } => {
                Self::Deadline { after, reason, outcome_unknown }
            }
            RouterError::Rejected(rejection) => Self::rejected(rejection),
            RouterError::ReadFirst => Self::ReadFirst,
            RouterError::Aborted => Self::Aborted,
            RouterError::TooManyCalls => Self::TooManyCalls,
            RouterError::NodeDown => Self::NodeDown,
            // A driver that reports a lockout replaces this by its cause.
            RouterError::LockedOut { .. } => Self::Closed,
            RouterError::CannotLead { range, to, reason } => Self::CannotLead { range, to, reason },
            RouterError::WatchTooOld { after_ts } => Self::WatchTooOld { after_ts },
            RouterError::Protocol(detail) => Self::Protocol(detail),
        }
    }

    /// Returns the error of a connection that is refused, like [`ClientError::rejected`].
    #[cfg(feature = "remote")]
    pub(crate) fn refused(address: SocketAddr, refusal: wire::Refusal) -> Self {
        match refusal {
            wire::Refusal::TooManyConnections { limit } => {
                Self::TooManyConnections { address, limit }
            }
            wire::Refusal::PeerPort => {
                Self::WrongPort { address, found: "it is a `peer_port`; use the `client_port`" }
            }
            wire::Refusal::Login(refusal) => {
                Self::LoginRefused { address, refusal, outcome_unknown: false }
            }
            other => Self::Refused(Refusal::of(other)),
        }
    }
}

/// The error that has stopped a database or makes a row invalid, shared by its clones. For a failed
/// disk, its sources lead to the [`std::io::Error`]. A cause equals only its clones.
#[derive(Clone, Debug)]
pub struct Cause(Arc<dyn error::Error + Send + Sync>);

impl Cause {
    /// Wraps an error or a message.
    pub fn new(error: impl Into<Box<dyn error::Error + Send + Sync>>) -> Self {
        Self(Arc::from(error.into()))
    }
}

impl Deref for Cause {
    type Target = dyn error::Error + Send + Sync;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PartialEq for Cause {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Cause {}

fn unknown_note(outcome_unknown: bool) -> &'static str {
    if outcome_unknown { "; the outcome of this call is unknown" } else { "" }
}

fn row_name(key: Option<&Bytes>) -> String {
    key.map_or(String::new(), |key| format!(", at the key {key:?}"))
}

/// Returns the error for an outcome that is not of the kind that the call expects.
pub(crate) fn unexpected(outcome: &Outcome) -> ClientError {
    ClientError::of_router(RouterError::unexpected(outcome))
}
